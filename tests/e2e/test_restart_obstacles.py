"""Each condition that forbids a reboot, followed by a change, a rollback, `stop --local` and a rejoin.

Each of them may succeed or refuse, but the member must be serving afterward, while the condition still holds.
"""

import json
import re
from typing import NamedTuple

import pytest

from bundlegen import layout
from bundlegen.system.resources import read_template
from tests.support.e2e.running_cluster import HEALTH, wait_until

pytestmark = pytest.mark.long("shell/test_gate.py covers the decisions")

NAME, INDEX = "infra2", 2
REFUSED, FAILED, LOCKED = 11, 13, 15
KUBELET_CONFIG = "/etc/systemd/system/kubelet.service.d/kubelet.conf"
CONTAINERD_CONFIG = "/etc/containerd/config.toml"
DROP_INS = "/etc/systemd/system/{}.service.d"
MEMBER_DIR = "/var/lib/etcd/member"
OLD_KUBELET = '#!/bin/sh\n[ "$1" = --version ] && echo Kubernetes v1.26.0'
MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"


class Condition(NamedTuple):
    check: str
    cause: str
    repair: str


def edit(check, path, command):
    """Return the condition in which ``command`` has changed a file. The repair keeps what a bundle has installed."""
    cause = f"cp -a {path} /root/original; {command} {path}; cp -a {path} /root/edited"
    return Condition(check, cause, f"if cmp -s {path} /root/edited; then cat /root/original > {path}; fi")


def edit_runtime(check, command):
    """Return an edit of containerd's file. Even the restored file is untried until containerd has restarted."""
    condition = edit(check, CONTAINERD_CONFIG, command)
    return Condition(check, f"sleep 1; {condition.cause}", f"{condition.repair}; systemctl restart containerd")


def add(check, path, text):
    cause = f"mkdir -p $(dirname {path}); printf '{text}\\n' > {path}"
    return Condition(check, cause, f"rm {path}")


def hide(check, path):
    return Condition(check, f"mv {path} {path}.hidden", f"mv -n {path}.hidden {path}; rm -f {path}.hidden")


def bind(check, path, option):
    return Condition(check, f"mount --bind {path} {path}; mount -o remount,bind,{option} {path}", f"umount -l {path}")


def shrink(check, path, options):
    return Condition(check, f"mount -t tmpfs -o {options} full {path}", f"umount -l {path}")


def shift_clock(check, offset):
    cause = f"echo {offset} > /etc/faketimerc; find /usr/lib -name libfaketime.so.1 > /etc/ld.so.preload"
    return Condition(check, cause, "rm /etc/ld.so.preload")


