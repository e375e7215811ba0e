# shellcheck shell=bash
# The preparation for observing kubelet's admission of the member's Pod, which facts/admission.sh describes.

# Deletes the empty directories that kubelet creates again for an admitted Pod. Call it just before kubelet starts.
clear_admission_marks() {
  require_effect services
  local mark
  for mark in $(list_admission_marks etcd); do
    rmdir -- "${mark}" 2> /dev/null || true
  done
}
