"""The newest bundle brings back a member that has its data but is not serving, whatever the host has missed."""

import json

import pytest

from tests.support.etcd_database import make_database
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, add_payload, renew_payload, rotate_ca_payload
from tests.support.shell.members import PEER_NAMES, kill_peers, member_list_json, stop_local_member
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, POD_MANIFEST, Payload
from tests.support.shell.restore import DATA_MARKER, MEMBER_DIR

CA_FILE = f"{PKI}/etcd/ca.crt"
LATER_FLAG = "--snapshot-count=4000"


def later_renewal(**changes):
    """Return a renewal that follows a CA rotation and a change of flags."""
    fields = {"after": "4-configure", "required": "3-rotate-ca", "ca": "two", "etcd_argument": LATER_FLAG}
    return renew_payload("5-renew", members=THREE_MEMBERS, **fields | changes)


def lose_quorum(host):
    kill_peers(host, *PEER_NAMES)
    host.set_stub("etcd-mode", "waiting")


def write_database(host, name="infra0"):
    """Give the member a database that lists it, as the real etcd's does."""
    record = host.path(f"{CLUSTER_STATE_DIR}/member").read_text()
    member_id = int(record.partition("MEMBER_ID='")[2].partition("'")[0])
    entry = {"id": member_id, "peerURLs": ["https://10.0.0.6:2380"], "name": name, "clientURLs": ["x"]}
    members = {f"{member_id:x}".encode(): json.dumps(entry, separators=(",", ":")).encode()}
    host.path(f"{MEMBER_DIR}/snap/db").write_bytes(make_database(members=members))
    host.write(DATA_MARKER, "x")


def reinstall_system(host):
    stop_local_member(host)
    script = f"""rm -rf {CLUSTER_STATE_DIR} /etc/kubernetes/* /etc/systemd/system/kubelet.service.d
        echo disabled > /var/stub/enabled; /usr/local/sbin/systemctl daemon-reload"""
    host.execute("/bin/sh", "-c", script)


def assert_up_to_date(host, payload):
    assert host.path(CA_FILE).read_bytes() == payload.files[CA_FILE][1]
    assert LATER_FLAG in host.path(POD_MANIFEST).read_text()
    assert host.is_listening("10.0.0.6", 2380)


@pytest.mark.parametrize("is_stopped", [True, pytest.param(False, marks=LONG)], ids=["stopped", "without-leader"])
def test_renewal_installs_all_missed_changes_only_if_the_member_is_not_serving(three, is_stopped):
    payload = later_renewal()
    assert "history" in three.expect_refusal(payload)
    lose_quorum(three)
    if is_stopped:
        stop_local_member(three)
    three.expect_exit(0, payload)
    assert_up_to_date(three, payload)


@pytest.mark.long("test_killed.py covers resuming in general")
def test_interrupted_revival_is_resumed_although_etcd_has_started(three):
    lose_quorum(three)
    stop_local_member(three)
    directory = three.unpack(later_renewal(), "/run/stopped")
    three.run_with_fault(directory, at="daemon-reload")
    three.execute("/usr/local/sbin/systemctl", "restart", "kubelet.service")
    three.wait_until(lambda: three.is_listening("10.0.0.6", 2380))
    result = three.run(directory)
    assert result.returncode == 0, result.stderr
    assert_up_to_date(three, later_renewal())


@pytest.mark.parametrize(
    ("token", "check"),
    [("token-1-3-0123456789abcdef", "data-dir"), ("another-store", "ca")],
    ids=["missed-restore", "other-cluster"],
)
def test_member_is_not_revived_into_another_cluster(three, token, check):
    write_database(three)
    lose_quorum(three)
    stop_local_member(three)
    assert check in three.expect_refusal(later_renewal(token=token))


@pytest.mark.parametrize(("tag", "status"), [pytest.param("3.6.11", 0, marks=LONG), ("3.7.1", 11)])
def test_revival_upgrades_by_at_most_one_minor_version(three, tag, status):
    write_database(three)
    lose_quorum(three)
    stop_local_member(three)
    manifest = three.path(POD_MANIFEST)
    manifest.write_text(manifest.read_text().replace("3.5.15", "3.5.30"))
    payload = later_renewal(conf={"ETCD_IMAGE": f"registry.k8s.io/etcd:{tag}-0", "ETCD_IMAGE_EXACT": "yes"})
    output = three.expect_exit(status, payload, "--ignore", "edits", "--ignore", "images")
    assert ("error: versions: " in output) == (status != 0)


@pytest.mark.parametrize("state", ["reinstalled", pytest.param("uninstalled", marks=LONG)])
def test_renewal_brings_back_an_added_member_while_the_others_are_down(beside_two, state):
    """The ID of such a member does not follow from the bundle, and no other member can confirm it."""
    beside_two.set_stub("members", member_list_json())
    beside_two.ensure_installed(add_payload())
    lose_quorum(beside_two)
    write_database(beside_two)
    if state == "reinstalled":
        reinstall_system(beside_two)
    else:
        beside_two.expect_exit(0, add_payload(), "uninstall")
    payload = later_renewal(state="existing")
    beside_two.expect_exit(0, payload)
    assert_up_to_date(beside_two, payload)
    assert beside_two.path(DATA_MARKER).exists()


def test_data_of_another_member_is_refused_while_the_others_are_down(three):
    lose_quorum(three)
    write_database(three, name="infra1")
    reinstall_system(three)
    assert "data-dir" in three.expect_refusal(later_renewal(state="existing"))


def test_new_store_replaces_the_ca_and_keeps_the_data(three):
    write_database(three)
    lose_quorum(three)
    payload = rotate_ca_payload("now", token="token-of-a-new-store")
    three.expect_exit(0, payload, "--accept-downtime", "--ignore", "history")
    assert three.path(CA_FILE).read_bytes() == payload.files[CA_FILE][1]
    assert three.path(DATA_MARKER).exists()


def test_renewed_ca_is_installed_although_its_certificates_bring_the_quorum_back(three):
    """The members' certificates have expired. This host is the second of three to get new ones."""

    def set_mode(mode):
        for name in ("etcd-mode", "infra1/mode"):
            three.set_stub(name, mode)

    kill_peers(three, "infra2")
    set_mode("waiting")
    renewal = rotate_ca_payload("now", conf={"CA_ROUND": "renewal"})
    result = three.run_with_fault(three.unpack(renewal), at="daemon-reload", strike=lambda _: set_mode("healthy"))
    assert (result.fault_injected, result.returncode) == (True, 0), result.output
    assert three.path(CA_FILE).read_bytes() == renewal.files[CA_FILE][1] != Payload().files[CA_FILE][1]
