# shellcheck shell=bash
# The journal format, and the reading of journals.
#
# Before each step, the installer appends an entry to the journal; effects/undo.sh reverses these entries. The open
# journal is in STATE_DIR/transaction, and completed ones are in STATE_DIR/generations. If the last line has no newline,
# its step was never started.

JOURNAL_DIR=''         # The directory of the open journal.
TRANSACTION_STATE=none # none, open or committed.
ROLLBACK_HANDLER=''    # The function that rolls back an open transaction when the run exits.

# The paths and images in the open journal, each mapped to its backup file or to the keyword of its entry.
declare -A JOURNALED_ITEMS=()

readonly IMAGE_NAME_PATTERN='[A-Za-z0-9][A-Za-z0-9._:/@-]*'

# Every journal keyword, with a regular expression for the rest of its line.
declare -rA JOURNAL_PATTERNS=(
  # The first entry: verb, payload digest, start time, and change (absent in release 0.1).
  [begin]='[a-z]+ [0-9a-f]{64} [0-9]{1,12}( [a-z0-9-]+)?'
  # The enabled and active states of kubelet.service before the run.
  [kubelet]='[a-z-]+ [a-z-]+'
  # A file was backed up as kept/NUMBER: number, mode, checksum and path.
  [file]="[0-9]+ [0-7]+ ([0-9a-f]{64}|link) ${PATH_SHAPE}"
  # No file existed at this path.
  [absent]="${PATH_SHAPE}"
  # The run created this directory. A rollback removes it if it is empty.
  [folder]="${PATH_SHAPE}"
  # The run created the data directory.
  [data]="${PATH_SHAPE}"
  # The data directory existed but contained no member. Release 0.1 used the keyword "member".
  [emptydata]="${PATH_SHAPE}"
  [member]="${PATH_SHAPE}"
  # The separate WAL directory contained no WAL.
  [emptylog]="${PATH_SHAPE}"
  # Data was moved from the first path to the second.
  [aside]="${PATH_SHAPE} ${PATH_SHAPE}"
  # The run created this working directory for a restore.
  [work]="${PATH_SHAPE}"
  # The owner or mode of a path was changed: the previous UID:GID, the previous mode, and the path.
  [access]="[0-9]{1,10}:[0-9]{1,10} [0-7]{1,4} ${PATH_SHAPE}"
  # This directory was absent or empty before the bundle's containerd and kubelet first started. A rollback empties it.
  [runtime]="${PATH_SHAPE}"
  # The run imported this image.
  [image]="${IMAGE_NAME_PATTERN}"
  # An import took a name from another image: the name, the digest of that image, and its backup name.
  [tag]="${IMAGE_NAME_PATTERN}( ${IMAGE_NAME_PATTERN}){2}"
  # The member on this host was added to the cluster with this peer URL.
  [joins]="${URL_PATTERN}"
  # The member on this host was removed from the cluster.
  [left]=''
  # The lost member of this host, with this ID, was removed from the cluster.
  [gone]='[0-9]{1,20}'
  # The peer URL of a member was changed: its ID and its previous URL.
  [moved]="[0-9]{1,20} ${URL_PATTERN}"
  # Members on other hosts were removed from the cluster.
  [out]=''
  # The etcd version before an upgrade.
  [version]="${ETCD_VERSION_PATTERN}"
  # etcd was stopped for a restore, and the rest of the bundle has yet to be installed.
  [stopped]=''
  # The install switches this control plane's API server from another etcd cluster to this one.
  [switched]=''
  # The steps from here on affect systemd and kubelet.
  [units]=''
  # The install is complete, and the journal only has to be archived.
  [commit]=''
  # A rollback or an uninstall of this journal has started.
  [undo]='(uninstall)?'
  # This journal and all newer ones have been rolled back.
  [undone]=''
)

# Prints the fields of the first journal entry with a given keyword.
# Arguments: the journal's directory; the keyword.
# Returns: 1 if there is no such entry.
read_journal_entry() {
  local dir=$1 keyword=$2 text='' fields
  if [[ -f ${dir}/journal ]]; then
    read_text "${dir}/journal" text
  fi
  [[ $'\n'${text} =~ $'\n'"${keyword}"(\ ([^$'\n']*))?$'\n' ]] || return 1
  fields=${BASH_REMATCH[2]}
  # Release 0.1 had only one change and did not record its name.
  if [[ ${keyword} == begin && ${fields} =~ ^[a-z]+\ [0-9a-f]{64}\ [0-9]+$ ]]; then
    fields+=' create'
  fi
  printf '%s' "${fields}"
}

# Tests whether a journal has an entry with a given keyword.
# Arguments: the journal's directory; the keyword.
has_journal_entry() {
  local dir=$1 keyword=$2
  read_journal_entry "${dir}" "${keyword}" > /dev/null
}

CHANGE='' # The name of the change whose journal read_journal_header has read last.

