"""The decisions of an installer during a restore, for a model of the hosts. Only the facts are stubs.

This host is m1. A build's number is the ID of its cluster, and 9 is the cluster from before any restore.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

from tests.support.shell.decision_tables import start_scenarios

OLD_CLUSTER = 9
_SETUP = r"""
members m1 m2 m3; CONF+=([OPERATION]=restore [CHANGE]=2-restore [RESTORE_REVISION]=100); TASK=restore VERB=install
given is_live_system has_bundle_keys can_move_data_back print_diagnose_hint
without is_moving_in has_foreign_data describe_data_loss has_missing_mount find_mount_in_data warn_about_unsafe_data_dir
stub initial_cluster_id 'printf %s ${BUILD}'
stub get_initial_member_id 'printf -v "$1" %s ${BUILD}'
stub has_wal '((DATA))'
stub has_restored_data '((DATA == BUILD))'
stub read_local_wal_identity 'WAL_CLUSTER_ID=${DATA} WAL_MEMBER_ID=${DATA}; ((DATA))'
stub may_have_served '((HAS_SERVED))'
stub list_etcd_pids 'if ((IS_RUNNING)); then echo 100; fi'
stub find_set_aside_data '((HAS_COPY)) && SET_ASIDE_DIRS=(copy) SET_ASIDE_MEMBER_ID=1'
stub wait_for_cluster_id_at 'printf %s "${PEER_CLUSTER[${1##*.}]-}"'
stub etcd_request_all 'answer "$3" "${@:5}"'
spy move_data_aside remove_files stop_member_processes
stub move_data_back 'show move_data_back; DATA=${BUILD}'
stub place_restored_data 'DATA=${BUILD}'
stub write_state_file 'show recorded'
rm() { show forgotten; }
given create_data_dir restore_copy_of_snapshot take_lock finish_interrupted_run watch_run gather_payload log_effect
given keep_open_database begin_transaction save_discarded_edits journal_append stop_etcd_or_fail write_receipt
given flush_paths
without is_local_member_serving
for name in $(declare -F); do
  if [[ ${name} == check_* && ${name} != check_@(data_dir|stopped|newcomer) ]]; then given ${name}; fi
done
files etcd.yaml {,diverged/}data/member/ diverged/data/member/bundlegen-diverged {1,12}/started-1 {2,12}/started-2

# PEER_CLUSTER and PEER_KNOWS_ME are indexed by the number of a member, as is LOG, which has one digit for each write.
answer() {
  local path=$1 name number log revision
  HTTP_BODY_BY_MEMBER=() HTTP_STATUS_BY_MEMBER=() CLUSTER_ID_BY_MEMBER=()
  for name in "${@:2}"; do
    number=${name#m} log=${LOG[number]-none}
    HTTP_BODY_BY_MEMBER[${name}]='' HTTP_STATUS_BY_MEMBER[${name}]=${PEER_CLUSTER[number]:+200}
    CLUSTER_ID_BY_MEMBER[${name}]=${PEER_CLUSTER[number]-}
    if [[ ${path} == /members ]]; then
      if ((PEER_KNOWS_ME[number])); then lists m1 m2 m3; else lists m1+unstarted m2 m3; fi
      HTTP_BODY_BY_MEMBER[${name}]=${MEMBER_LIST}
    elif [[ ${log} == none ]]; then
      continue
    elif [[ ${path} == */status ]]; then
      printf -v "HTTP_BODY_BY_MEMBER[${name}]" \
        '{"header":{"cluster_id":"1","revision":"%d"},"leader":"2","raftIndex":"50","raftAppliedIndex":"50"}' \
        $((100 + ${#log}))
    else
      HTTP_BODY_BY_MEMBER[${name}]="{\"header\":{},\"hash\":1${log:0:HASHED_REVISION - 100}}"
    fi
  done
}

# Runs those steps of the task that concern the data.
run_data_steps() {
  local step
  for step in ${TASK_STEPS[restore]}; do
    if [[ ${step} == @(require_old_cluster_stopped|restore_data|write_start_record) ]]; then ${step}; fi
  done
}
"""


class RestoreDecisions:
    """Asks an installer, and remembers each answer. An answer is the set of words that the call has shown."""

    def __init__(self, decide):
        self._decide = cache(lambda scenario: frozenset(decide(scenario).split()))

    def ask(self, call: str, build: int, facts: str) -> frozenset[str]:
        answer = self._decide(f"BUILD={build}; {facts}; {call}")
        assert not any(word.startswith("./table.sh") or word == "status" for word in answer), (call, facts, answer)
        return answer


@contextmanager
def start_restore_decisions(installer: str) -> Iterator[RestoreDecisions]:
    with start_scenarios(installer, _SETUP, "") as decide:
        yield RestoreDecisions(decide)
