"""Keys and certificates are replaced under an etcd that runs on, and it is proven that it shows the new ones."""

import subprocess

import pytest
from cryptography import x509

from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, downgrade_state_to_v0_1, renew_payload
from tests.support.shell.members import LOCAL_MEMBER, member_list_json
from tests.support.shell.payload import KUBELET_CONFIG, PKI, POD_MANIFEST, Payload


def serial(pem):
    return x509.load_pem_x509_certificate(pem).serial_number


def is_shown(host, port, base):
    """Whether etcd shows on this port what is on the disk."""
    words = f"openssl s_client -connect 10.0.0.6:{port} -cert {PKI}/etcd/peer.crt -key {PKI}/etcd/peer.key </dev/null"
    done = host.execute("/bin/bash", "-c", f"{words} 2>/dev/null | openssl x509")
    return serial(done.stdout.encode()) == serial(host.path(f"{PKI}/{base}.crt").read_bytes())


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    return host


def expire(host, *names):
    """These members' certificates have expired, and were made again by nobody."""
    for name in names:
        files = Payload(host=name, members=THREE_MEMBERS, days=-1).files
        folder = "/etc/kubernetes/pki/etcd" if name == host.name else f"/var/stub/{name}"
        for file in ("server.crt", "server.key"):
            host.path(f"{folder}/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])


def test_an_etcd_that_goes_on_showing_the_old_ones(member):
    member.set_stub("stale", "")
    before = member.tree()
    member.expect_exit(13, renew_payload())
    assert member.tree() == before


@pytest.mark.long("an operator's mistake that few make")
def test_a_skipped_change_of_another_kind_comes_first(member):
    later = renew_payload("3-renew", after="2-configure", etcd_argument="--snapshot-count=2000")
    assert "configuration" in member.expect_refusal(later)
    pid, pod = member.read_stub("etcd-pid"), member.path(POD_MANIFEST).read_bytes()
    member.expect_exit(0, later, "--ignore", "configuration")
    assert (member.read_stub("etcd-pid"), member.path(POD_MANIFEST).read_bytes()) == (pid, pod)
    assert is_shown(member, 2379, "etcd/server")
    member.expect_exit(0, configure_payload("4-configure", after="3-renew", issue=3))
    assert b"--snapshot-count=4000" in member.path(POD_MANIFEST).read_bytes()


def test_what_was_edited_on_the_host_is_left(member):
    member.path(KUBELET_CONFIG).write_text("kind: KubeletConfiguration\nmaxPods: 7\n")
    member.expect_exit(0, renew_payload())
    assert "maxPods: 7" in member.path(KUBELET_CONFIG).read_text()


@pytest.mark.long("test_history.py configures one")
def test_a_host_of_version_0_1(host):
    host.ensure_installed(Payload(mode="kubeadm"))
    downgrade_state_to_v0_1(host)
    pid, pod = host.read_stub("etcd-pid"), host.path(POD_MANIFEST).read_bytes()
    host.expect_exit(0, renew_payload(mode="kubeadm"))
    assert (host.read_stub("etcd-pid"), host.path(POD_MANIFEST).read_bytes()) == (pid, pod)
    assert is_shown(host, 2380, "etcd/peer")


def test_the_old_bundle_after_everything_expired(host):
    """Waiting for others would be in vain: it says at once what has expired."""
    host.set_stub("etcd-mode", "waiting")
    payload = Payload(members=THREE_MEMBERS, days=-1)
    host.ensure_installed(payload)
    assert "error: expiry: " in host.expect_exit(14, payload)


@pytest.mark.long("a renewal after everything expired is tried end to end before a release")
def test_the_first_hosts_after_everything_expired_wait(three):
    """No leader; the others run and show certificates that have expired: one of three is no quorum, two are."""
    for name in ("etcd-mode", "infra1/mode", "infra2/mode"):
        three.set_stub(name, "mute" if name == "etcd-mode" else "waiting")
    expire(three, *THREE_MEMBERS)
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    pid = three.read_stub("etcd-pid")
    for _ in ("first", "again"):
        three.expect_exit(0, renew_payload(members=THREE_MEMBERS), "--ignore", "leftovers")
    assert three.read_stub("etcd-pid") == pid
    # with a second one renewed, there must be a leader
    files = Payload(host="infra1", members=THREE_MEMBERS).files
    for file in ("server.crt", "server.key"):
        three.path(f"/var/stub/infra1/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])
    three.expect_exit(14, renew_payload(members=THREE_MEMBERS), "--wait", "3")
    for name in ("etcd-mode", "infra1/mode"):
        three.set_stub(name, "healthy")
    three.expect_exit(0, renew_payload(members=THREE_MEMBERS))


def test_a_member_that_is_unwell_for_another_reason_is_renewed(member):
    member.set_stub("etcd-mode", "alarm")
    member.expect_exit(0, renew_payload(), "--wait", "3")
    assert is_shown(member, 2379, "etcd/server")


def test_one_that_served_and_does_not_any_more_goes_back(member):
    """The new client pair is of another CA, which etcd does not take: seen by asking with it."""
    before, payload = member.tree(), renew_payload()
    for suffix in ("crt", "key"):
        path = f"{PKI}/etcd/healthcheck-client.{suffix}"
        payload.files[path] = Payload(ca="two", issue=9).files[path]
    member.expect_exit(13, payload, "--wait", "3")
    assert member.tree() == before


def test_no_pair_is_torn_for_long(member):
    """Key and certificate are renamed right after each other: of connections made without a pause, hardly one fails."""
    tries = "while true; do exec 3<>/dev/tcp/10.0.0.6/2379 && exec 3>&-; done"
    with subprocess.Popen(member.command(["/bin/bash", "-c", tries]), stderr=subprocess.DEVNULL) as asking:
        done = member.install(renew_payload())
        asking.kill()
    assert done.returncode == 0
    assert len(member.read_stub("mismatches").splitlines()) < 10
