# shellcheck shell=bash
# CRI-O's parts of the checks "cri" and "containers".

# Records the problems of the cri check for CRI-O. Must run after check_runtime.
report_crio_configuration() {
  local is_invalid error setting program
  get_runtime_setting dump_failed is_invalid
  if [[ ${is_invalid} == true ]]; then
    get_runtime_setting error error
    report_doubtful_start "CRI-O cannot load its configuration, so it would not start again: ${error:0:300}" \
      "Correct the files in /etc/crio. To test them, run: ${RUNTIME_COMMAND[*]} config > /dev/null"
    return 0
  elif ! has_runtime_settings; then
    record_unknown_runtime_settings cri
    return 0
  fi
  while read -r setting program; do
    if ! can_run_crio_program "${setting}" "${program}" \
      && ! FAILURE_VERDICT=${NEXT_START_VERDICT} report_noexec_mount "${program}"; then
      warn_about_next_start "CRI-O could not start a container again, because ${program} is missing or does not run" \
        "Install its package again, or correct ${setting} in /etc/crio."
    fi
  done < <(list_crio_programs | sort -u)
}

# Tests whether a program that CRI-O needs runs. pinns has no option that only prints something.
# Arguments: the setting that names it; its path or name.
can_run_crio_program() {
  local setting=$1 program version
  program=$(type -P -- "$2") && [[ -s ${program} && -x ${program} ]] || return 1
  [[ ${setting} != pinns_path ]] || return 0
  read_tool_version version "${program}" --version
  [[ -n ${version} ]]
}

# Records the verdict of the containers check for CRI-O, after a trial with podman. CRI-O does not run the sandbox image
# by default (drop_infra_ctr), so that is not tried. podman has settings of its own, so only a failure that
# points to the image says anything about CRI-O.
report_crio_containers() {
  local image output hint
  for image in $(list_pod_images); do
    [[ ${image} == */etcd:* ]] || continue
    if ! has_runtime_image "${image}"; then
      record_not_checked containers "the container runtime does not list ${image}" "Import that image."
    elif output=$(try_pod_image "${image}") || output=$(try_pod_image "${image}"); then
      pass_check_by_default containers "podman has started a container from ${image} in CRI-O's image store"
    elif [[ ${output} =~ ${LAYER_DAMAGE_PATTERN}|'exec format error'|'layer not known' ]]; then
      hint="The image may be damaged. If this member is serving, first check that the others are healthy."
      hint+=$'\n'"Then remove the image, which stops its containers: $(print_podman_command) image rm --force ${image}"
      hint+=$'\n'"Run ${CONF[HOST]}.run again. If the bundle has no images, first import it: $(import_command)"
      warn_about_next_start "podman cannot start a container from ${image} in CRI-O's image store: ${output}" "${hint}"
    else
      record_not_checked containers "podman cannot start a container: ${output}" \
        "Repair podman, which snapshots and restores also need."
    fi
  done
  if ! has_verdict containers; then
    record_not_checked containers "no Pod manifest names an etcd image" "Run the bundle again."
  fi
}
