"""The health report and its metrics, on a host without etcdctl, crictl or curl."""

import json
import re

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import renew_payload
from tests.support.shell.member_data import write_member_data
from tests.support.shell.members import LOCAL_MEMBER_ID, member_list_json
from tests.support.shell.payload import HEALTH, KUBELET_CONFIG, PKI, POD_MANIFEST, Payload

THREE_MEMBERS = {"infra0": "10.0.0.6", "infra1": "10.0.0.7", "infra2": "10.0.0.8"}
BASIC_CHECKS = ["unfinished", "files", "expiry", "kubelet", "container", "data", "member", "members"]
HOST_CHECKS = [
    "kubelet-flags", "kubelet-files", "kubelet-host", "drop-ins", "runtime", "cri", "cgroup-driver", "cgroup-version",
    "swap", "tools", "hostname", "clock", "ports", "source", "leftovers", "boot", "disk", "data-dir", "data-mount",
    "containers", "timers",
]  # fmt: skip
DETAILED_CHECKS = [
    "member-list", "alarms", "leader", "database", "fragmentation", "disk-latency", "past", "cluster-id",
    "one-leader", "voters", "hash",
]  # fmt: skip
OPTIONAL_TOOLS = ("etcdctl", "curl", "wget", "python3", "find", "ps")


def run_health(host, *arguments):
    """Run `bundlegen-health` and return the exit status, the JSON document and the verdicts by check name."""
    result = host.execute(HEALTH, "--json", *arguments)
    assert result.stderr == ""
    document = json.loads(result.stdout)
    assert document["exitCode"] == result.returncode
    return result.returncode, document, {check["name"]: check["verdict"] for check in document["checks"]}


def collect_metrics(host, *arguments):
    """Write the node-exporter metrics file, check its format, and return the values by metric name."""
    host.execute(HEALTH, "--metrics", "/srv/etcd.prom", *arguments)
    lines = host.path("/srv/etcd.prom").read_text().splitlines()
    values = [line.removeprefix("bundlegen_health_").split(" ") for line in lines if not line.startswith("#")]
    names = [name.removesuffix('{cluster="test",host="infra0"}') for name, _ in values]
    for word in ("HELP", "TYPE"):
        assert [line.split()[2] for line in lines if line.startswith(f"# {word} ")] == [
            f"bundlegen_health_{n}" for n in names
        ]
    return dict(zip(names, (value for _, value in values), strict=True))


@pytest.fixture
def member(host):
    """Return a host with a healthy single-member cluster."""
    host.ensure_installed(Payload())
    return host


@pytest.mark.long("the sandbox lacks most of these tools anyway")
def test_healthy_cluster_passes_without_calling_optional_tools(member):
    for name in OPTIONAL_TOOLS:
        member.set_stub(f"bin/{name}", f"#!/bin/bash\necho {name} >> /var/stub/optional-tool-calls\nexit 1\n")
        member.path(f"/var/stub/bin/{name}").chmod(0o755)
    code, document, verdicts = run_health(member, "--cluster")
    assert code == 0
    assert document["level"] == "cluster"
    assert document["members"] == {"infra0": "healthy"}
    assert verdicts == dict.fromkeys([*BASIC_CHECKS, *HOST_CHECKS, *DETAILED_CHECKS], "ok")
    assert member.read_stub("optional-tool-calls") == ""


@pytest.mark.long("it waits for a timeout, and tests/e2e/test_cluster.py installs a member whose peers are down")
def test_unreachable_peers_are_warning_unless_cluster_is_checked(host):
    host.ensure_installed(Payload(members=THREE_MEMBERS))
    code, document, verdicts = run_health(host)
    assert (code, document["level"], verdicts["members"]) == (0, "member", "warning")
    assert run_health(host, "--cluster")[0] == 14


@pytest.mark.parametrize(("mode", "is_exposed"), [(0o600, False), (0o644, True)])
def test_linked_key_is_judged_by_the_mode_of_its_target(member, mode, is_exposed):
    key = member.path(f"{PKI}/etcd/peer.key")
    key.rename(key.with_name("target")).chmod(mode)
    key.symlink_to("target")
    assert ("other users have access" in member.execute(HEALTH).stdout) == is_exposed


def _raise_alarm(host):
    host.set_stub("etcd-mode", "alarm")


def _stop_member(host):
    host.execute("/usr/local/sbin/systemctl", "stop", "kubelet")
    host.execute("/bin/bash", "-c", "kill -9 $(< /var/stub/etcd-pid)")


def _expose_key(host):
    host.path(f"{PKI}/etcd/server.key").chmod(0o644)


