"""The health report, level by level, on a host with neither etcdctl nor crictl nor curl."""

import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import renew_payload
from tests.support.shell.payload import HEALTH, KUBELET_CONFIG, PKI, Payload

THREE = {"infra0": "10.0.0.6", "infra1": "10.0.0.7", "infra2": "10.0.0.8"}
LEVELS = ["files", "expiry", "kubelet", "container", "data", "member", "members"]
DEPTH = ["member-list", "alarms", "leader", "database", "past", "cluster-id", "one-leader", "voters", "hash"]
BETTER_TOOLS = ("etcdctl", "curl", "wget", "python3", "sed", "find", "ps")


def report(host, *arguments):
    done = host.execute(HEALTH, "--json", *arguments)
    assert done.stderr == ""
    document = json.loads(done.stdout)
    assert document["exitCode"] == done.returncode
    return done.returncode, document, {check["name"]: check["verdict"] for check in document["checks"]}


def metrics(host, *arguments):
    """What the file for node-exporter says; every line of it is a number of this host."""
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
    """A host with a healthy cluster of one."""
    host.ensure_installed(Payload())
    return host


@pytest.mark.long("the sandbox has few tools anyway")
def test_all_is_well_without_any_better_tool(member):
    for name in BETTER_TOOLS:
        member.set_stub(f"bin/{name}", f"#!/bin/bash\necho {name} >> /var/stub/better\nexit 1\n")
        member.path(f"/var/stub/bin/{name}").chmod(0o755)
    code, document, verdicts = report(member, "--cluster")
    assert code == 0
    assert document["level"] == "cluster"
    assert document["members"] == {"infra0": "healthy"}
    assert verdicts == dict.fromkeys([*LEVELS, *DEPTH, "boot"], "ok")
    assert member.read_stub("better") == ""


def test_a_member_without_all_the_others(host):
    host.ensure_installed(Payload(members=THREE))
    code, document, verdicts = report(host)
    assert (code, document["level"], verdicts["members"]) == (0, "member", "warning")
    assert report(host, "--cluster")[0] == 14


def _alarm(host):
    host.set_stub("etcd-mode", "alarm")


def _stopped(host):
    host.execute("/usr/local/sbin/systemctl", "stop", "kubelet")
    host.execute("/bin/bash", "-c", "kill -9 $(< /var/stub/etcd-pid)")


def _open_key(host):
    host.path(f"{PKI}/etcd/server.key").chmod(0o644)


def _no_key(host):
    host.path(f"{PKI}/etcd/peer.key").unlink()


def _edited(host):
    host.write(KUBELET_CONFIG, "edited\n")


def _other_drop_in(host):
    host.set_stub("exec-start", "/usr/local/sbin/kubelet --config=/other")


def _other_ca(host):
    """The server shows a certificate that this host's CA has not signed."""
    host.write(f"{PKI}/etcd/ca.crt", Payload(ca="two").files[f"{PKI}/etcd/ca.crt"][1].decode())


@pytest.mark.parametrize(
    ("spoil", "name", "verdict", "says"),
    [
        pytest.param(_alarm, "member", "failed", "etcd reports: ALARM NOSPACE", marks=LONG),
        pytest.param(_alarm, "alarms", "failed", "etcd has raised the alarm NOSPACE", marks=LONG),
        (_stopped, "kubelet", "failed", "kubelet is inactive"),
        (_stopped, "container", "failed", "no etcd is running with --name=infra0"),
        pytest.param(_stopped, "member", "failed", "etcd is not responding on http://127.0.0.1:2381", marks=LONG),
        pytest.param(
            _open_key, "files", "failed", f"access to these private keys: {PKI}/etcd/server.key", marks=LONG
        ),
        (_no_key, "files", "failed", f"missing files: {PKI}/etcd/peer.key"),
        pytest.param(_edited, "files", "warning", f"modified since the install: {KUBELET_CONFIG}", marks=LONG),
        (_other_drop_in, "kubelet", "failed", f"kubelet is not using {KUBELET_CONFIG}"),
        (_other_ca, "member", "failed", "verify error"),
    ],
)
def test_what_is_wrong_is_named(member, spoil, name, verdict, says):
    spoil(member)
    code, document, verdicts = report(member)
    check = next(check for check in document["checks"] if check["name"] == name)
    assert check["verdict"] == verdict, document
    assert says in check["text"]
    assert check["hint"]
    assert code == (14 if "failed" in verdicts.values() else 0)


