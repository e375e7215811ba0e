"""The comparison of the members' data, which must find one differing write and never mistake a lag for one."""

from tests.support.shell.decision_tables import assert_decisions

# `reports m1 5:9:9 6:10:10` sets the statuses of a member, as REVISION:COMMIT:APPLIED. The last one repeats.
MEMBERS = r"""
declare -A STATUSES=() HASHES=([m1]=1 [m2]=1 [m3]=1) COMPACTED=() CLUSTERS=() LEADERS=()
reports() { STATUSES[$1]=${*:2}; }
answer() {
  local path=$1 name revision commit applied
  HTTP_BODY_BY_MEMBER=()
  for name in "${@:2}"; do
    HTTP_BODY_BY_MEMBER[${name}]=''
    if [[ ${path} == */status && -n ${STATUSES[${name}]} ]]; then
      IFS=': ' read -r revision commit applied _ <<< "${STATUSES[${name}]}"
      STATUSES[${name}]=${STATUSES[${name}]#* }
      printf -v "HTTP_BODY_BY_MEMBER[${name}]" '{"header":{"cluster_id":"%s","member_id":"%s","revision":"%s"},%s%s}' \
        "${CLUSTERS[${name}]-77}" "${name#m}" "${revision}" "\"leader\":\"${LEADERS[${name}]-2}\"," \
        "\"raftIndex\":\"${commit}\",\"raftAppliedIndex\":\"${applied}\""
    elif [[ ${path} == */hashkv && -n ${HASHES[${name}]} ]]; then
      HTTP_BODY_BY_MEMBER[${name}]="{\"header\":{},\"hash\":${HASHES[${name}]},\"compact_revision\":${COMPACTED[${name}]-1}}"
    fi
  done
}
stub etcd_request_all 'answer "$3" "${@:5}"'
for name in m1 m2 m3; do reports ${name} 50:9:9; done
"""


def test_health_finds_one_differing_write_but_no_difference_in_a_lag():
    table = {
        "": "ok",
        "reports m3 51:9:9": "failed",
        "reports m3 49:9:9": "failed",
        "reports m3 49:9:9; HASHES=([m1]= [m2]= [m3]=)": "failed",
        "HASHES[m3]=2": "failed",
        # The revision is read before the applied index, so it can be older.
        "reports m3 10:9:9 50:9:9": "ok",
        # The revision rises before the applied index does.
        "reports m3 51:10:9; reports m1 50:9:9 50:9:9 50:9:9 51:10:10; reports m2 51:10:10": "ok",
        "reports m1 50:9:9 905:905:905; reports m2 900:900:900 910:910:910; reports m3 901:901:901": "ok",
        "reports m1 90000:90000:90000; reports m2 90000:90000:90000": "warning",
        "reports m1 60:19:19; reports m2 60:19:19; reports m3 50:9:9 55:19:14 59:19:19": "failed",
        # The leader is m2, and cannot lack what a follower has committed.
        "reports m3 60:19:19": "failed",
        "reports m3 60:19:19; reports m2 50:19:9": "warning",
        "reports m3 60:19:19; LEADERS[m3]=0": "warning",
        "reports m3 2000000050:9:9; CLUSTERS[m3]=78; HASHES[m3]=2": "warning",
        "HASHES[m3]=2 COMPACTED[m3]=5": "warning",
        "HASHES[m3]=": "warning",
        "reports m3": "ok",
        "reports m1; reports m2; reports m3": "warning",
    }
    call = 'fetch_member_statuses m1 m2 m3; report_data_hashes; show "${CHECK_VERDICT[@]}"'
    assert_decisions(call, MEMBERS, table)


def test_routine_check_names_the_reason_why_it_has_no_hashes():
    setup = r"""
    COMPARED_MEMBERS=(m1 m2) version=3.5.30; without print_previous_compaction describe_uncompared_members
    given fetch_member_statuses; stub parse_member_status 'JSON_FIELDS[version]=${version}'
    flag() { prints list_pod_flags "$1"; }; flag ''
    """
    table = {
        "": "two compactions",
        "flag --log-level=debug": "two compactions",
        "flag --log-level=warn": "Remove log-level",
        "flag --log-format=console": "Remove log-format",
        "flag --log-outputs=/var/log/etcd": "Remove log-outputs",
        "flag --log-outputs=stderr,/var/log/etcd": "two compactions",
        "version=3.5.9": "Upgrade",
        "version=3.4.37": "Upgrade",
        "given print_previous_compaction": "restart",
        "HASH_BY_MEMBER=([m1]=1 [m2]=1)": "ok",
    }
    call = """pattern='Remove log-[a-z]+|Upgrade|restart|two compactions'
    [[ ! $(explain_missing_hashes) =~ ${pattern} ]] || show "${BASH_REMATCH[0]}" """
    assert_decisions(call, setup, table)


