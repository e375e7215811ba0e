# shellcheck shell=bash
# Whether systemd has loaded the current files of a unit.

readonly UNIT_DIRS=({/etc,/run,/usr/local/lib,/usr/lib,/lib}/systemd/system) # in order of precedence

# Tests whether systemd asks for a reload on behalf of a unit.
# Arguments: the unit.
is_reload_requested() {
  local unit=$1
  [[ $(systemctl show -p NeedDaemonReload "${unit}" 2> /dev/null || true) == *=yes ]]
}

# Tests whether systemd asks for a reload on behalf of all units, even one that has no file. Since version 255, it does
# after any unit was enabled or disabled without a reload, as snapd does (systemd/systemd#29347).
is_reload_requested_for_all_units() {
  is_reload_requested init.scope
}

# Tests whether the files of a unit have changed since systemd loaded them, or may have.
# Arguments: the unit.
has_unloaded_unit_files() {
  local unit=$1 loaded_at file
  local -a loaded_files
  is_reload_requested "${unit}" || return 1
  is_reload_requested_for_all_units || return 0
  loaded_at=$(print_units_load_time) || return 0
  read -r -d '' -a loaded_files < <(systemctl show -p FragmentPath -p DropInPaths --value "${unit}") || true
  for file in "${loaded_files[@]}"; do
    if [[ ! -e ${file} ]] || [[ -f ${file} && $(TZ=UTC stat -L -c %y -- "${file}") > ${loaded_at} ]]; then
      return 0
    fi
  done
  while IFS= read -r file; do
    is_one_of_files "${file}" "${loaded_files[@]}" || return 0
  done < <(list_unit_files "${unit}")
  return 1
}

# Tests whether a file of a running service was written after the service started. A reload does not show that it works.
# Arguments: the unit.
has_untried_unit_files() {
  local unit=$1
  local -a files
  mapfile -t files < <(list_unit_files "${unit}")
  find_file_newer_than_process "${unit}" %Y "${files[@]}" > /dev/null
}

# Prints when systemd last loaded its units, at boot or in a reload, in UTC and in the format of `stat -c %y`.
# Returns: 1 if systemd does not report it.
print_units_load_time() {
  systemctl show -p UnitsLoadTimestamp -p UnitsLoadStartTimestamp --timestamp=us+utc 2> /dev/null \
    | grep -o -E '[0-9-]{10} [0-9:.]{15}' | sort | tail -n 1
}

# Prints the unit file and the drop-ins that systemd would load for a service now, one per line.
# Arguments: the unit.
list_unit_files() {
  local unit=$1 dir file
  local -a candidates=("${UNIT_DIRS[@]/%//${unit}}")
  local -A seen_names=()
  for dir in "${UNIT_DIRS[@]/%//${unit}.d}" "${UNIT_DIRS[@]/%//service.d}"; do
    candidates+=("${dir}"/*.conf)
  done
  for file in "${candidates[@]}"; do
    if [[ -e ${file} && -z ${seen_names[${file##*/}]-} ]]; then
      seen_names[${file##*/}]=yes
      printf '%s\n' "${file}"
    fi
  done
}

# Tests whether a file is one of some others, under any name.
# Arguments: the file; the others.
is_one_of_files() {
  local file=$1 other
  for other in "${@:2}"; do
    if [[ ${file} -ef ${other} ]]; then
      return 0
    fi
  done
  return 1
}
