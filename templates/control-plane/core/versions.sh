# shellcheck shell=bash
# The comparison of version numbers.

# Returns 0 if the first version is older than the second.
# Arguments:
#   Two versions of the form MAJOR.MINOR.PATCH.
is_older_version() {
  local version=$1 other_version=$2 index number other_number
  local -a numbers other_numbers
  IFS=. read -r -a numbers <<< "${version%%[-+]*}"
  IFS=. read -r -a other_numbers <<< "${other_version%%[-+]*}"
  for index in 0 1 2; do
    parse_padded_number number "${numbers[index]-}" || true
    parse_padded_number other_number "${other_numbers[index]-}" || true
    if ((number != other_number)); then
      break
    fi
  done
  ((number < other_number))
}
