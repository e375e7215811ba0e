# shellcheck shell=bash
# Journals: a line is written before each change, and undone by effects/undo.sh. The open one is in STATE/transaction, finished ones are in
# STATE/generations. What a last line without a newline announces was not done.

JOURNAL_DIR=''                # folder of the open journal
TRANSACTION_STATE=none        # none, open, or committed
ROLLBACK_HANDLER=''           # the function that takes back what an open one has done
declare -A JOURNALED_ITEMS=() # what its lines are about, such as a path or an image: the file that is kept, or the line's word

# Every word, with the shape of what follows it.
readonly IMAGE_SHAPE='[A-Za-z0-9][A-Za-z0-9._:/@-]*'
declare -rA JOURNAL_PATTERNS=(
  [begin]='[a-z]+ [0-9a-f]{64} [0-9]{1,12}( [a-z0-9-]+)?'  # verb, payload digest, seconds, change (not in 0.1)
  [kubelet]='[a-z-]+ [a-z-]+'                              # enabled and active, before this run
  [file]="[0-9]+ [0-7]+ ([0-9a-f]{64}|link) ${PATH_SHAPE}" # an earlier file, kept as kept/NUMBER
  [absent]="${PATH_SHAPE}"                                 # there was no file
  [folder]="${PATH_SHAPE}"                                 # made by us; removed again if empty
  [data]="${PATH_SHAPE}"                                   # the data folder, made by us
  [emptydata]="${PATH_SHAPE}" [member]="${PATH_SHAPE}"     # it was there without a member (`member` in 0.1)
  [emptylog]="${PATH_SHAPE}"                               # the folder of the log, without one
  [aside]="${PATH_SHAPE} ${PATH_SHAPE}"                    # data is moved from one to the other
  [work]="${PATH_SHAPE}"                                   # a folder in which data is restored
  [image]="${IMAGE_SHAPE}"                                 # imported by us
  [tag]="${IMAGE_SHAPE}( ${IMAGE_SHAPE}){2}"               # name, earlier digest, the name of that meanwhile
  [joins]="${URL_PATTERN}" [left]=''                       # the member here is added; and was taken out again
  [gone]='[0-9]{1,20}'                                     # the lost member of this host is taken out
  [moved]="[0-9]{1,20} ${URL_PATTERN}"                     # the member had this address
  [out]=''                                                 # members on other hosts are taken out
  [version]="${ETCD_VERSION_PATTERN}"                      # of the etcd that served before an upgrade
  [stopped]=''                                             # etcd was stopped; the rest of this bundle is to come
  [units]=''                                               # systemd and kubelet are touched from here on
  [commit]=''                                              # done: only its folder's name is still to change
  [undo]='(uninstall)?' [undone]=''                        # is being undone; is undone, with all newer ones
)

# FOLDER WORD: prints the rest of the first line that begins so.
read_journal_entry() {
  local text=''
  [[ ! -f $1/journal ]] || read_text "$1/journal" text
  [[ $'\n'${text} =~ $'\n'"$2"(\ ([^$'\n']*))?$'\n' ]] && printf '%s' "${BASH_REMATCH[2]}"
}

has_journal_entry() {
  read_journal_entry "$@" > /dev/null
}

JOURNAL_PAYLOAD_DIGEST='' # of the bundle whose run left a journal
CHANGE=''                 # and its change

# FOLDER: sets both. Version 0.1 knew but one change, and did not name it.
read_journal_header() {
  local line
  line=$(read_journal_entry "$1" begin) || line=''
  [[ ${line} =~ ^${JOURNAL_PATTERNS[begin]}$ ]] \
    || fail "$1/journal is damaged: it does not say whose it is; nothing was changed"
  read -r _ JOURNAL_PAYLOAD_DIGEST _ CHANGE <<< "${line}"
  CHANGE=${CHANGE:-create}
}

is_journal_of_this_bundle() {
  [[ $(read_journal_entry "$1" begin) == *" ${PAYLOAD_DIGEST} "* ]]
}

# Did an earlier run leave an open journal? An empty one announced nothing.
has_interrupted_transaction() {
  has_journal_entry "${HOST_STATE_DIR}/transaction" begin
}

# Prints the folders of finished journals, newest first.
list_generations() {
  local folder
  local -a folders=()
  for folder in "${HOST_STATE_DIR}"/generations/[0-9]*; do
    [[ ! ${folder##*/} =~ ^[0-9]{4,9}$ || ! -d ${folder} ]] || folders=("${folder}" "${folders[@]}")
  done
  ((${#folders[@]} == 0)) || printf '%s\n' "${folders[@]}"
}

# The same with the open journal that an interrupted run left.
list_undoable_journals() {
  ! has_interrupted_transaction || printf '%s\n' "${HOST_STATE_DIR}/transaction"
  list_generations
}

# UNDO: opens a journal, or continues an interrupted one. If this run fails, UNDO is called.
begin_transaction() {
  ROLLBACK_HANDLER=$1 JOURNAL_DIR=${HOST_STATE_DIR}/transaction JOURNALED_ITEMS=() CHECKSUM_BEFORE=()
  ! has_interrupted_transaction || require_intact_journals "${JOURNAL_DIR}"
  TRANSACTION_STATE=open
  if has_interrupted_transaction; then
    remove_helper_container
    truncate_torn_journal_line "${JOURNAL_DIR}"
    is_stopped_for_restore || log_info "An earlier run of this bundle was interrupted; going on from there."
    load_journaled_items
  else
    create_journal "begin ${VERB} ${PAYLOAD_DIGEST} ${RUN_STARTED_AT} ${CONF[CHANGE]}"
  fi
  has_journal_entry "${JOURNAL_DIR}" kubelet || journal_append kubelet "$(kubelet_state enabled)" "$(kubelet_state active)"
  ! is_live_system || record_running_etcd
}

require_intact_journals() {
  local folder
  load_rollback_state "$@"
  for folder in "$@"; do
    has_journal_entry "${folder}" begin || DAMAGED_JOURNAL=${folder}/journal
  done
  [[ -z ${DAMAGED_JOURNAL} ]] || refuse "${DAMAGED_JOURNAL} is damaged, and says what there was before" "Put back the file that it was, or build this system anew."
}

load_journaled_items() {
  local word first sum path
  while read -r word first _ sum path; do
    case ${word} in
      file) JOURNALED_ITEMS[${path}]=${JOURNAL_DIR}/kept/${first} CHECKSUM_BEFORE[${path}]=${sum} ;;
      absent) JOURNALED_ITEMS[${first}]=absent CHECKSUM_BEFORE[${first}]='' ;;
      *) [[ -z ${first} ]] || JOURNALED_ITEMS[${first}]=${word} ;;
    esac
  done < "${JOURNAL_DIR}/journal"
}

# PATH|IMAGE: has the open journal what was there before? That must not be noted again.
is_journaled() {
  [[ -n ${JOURNALED_ITEMS[$1]-} ]]
}

commit_transaction() {
  # the install is done, and what is left takes a moment
  trap '' HUP INT TERM
  journal_append commit
  TRANSACTION_STATE=committed
}

# If that fails, the next run does it.
close_transaction() {
  local newest
  newest=$(list_generations)
  newest=${newest%%$'\n'*}
  printf -v newest '%s/generations/%04d' "${HOST_STATE_DIR}" $((10#0${newest##*/} + 1))
  TRANSACTION_STATE=none
  archive_journal "${newest}" || warn "${HOST_STATE_DIR}/transaction could not be renamed; run this again when its disk can be written"
}