_CTR = "ctr --namespace k8s.io images"
_NO_KUBELET = hide("kubelet", "/usr/bin/kubelet")
_CRASH = add("kubelet", f"{DROP_INS.format('kubelet')}/10-own.conf", "[Service]\\nEnvironment=GOMEMLIMIT=invalid")
_BROKEN_START = add("units", f"{DROP_INS.format('kubelet')}/10-own.conf", "[Service]\\nExecStartPre=/bin/false")
_READ_ONLY_PKI = bind("destinations", layout.PKI_DIR, "ro")
CONDITIONS = {
    "edited file": edit("files", KUBELET_CONFIG, "sed -i '$a no YAML'"),
    "missing certificate": hide("files", layout.pki_path("etcd/ca.crt")),
    "read-only directory": Condition(
        "destinations",
        f"chmod 644 {layout.pki_path('etcd/peer.key')}; {_READ_ONLY_PKI.cause}",
        f"{_READ_ONLY_PKI.repair}; chmod 600 {layout.pki_path('etcd/peer.key')}",
    ),
    "clock ahead": shift_clock("expiry", "+400d"),
    "clock behind": shift_clock("clock", "-400d"),
    "disabled kubelet": Condition("kubelet", "systemctl disable kubelet", "systemctl enable kubelet"),
    "stopped kubelet": Condition("kubelet", "systemctl stop kubelet", "systemctl start kubelet"),
    "crashing kubelet": Condition(
        "kubelet",
        f"{_CRASH.cause}; systemctl daemon-reload; systemctl restart kubelet; sleep 1",
        f"{_CRASH.repair}; systemctl daemon-reload; systemctl restart kubelet",
    ),
    "missing kubelet": _NO_KUBELET,
    "kubelet on noexec": bind("kubelet", "/usr/bin/kubelet", "noexec"),
    "older kubelet": Condition(
        "kubelet-flags",
        f"{_NO_KUBELET.cause}; echo '{OLD_KUBELET}' > /usr/bin/kubelet; chmod 755 /usr/bin/kubelet",
        f"rm /usr/bin/kubelet; {_NO_KUBELET.repair}",
    ),
    "no resolv.conf": hide("kubelet-files", "/etc/resolv.conf"),
    "damaged kubelet state": edit("kubelet-host", "/var/lib/kubelet/cpu_manager_state", "sed -i s/}//"),
    "overriding drop-in": add(
        "drop-ins", f"{DROP_INS.format('kubelet')}/99-own.conf", "[Service]\\nExecStart=\\nExecStart=/usr/bin/kubelet"
    ),
    "stopped runtime": Condition("runtime", "systemctl stop containerd", "systemctl start containerd"),
    "missing runc": hide("containers", "/usr/sbin/runc"),
    "missing shim": hide("containers", "/usr/bin/containerd-shim-runc-v2"),
    "invalid runtime configuration": edit_runtime("cri", "sed -i '$a no TOML'"),
    "disabled CRI": edit_runtime("cri", "sed -i '1a disabled_plugins = [\"io.containerd.grpc.v1.cri\"]'"),
    "other cgroup driver": edit_runtime("cgroup-driver", "sed -i /SystemdCgroup/s/true/false/"),
    "swap at boot": edit("swap", "/etc/fstab", "sed -i '$a /swap.img none swap sw 0 0'"),
    "missing tool": hide("tools", "/usr/bin/sha1sum"),
    "invalid hostname": edit("hostname", "/etc/hostname", "sed -i s/infra/in_fra/"),
    "other source address": Condition(
        "source",
        "ip address add 10.0.0.99/32 dev host0; ip route add 10.0.0.6/31 dev host0 src 10.0.0.99",
        "ip address delete 10.0.0.99/32 dev host0",
    ),
    "copy of the manifest": Condition("leftovers", f"cp {MANIFEST} {MANIFEST}.old", f"rm {MANIFEST}.old"),
    "deleted image": Condition(
        "boot",
        f"image=$(sed -n 's/^ *image: //p' {MANIFEST}); echo $image > /root/image; "
        f"{_CTR} tag $image example.com/kept:1; {_CTR} remove $image",
        f"{_CTR} tag --force example.com/kept:1 $(cat /root/image)",
    ),
    "disabled runtime": Condition("boot", "systemctl disable containerd", "systemctl enable containerd"),
    "missing disk": edit("boot", "/etc/fstab", "sed -i '$a UUID=1234-abcd /srv/old ext4 defaults 0 2'"),
    "read-only at boot": edit("boot", "/etc/fstab", "sed -i '$a overlay /var overlay ro 0 0'"),
    "blocked overlay module": Condition(
        "boot",
        "mkdir -p /etc/modprobe.d; echo 'install overlay /bin/false' > /etc/modprobe.d/cis.conf; "
        # The test hosts have no /sys/module.
        "mount -o remount,bind,rw /sys; mkdir -p /sys/module/overlay; echo 1 > /sys/module/overlay/refcnt",
        "rm /etc/modprobe.d/cis.conf; rm -r /sys/module; mount -o remount,bind,ro /sys",
    ),
    "transient address": edit("address", "/etc/network/interfaces", "sed -i d"),
    "no space for logs": shrink("disk", "/var/log/pods", "size=4k"),
    "no inodes for logs": shrink("disk", "/var/log/pods", "nr_inodes=2"),
    "unmounted data disk": edit("data-dir", "/etc/fstab", "sed -i '$a /dev/sdb /var/lib/etcd ext4 defaults 0 2'"),
    "read-only data": bind("data-dir", "/var/lib/etcd", "ro"),
    "moved database": hide("data", f"{MEMBER_DIR}/snap/db"),
    "damaged WAL": Condition(
        "data",
        f"set -- {MEMBER_DIR}/wal/*.wal; cp $1 /root/wal; printf damage | dd of=$1 bs=1 seek=300 conv=notrunc",
        f"set -- {MEMBER_DIR}/wal/*.wal; dd if=/root/wal of=$1 bs=512 count=1 conv=notrunc; rm /root/wal",
    ),
    "unloaded drop-in of kubelet": _BROKEN_START,
    "loaded drop-in of kubelet": Condition(
        "units",
        f"sleep 1; {_BROKEN_START.cause}; systemctl daemon-reload",
        f"{_BROKEN_START.repair}; systemctl daemon-reload; systemctl restart kubelet",
    ),
    "dropped peer connections": Condition(
        "peers",
        "nft 'add table inet site; add chain inet site out { type filter hook output priority 0; }; "
        "add rule inet site out oifname != lo tcp dport 2380 tcp flags syn / syn,ack drop'",
        "nft delete table inet site",
    ),
    "unloaded drop-in of the runtime": add(
        "units", f"{DROP_INS.format('containerd')}/10-own.conf", "[Service]\\nExecStartPre=/bin/false"
    ),
    "unusable log directory": bind("restart", "/var/log/pods", "ro"),
    "missing containerd": hide("units", "/usr/bin/containerd"),
    "unreachable member": Condition(
        "quorum", "ip route add unreachable 10.0.0.7/32", "ip route delete unreachable 10.0.0.7/32"
    ),
}
CHECKS_WITHOUT_CONDITION = {
    "backup": "an old snapshot does not affect a restart",
    "timers": "a stopped timer does not affect a restart",
    "trust": "the signing keys do not affect a restart",
    "profile": "the CIS settings do not affect a restart",
    "cgroup-version": "it applies from kubelet 1.35, which the test hosts cannot get",
    "data-mount": "kubelet acts on such an edit at once; see test_manual_edits.py",
    "container": "it fails only for a member that is down",
    "ports": "it fails only for a member that is down",
    "unfinished": "it needs an interrupted run; see shell/test_unfinished_work.py",
}


