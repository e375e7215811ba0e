# shellcheck shell=sh
# bundlegen's prologue to the makeself stub. Golden images expect `label=` in the first 100 lines, so keep it short.
MS_cr=
# After a conversion to CRLF, MS_cr is a CR, and only lines that end in a comment still work.
MS_text="its line ends were converted. Nothing was changed. Copy it again in binary mode."         #
case ${MS_cr} in '') ;; *) echo "error: this bundle is damaged: ${MS_text}" >&2 && exit 12 ;; esac #
# The shell parses this entire block before running it, so a file that is truncated here fails without doing anything.
{
  # Ignore the caller's environment. In POSIX mode, imported functions cannot override `unset` and `exec`.
  # Restarted with -p, bash imports no functions or shell options at all.
  POSIXLY_CORRECT=1
  unset -f echo test
  if ! test -f "$0"; then
    echo "error: a bundle must be run from a file, not from a pipe or standard input" >&2
    echo "       Save it as a file, such as infra0.run, and run: sh infra0.run" >&2
    exit 2
  fi
  /bin/sh -c : || { echo "error: cannot start programs. With sudo's noexec, ask for the tag EXEC." >&2 && exit 11; }
  case "${BASH_VERSION:+bash}$-" in bash*p*) ;; bash*) exec /bin/bash -p "$0" "$@" ;; *) ;; esac
  unset BASH_ENV BASH_XTRACEFD CDPATH ENV GUESS_MD5_PATH GZIP POSIXLY_CORRECT SETUP_NOCHECK SHA_ARG TAR_OPTIONS
  finish=: MS_error=error:
  test ! -t 2 || test -n "${NO_COLOR-}" || test "${TERM:-dumb}" = dumb || MS_error=$(printf '\033[1;31merror:\033[0m')
  # Reports that the bundle is damaged for the reason $1, removes any unpacked files, and exits with status 12.
  MS_damaged() {
    echo "${MS_error} this bundle is damaged: $1" >&2
    echo "       Nothing was changed. Copy the bundle again and compare its SHA-256 with SHA256SUMS." >&2
    eval "${finish}"
    exit 12
  }
  MS_whole="@WHOLE@"
  MS_size=$(($(wc -c < "$0")))
  test "${MS_size}" -eq "${MS_whole}" || MS_damaged "it is ${MS_size} bytes long and should be ${MS_whole}"
}

# Exits with a usage error if the path $1 exists, or if a user other than root or the caller could replace it.
MS_require_new_directory() {
  if test -e "$1" || test -h "$1"; then
    MS_usage_error "$1 already exists" "Choose a directory that does not exist yet."
  fi
  MS_parent=$(cd "$(dirname "$1")" 2> /dev/null && pwd -P) || MS_usage_error "cannot access the parent directory of $1"
  MS_uid=$(id -u)
  while :; do
    MS_safe=$(find "${MS_parent}" -prune \( -user 0 -o -user "${MS_uid}" \) \( ! -perm -0002 -o -perm -1000 \))
    test -n "${MS_safe}" || MS_usage_error "refusing to unpack private keys: other users can modify ${MS_parent}" \
      "Choose a location that only you can write to."
    if test "${MS_parent}" = /; then return 0; fi
    MS_parent=$(dirname "${MS_parent}")
  done
}

# Prints the error message $1 and the optional hint $2, and exits with status 2.
MS_usage_error() {
  echo "${MS_error} $1" >&2
  if test -n "${2-}"; then echo "       $2" >&2; fi
  exit 2
}

# Prints the help text for operators. makeself's other options are described in its own manual.
MS_Help() {
  MS_name=$(basename "$0")
  cat << EOH
Usage: sh ${MS_name} [-- VERB [OPTIONS]]

Run this bundle as root on the host that it was built for. It checks the host,
installs its files, and rolls back if etcd does not become healthy.

  sh ${MS_name} -- preflight   check this host without changing anything
  sh ${MS_name} -- plan        show what an install would change
  sh ${MS_name}                install
  sh ${MS_name} -- rollback    roll back the install
  sh ${MS_name} -- --help      list all verbs, options and exit codes

To inspect the bundle without running its installer:

  sh ${MS_name} --check        verify that the file is intact
  sh ${MS_name} --list         list its contents
  sh ${MS_name} --noexec --target DIR    unpack it into the new directory DIR
EOH
}