# Reads which change a journal belongs to. Exits if its "begin" entry is missing or malformed.
# Arguments: the journal's directory; optionally the name of a variable that receives the bundle's payload digest.
# Globals: CHANGE
read_journal_header() {
  local dir=$1 digest_variable=${2:-_} header
  header=$(read_journal_entry "${dir}" begin) || header=''
  if [[ ! ${header} =~ ^${JOURNAL_PATTERNS[begin]}$ ]]; then
    fail "${dir}/journal is damaged: its header is missing or invalid; nothing was changed"
  fi
  read -r _ "${digest_variable?}" _ CHANGE <<< "${header}"
}

# Tests whether the journal in the given directory was written by a run of this bundle.
is_journal_of_this_bundle() {
  local dir=$1
  [[ $(read_journal_entry "${dir}" begin) == *" ${PAYLOAD_DIGEST} "* ]]
}

# Tests whether the `prepare` verb began the journal in the given directory.
is_preparation_journal() {
  local dir=$1
  [[ $(read_journal_entry "${dir}" begin) == 'prepare '* ]]
}

# Tests whether there is an open journal, which at the start of a run means that an earlier run was interrupted.
# A journal without a "begin" entry does not count, because no step can have been made.
has_interrupted_transaction() {
  has_journal_entry "${HOST_STATE_DIR}/transaction" begin
}

# Tests whether a rollback or an uninstall is running, was killed or has failed.
has_unfinished_rollback() {
  local dir
  for dir in "${HOST_STATE_DIR}"/{transaction,generations/*}; do
    if has_journal_entry "${dir}" undo; then
      return 0
    fi
  done
  return 1
}

# Prints the directories of the completed journals, one per line, newest first.
list_generations() {
  local dir
  local -a dirs=()
  for dir in "${HOST_STATE_DIR}"/generations/[0-9]*; do
    if [[ ${dir##*/} =~ ^[0-9]{4,9}$ && -d ${dir} ]]; then
      dirs=("${dir}" "${dirs[@]}")
    fi
  done
  if ((${#dirs[@]} > 0)); then
    printf '%s\n' "${dirs[@]}"
  fi
}

# Prints the directories of all journals, including that of an interrupted run, one per line, newest first.
list_undoable_journals() {
  if has_interrupted_transaction; then
    printf '%s\n' "${HOST_STATE_DIR}/transaction"
  fi
  list_generations
}

# Prints the paths of the installed MANIFEST and of those that the journals keep for rollbacks, one per line.
list_installed_manifests() {
  local file text backup_entry=$'\n'"file ([0-9]+) [0-7]+ [0-9a-f]{64} ${CONF[STATE_DIR]}/bundle/MANIFEST"$'\n'
  local -a manifests=("${HOST_STATE_DIR}/bundle/MANIFEST")
  for file in "${HOST_STATE_DIR}"/{transaction,generations/*}/journal; do
    [[ -f ${file} ]] || continue
    read_text "${file}" text
    if [[ ${text} =~ ${backup_entry} ]]; then
      manifests+=("${file%/*}/kept/${BASH_REMATCH[1]}")
    fi
  done
  for file in "${manifests[@]}"; do
    if [[ -f ${file} ]]; then
      printf '%s\n' "${file}"
    fi
  done
}

# Loads the journals in the given directories, newest first, and exits if one of them is damaged.
# Globals: those of load_rollback_state
require_intact_journals() {
  local dir
  load_rollback_state "$@"
  for dir in "$@"; do
    if ! has_journal_entry "${dir}" begin; then
      DAMAGED_JOURNAL=${dir}/journal
    fi
  done
  if [[ -n ${DAMAGED_JOURNAL} ]]; then
    refuse "${DAMAGED_JOURNAL} is damaged, so the previous state of this host is unknown" \
      "Restore that file from a backup, or rebuild this system from scratch."
  fi
}

# Reads the open journal of an interrupted run, so that its paths and images are not journaled a second time.
# Globals: JOURNALED_ITEMS, CHECKSUM_BEFORE
load_journaled_items() {
  local keyword first_field checksum path
  while read -r keyword first_field _ checksum path; do
    if [[ ${keyword} == file ]]; then
      JOURNALED_ITEMS[${path}]=${JOURNAL_DIR}/kept/${first_field}
      CHECKSUM_BEFORE[${path}]=${checksum}
    elif [[ ${keyword} == absent ]]; then
      JOURNALED_ITEMS[${first_field}]=absent
      CHECKSUM_BEFORE[${first_field}]=''
    elif [[ -n ${first_field} ]]; then
      JOURNALED_ITEMS[${first_field}]=${keyword}
    fi
  done < "${JOURNAL_DIR}/journal"
}

# Tests whether the open journal already records the previous state of the given path or image.
is_journaled() {
  local item=$1
  [[ -n ${JOURNALED_ITEMS[${item}]-} ]]
}

# Succeeds if a journal records that the local member left the cluster and did not join again afterward.
# Arguments: the journal directory.
has_left_cluster() {
  local journal_dir=$1
  [[ $(grep -s -E '^(joins |left$)' -- "${journal_dir}/journal" | tail -n 1) == left ]]
}
