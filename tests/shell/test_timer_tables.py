"""Decision tables for the timers: when a snapshot is late, and how much space it leaves."""

from datetime import datetime

import pytest

from tests.support.shell.decision_tables import assert_decisions

HOST_IN_ZONE = """
real_programs date sort; without read_scheduled_snapshot_failure
systemd-analyze() { TZ=${TZ-${zone}} command -p systemd-analyze "$@"; }; zone=UTC; export TZ=UTC0
stub get_epoch_seconds 'printf -v $1 ${clock}'; stub survey_backup_dir 'printf "\\n%s\\nfile\\n" ${saved}'
stub print_timer_start_time 'echo ${started}'; saved=
"""


def at(variable, time):
    """Return an assignment of a time in January 2027, whose first day is a Friday."""
    return f"{variable}={int(datetime.fromisoformat(f'2027-01-{time}Z').timestamp())}"


def test_snapshot_is_late_only_after_two_runs_of_the_schedule():
    weekdays = f"CONF[BACKUP_SCHEDULE]='Mon..Fri 02:00'; {at('saved', '01T02:03')}"
    nightly = "CONF[BACKUP_SCHEDULE]='*-*-* 02:00:00 UTC'"
    old_systemd = f"systemd-analyze() {{ false; }}; {at('saved', '01T02:03')}"
    table = {
        f"{weekdays}; {at('clock', '05T01:59')}": "ok",
        f"{weekdays}; {at('clock', '05T02:01')}": "warning",
        # In these zones, that snapshot precedes Friday's run, or Monday's is nine hours earlier.
        f"{weekdays}; zone=America/New_York; {at('clock', '04T07:01')}": "warning",
        f"{weekdays}; zone=Asia/Tokyo; {at('clock', '04T16:59')}": "ok",
        f"{weekdays}; zone=Asia/Tokyo; {at('clock', '04T17:01')}": "warning",
        **{
            f"{weekdays}; zone={zone}; {at('clock', time)}": verdict
            for zone in ("Europe/London", "Africa/Abidjan")
            for time, verdict in (("05T01:59", "ok"), ("05T02:01", "warning"))
        },
        f"{nightly}; {at('started', '01T12:00')}; {at('clock', '03T01:59')}": "ok",
        f"{nightly}; {at('started', '01T12:00')}; {at('clock', '03T02:01')}": "warning",
        f"CONF[BACKUP_SCHEDULE]=minutely; {at('saved', '01T02:00')}; {at('clock', '01T02:08')}": "ok",
        f"CONF[BACKUP_SCHEDULE]=2026-01-01; {at('saved', '01T02:00')}; {at('clock', '20T02:00')}": "ok",
        f"{nightly}; {old_systemd}; {at('clock', '03T02:00')}": "ok",
        f"{nightly}; {old_systemd}; {at('clock', '03T02:04')}": "warning",
        f"CONF[BACKUP_SCHEDULE]=hourly; {old_systemd}; {at('clock', '01T03:00')}": "unknown",
    }
    assert_decisions("report_backup_age; get_verdict_label 0 label; show ${label}", HOST_IN_ZONE, table)


def test_only_the_timer_fails_and_only_once_the_backups_have_lapsed():
    late, recent = at("clock", "03T02:01"), at("clock", "03T01:59")
    setup = f"""{HOST_IN_ZONE}
    CONF[BACKUP_SCHEDULE]='*-*-* 02:00:00 UTC' SCHEDULED=yes; {at("started", "01T02:03")}; saved=${{started}}
    failed_run() {{ prints read_scheduled_snapshot_failure 'no space'; }}
    unmounted() {{ stub survey_backup_dir 'printf "/srv\\n\\n"'; }}
    blocked() {{ stub survey_backup_dir 'return ${{TIMEOUT_STATUS}}'; }}
    failed_copy() {{
      CONF[AFTER_SNAPSHOT]=/copy saved=${{clock}} copied=${{1-}}; stat() {{ echo "${{copied}}"; }}
      prints describe_after_snapshot_obstacle 'is missing'
    }}
    """
    table = {
        recent: "ok",
        f"{recent}; failed_run": "warning",
        f"{recent}; unmounted": "warning",
        f"{recent}; failed_copy": "warning",
        late: "failed",
        f"{late}; SCHEDULED=no": "warning",
        f"{late}; saved=": "failed",
        f"{late}; unmounted": "failed",
        f"{late}; blocked": "warning",
        f"{late}; blocked; failed_run": "failed warning",
        f"{late}; blocked; failed_run; SCHEDULED=no": "warning warning",
        f"{late}; failed_copy": "failed",
        f"{late}; failed_copy $((clock - 86400))": "warning",
    }
    assert_decisions('report_backup_age; show "${CHECK_VERDICT[@]}"', setup, table)


