# shellcheck shell=bash
# The systemd presets that keep the state of an image's units. systemd applies its presets at the first boot of a clone
# whose /etc/machine-id is missing or "uninitialized" (machine-id(5)). Debian's would enable every timer, and those of
# the RHEL family would disable the first-boot unit.

# The first line that matches a unit decides, and the files are read in the order of their names (systemd.preset(5)).
readonly PRESET_FILE=/etc/systemd/system-preset/00-bundlegen.preset

# Prints the content of PRESET_FILE.
render_presets() {
  printf '%s\n' '# Keeps these units as bundlegen has set them. systemd before 254 skips the first rule.' \
    'ignore bundlegen-*' "enable ${FIRSTBOOT_UNIT##*/}" 'enable bundlegen-dhcp-fallback.service' \
    'disable bundlegen-*' 'enable kubelet.service' "enable $(print_runtime_unit)"
}

# Installs PRESET_FILE, unless it is up to date.
install_presets() {
  if [[ ! -f ${ROOT}${PRESET_FILE} || $(< "${ROOT}${PRESET_FILE}") != "$(render_presets)" ]]; then
    write_files "${PRESET_FILE}" 0644 root:root <(render_presets)
  fi
}
