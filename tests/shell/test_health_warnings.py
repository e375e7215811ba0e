"""Health checks that find a problem while etcd is still serving."""

import json
import re

import pytest

from bundlegen.bundle import install_script
from tests.support.parametrization import LONG
from tests.support.shell.health_report import read_health_report
from tests.support.shell.payload import HEALTH, Payload

MIB = 1 << 20


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    return host


def test_check_table_matches_the_checks_of_the_tasks():
    script = install_script.build_install_script().decode()
    (table,) = re.findall(r"^readonly CHECK_TABLE='([^']+)'", script, re.MULTILINE)
    rows = [line.split() for line in table.strip().splitlines()]
    (tasks,) = re.findall(r"^readonly BASIC_CHECKS=.*?^\)", script, re.MULTILINE | re.DOTALL)
    implemented = {name.replace("_", "-") for name in re.findall(r"^check_(\w+)\(\)", script, re.MULTILINE)}
    used_by_tasks = [name for name in implemented if re.search(rf"[ '\"\n]{name}[ '\"\n]", tasks)]
    assert sorted(row[0] for row in rows if "preflight" in row[2:]) == sorted(used_by_tasks)
    assert [row[1] for row in rows if row[1] != "-" and f"\n{row[1]}() {{" not in script] == []
    needed = {source for words in re.findall(r"needs:(\S+)", table) for source in words.split(",")}
    (probes,) = re.findall(r"^has_source\(\).*?^\}", script, re.MULTILINE | re.DOTALL)
    assert needed == {"root", *re.findall(r"^    (\w+)\) ", probes, re.MULTILINE)}
    assert {word.partition(":")[0] for row in rows for word in row[2:]} == {
        "needs",
        "preflight",
        "mandatory",
        "tree",
        "keys",
        "binaries",
        "advisory",
    }


def test_host_drift_is_reported_as_warnings(member):
    member.path("/proc/swaps").write_text("Filename Type Size Used Priority\n/dev/zram0 partition 1 0 100\n")
    member.write("/etc/systemd/system/kubelet.service.d/99-other.conf", "[Service]\nExecStart=/bin/false\n")
    member.write("/etc/containerd/config.toml", "SystemdCgroup = false\n")
    member.set_stub("cri", "disabled")
    member.write("/etc/kubernetes/manifests/etcd.yaml.bak", "metadata:\n  name: etcd\n")
    member.write("/etc/hostname", "etcd_01\n")
    member.write("/etc/fstab", "/dev/sdb /var/lib/etcd ext4 defaults 0 2\n")
    member.path("/etc/resolv.conf").unlink()
    report = read_health_report(member)
    expected = ("swap", "drop-ins", "cri", "cgroup-driver", "leftovers", "hostname", "data-dir", "kubelet-files")
    assert report.problems == dict.fromkeys(expected, "warning")
    assert (report.exit_code, report.metrics["checks_warned"]) == (0, len(expected))


@pytest.mark.long("it shows which kinds of drift are harmless; a regression would only change a warning")
@pytest.mark.parametrize(
    ("path", "text", "expected"),
    [
        ("/etc/fstab", "/swap.img none swap sw 0 0", ["swap"]),
        ("/etc/fstab", "#/swap.img none swap sw 0 0\n/dev/sdc none swap sw,noauto 0 0\n", []),
        ("/etc/systemd/system/swap.target.wants/dev-sdc.swap", "[Swap]\n", ["swap"]),
        ("/var/stub/at-boot", "ActiveState=active WantedBy=multi-user.target LoadState=masked", ["boot"]),
        ("/var/stub/kubelet-version", "", ["kubelet"]),
        ("/var/stub/kubelet-version", "Kubernetes v1.26.3", ["kubelet-flags"]),
        ("/etc/kubernetes/manifests/haproxy.yaml", "metadata:\n  name: haproxy\n", []),
        ("/sys/fs/selinux/enforce", "1", []),
        ("/proc/sys/kernel/hostname", "another-name", []),
    ],
)
def test_only_what_would_stop_etcd_is_reported(member, path, text, expected):
    member.execute("/bin/bash", "-c", 'mkdir -p "${1%/*}" && printf %s "$2" > "$1"', "_", path, text)
    assert read_health_report(member).problems == dict.fromkeys(expected, "warning")