class Member:
    """The callers of the gate on one host, which has installed the first of two changes that restart etcd."""

    def __init__(self, running):
        self._running = running
        self.host = running.hosts[NAME]
        # Only the second change has new files for kubelet, which its rollback can try only after it has restored them.
        self._changes = [
            running.build_with_etcd_flags(**{"max-wals": "11"}),
            running.cluster.edit_and_build(
                etcd={"extraArgs": {"max-wals": "12"}}, kubelet={"extraConfig": {"maxPods": 50}}
            ),
        ]
        self._installed = 0
        self.reset()

    def reset(self):
        while self._installed != 1:
            result = self.install() if self._installed < 1 else self.roll_back()
            assert result.returncode == 0, result.stderr

    def install(self, *options):
        result = self._running.run(self._changes[self._installed], NAME, "--wait", "40", *options, expect=None)
        self._installed += result.returncode == 0
        return result

    def roll_back(self, *options):
        result = self._run_verb("rollback", *options)
        self._installed -= result.returncode == 0
        return result

    def stop_and_start(self, *options):
        result = self._run_verb("stop", "--local", *options)
        if result.returncode == 0:
            self.host.exec(["systemctl", "start", "kubelet"])
            wait_until(self.is_serving, timeout=60)
        return result

    def rejoin(self, *options):
        return self._run_verb("rejoin", *options)

    def is_serving(self):
        return self._running.accepts_client(INDEX, self._running.credentials)

    def _run_verb(self, *words):
        installer = f"/var/lib/bundlegen/{self._running.cluster.name}/bundle/install.sh"
        return self.host.exec(["bash", installer, *words], check=False, timeout=300)


@pytest.fixture(scope="module")
def running(run_three):
    return run_three("obstacles")


