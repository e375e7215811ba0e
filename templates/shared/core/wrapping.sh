# shellcheck shell=bash
# The wrapping of prose to the width of a terminal. The installers, enroll.run and bundlegen-apply share this code.
#
# A command is never broken, so that it can be copied. It begins with one of the names below, at the start of a line,
# after a colon or after "run". It ends with the line or the sentence. Text in backticks is not broken either.

readonly HINTED_COMMANDS=' apt ausearch bash cat cd chattr chmod chown cloud-init containerd cp crictl crio ctr df dnf
  du echo find findmnt firewall-cmd grep groupadd hostnamectl ip iptables-save journalctl kill kubeadm kubectl ls lsattr
  lslocks mkdir mknod modprobe mount mv nft openssl ping pkill podman printf readlink restorecon rm scp sed semanage sh
  sha256sum ss ssh ssh-keygen sudo swapoff sysctl systemctl systemd-analyze tail tar timedatectl timeout touch truncate
  ufw umount useradd usermod vmstat '

WRAPPED_TEXT='' # the result of wrap_for_terminal

# Tests whether a text begins with a command, rather than with a sentence about a program.
is_start_of_command() {
  local text=${1#(}
  local word=${text%% *}
  [[ ${text#* } != @(can|cannot|could|did|does|has|is|must|needs|was|will|would|already|and|or)' '* ]] || return 1
  [[ ${HINTED_COMMANDS//$'\n'/ } == *" ${word:-?} "* || ${word} == @(bundlegen?(-*[a-z])|*bin/*[a-z]|?=*) ]]
}

# Wraps a line if standard output is a terminal. A pipe, a file and the journal get it as it is.
# Arguments: the line, without control characters.
# Globals: sets WRAPPED_TEXT.
wrap_for_terminal() {
  local text=$1 width=80
  WRAPPED_TEXT=${text}
  [[ -t 1 && ${TERM:-dumb} != dumb ]] || return 0
  # With this option, Bash reads the size of the terminal on standard error whenever a child process has ended.
  shopt -s checkwinsize
  { (:); } 2>&1
  # A serial console has no size.
  if [[ ${COLUMNS-} == @([3-9]|[1-9][0-9])[0-9] ]]; then
    width=${COLUMNS}
  fi
  wrap_text "${text}" "${width}"
}

# Wraps a line. The further lines are indented like the text of the first one.
# Arguments: the line; the number of columns.
# Globals: sets WRAPPED_TEXT.
wrap_text() {
  local rest=$1 ruler line indent word previous=: separator='' backticks
  printf -v ruler '%*s' "$2" ''
  WRAPPED_TEXT=${rest}
  ((${#rest} > ${#ruler})) || return 0
  WRAPPED_TEXT='' line=${rest%%[! ]*}
  if [[ ${rest} =~ ^(\ \ (ok|unknown|warning|failed)\ +[^ ]+\ +) ]]; then
    line=${BASH_REMATCH[1]} indent='    '
  elif [[ ${rest} == @(error|warning):\ * ]]; then
    line="${rest%% *} " indent=${line//?/ }
  else
    indent=${line}
  fi
  rest="${rest#"${line}"} "
  while [[ -n ${rest} ]]; do
    word=${rest%% *}
    if [[ ${previous} == @(*:|[Rr]un) || ${word} == sudo ]] && is_start_of_command "${rest}"; then
      word=${rest% }
      # A period inside a command's quotes does not end the sentence.
      if [[ ${word%%. [A-Z]*} != "${word}" && ${word%%. [A-Z]*} != *[\"\']* ]]; then
        word=${word%%. [A-Z]*}.
      fi
    else
      backticks=${word//[!\`]/}
      if [[ ${backticks} == '`' && ${rest#"${word}"} =~ ^[^\`]*\`[^\ ]* ]]; then
        word+=${BASH_REMATCH[0]}
      fi
    fi
    rest=${rest#"${word} "}
    if [[ -n ${separator} && -n ${word} ]] && ((${#line} + 1 + ${#word} > ${#ruler})); then
      WRAPPED_TEXT+=${line}$'\n' line=${indent} separator=''
    fi
    line+=${separator}${word} separator=' ' previous=${word}
  done
  WRAPPED_TEXT+=${line}
}