def _delete_key(host):
    host.path(f"{PKI}/etcd/peer.key").unlink()


def _edit_kubelet_config(host):
    host.write(KUBELET_CONFIG, "edited\n")


def _override_kubelet_config(host):
    host.set_stub("exec-start", "/usr/local/sbin/kubelet --config=/other")


def _force_new_cluster(host):
    manifest = host.path(POD_MANIFEST)
    manifest.write_text(re.sub(r"(?m)^( *- )etcd$", r"\g<0>\n\1--force-new-cluster", manifest.read_text()))


def _change_peer_url(host):
    write_member_data(host)
    entry = {"ID": LOCAL_MEMBER_ID, "name": "infra0", "peerURLs": ["https://10.0.0.6:2379"], "clientURLs": ["x"]}
    host.set_stub("members", member_list_json(entry))


def _copy_peer_certificate_of_another_member(host):
    files = Payload(host="infra1", members=THREE_MEMBERS).files
    for path in (f"{PKI}/etcd/peer.crt", f"{PKI}/etcd/peer.key"):
        host.path(path).write_bytes(files[path][1])


def _replace_ca(host):
    """Replace the host's CA with one that did not sign the server certificate."""
    host.write(f"{PKI}/etcd/ca.crt", Payload(ca="two").files[f"{PKI}/etcd/ca.crt"][1].decode())


@pytest.mark.parametrize(
    ("inject_fault", "name", "verdict", "message"),
    [
        pytest.param(_raise_alarm, "member", "failed", "etcd reports: ALARM NOSPACE", marks=LONG),
        pytest.param(_raise_alarm, "alarms", "failed", "etcd has raised the alarm NOSPACE", marks=LONG),
        (_stop_member, "kubelet", "failed", "kubelet is inactive"),
        (_stop_member, "container", "failed", "no etcd is running with --name=infra0"),
        pytest.param(_stop_member, "member", "failed", "etcd is not responding on http://127.0.0.1:2381", marks=LONG),
        pytest.param(
            _expose_key, "files", "failed", f"access to these private keys: {PKI}/etcd/server.key", marks=LONG
        ),
        (_delete_key, "files", "failed", f"missing files: {PKI}/etcd/peer.key"),
        pytest.param(
            _edit_kubelet_config, "files", "warning", f"modified since the install: {KUBELET_CONFIG}", marks=LONG
        ),
        (_override_kubelet_config, "kubelet", "failed", f"kubelet is not using {KUBELET_CONFIG}"),
        (_force_new_cluster, "files", "failed", f"at every start; modified since the install: {POD_MANIFEST}"),
        (_change_peer_url, "member-list", "failed", "with the peer URL https://10.0.0.6:2379 instead of"),
        (_copy_peer_certificate_of_another_member, "files", "warning", f"modified since the install: {PKI}/etcd/peer"),
        (_replace_ca, "member", "failed", "verify error"),
    ],
)
def test_fault_is_reported_with_hint(member, inject_fault, name, verdict, message):
    inject_fault(member)
    code, document, verdicts = run_health(member)
    check = next(check for check in document["checks"] if check["name"] == name)
    assert check["verdict"] == verdict, document
    assert message in check["text"]
    assert check["hint"]
    assert code == (14 if "failed" in verdicts.values() else 0)


@pytest.mark.long("test_renew.py covers expired certificates")
@pytest.mark.parametrize(("days", "verdict"), [(20, "warning"), (0.00001, "failed")])
def test_expiring_certificate_warns_and_expired_one_fails(host, days, verdict):
    if verdict == "failed":
        # etcd cannot start with an expired certificate, so write the files directly.
        host.install(Payload(days=days), "install", "--wait", "1")
        host.install(Payload(days=days), "rollback", "--yes")
        payload = Payload(days=days)
        for path, (_, data) in payload.files.items():
            host.path(path).parent.mkdir(parents=True, exist_ok=True)
            host.path(path).write_bytes(data)
        result = host.install(payload, "health", "--json")
    else:
        host.ensure_installed(Payload(days=days))
        result = host.execute(HEALTH, "--json")
    check = next(check for check in json.loads(result.stdout)["checks"] if check["name"] == "expiry")
    assert check["verdict"] == verdict
    assert ("bundlegen diagnose" if verdict == "failed" else "bundlegen renew cluster.yaml") in check["hint"]


def test_help_has_man_page_sections(member):
    result = member.execute(HEALTH, "--help")
    assert result.returncode == 0
    for heading in ("NAME", "SYNOPSIS", "DESCRIPTION", "OPTIONS", "EXIT STATUS", "FILES"):
        assert f"\n{heading}\n" in f"\n{result.stdout}"


