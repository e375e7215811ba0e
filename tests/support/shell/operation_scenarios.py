"""Hosts on which a bundle is about to run, for each operation: what makes them so returns the bundle."""

from tests.support.shell.change_payloads import (
    THREE,
    add,
    adopting,
    configure,
    removing,
    renew,
    replaced,
    restoring,
    rotate,
    upgrade,
)
from tests.support.shell.etcd_responses import WHOLE
from tests.support.shell.image_baking import KUBELET_UNIT
from tests.support.shell.manual_install import make
from tests.support.shell.members import OTHERS, OWN, end, listed, lose_log
from tests.support.shell.payload import HEALTH, KUBEADM_CONFIG, KUBELET_CONFIG, PKI, Base, Payload
from tests.support.shell.restore import carry, run

READY = "--control-planes-ready"
BARE = (READY, "--no-snapshot")


def beside(host):
    for name in OTHERS:
        host.neighbour(name, THREE[name])


def create(host):
    """Somebody has been on the host before. Fewer certificates than usual: each is placed by the same steps."""
    host.write(KUBEADM_CONFIG, "by hand\n").chmod(0o640)
    host.write(KUBELET_CONFIG, "by hand\n")
    host.write(HEALTH, "#!/bin/sh\n").chmod(0o700)
    host.path("/etc/kubernetes/pki").mkdir(mode=0o700)
    payload = Payload(mode="kubeadm")
    for base in ("apiserver-etcd-client", "etcd/peer"):
        for suffix in ("crt", "key"):
            del payload.files[f"{PKI}/{base}.{suffix}"]
    return payload


def roll_back(host):
    payload = create(host)
    host.has_run(payload)
    return payload


def bake(host):
    host.write("/etc/systemd/system/kubelet.service", KUBELET_UNIT)
    host.write(KUBELET_CONFIG, "by hand\n").chmod(0o640)
    return Base()


def member(change, **changes):
    """Of three, which all serve, before this change."""

    def prepare(host):
        beside(host)
        host.has_run(Payload(members=THREE))
        host.stub("members", listed(OWN))
        return change(**changes)

    return prepare


def come(host):
    beside(host)
    host.stub("members", listed())
    return add()


def come_anew(host):
    payload = member(replaced)(host)
    lose_log(host)
    return payload


def take_over(**changes):
    def prepare(host):
        beside(host)
        make(host)
        return adopting(**changes)

    return prepare


def restore(host):
    beside(host)
    host.has_run(Payload(members=THREE))
    carry(host)
    run(host, "stop")
    end(host, *OTHERS)
    host.stub("etcd-mode", "waiting")
    return restoring(WHOLE)


def ran(host, name, turn):
    """Another host has run this round of another CA."""
    files, folder = rotate(turn, host=name).files, f"/var/stub/{name}"
    for file in ("ca.crt", "server.crt", "server.key"):
        host.path(f"{folder}/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])


def trust_alone(*have_run):
    """The second round of another CA, where these others have run the first."""

    def prepare(host):
        member(rotate, turn="1")(host)
        host.has_run(rotate("1"))
        for name in have_run:
            ran(host, name, "1")
        return rotate("2")

    return prepare


# What makes a host ready, the words of the run, and of the one that undoes it, if any does.
RUNS = {
    "create": (create, ("install", "--wait", "20"), "rollback"),
    "rollback": (roll_back, ("rollback",), "install"),
    "bake": (bake, ("bake",), ""),
    "configure": (member(configure, members=THREE), ("install",), "rollback"),
    "renew": (member(renew, members=THREE), ("install",), "rollback"),
    "upgrade": (member(upgrade, members=THREE), ("install", "--no-snapshot"), "rollback"),
    "add": (come, ("install",), "rollback"),
    "remove": (member(removing, removes="infra0"), ("install", "--no-snapshot"), ""),
    "replace": (come_anew, ("install",), ""),
    "adopt": (take_over(), ("install",), "rollback"),
    "restore": (restore, ("install", "--snapshot", "/media/stick/snap.db"), ""),
    "rotate-ca": (trust_alone(*OTHERS), ("install", *BARE), "rollback"),
}
