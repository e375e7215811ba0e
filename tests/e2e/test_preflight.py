"""Preflight checks on a real host: each problem fails the right check, and the host is not modified."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest

from bundlegen import kubernetes
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.host import Host
from tests.e2e.rig.tree import difference
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, copy_bundle_to_host, run_bundle

pytestmark = pytest.mark.long("it shows the checks against a real containerd, kubelet and kubeadm")


PREFLIGHT_FAILED = 11
CONTAINERD = "/etc/containerd/config.toml"


def _listen(host: Host, address: str, port: int) -> None:
    host.exec(["systemd-run", "--quiet", "socat", f"TCP-LISTEN:{port},bind={address},fork", "/dev/null"])
    host.exec(["timeout", "20", "sh", "-c", f"until ss -Hltn sport = :{port} | grep -q .; do sleep 0.1; done"])


def _edit(host: Host, path: str, old: str, new: str) -> None:
    text = host.read(path)
    assert old in text
    host.write(path, text.replace(old, new))


def _stop_containerd(host: Host) -> None:
    host.exec(["systemctl", "stop", "containerd"])


def _disable_cri(host: Host) -> None:
    _edit(host, CONTAINERD, "version = 2\n", 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n')
    host.exec(["systemctl", "restart", "containerd"])


def _use_cgroupfs_driver(host: Host) -> None:
    _edit(host, CONTAINERD, "SystemdCgroup = true", "SystemdCgroup = false")
    host.exec(["systemctl", "restart", "containerd"])


def _make_image_remover(kind: str) -> Callable[[Host], None]:
    def remove_image(host: Host) -> None:
        listing = host.exec(["ctr", "-n", "k8s.io", "images", "list", "-q"]).stdout.split()
        host.exec(["ctr", "-n", "k8s.io", "images", "remove", *(name for name in listing if f"/{kind}:" in name)])

    return remove_image


def _enable_swap(host: Host) -> None:
    host.write("/root/swaps", "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n/dev/zram0 partition 1048576 0 -2\n")
    host.exec(["mount", "--bind", "/root/swaps", "/proc/swaps"])


def _create_foreign_data(host: Host) -> None:
    host.exec(["mkdir", "-p", "-m", "700", "/var/lib/etcd/member/wal"])


def _mount_small_disk(host: Host) -> None:
    host.exec(["mkdir", "-m", "700", "/var/lib/etcd"])
    host.exec(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", "/var/lib/etcd"])


def _add_overriding_drop_in(host: Host) -> None:
    text = "[Service]\nExecStart=\nExecStart=/usr/bin/kubelet --config=/somewhere/else\n"
    host.write("/etc/systemd/system/kubelet.service.d/99-site.conf", text)


def _remove_openssl(host: Host) -> None:
    host.path("/usr/bin/openssl").unlink()


PROBLEMS: dict[str, tuple[str, Callable[[Host], Any]]] = {
    "containerd is not running": ("runtime", _stop_containerd),
    "containerd without CRI": ("cri", _disable_cri),
    "containerd with the cgroup driver cgroupfs": ("cgroup-driver", _use_cgroupfs_driver),
    "no etcd image": ("images", _make_image_remover("etcd")),
    "no pause image": ("sandbox-image", _make_image_remover("pause")),
    "no kubelet": ("kubelet", lambda host: host.path("/usr/bin/kubelet").unlink()),
    "kubelet is masked": ("kubelet", lambda host: host.exec(["systemctl", "mask", "kubelet"])),
    "no kubeadm": ("kubeadm", lambda host: host.path("/usr/bin/kubeadm").unlink()),
    "no openssl": ("tools", _remove_openssl),
    "swap": ("swap", _enable_swap),
    "the client port is taken": ("ports", lambda host: _listen(host, "10.0.0.6", 2379)),
    "the metrics port is taken": ("ports", lambda host: _listen(host, "127.0.0.1", 2381)),
    "the clock is behind": ("clock", lambda host: host.set_clock("-2d")),
    "the clock is ahead": ("clock", lambda host: host.set_clock("+400d")),
    "another member's data": ("data-dir", _create_foreign_data),
    "too little disk": ("disk", _mount_small_disk),
    "certificates of another cluster": (
        "leftovers",
        lambda host: host.write("/etc/kubernetes/pki/etcd/ca.crt", "other"),
    ),
    "an unrelated static Pod": ("leftovers", lambda host: host.write("/etc/kubernetes/manifests/a.yaml", "{}")),
    "an overriding drop-in": ("drop-ins", _add_overriding_drop_in),
}


# Problems are grouped because resetting a host takes seconds. No two problems in a group fail the same check.
GROUPS = (
    ("containerd is not running",),
    ("no openssl",),
    (
        "containerd without CRI",
        "kubelet is masked",
        "the clock is behind",
        "the metrics port is taken",
        "certificates of another cluster",
    ),
    (
        "containerd with the cgroup driver cgroupfs",
        "no etcd image",
        "the clock is ahead",
        "an unrelated static Pod",
    ),
    ("no kubelet", "no kubeadm", "no pause image", "too little disk"),
)
# Other checks that may fail as a consequence. For example, a stopped containerd cannot list its images.
DEPENDENT_FAILURES = {
    "containerd is not running": {"cri", "images", "sandbox-image", "cgroup-driver"},
    "containerd without CRI": {"cgroup-driver"},
    "no openssl": {"clock"},
    # libfaketime also shifts the time of containerd's configuration, which then seems newer than the daemon.
    "the clock is ahead": {"cri"},
    "too little disk": {"volatile-data"},
}


@pytest.mark.parametrize("group", GROUPS, ids=" + ".join)
def test_each_problem_fails_its_check_with_a_hint(group: tuple[str, ...], single: BuiltCluster, host: Host) -> None:
    for problem in group:
        PROBLEMS[problem][1](host)
    copy_bundle_to_host(host, single.bundle(0))
    # Unlike a wrong clock, libfaketime also shifts the modification time that the disk trial reads and then restores.
    compares_times = all(PROBLEMS[problem][0] != "clock" for problem in group)
    before = _tree(host, times=compares_times)
    result = run_bundle(host, single.bundle(0), "preflight", "--json", expect=PREFLIGHT_FAILED)
    failed = {check["name"]: check for check in json.loads(result.stdout)["checks"] if check["verdict"] == "failed"}
    expected = {PROBLEMS[problem][0] for problem in group}
    assert expected <= failed.keys() <= expected.union(*(DEPENDENT_FAILURES.get(problem, set()) for problem in group))
    assert all(check["text"] and check["hint"] for check in failed.values())
    assert difference(before, _tree(host, times=compares_times)) == []


def test_every_problem_is_in_a_tested_group() -> None:
    assert {problem for group in (*GROUPS, COMBINED_PROBLEMS) for problem in group} == set(PROBLEMS)


def test_a_good_host_passes_every_check(single: BuiltCluster, host: Host) -> None:
    copy_bundle_to_host(host, single.bundle(0))
    before = _tree(host)
    result = run_bundle(host, single.bundle(0), "preflight", "--json")
    assert [check for check in json.loads(result.stdout)["checks"] if check["verdict"] != "ok"] == []
    assert difference(before, _tree(host)) == []


COMBINED_PROBLEMS = ("swap", "the client port is taken", "another member's data", "an overriding drop-in")


def test_install_reports_all_problems_at_once_and_changes_nothing(single: BuiltCluster, host: Host) -> None:
    for problem in COMBINED_PROBLEMS:
        PROBLEMS[problem][1](host)
    copy_bundle_to_host(host, single.bundle(0))
    before = _tree(host)
    result = run_bundle(host, single.bundle(0), expect=PREFLIGHT_FAILED)
    for problem in COMBINED_PROBLEMS:
        assert f"{PROBLEMS[problem][0]}: " in result.stderr
    assert "the preflight failed; nothing was changed" in result.stderr
    assert difference(before, _tree(host)) == []


def test_health_needs_no_etcdctl_crictl_or_curl(single: BuiltCluster, host: Host) -> None:
    for tool in ("etcdctl", "crictl", "curl", "wget", "python3"):
        assert host.exec(["sh", "-c", f"command -v {tool}"], check=False).returncode != 0
    run_bundle(host, single.bundle(0))
    result = host.exec(["/usr/local/sbin/bundlegen-health", "--cluster", "--json", "--wait", "60"])
    report = json.loads(result.stdout)
    assert report["exitCode"] == 0
    not_ok = [check for check in report["checks"] if check["verdict"] not in ("ok",)]
    assert not_ok == []


def test_ignored_check_is_recorded_in_the_receipt(single: BuiltCluster, host: Host) -> None:
    PROBLEMS["an unrelated static Pod"][1](host)
    run_bundle(host, single.bundle(0), "install", "--ignore", "leftovers")
    (receipt,) = host.path(f"/var/lib/bundlegen/{single.name}/receipts").iterdir()
    assert json.loads(receipt.read_text())["ignored"] == ["leftovers"]


def test_a_kubeadm_of_another_minor_version_is_refused(
    make_cluster: Callable[..., BuiltCluster], host: Host, binaries: Binaries
) -> None:
    installed_minor = int(binaries.version.split(".")[1])
    minor = installed_minor - 2 if installed_minor - 2 in kubernetes.RELEASES_BY_MINOR else installed_minor + 2
    keys = {"encryptionAlgorithm": "ECDSA-P256"}
    other = make_cluster("other-minor", addresses=["10.0.0.6"], kubernetesVersion=f"v1.{minor}.0", pki=keys)
    result = run_bundle(host, other.bundle(0), "preflight", "--json", expect=PREFLIGHT_FAILED)
    verdicts = {check["name"]: check for check in json.loads(result.stdout)["checks"]}
    assert verdicts["kubeadm"]["verdict"] == "failed"
    assert binaries.version in verdicts["kubeadm"]["text"]


def _tree(host: Host, *, times: bool = True) -> dict[str, Any]:
    return host.snapshot(without=[USB_DIR], times=times)
