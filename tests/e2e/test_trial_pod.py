"""The trial Pod with the real kubelet and etcd: what it finds, that it is harmless, and that it leaves nothing behind.

Run this module with each supported kubelet after a change to the trial Pod.
"""

import json
from dataclasses import dataclass

import pytest
import yaml

from bundlegen.layout import STATIC_POD_DIR
from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import BuiltCluster, run_bundle
from tests.support.e2e.running_cluster import HEALTH, PKI, wait_until

REFUSED, FAILED, UNHEALTHY = 11, 13, 14
BEFORE_REBOOT = [HEALTH, "--before-reboot", "--accept-downtime", "--json"]
DATA_FLAGS = {"wal-dir": "/var/lib/etcd/log", "quota-backend-bytes": str(8 << 30)}
SITES = {
    "kubeadm-cis-ipv6": {"addresses": ["fd00::6"], "profile": "cis", "manifest": "kubeadm"},
    "rendered": {"addresses": ["10.0.0.6"], "manifest": "rendered"},
}
SLOW = pytest.mark.long("shell/test_trial_pod.py covers the same with stubs")


@dataclass
class Member:
    """The only member of a cluster."""

    host: Host
    cluster: BuiltCluster

    def shell(self, script: str) -> str:
        return self.host.exec(["bash", "-c", script], check=False).stdout.strip()

    def read_pids(self) -> tuple[str, str]:
        """Return the process IDs of the member's etcd and of kubelet."""
        return self.shell("pgrep -f '^[^ ]*etcd .*--name=infra0'"), self.shell("pgrep -x kubelet")

    def list_trial_remains(self) -> str:
        files = f"{STATIC_POD_DIR}/bundlegen-trial* /run/bundlegen-trial*"
        return self.shell(f"ls -d {files}; pgrep -af '^[^ ]*etcd .*--name=bundlegen-trial'")

    def read_check(self, name: str, argv: list[str]) -> dict[str, str]:
        checks = json.loads(self.host.exec(argv, check=False, timeout=300).stdout)["checks"]
        problems = [check for check in checks if check["verdict"] == "failed" and check["name"] != name]
        assert problems == []
        return next(check for check in checks if check["name"] == name)

    def build_with_flags(self, **flags: str) -> BuiltCluster:
        return self.cluster.edit_and_build(etcd={"extraArgs": DATA_FLAGS | flags})


@pytest.fixture(
    scope="module", params=[pytest.param("kubeadm-cis-ipv6", marks=SLOW), pytest.param("rendered", marks=SLOW)]
)
def member(request, make_cluster, boot):
    fields = {"pki": {"encryptionAlgorithm": "ECDSA-P256"}, "etcd": {"extraArgs": DATA_FLAGS}}
    cluster = make_cluster(f"trial-{request.param}", **fields, **SITES[request.param])
    (host,) = boot(cluster)
    run_bundle(host, cluster.bundle(0))
    return Member(host, cluster)


def test_check_before_a_reboot_passes_and_restarts_nothing(member):
    pids = member.read_pids()
    check = member.read_check("restart", BEFORE_REBOOT)
    assert (check["verdict"], check["state"]) == ("ok", "checked"), check
    assert (member.read_pids(), member.list_trial_remains()) == (pids, "")


def test_change_passes_and_its_rollback_refuses_while_a_key_is_unusable(member):
    change, key = member.build_with_flags(**{"max-wals": "6"}), f"{PKI}/etcd/peer.key"
    assert "trial Pod" in run_bundle(member.host, change.bundle(0)).stdout
    etcd_pid, _ = member.read_pids()
    member.shell(f"cp {key} /root/key; openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 > {key}")
    result = run_bundle(member.host, change.bundle(0), "rollback", expect=REFUSED)
    member.shell(f"cat /root/key > {key}")
    assert "private key does not match public key" in result.stderr
    assert (member.read_pids()[0], member.list_trial_remains()) == (etcd_pid, "")


def test_flag_that_etcd_rejects_is_found_before_the_stop(member):
    etcd_pid, _ = member.read_pids()
    change = member.build_with_flags(**{"log-outputs": "/var/lib/etcd/missing/etcd.log"})
    assert "open sink" in run_bundle(member.host, change.bundle(0), expect=FAILED).stderr
    assert (member.read_pids()[0], member.list_trial_remains()) == (etcd_pid, "")


def test_pod_that_kubelet_cannot_start_fails_with_its_error(member):
    member.shell("mount --bind /var/log/pods /var/log/pods; mount -o remount,bind,ro /var/log/pods")
    try:
        check = member.read_check("restart", BEFORE_REBOOT)
    finally:
        member.shell("umount -l /var/log/pods")
    assert (check["verdict"], "read-only file system" in check["text"]) == ("failed", True), check


def test_trial_of_a_killed_run_is_harmless_and_ends_with_a_power_cut(member):
    # The run is killed when it is about to remove the Pod.
    member.host.write(
        "/usr/local/sbin/rm", '#!/bin/bash\n[[ $* != *trial-pod* ]] || exec kill -9 $PPID\n/bin/rm "$@"', 0o755
    )
    member.host.exec(BEFORE_REBOOT, check=False, timeout=300)
    member.shell("/bin/rm /usr/local/sbin/rm")
    trial_pid = member.shell("pgrep -f '^[^ ]*etcd .*--name=bundlegen-trial'")
    pod = yaml.safe_load(member.shell(f"cat {STATIC_POD_DIR}/bundlegen-trial*"))
    assert pod["spec"]["securityContext"] == {"seccompProfile": {"type": "RuntimeDefault"}}
    assert "/var/lib/etcd" not in member.shell(f"cat /proc/{trial_pid}/mountinfo /proc/{trial_pid}/cmdline")
    listeners = member.shell(f"ss -Hltnp | grep pid={trial_pid},").splitlines()
    assert [line.split()[3].rpartition(":")[0] for line in listeners] == ["127.0.0.1"] * 2
    assert member.read_check("unfinished", [HEALTH, "--json"])["code"] == "unfinished-trial"
    member.host.power_off()
    member.host.boot()
    wait_until(lambda: member.read_pids()[0] != "")
    assert member.list_trial_remains() == ""
