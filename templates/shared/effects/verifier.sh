# shellcheck shell=bash
# The installation of bundlegen-apply during an enrollment, so that it can verify the host's very first bundle.

# Atomically installs the allowed signers or bundlegen-apply from this payload, after saving a copy of any other file
# at that path. Like the keys of an enrollment, the file is not journaled and survives an uninstall.
# Arguments: ALLOWED_SIGNERS or APPLY_COMMAND_PATH.
# Returns: 1 on failure.
install_verifier_file() {
  require_effect verifier
  local path=$1 staged_file=${1%/*}/.${1##*/}.bundlegen source
  get_payload_path "${path}" source
  if [[ -e ${path} && $(sha256 "${path}") != "$(sha256 "${source}")" ]]; then
    save_edited_copy "${path}" "${path}" || return 1
  fi
  if (umask 022 && mkdir -p -- "${path%/*}") \
    && rm -f -- "${staged_file}" \
    && cat -- "${source}" > "${staged_file}" \
    && chmod -- "${ENTRY_MODE[${ENTRY_INDEX[${path}]}]}" "${staged_file}" \
    && flush_paths "${staged_file}" \
    && mv -fT -- "${staged_file}" "${path}" \
    && flush_paths "${path%/*}" "${path%/*/*}"; then
    restore_selinux_labels "${path%/*}" "${path}"
  else
    rm -f -- "${staged_file}"
    return 1
  fi
}