@pytest.mark.long("test_host_drift_is_reported_as_warnings covers the same table")
def test_unloadable_containerd_configuration_is_reported(member):
    member.write("/usr/local/sbin/containerd", "#!/bin/sh\nexit 1\n")
    assert read_health_report(member).problems == {"cri": "warning"}


@pytest.mark.parametrize(
    ("options", "problems", "exit_code"),
    [
        ("size=32m", {"disk": "failed"}, 14),
        pytest.param("size=200m", {"disk": "warning"}, 0, marks=LONG),
        pytest.param("size=3g", {}, 0, marks=LONG),
    ],
)
def test_disk_space_is_reported(member, options, problems, exit_code):
    assert member.execute("/bin/mount", "-o", f"remount,{options}", "/var").returncode == 0
    report = read_health_report(member)
    assert (report.problems, report.exit_code) == (problems, exit_code)
    assert (report.metrics["data_disk_free_bytes"] < 64 * MIB) == (exit_code == 14)


@pytest.mark.long("test_disk_space_is_reported covers a failing disk")
def test_read_only_data_directory_fails(member):
    member.execute("/bin/mount", "--bind", "/var/lib/etcd", "/var/lib/etcd")
    member.execute("/bin/mount", "-o", "remount,bind,ro", "/var/lib/etcd")
    assert read_health_report(member).problems == {"data-dir": "failed"}


def set_etcd_state(host, *, size=MIB, in_use=MIB, quota=2048 * MIB, fsyncs=5_000_000, slow=0, stalled=0):
    """Set the status and the metrics of the fake etcd. Like etcd, it prints large numbers with an exponent."""
    header = {"cluster_id": "77", "member_id": "1", "revision": "42"}
    status = {"header": header, "dbSize": str(size), "dbSizeInUse": str(in_use), "leader": "1234", "raftIndex": "70"}
    host.set_stub("status", json.dumps(status))
    histogram = "etcd_disk_wal_fsync_duration_seconds"
    values = {
        f'{histogram}_bucket{{le="0.032"}}': fsyncs - slow,
        f'{histogram}_bucket{{le="0.512"}}': fsyncs - stalled,
        f"{histogram}_count": fsyncs,
        "etcd_server_quota_backend_bytes": quota,
    }
    host.set_stub("metrics", "".join(f"{name} {value:.10e}\n" for name, value in values.items()))


@pytest.mark.long("test_health.py covers the metrics")
def test_early_warnings_have_metrics(member):
    set_etcd_state(member, size=820 * MIB, in_use=300 * MIB, quota=1024 * MIB, slow=3_000_001)
    report = read_health_report(member)
    assert report.problems == dict.fromkeys(("database", "fragmentation", "disk-latency"), "warning")
    assert report.exit_code == 0
    expected = {
        "database_bytes": 820 * MIB,
        "database_in_use_bytes": 300 * MIB,
        "quota_bytes": 1024 * MIB,
        "wal_fsyncs_total": 5_000_000,
        "wal_slow_fsyncs_total": 3_000_001,
    }
    assert expected.items() <= report.metrics.items()


@pytest.mark.long("test_early_warnings_have_metrics covers each warning")
@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ({"size": 1630 * MIB, "in_use": 1000 * MIB}, []),
        ({"size": 1640 * MIB, "in_use": 1640 * MIB}, ["database"]),
        ({"size": 100 * MIB}, []),
        ({"size": 101 * MIB}, ["fragmentation"]),
        ({"fsyncs": 30, "slow": 30, "stalled": 10}, []),
        ({"fsyncs": 1000, "slow": 400, "stalled": 10}, []),
        ({"fsyncs": 1000, "slow": 30, "stalled": 30}, ["disk-latency"]),
        ({"fsyncs": 0}, []),
    ],
)
def test_early_warning_thresholds(member, state, expected):
    set_etcd_state(member, **state)
    assert read_health_report(member).problems == dict.fromkeys(expected, "warning")


def test_last_line_calls_nothing_healthy_unless_the_exit_status_is_0(three):
    def run_health(*arguments):
        result = three.execute(HEALTH, "--no-hash", *arguments)
        return result.returncode, result.stdout.splitlines()[-1].partition(":")[0]

    three.set_stub("active", "inactive")
    assert run_health("--cluster", "--report", "/run/report.txt") == (14, "This member is not healthy")
    three.set_stub("active", "active")
    three.set_stub("infra1/mode", "waiting")
    assert run_health("--cluster") == (14, "The cluster test is not healthy")
