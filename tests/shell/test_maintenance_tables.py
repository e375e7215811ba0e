"""Decision tables for defragmentation."""

from tests.support.shell.decision_tables import assert_decisions


def test_maintenance_checks_the_member_again_once_it_has_its_turn():
    setup = """
    isolate do_maintain maintain_on_schedule begin_maintenance compact_if_needed finish_maintenance
    spy compact_history defragment_local_member suspend_kubelet resume_kubelet; stub die_maintenance_failed 'fail stub'
    stub require_maintainable_member 'show member'; stub require_turn_for_maintenance 'show turn'
    stub require_time_for_defragmentation 'show time'; stub take_defragmentation_snapshot 'show snapshot'
    """
    defragmented = "defragment_local_member resume_kubelet"
    scheduled = "SCHEDULED=yes; given is_defragmentation_worthwhile"
    table = {
        "": f"member turn member suspend_kubelet {defragmented}",
        "given needs_compaction": f"member turn member suspend_kubelet compact_history {defragmented}",
        "given needs_compaction; without compact_history": "member turn member suspend_kubelet failed",
        "given needs_compaction; without measure_database": "member turn member suspend_kubelet compact_history failed",
        "given is_defragmentation_risky": f"member turn member snapshot suspend_kubelet {defragmented}",
        "given is_defragmentation_risky; TAKE_SNAPSHOT=no": f"member turn member suspend_kubelet {defragmented}",
        "SCHEDULED=yes; given is_defragmentation_risky": "member",
        "SCHEDULED=yes; given has_unfinished_defragmentation": "member",
        f"{scheduled} is_defragmentation_risky needs_compaction has_unfinished_defragmentation": "member refused",
        scheduled: "member time turn member time defragment_local_member",
        f"{scheduled} is_defragmentation_risky": "member time turn member snapshot time defragment_local_member",
        f"{scheduled} needs_compaction; refusing require_time_for_defragmentation": (
            "member turn member compact_history refused"
        ),
        "SCHEDULED=yes; given needs_compaction; refusing require_turn_for_maintenance": "member refused",
    }
    assert_decisions("do_maintain", setup, table)


def test_timer_begins_only_what_fits_the_liveness_probe_and_its_own_limit():
    setup = """
    size() { MEASURED_USED_BYTES=$(($1 << 20)); }; free_kib '1 << 30'
    disk() { prints time_synchronous_writes "$(($1 << 20)) 10.00 $2"; }; disk 64 10.09
    """
    table = {
        "prints print_liveness_limit 70; size 700": "ok",
        "prints print_liveness_limit 70; size 701": "refused",
        "prints print_liveness_limit 990; size 8192": "ok",
        "prints print_liveness_limit 990; size 9001": "refused",
        "prints print_liveness_limit ''; size 8192": "ok",
        # The disk writes 4 MiB/s.
        "prints print_liveness_limit 70; disk 20 14.99; size 70": "ok",
        "prints print_liveness_limit 70; disk 20 14.99; size 71": "refused",
        "prints print_liveness_limit 990; disk 20 14.99; size 901": "refused",
        "prints print_liveness_limit 990; disk 0 14.99; size 1": "refused",
        "prints print_liveness_limit 990; without time_synchronous_writes; size 1": "refused",
        "prints print_liveness_limit 990; free_kib 1024; spy time_synchronous_writes; size 1": "refused",
    }
    assert_decisions("require_time_for_defragmentation", setup, table)


def test_versions_that_can_corrupt_data_in_a_defragmentation_are_known():
    answers = {"3.4.37": "yes", "3.5.9": "yes", "3.5.22": "yes", "3.5.23": "no", "3.6.4": "yes", "3.6.5": "no"}
    table = {f"MEASURED_VERSION={version}": answer for version, answer in answers.items()}
    assert_decisions("ask is_defragmentation_risky", "", table)


def test_only_a_serving_member_without_corruption_is_maintained():
    setup = "given has_known_leader fetch_alarms measure_database"
    refusals = (
        "without has_known_leader",
        "without fetch_member_list",
        "lists m2 m3",
        "without fetch_alarms",
        "ACTIVE_ALARMS=(1:NOSPACE 2:CORRUPT)",
        "without measure_database",
    )
    table = {"": "ok", "ACTIVE_ALARMS=(1:NOSPACE)": "ok"} | dict.fromkeys(refusals, "refused")
    assert_decisions("require_maintainable_member", setup, table)


