# shellcheck shell=bash
# The replacement of certificates together with their keys. etcd does not start with the certificate of another key.
#
# No rename replaces two files. So each file first becomes a link that leads to its present content by way of
# PAIR_SWITCH. One rename points that at the staged files instead, and then those take the places of the links.

readonly PAIR_SWITCH=.bundlegen-switch PREVIOUS_PAIRS=.bundlegen-previous

# Renames the staged files of some paths into place.
# Returns: 1 on failure.
place_staged_files() {
  require_effect files
  local path dir
  local -a names
  local -A pairs_by_dir=()
  for path in "$@"; do
    if [[ ${path%/*} == "${CONF[PKI_DIR]}"?(/etcd) && -f ${ROOT}${path} && ! -L ${ROOT}${path} ]] \
      && [[ " $* " == *" ${path%.*}.crt "* && " $* " == *" ${path%.*}.key "* ]]; then
      pairs_by_dir[${ROOT}${path%/*}]+=" ${path##*/}"
    else
      mv -fT -- "${ROOT}${path%/*}/.${path##*/}.bundlegen" "${ROOT}${path}" || return 1
    fi
  done
  for dir in "${!pairs_by_dir[@]}"; do
    read -r -a names <<< "${pairs_by_dir[${dir}]}"
    switch_key_pairs "${dir}" "${names[@]}" && finish_pair_switches || return 1
  done
}

# Replaces certificates and keys in one directory with their staged files, in a single step.
# Arguments: the directory, with the --root prefix; the names of the files, which must all exist.
# Returns: 1 on failure.
switch_key_pairs() {
  require_effect files
  local dir=$1 name previous=$1/${PREVIOUS_PAIRS}
  # The mv of uutils refuses to replace a file with a link to it. In this directory, the link is still dangling.
  local link=${previous}/link
  mkdir -m 0755 -- "${previous}" && ln -s -- "${PREVIOUS_PAIRS}" "${dir}/${PAIR_SWITCH}" || return 1
  for name in "${@:2}"; do
    ln -- "${dir}/${name}" "${previous}/.${name}.bundlegen" || return 1
  done
  flush_paths "${previous}" "${dir}" || return 1
  for name in "${@:2}"; do
    ln -s -- "${PAIR_SWITCH}/.${name}.bundlegen" "${link}" && mv -fT -- "${link}" "${dir}/${name}" || return 1
  done
  link=${dir}/${PAIR_SWITCH}.new
  flush_paths "${dir}" && ln -s . "${link}" || return 1
  # The mv of early uutils cannot replace this link. Up to uutils 0.11, ln -f deletes it before it creates the new one.
  mv -fT -- "${link}" "${dir}/${PAIR_SWITCH}" 2> /dev/null || ln -sfT . "${dir}/${PAIR_SWITCH}" || return 1
  flush_paths "${dir}"
}

# Turns the links that a switch has made back into files, with the content that they lead to now.
# Returns: 1 if a link remains.
finish_pair_switches() {
  require_effect files leftovers
  local dir file
  for dir in "${ROOT}${CONF[PKI_DIR]}"{,/etcd}; do
    [[ -d ${dir}/${PREVIOUS_PAIRS} ]] || continue
    # A run was killed between the two calls of such an ln.
    [[ -L ${dir}/${PAIR_SWITCH} ]] || ln -s -- "${PREVIOUS_PAIRS}" "${dir}/${PAIR_SWITCH}" || return 1
    for file in "${dir}"/*.{crt,key}; do
      if [[ -L ${file} && ${file} -ef ${dir}/${PAIR_SWITCH}/.${file##*/}.bundlegen ]]; then
        mv -fT -- "${dir}/${PAIR_SWITCH}/.${file##*/}.bundlegen" "${file}" || return 1
      fi
    done
    flush_paths "${dir}"
    rm -rf -- "${dir:?}/${PAIR_SWITCH}"{.new,} "${dir:?}/${PREVIOUS_PAIRS}"
  done
}
