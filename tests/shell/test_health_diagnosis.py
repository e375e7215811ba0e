"""The explanations that health gives for a member that crashes, is cut off or refuses requests."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.health_report import read_health_report, stop_etcd, write_etcd_log
from tests.support.shell.payload import Payload

DIAGNOSE = "bundlegen diagnose"
DAMAGED = "panic: freepages: failed to get all reachable pages (page 2: invalid type: unknown<7878>)"


def set_member_list(host):
    """Make the fake etcd list three members that have all started, with the IDs 1 to 3."""
    members = ", ".join(
        f'{{"ID": "{n + 1}", "name": "infra{n}", "peerURLs": ["https://10.0.0.{n + 6}:2380"], "clientURLs": ["x"]}}'
        for n in range(3)
    )
    host.set_stub("members", f'{{"header": {{"cluster_id": "77"}}, "members": [{members}]}}')


@pytest.mark.long("test_etcd_log_errors.py covers the quoted line")
@pytest.mark.parametrize(
    ("line", "quote", "remedy"),
    [
        (DAMAGED, DAMAGED, DIAGNOSE),
        pytest.param(
            '{"level":"panic","msg":"tocommit(95) is out of range [lastIndex(12)]."}',
            "tocommit(95) is out of range", DIAGNOSE, marks=LONG,
        ),
        pytest.param(
            '{"level":"fatal","msg":"failed to create WAL","error":"no space left on device"}',
            "failed to create WAL: no space left", "The disk is full", marks=LONG,
        ),
        pytest.param("flag provided but not defined: -x", "not defined: -x", "install.sh rollback", marks=LONG),
        pytest.param(
            '{"level":"warn","msg":"server error","error":"the member has been permanently removed from the cluster"}',
            "permanently removed", DIAGNOSE, marks=LONG,
        ),
    ],
)  # fmt: skip
def test_crash_is_quoted_with_its_remedy(three, line, quote, remedy):
    stop_etcd(three)
    write_etcd_log(three, '{"level":"info","msg":"starting"}', line, *["\t/go/src/bbolt/db.go:1 +0x1"] * 2000)
    report = read_health_report(three, "--cluster")
    assert (report.exit_code, report.problems["diagnosis"]) == (14, "failed")
    assert quote in report.messages["diagnosis"]
    assert remedy in report.messages["diagnosis"]
    assert (DIAGNOSE in report.messages["diagnosis"]) == (remedy == DIAGNOSE)
    assert "Wait a moment" not in "".join(report.messages.values())


@pytest.mark.long("a variation of test_crash_is_quoted_with_its_remedy")
def test_log_is_quoted_only_after_a_fatal_error(host):
    host.ensure_installed(Payload())
    write_etcd_log(host, DAMAGED)
    assert read_health_report(host).problems == {}
    stop_etcd(host)
    assert DAMAGED in read_health_report(host).messages["diagnosis"]
    write_etcd_log(host, '{"level":"error","msg":"not fatal"}')
    assert "diagnosis" not in read_health_report(host).problems


def test_member_without_leader_is_told_from_dead_member(three):
    three.set_stub("infra1/mode", "waiting")
    three.execute("/bin/bash", "-c", "kill -9 $(< /var/stub/infra2/pid)")
    three.wait_until(lambda: not three.is_listening("10.0.0.8", 2380))
    network = read_health_report(three).messages["network"]
    assert "infra1 is running, but is cut off" in network
    assert "infra2 refuses connections" in network


def test_member_whose_reads_time_out_is_cut_off_and_not_dead(three):
    three.set_stub("infra1/mode", "lagging")
    assert "infra1 is running, but its reads time out" in read_health_report(three).messages["network"]
    three.set_stub("etcd-mode", "lagging")
    report = read_health_report(three)
    assert (report.exit_code, report.problems["network"]) == (14, "failed")
    assert "MTU" in report.messages["network"]
    assert "etcd is running" in report.messages["member"]


@pytest.mark.long("it needs the same fake cluster as test_member_without_leader_is_told_from_dead_member")
def test_cut_off_member_is_not_told_to_restore(three):
    set_member_list(three)
    three.set_stub("etcd-mode", "waiting")
    report = read_health_report(three)
    assert (report.exit_code, report.problems["network"]) == (14, "failed")
    assert "Do not restore" in report.messages["member"]


@pytest.mark.long("it waits for the second sample of the metrics")
def test_member_that_only_other_members_can_reach_is_cut_off(three):
    set_member_list(three)
    three.execute("/bin/bash", "-c", "kill -9 $(< /var/stub/infra2/pid)")
    three.wait_until(lambda: not three.is_listening("10.0.0.8", 2380))
    counter = 'etcd_network_peer_received_bytes_total{From="3"}'
    three.set_stub("infra1/metrics", f"{counter} 100")
    assert "infra2 refuses connections" in read_health_report(three).messages["network"]
    three.set_stub("infra1/metrics", f"{counter} INCREASING")
    assert "infra2 is running and connected" in read_health_report(three).messages["network"]


@pytest.mark.long("the refusal is only reported")
def test_authentication_is_named_as_reason_for_refused_requests(host):
    host.ensure_installed(Payload())
    host.set_stub("auth", "enabled")
    host.set_stub("metrics", "etcd_mvcc_db_total_size_in_bytes 2.1e+09")
    report = read_health_report(host, "--cluster")
    assert report.exit_code == 0
    for name in ("requests", "alarms", "leader", "member-list"):
        assert "authentication is enabled" in report.messages[name]
    assert report.problems["one-leader"] == report.problems["database"] == "warning"