def test_routine_check_of_a_large_database_asks_only_for_hashes_that_need_no_scan():
    """etcd scans for any revision that it has neither compacted away nor kept a hash of."""
    setup = r"""
    given report_voters has_large_database; prints print_previous_compaction 40; has_compacted='m1 m2 m3'
    etcd_request_all() {
      local name
      answer "$3" "${@:5}"
      for name in "${@:5}"; do
        if [[ $3 == */range && ${has_compacted} == *${name}* ]]; then
          HTTP_BODY_BY_MEMBER[${name}]='required revision has been compacted'
        elif [[ $3 == */hashkv && ($4 != *'"40"'* || ${has_compacted} != *${name}*) ]]; then
          show "scan-${name}"
        fi
      done
    }
    """
    scans = "scan-m1 scan-m2 scan-m3"
    table = {
        "": "ok checked",
        "HASHES[m3]=2": "failed checked",
        "reports m3 49:9:9": "failed checked",
        "without print_previous_compaction; reports m3 49:9:9": "failed checked",
        "without print_previous_compaction": "ok not-checked",
        "has_compacted='m1 m2'": "ok not-checked",
        "has_compacted='m1 m2'; HASHES[m2]=2": "failed checked",
        "HASHES[m3]=": "ok not-checked",
        "HASHES[m3]=2 COMPACTED[m3]=5": "ok not-checked",
        "COMPARE_HASHES=full": f"{scans} ok checked",
        "without has_large_database": f"{scans} ok checked",
    }
    call = 'report_cluster_consistency; show "${CHECK_VERDICT[-1]}" "${CHECK_STATE[-1]}"'
    assert_decisions(call, MEMBERS + setup, table)


def test_hashes_are_compared_at_the_highest_revision_once_all_members_have_it():
    table = {"reports m3 40:8:8 53:12:12; reports m1 52:11:11; reports m2 50:9:9 52:11:11": "52"}
    assert_decisions("fetch_member_statuses m1 m2 m3; compare_member_data; show ${HASHED_REVISION}", MEMBERS, table)


def test_bundle_stops_its_member_unless_a_majority_has_the_same_data():
    setup = MEMBERS + "TASK=restore HEALTH_LEVEL=cluster CONF[RESTORE_REVISION]=40; spy stop_member_processes"
    stopped = "write_divergence_marker stop_member_processes differs"
    table = {
        "": "ok",
        "HASHES[m1]=2": stopped,
        "HASHES[m1]=2 TASK=create": stopped,
        "reports m1 51:9:9": stopped,
        "reports m1 49:9:9": stopped,
        "HASHES[m3]=2": "differs",
        "HASHES[m3]=2; reports m2": stopped,
        "HASHES[m3]=2 HEALTH_LEVEL=member; reports m2": stopped,
        "HASHES=([m1]= [m2]=1 [m3]=2)": "differs",
        "CLUSTERS[m3]=78; reports m3 2000000050:9:9": "warning",
        "reports m2; reports m3": "warning",
        "reports m2; reports m3; TASK=create": "ok",
        "HASHES[m1]=2 HEALTH_LEVEL=waiting": "ok",
        "HASHES[m1]=2 TASK=configure": "ok",
        "HASHES[m1]=2; given is_change_complete": "ok",
        "HEALTH_LEVEL=down HEALTH_REASON='found data inconsistency with peers'; has_failed_initial_comparison": stopped,
        "HEALTH_LEVEL=down HEALTH_REASON='no space left'; has_failed_initial_comparison || true": "ok",
        # Nothing was written since the restore, so the downtime is not spent on a pass over the data.
        "HASHES=([m1]= [m2]= [m3]=) CONF[RESTORE_REVISION]=50": "ok",
    }
    assert_decisions("compare_started_member; show ${DATA_DIFFERENCE:+differs}", setup, table)


def test_control_plane_is_not_connected_to_members_that_differ():
    setup = MEMBERS + "MEMBERS=(m1 m2 m3) CONF+=([HOST]=cp [OPERATION]=restore); without is_stop_ahead"
    table = {
        "": "ok",
        "reports m3 51:9:9": "refused",
        "HASHES[m3]=2": "refused",
        "CLUSTERS[m3]=78": "refused",
        "CLUSTERS[m1]=78 LEADERS[m1]=0; reports m1 2000000050:9:9": "warning",
        "reports m3": "warning",
    }
    assert_decisions("check revisions", setup, table, control_plane=True)


def test_failed_restore_stops_a_member_that_has_returned_with_earlier_data():
    setup = """
    files etcd.yaml fresh/ returned/; real_programs grep; spy stop_etcd
    echo "aside ${CONF[DATA_DIR]}/member /old" > fresh/journal
    echo "aside /old ${CONF[DATA_DIR]}/member" > returned/journal
    CONF[OPERATION]=restore VERB=install; given write_receipt
    """
    table = {"JOURNAL_DIR=fresh": "ok", "JOURNAL_DIR=returned": "warning remove_files stop_etcd"}
    assert_decisions("roll_back_failed_install", setup, table)
