# shellcheck shell=bash
# Recognition of an earlier support report.

readonly SUPPORT_REPORT_TITLE='bundlegen support report'

# Tests whether a path is unused or holds an earlier support report.
# Arguments: the path.
can_write_support_report() {
  local file=$1
  [[ ! -L ${file} ]] || return 1
  [[ ! -e ${file} || (-f ${file} && $(head -c 100 -- "${file}" | tr -d '\0') == "${SUPPORT_REPORT_TITLE}"$'\n'*) ]]
}
