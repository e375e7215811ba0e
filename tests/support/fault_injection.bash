#!/bin/bash
# In the place of a command, under its name: counts the calls of a run, and stops at the one that fault_injection.py has asked for until it
# is let go on; then does what the command does. What is asked while waiting, as often as it takes, is not counted, so that
# the calls of a run have the same numbers each time.
held=/run/held name=${0##*/} run='' at=''
# the name of a process, in parentheses, may hold anything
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
fi
real=${0%/*}/${name}.held
[[ -x ${real} ]] || real=/usr/bin/${name}
exec "${real}" "$@"