@pytest.fixture(scope="module")
def member(running):
    return Member(running)


def list_reboot_failures(host):
    report = json.loads(host.exec([HEALTH, "--before-reboot", "--no-hash", "--json"], check=False).stdout)
    return [check["name"] for check in report["checks"] if check["verdict"] == "failed"]


def test_every_check_of_the_next_start_has_a_condition():
    names = re.findall(r"^([a-z-]+) +[a-z_]+_[a-z_]+", read_template("install/checks/table.sh"), re.MULTILINE)
    tested = {condition.check for condition in CONDITIONS.values()}
    assert tested | CHECKS_WITHOUT_CONDITION.keys() == {*names, "address", "units", "restart", "peers", "quorum"}


@pytest.mark.parametrize("condition", CONDITIONS.values(), ids=CONDITIONS)
def test_member_keeps_serving(running, member, condition):
    host, repair = member.host, condition.repair
    if condition.check == "quorum":
        # A member that cannot reach the leader is already out of service.
        running.move_leader("infra0")
    host.exec(["bash", "-ec", condition.cause])
    try:
        assert condition.check in list_reboot_failures(host)
        for caller in (member.stop_and_start, member.install, member.roll_back, member.rejoin):
            result = caller()
            # A host whose own certificates do not work cannot take the lock. The remedy must not stop the member.
            if result.returncode == LOCKED and "--ignore lock" in result.stderr:
                result = caller("--ignore", "lock")
            print(f"{caller.__name__}: exit {result.returncode}\n{result.stderr}")
            assert result.returncode in (0, REFUSED, FAILED), result.stdout + result.stderr
            assert "NOT SERVING" not in result.stderr
            assert member.is_serving()
        if condition.check == "data":
            assert result.returncode == 0, "a rejoin must repair the data"
            repair = "true"
    finally:
        host.exec(["bash", "-ec", f"{repair}; systemctl daemon-reload; systemctl start kubelet"])
        member.reset()
        wait_until(lambda: list_reboot_failures(host) == [], timeout=60)


def test_member_that_cannot_reach_the_leader_stops_while_the_others_keep_serving(running, member):
    condition = CONDITIONS["unreachable member"]
    running.move_leader("infra1")
    member.host.exec(["bash", "-ec", condition.cause])
    try:
        wait_until(lambda: "member" in list_reboot_failures(member.host), timeout=60)
        running.run_installed_script(NAME, "stop", "--local")
        assert [running.accepts_client(index, running.credentials) for index in range(3)] == [True, True, False]
    finally:
        member.host.exec(["bash", "-ec", f"{condition.repair}; systemctl start kubelet"])
        wait_until(lambda: list_reboot_failures(member.host) == [], timeout=60)


def test_each_caller_stops_etcd_without_any_condition(running, member):
    for caller in (member.stop_and_start, member.install, member.roll_back, member.rejoin):
        before = running.pids()[NAME].split()
        assert caller().returncode == 0
        assert set(running.pids()[NAME].split()).isdisjoint(before)


@pytest.mark.parametrize("name", ["unloaded drop-in of kubelet", "crashing kubelet", "damaged kubelet state"])
def test_rollback_leaves_the_member_serving_until_kubelet_is_repaired(running, member, name):
    host, condition = member.host, CONDITIONS[name]
    flags = running.etcd_flags(NAME)
    assert member.install().returncode == 0
    host.exec(["bash", "-ec", condition.cause])
    try:
        result = member.roll_back()
        assert member.is_serving()
        assert (result.returncode, "kubelet does not keep running" in result.stderr) == (FAILED, True), result.stderr
    finally:
        host.exec(["bash", "-ec", condition.repair])
        member.reset()
    assert running.etcd_flags(NAME) == flags


def test_rollback_leaves_the_member_serving_if_kubelet_was_stopped_before_the_change(running, member):
    flags = running.etcd_flags(NAME)
    member.host.exec(["systemctl", "stop", "kubelet"])
    assert member.install().returncode == 0
    member.reset()
    assert running.etcd_flags(NAME) == flags