@pytest.mark.long("a regression would only leave a timer behind, or disable one")
def test_health_timer_is_not_enabled_and_uninstall_removes_it(member):
    unit = member.path("/etc/systemd/system/bundlegen-health.timer")
    assert "00:00:00 UTC" in unit.read_text()
    assert "timer" not in member.read_stub("calls")
    # Rolling back a change to the timer's file must not disable a timer that the operator may have enabled.
    renewal = renew_payload()
    renewal.files["/etc/systemd/system/bundlegen-health.timer"] = ("0644", b"[Timer]\nOnCalendar=hourly\n")
    member.ensure_installed(renewal)
    assert member.install(renewal, "rollback").returncode == 0
    assert "00:00:00 UTC" in unit.read_text()
    assert "timer" not in member.read_stub("calls")
    assert member.run("/var/lib/bundlegen/test/bundle", "uninstall").returncode == 0
    assert "disable --now bundlegen-health.timer" in member.read_stub("calls")
    assert not unit.exists()


def test_metrics_match_member_state(member):
    member.path("/srv").mkdir(exist_ok=True)
    metrics = collect_metrics(member)
    timestamps = {name: int(metrics.pop(name)) for name in ("certificate_not_after_seconds", "written_down_seconds")}
    assert 360 * 86400 < timestamps["certificate_not_after_seconds"] - timestamps["written_down_seconds"] < 366 * 86400
    assert 0 < int(metrics.pop("data_disk_free_bytes")) < 512 << 20
    assert metrics == {
        "member_serves": "1",
        "members_healthy": "1",
        "members": "1",
        "has_leader": "1",
        "database_bytes": "20480",
        "quota_bytes": "2147483648",
        "alarms": "0",
        "data_replaced": "0",
        "checks_failed": "0",
        "checks_warned": "0",
    }
    assert member.path("/srv/etcd.prom").stat().st_mode & 0o777 == 0o644
    _stop_member(member)
    metrics = collect_metrics(member)
    assert (metrics["member_serves"], metrics["members_healthy"]) == ("0", "0")
    assert int(metrics["checks_failed"]) > 1
    assert not {"has_leader", "database_bytes", "alarms"} & metrics.keys()


@pytest.mark.long("test_metrics_match_member_state covers the metrics")
def test_metrics_include_database_size_during_alarm(member):
    """An alarm makes etcd unhealthy, which is when the database size matters most."""
    member.path("/srv").mkdir(exist_ok=True)
    member.set_stub("etcd-mode", "alarm")
    metrics = collect_metrics(member)
    assert (metrics["alarms"], metrics["member_serves"], metrics["has_leader"]) == ("1", "0", "1")
    assert int(metrics["database_bytes"]) == 20480


@pytest.mark.long("a variation of test_metrics_include_database_size_during_alarm")
def test_metrics_report_no_leader_while_waiting_for_peers(host):
    host.set_stub("etcd-mode", "waiting")
    host.path("/srv").mkdir(exist_ok=True)
    host.ensure_installed(Payload(members=THREE_MEMBERS))
    metrics = collect_metrics(host)
    assert (metrics["member_serves"], metrics["has_leader"], metrics["members"]) == ("0", "0", "3")


def test_metrics_file_replaces_symlink_and_leaves_no_temporary_file(member):
    directory = member.path("/srv")
    directory.mkdir(exist_ok=True)
    for name in (".bundlegen-note.999999999", ".etcd.prom.swp", "elsewhere"):
        (directory / name).write_text("theirs")
    (directory / "etcd.prom").symlink_to("elsewhere")
    assert collect_metrics(member)["member_serves"] == "1"
    assert not (directory / "etcd.prom").is_symlink()
    assert (directory / "elsewhere").read_text() == "theirs"
    assert sorted(path.name for path in directory.iterdir()) == [".etcd.prom.swp", "elsewhere", "etcd.prom"]


@pytest.mark.long("a regression would only turn a warning into a failure")
def test_unwritable_metrics_file_is_warning(member):
    code, _, verdicts = run_health(member, "--metrics", "/nowhere/etcd.prom")
    assert (code, verdicts["metrics"]) == (0, "warning")
    member.path("/srv/etcd.prom").mkdir(parents=True)
    assert run_health(member, "--metrics", "/srv/etcd.prom")[2]["metrics"] == "warning"
    assert [path.name for path in member.path("/srv").iterdir()] == ["etcd.prom"]