def test_defragmentation_needs_space_and_a_spare_member_or_accepted_downtime():
    setup = """
    given probe_installed_member describe_connection_failure hand_over_leadership etcd_post_json measure_database
    MEASURED_USED_BYTES=$((100 << 20)); free_kib 164*1024; without is_sending_snapshot
    given take_cluster_lock is_local_member_serving
    """
    table = {
        "": "defragment_database",
        "free_kib 164*1024-1": "refused",
        "down m2": "refused",
        "down m2; ACTIVE_ALARMS=(1:NOSPACE)": "refused",
        "down m2; DOWNTIME=yes": "defragment_database",
        "without take_cluster_lock": "locked",
        "members m1 m2": "refused",
        "members m1 m2; DOWNTIME=yes": "defragment_database",
        "members m1 m2; fetch_member_list; ACTIVE_ALARMS=(1:NOSPACE)": "defragment_database",
        "stub hand_over_leadership 'down m2'": "refused",
        "stub hand_over_leadership 'down m2'; DOWNTIME=yes": "defragment_database",
        "given is_sending_snapshot; spy hand_over_leadership": "locked",
        "returns is_sending_snapshot 1 0": "locked",
        "MEASURED_USED_BYTES=$((8 << 30)); free_kib 1\\<\\<30": "defragment_database",
        "without defragment_database": "unhealthy",
        "without etcd_post_json": "defragment_database unhealthy",
        "without measure_database": "defragment_database unhealthy",
    }
    assert_decisions("defragment_local_member 1", setup, table)


def test_failed_defragmentation_names_the_probe_only_if_etcd_has_exited_under_the_timer():
    setup = """
    stub die_maintenance_failed 'show reason; exit'
    stub die '[[ $3 != *probe* ]] || show probe; show exited; exit'
    """
    table = {
        "SCHEDULED=yes": "reason",
        "prints list_etcd_pids ''": "exited",
        "SCHEDULED=yes; prints list_etcd_pids 101": "probe exited",
    }
    assert_decisions("die_defragmentation_failed 100", setup, table)


def test_only_runs_that_leave_the_host_alone_or_end_a_stuck_defragmentation_go_on_during_one():
    refused = ("install", "prepare", "stop", "rejoin", "rollback", "uninstall", "maintain", "enroll")
    allowed = ("health", "report", "snapshot", "shutdown", "etcdctl", "preflight", "plan")
    table = {f"VERB={verb}": "locked" for verb in refused} | {f"VERB={verb}": "ok" for verb in allowed}
    table |= {
        "VERB=install; without is_defragmenting": "ok",
        "VERB=install; without is_live_system": "ok",
        "VERB=bake CONF[KIND]=base": "ok",
        "VERB=stop ACTS_LOCALLY=yes": "locked",
        "VERB=stop IGNORED_CHECKS=(restart)": "locked",
        "VERB=uninstall ACTS_LOCALLY=yes IGNORED_CHECKS=(restart)": "locked",
        "VERB=stop ACTS_LOCALLY=yes IGNORED_CHECKS=(restart)": "ok",
    }
    assert_decisions("require_no_defragmentation", "given is_defragmenting; CONF[KIND]=host", table)


def test_snapshot_counts_as_being_sent_until_its_stream_has_ended():
    setup = """
    real_programs awk; started=0 handled=0
    print_local_metrics() {
      echo "grpc_server_started_total{grpc_method=\\"Watch\\"} 9"
      echo "grpc_server_started_total{grpc_method=\\"Snapshot\\"} ${started}"
      printf 'grpc_server_handled_total{grpc_code="%s",grpc_method="Snapshot"} %s\\n' OK ${handled} Canceled ${handled}
    }
    """
    table = {"": "no", "started=1": "yes", "started=2 handled=1": "no", "started=3 handled=1": "yes"}
    assert_decisions("ask is_sending_snapshot", setup, table)


def test_nospace_is_cleared_only_if_every_voter_has_room():
    setup = """
    VOTERS=(m1 m2 m3) MEASURED_QUOTA_BYTES=100 ACTIVE_ALARMS=(1:NOSPACE 2:CORRUPT) sizes=([1]=89 89 89)
    stub measure_database 'MEASURED_FILE_BYTES=${sizes[${1##*.}]}; [[ -n ${MEASURED_FILE_BYTES} ]]'; given fetch_alarms
    """
    table = {
        "": "disarm_alarm",
        "MEASURED_FILE_BYTES=90": "unhealthy",
        "sizes[3]=90": "ok",
        "sizes[3]=": "unhealthy",
        "without fetch_alarms": "unhealthy",
        "without disarm_alarm": "unhealthy",
    }
    assert_decisions("clear_nospace_if_room", setup, table)


def test_shutdown_stops_etcd_only_while_the_system_is_stopping():
    setup = "systemctl() { echo ${state}; }; spy end_etcd_processes"
    table = {
        "state=running": "ok",
        "state=stopping": "end_etcd_processes mark_claim_as_rebooting",
        "state=stopping; without end_etcd_processes": "warning mark_claim_as_rebooting",
    }
    assert_decisions("do_shutdown", setup, table)