@pytest.mark.parametrize(
    ("config", "mib"),
    [
        ("", 1500),
        ("imageGCHighThresholdPercent: 70", 3000),
        ("evictionHard:\n  nodefs.available: 24.5%\n  memory.available: 50%", 2450),
        ("evictionSoft:\n  imagefs.available: 2Gi\nevictionSoftGracePeriod:\n  imagefs.available: 90m", 2048),
        ("evictionHard:\n  nodefs.available: '100%'", 1500),
    ],
)
def test_scheduled_snapshot_leaves_etcds_reserve_and_crosses_no_threshold_of_kubelet(config, mib):
    setup = f"""
    stat() {{ echo 10000 1048576; }}; CONF[KUBELET_CONFIG]=config; echo "{config}" > config; real_programs awk
    prints read_quota $((2 << 30)); free=
    without is_on_etcd_file_system is_on_kubelet_file_system is_on_file_system_of
    """
    shared_disk = "given is_on_kubelet_file_system is_on_etcd_file_system"
    table = {
        "": "256",
        "given is_on_file_system_of": "356",
        "given is_on_kubelet_file_system": f"{mib}",
        shared_disk: f"{mib}",
        f"{shared_disk}; free={mib << 10}": f"{mib}",
        f"{shared_disk}; free={1400 << 10}": "1000",
        f"{shared_disk}; free={999 << 10}": f"{256 + 384 + 200}",
    }
    assert_decisions("show $(($(print_scheduled_reserve_kib . 102400 ${free}) / 1024))", setup, table)


def test_oldest_snapshots_make_room_only_if_that_helps_and_the_last_good_one_stays():
    setup = r"""
    files a b c d; prints list_own_snapshots $'a\nb\nc\nd\n'; prints print_stored_snapshot_kib 100
    prints print_snapshot_kib 150; prints print_scheduled_reserve_kib 1000; spy_arguments remove_old_snapshot
    given is_on_essential_file_system is_snapshot_intact remove_stale_partial_snapshots warn
    without is_on_kubelet_file_system
    """
    crossed = "stub print_scheduled_reserve_kib 'echo $(($# == 3 ? 500 : 1000))'"
    table = {
        "free_kib 1151": "ok",
        "free_kib 1150": "a",
        "free_kib 851": "a b c",
        # No new snapshot fits, but the reserve can be restored.
        "free_kib 850": "a b",
        "free_kib 699": "ok",
        "free_kib 951; only_for b is_snapshot_intact": "a c",
        "free_kib 1150; prints list_own_snapshots $'d\\n'": "ok",
        "free_kib 1150; given list_own_snapshots": "ok",
        "free_kib 1150; without is_on_essential_file_system": "ok",
        "free_kib 1150; without is_on_essential_file_system; given is_on_kubelet_file_system": "a",
        # kubelet's threshold of 1000 has been crossed, and the next one is 500.
        f"{crossed}; free_kib 900": "a b c",
        f"{crossed}; free_kib 800": "ok",
        f"{crossed}; free_kib 600": "a",
    }
    assert_decisions("make_room_for_snapshot", setup, table)


def test_health_timer_fails_for_different_data_but_not_for_another_members_reboot():
    setup = "REQUIRE_ALL_MEMBERS=yes HEALTH_LEVEL=member HEALTHY_MEMBER_COUNT=2; down m3; given describe_observed_cause"
    table = {"": "no", "SCHEDULED=yes": "yes", "SCHEDULED=yes; record_divergence hash differs": "no"}
    assert_decisions("report_member_health; ask has_passed_health_checks", setup, table)


def test_compaction_hashes_are_not_read_from_releases_that_may_keep_a_wrong_one():
    setup = """
    prints print_previous_compaction 5; given fetch_member_statuses; COMPARED_MEMBERS=(m1 m2); spy_arguments read_hashes
    stub etcd_request_all 'HTTP_BODY_BY_MEMBER=([m1]="has been compacted" [m2]="has been compacted")'
    stub parse_member_status '[[ $1 == m1 ]] && JSON_FIELDS[version]=3.6.5 || JSON_FIELDS[version]=${version}'
    """
    assert_decisions("read_compaction_hashes", setup, {"version=3.5.9": "5 m1", "version=3.5.10": "5 m1 m2"})
