# shellcheck shell=bash
# The settings of the first boot (firstboot.conf).

readonly DEFAULT_DROP_DIR=/var/lib/bundlegen-firstboot
declare -gA FIRSTBOOT_CONFIG=(
  [MEDIUM_LABEL]=BUNDLEGEN
  [FOLDER]=${DEFAULT_DROP_DIR}
  [WAIT]=300
  [UNLOCK_FILE]=''
)
declare -grA FIRSTBOOT_SETTING_PATTERNS=(
  [MEDIUM_LABEL]='[A-Za-z0-9._-]{0,64}'
  [FOLDER]="(${PATH_SHAPE})?"
  [WAIT]='[0-9]{1,7}|forever'
  [UNLOCK_FILE]='[A-Za-z0-9._@+/-]*'
)
declare -grA FIRSTBOOT_SETTING_HINTS=(
  [MEDIUM_LABEL]='MEDIUM_LABEL must be empty, or consist of up to 64 letters, digits and the characters . _ -'
  [FOLDER]='FOLDER must be empty, or an absolute path that consists of letters, digits and the characters / . _ @ + -'
  [WAIT]='WAIT must be a number of seconds (0 searches only once) or "forever".'
  [UNLOCK_FILE]='UNLOCK_FILE must be empty, or consist of letters, digits and the characters / . _ @ + -'
)
readonly FIRSTBOOT_RETRY_HINT='Nothing was installed. Fix the problem, then run: systemctl start bundlegen-firstboot'

# Parses the KEY='value' lines of firstboot.conf, if the file exists, without executing it. Exits on an invalid line.
# Globals:
#   Sets FIRSTBOOT_CONFIG.
load_firstboot_settings() {
  local line line_number=0 pattern="^([A-Z_]+)='([^']*)'\$"
  local hint="Write each setting as KEY='value'. The keys are MEDIUM_LABEL, FOLDER, WAIT and UNLOCK_FILE."
  if [[ ! -f ${FIRSTBOOT_SETTINGS} ]]; then
    return 0
  fi
  while IFS= read -r line || [[ -n ${line} ]]; do
    line_number=$((line_number + 1))
    # Trim whitespace, which includes the carriage return of a Windows line ending.
    line=${line#"${line%%[![:space:]]*}"}
    line=${line%"${line##*[![:space:]]}"}
    if [[ -z ${line} || ${line} == '#'* ]]; then
      continue
    fi
    if [[ ${line} =~ ${pattern} ]]; then
      if set_firstboot_setting "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}"; then
        continue
      fi
      hint=${FIRSTBOOT_SETTING_HINTS[${line%%=*}]-${hint}}
    fi
    die "${EXIT_USAGE}" "line ${line_number} of ${FIRSTBOOT_SETTINGS} is not a valid setting: ${line//[[:cntrl:]]/?}" \
      "${hint}" "${FIRSTBOOT_RETRY_HINT}"
  done < "${FIRSTBOOT_SETTINGS}"
}

# Validates and stores one first-boot setting.
# Arguments:
#   The key and the value.
# Globals:
#   Sets FIRSTBOOT_CONFIG.
# Returns:
#   1 if the key is unknown or the value is invalid.
set_firstboot_setting() {
  local key=$1 value=$2
  local pattern=${FIRSTBOOT_SETTING_PATTERNS[${key}]-}
  [[ -n ${pattern} && ${value} =~ ^(${pattern})$ ]] || return 1
  FIRSTBOOT_CONFIG[${key}]=${value}
}
