# shellcheck shell=bash
# A search of the local disks, limited in time and depth.

readonly SEARCH_TIME_LIMIT=20 SEARCH_DEPTH=9

# Prints the modification time, the size and the path of the files that pass a test. It skips what a bundle has moved
# aside.
# Arguments: the test, as arguments of find.
find_local_files() {
  local dir
  local -a skipped=(-name '*.bundlegen-*' -o -fstype nfs -o -fstype nfs4 -o -fstype cifs -o -fstype autofs)
  for dir in /dev /proc /run /sys /usr; do
    skipped+=(-o -path "${dir}")
  done
  timeout "${SEARCH_TIME_LIMIT}" find / -maxdepth "${SEARCH_DEPTH}" \( "${skipped[@]}" \) -prune \
    -o "$@" -type f -printf '%T@ %s %p\n' 2> /dev/null
}
