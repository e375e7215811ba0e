"""Scenarios for each operation. A scenario is a function that prepares a host and returns the payload to run."""

from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    add_payload,
    adopt_payload,
    configure_payload,
    remove_payload,
    renew_payload,
    replace_payload,
    restore_payload,
    rotate_ca_payload,
    upgrade_payload,
)
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.image_baking import KUBELET_UNIT
from tests.support.shell.manual_install import install_member_manually
from tests.support.shell.members import LOCAL_MEMBER, PEER_NAMES, delete_wal, kill_peers, member_list_json
from tests.support.shell.payload import HEALTH, KUBEADM_CONFIG, KUBELET_CONFIG, PKI, BasePayload, Payload
from tests.support.shell.restore import put_snapshot, run_restore

CONTROL_PLANES_READY = "--control-planes-ready"
READY_NO_SNAPSHOT = (CONTROL_PLANES_READY, "--no-snapshot")


def start_peers(host):
    for name in PEER_NAMES:
        host.start_peer(name, THREE_MEMBERS[name])


def prepare_create(host):
    """Create files that the install replaces. Two key pairs are omitted, because all are installed the same way."""
    host.write(KUBEADM_CONFIG, "by hand\n").chmod(0o640)
    host.write(KUBELET_CONFIG, "by hand\n")
    host.write(HEALTH, "#!/bin/sh\n").chmod(0o700)
    host.path("/etc/kubernetes/pki").mkdir(mode=0o700)
    payload = Payload(mode="kubeadm")
    for base in ("apiserver-etcd-client", "etcd/peer"):
        for suffix in ("crt", "key"):
            del payload.files[f"{PKI}/{base}.{suffix}"]
    return payload


def prepare_rollback(host):
    payload = prepare_create(host)
    host.ensure_installed(payload)
    return payload


def prepare_bake(host):
    host.write("/etc/systemd/system/kubelet.service", KUBELET_UNIT)
    host.write(KUBELET_CONFIG, "by hand\n").chmod(0o640)
    return BasePayload()


def member_scenario(change, **changes):
    """Return a scenario in which a healthy three-member cluster is about to get the payload ``change(**changes)``."""

    def prepare(host):
        start_peers(host)
        host.ensure_installed(Payload(members=THREE_MEMBERS))
        host.set_stub("members", member_list_json(LOCAL_MEMBER))
        return change(**changes)

    return prepare


def prepare_add(host):
    start_peers(host)
    host.set_stub("members", member_list_json())
    return add_payload()


def prepare_replace(host):
    payload = member_scenario(replace_payload)(host)
    delete_wal(host)
    return payload


def adopt_scenario(**changes):
    def prepare(host):
        start_peers(host)
        install_member_manually(host)
        return adopt_payload(**changes)

    return prepare


def prepare_restore(host):
    start_peers(host)
    host.ensure_installed(Payload(members=THREE_MEMBERS))
    put_snapshot(host)
    run_restore(host, "stop")
    kill_peers(host, *PEER_NAMES)
    host.set_stub("etcd-mode", "waiting")
    return restore_payload(VALID_SNAPSHOT)


def simulate_peer_rotation(host, name, turn):
    """Give a peer the certificates that it has after the given round of a CA rotation."""
    files, directory = rotate_ca_payload(turn, host=name).files, f"/var/stub/{name}"
    for file in ("ca.crt", "server.crt", "server.key"):
        host.path(f"{directory}/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])


def second_ca_round_scenario(*rotated_peers):
    """Return a scenario for round 2 of a CA rotation, in which the named peers have run round 1."""

    def prepare(host):
        member_scenario(rotate_ca_payload, turn="1")(host)
        host.ensure_installed(rotate_ca_payload("1"))
        for name in rotated_peers:
            simulate_peer_rotation(host, name, "1")
        return rotate_ca_payload("2")

    return prepare


# For each operation: the scenario, the installer's arguments, and the verb that reverts the run (empty if none does).
OPERATION_SCENARIOS = {
    "create": (prepare_create, ("install", "--wait", "20"), "rollback"),
    "rollback": (prepare_rollback, ("rollback", "--yes"), "install"),
    "bake": (prepare_bake, ("bake",), ""),
    "configure": (member_scenario(configure_payload, members=THREE_MEMBERS), ("install",), "rollback"),
    "renew": (member_scenario(renew_payload, members=THREE_MEMBERS), ("install",), "rollback"),
    "upgrade": (member_scenario(upgrade_payload, members=THREE_MEMBERS), ("install", "--no-snapshot"), "rollback"),
    "add": (prepare_add, ("install",), "rollback"),
    "remove": (member_scenario(remove_payload, removes="infra0"), ("install", "--no-snapshot"), ""),
    "replace": (prepare_replace, ("install",), ""),
    "adopt": (adopt_scenario(), ("install",), "rollback"),
    "restore": (prepare_restore, ("install", "--snapshot", "/media/stick/snap.db"), ""),
    "rotate-ca": (second_ca_round_scenario(*PEER_NAMES), ("install", *READY_NO_SNAPSHOT), "rollback"),
}