@pytest.mark.long("test_renew.py: certificates that have expired")
@pytest.mark.parametrize(("days", "verdict"), [(20, "warning"), (0.00001, "failed")])
def test_expiry(host, days, verdict):
    if verdict == "failed":
        # etcd would not start with it: what counts here is what the report says
        host.install(Payload(days=days), "install", "--wait", "1")
        host.install(Payload(days=days), "rollback")
        payload = Payload(days=days)
        for path, (_, data) in payload.files.items():
            host.path(path).parent.mkdir(parents=True, exist_ok=True)
            host.path(path).write_bytes(data)
        done = host.install(payload, "health", "--json")
    else:
        host.ensure_installed(Payload(days=days))
        done = host.execute(HEALTH, "--json")
    check = next(check for check in json.loads(done.stdout)["checks"] if check["name"] == "expiry")
    assert check["verdict"] == verdict
    assert "bundlegen renew cluster.yaml" in check["hint"]


def test_help_reads_like_a_manual_page(member):
    done = member.execute(HEALTH, "--help")
    assert done.returncode == 0
    for heading in ("NAME", "SYNOPSIS", "DESCRIPTION", "OPTIONS", "EXIT STATUS", "FILES"):
        assert f"\n{heading}\n" in f"\n{done.stdout}"


def test_the_timer_is_off_and_goes_with_an_uninstall(member):
    unit = member.path("/etc/systemd/system/bundlegen-health.timer")
    assert "OnCalendar=daily" in unit.read_text()
    assert "timer" not in member.read_stub("calls")
    # somebody has switched it on meanwhile, and a change of its file is undone
    other = renew_payload()
    other.files["/etc/systemd/system/bundlegen-health.timer"] = ("0644", b"[Timer]\nOnCalendar=hourly\n")
    member.ensure_installed(other)
    assert member.install(other, "rollback").returncode == 0
    assert "OnCalendar=daily" in unit.read_text()
    assert "timer" not in member.read_stub("calls")
    assert member.run("/var/lib/bundlegen/test/bundle", "uninstall").returncode == 0
    assert "disable --now bundlegen-health.timer" in member.read_stub("calls")
    assert not unit.exists()


def test_metrics_say_what_the_report_says(member):
    member.path("/srv").mkdir(exist_ok=True)
    found = metrics(member)
    moments = {name: int(found.pop(name)) for name in ("certificate_not_after_seconds", "written_down_seconds")}
    assert 360 * 86400 < moments["certificate_not_after_seconds"] - moments["written_down_seconds"] < 366 * 86400
    assert found == {
        "member_serves": "1",
        "members_healthy": "1",
        "members": "1",
        "has_leader": "1",
        "database_bytes": "20480",
        "quota_bytes": "2147483648",
        "alarms": "0",
        "checks_failed": "0",
    }
    assert member.path("/srv/etcd.prom").stat().st_mode & 0o777 == 0o644
    _stopped(member)
    found = metrics(member)
    assert (found["member_serves"], found["members_healthy"]) == ("0", "0")
    assert int(found["checks_failed"]) > 1
    assert not {"has_leader", "database_bytes", "alarms"} & found.keys()


def test_metrics_with_an_alarm(member):
    """etcd is unhealthy then, and its database is what one wants to know of."""
    member.path("/srv").mkdir(exist_ok=True)
    member.set_stub("etcd-mode", "alarm")
    found = metrics(member)
    assert (found["alarms"], found["member_serves"], found["has_leader"]) == ("1", "0", "1")
    assert int(found["database_bytes"]) == 20480


@pytest.mark.long("test_metrics_with_an_alarm")
def test_metrics_while_it_waits(host):
    host.set_stub("etcd-mode", "waiting")
    host.path("/srv").mkdir(exist_ok=True)
    host.ensure_installed(Payload(members=THREE))
    found = metrics(host)
    assert (found["member_serves"], found["has_leader"], found["members"]) == ("0", "0", "3")


def test_metrics_appear_in_one_step_and_lead_nowhere_else(member):
    folder = member.path("/srv")
    folder.mkdir(exist_ok=True)
    for name in (".bundlegen-note.999999999", ".etcd.prom.swp", "elsewhere"):
        (folder / name).write_text("theirs")
    (folder / "etcd.prom").symlink_to("elsewhere")
    assert metrics(member)["member_serves"] == "1"
    assert not (folder / "etcd.prom").is_symlink()
    assert (folder / "elsewhere").read_text() == "theirs"
    assert sorted(path.name for path in folder.iterdir()) == [".etcd.prom.swp", "elsewhere", "etcd.prom"]


def test_metrics_that_cannot_be_written_are_a_warning(member):
    code, _, verdicts = report(member, "--metrics", "/nowhere/etcd.prom")
    assert (code, verdicts["metrics"]) == (0, "warning")
    member.path("/srv/etcd.prom").mkdir(parents=True)
    assert report(member, "--metrics", "/srv/etcd.prom")[2]["metrics"] == "warning"
    assert [path.name for path in member.path("/srv").iterdir()] == ["etcd.prom"]
