#!/bin/bash
# Wrapper that fault_injection.py installs under the name of a command. It counts the calls of one run, pauses at the
# chosen call until it is resumed, and then runs the real command. Polling with `systemctl show` is not counted, so
# that the calls have the same numbers in every run.
held=/run/held name=${0##*/} run='' at=''
# The process name, in parentheses, can contain any character.
read -r stat < "/proc/$$/stat"
read -r _ _ group _ <<< "${stat##*) }"
{ read -r run < "${held}/group" && read -r at < "${held}/at"; } 2> /dev/null
if [[ ${group} == "${run}" && "${name} $*" != 'systemctl show '* ]]; then
  echo "${name} $*" >> "${held}/calls"
  mapfile -t calls < "${held}/calls"
  if [[ ${#calls[@]} == "${at}" || (${at} == *[!0-9]* && "${name} $*" == *"${at}"*) ]]; then
    : > "${held}/here"
    until [[ -e ${held}/go ]]; do /usr/bin/sleep 0.01; done
  fi
  if [[ -e ${held}/observer ]]; then
    # shellcheck source=/dev/null
    source "${held}/observer"
  fi
fi
real=${0%/*}/${name}.held
[[ -x ${real} ]] || real=/usr/bin/${name}
exec "${real}" "$@"
