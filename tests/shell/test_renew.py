"""Keys and certificates are replaced under an etcd that runs on, and it is proven that it shows the new ones."""

import subprocess

import pytest
from cryptography import x509

from tests.support.shell.change_payloads import THREE, as_version_0_1_left_it, configure, renew
from tests.support.shell.members import OWN, listed
from tests.support.shell.payload import KUBELET_CONFIG, PKI, POD, Payload


def serial(pem):
    return x509.load_pem_x509_certificate(pem).serial_number


def is_shown(host, port, base):
    """Whether etcd shows on this port what is on the disk."""
    words = f"openssl s_client -connect 10.0.0.6:{port} -cert {PKI}/etcd/peer.crt -key {PKI}/etcd/peer.key </dev/null"
    done = host.execute("/bin/bash", "-c", f"{words} 2>/dev/null | openssl x509")
    return serial(done.stdout.encode()) == serial(host.path(f"{PKI}/{base}.crt").read_bytes())


@pytest.fixture
def member(host):
    host.has_run(Payload())
    return host


def expire(host, *names):
    """These members' certificates have expired, and were made again by nobody."""
    for name in names:
        files = Payload(host=name, members=THREE, days=-1).files
        folder = "/etc/kubernetes/pki/etcd" if name == host.name else f"/var/stub/{name}"
        for file in ("server.crt", "server.key"):
            host.path(f"{folder}/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])


def test_an_etcd_that_goes_on_showing_the_old_ones(member):
    member.stub("stale", "")
    before = member.tree()
    member.expect(13, renew())
    assert member.tree() == before


@pytest.mark.long("an operator's mistake that few make")
def test_a_skipped_change_of_another_kind_comes_first(member):
    later = renew("3-renew", after="2-configure", etcd_argument="--snapshot-count=2000")
    assert "configuration" in member.refuses(later)
    pid, pod = member.stubbed("etcd-pid"), member.path(POD).read_bytes()
    member.expect(0, later, "--ignore", "configuration")
    assert (member.stubbed("etcd-pid"), member.path(POD).read_bytes()) == (pid, pod)
    assert is_shown(member, 2379, "etcd/server")
    member.expect(0, configure("4-configure", after="3-renew", issue=3))
    assert b"--snapshot-count=4000" in member.path(POD).read_bytes()


def test_what_was_edited_on_the_host_is_left(member):
    member.path(KUBELET_CONFIG).write_text("kind: KubeletConfiguration\nmaxPods: 7\n")
    member.expect(0, renew())
    assert "maxPods: 7" in member.path(KUBELET_CONFIG).read_text()


@pytest.mark.long("test_history.py configures one")
def test_a_host_of_version_0_1(host):
    host.has_run(Payload(mode="kubeadm"))
    as_version_0_1_left_it(host)
    pid, pod = host.stubbed("etcd-pid"), host.path(POD).read_bytes()
    host.expect(0, renew(mode="kubeadm"))
    assert (host.stubbed("etcd-pid"), host.path(POD).read_bytes()) == (pid, pod)
    assert is_shown(host, 2380, "etcd/peer")


def test_the_old_bundle_after_everything_expired(host):
    """Waiting for others would be in vain: it says at once what has expired."""
    host.stub("etcd-mode", "waiting")
    payload = Payload(members=THREE, days=-1)
    host.has_run(payload)
    assert "error: expiry: " in host.expect(14, payload)


@pytest.mark.long("a renewal after everything expired is tried end to end before a release")
def test_the_first_hosts_after_everything_expired_wait(three):
    """No leader; the others run and show certificates that have expired: one of three is no quorum, two are."""
    for name in ("etcd-mode", "infra1/mode", "infra2/mode"):
        three.stub(name, "mute" if name == "etcd-mode" else "waiting")
    expire(three, *THREE)
    three.stub("members", listed(OWN))
    pid = three.stubbed("etcd-pid")
    for _ in ("first", "again"):
        three.expect(0, renew(members=THREE), "--ignore", "leftovers")
    assert three.stubbed("etcd-pid") == pid
    # with a second one renewed, there must be a leader
    files = Payload(host="infra1", members=THREE).files
    for file in ("server.crt", "server.key"):
        three.path(f"/var/stub/infra1/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])
    three.expect(14, renew(members=THREE), "--wait", "3")
    for name in ("etcd-mode", "infra1/mode"):
        three.stub(name, "healthy")
    three.expect(0, renew(members=THREE))


def test_a_member_that_is_unwell_for_another_reason_is_renewed(member):
    member.stub("etcd-mode", "alarm")
    member.expect(0, renew(), "--wait", "3")
    assert is_shown(member, 2379, "etcd/server")


def test_one_that_served_and_does_not_any_more_goes_back(member):
    """The new client pair is of another CA, which etcd does not take: seen by asking with it."""
    before, payload = member.tree(), renew()
    for suffix in ("crt", "key"):
        path = f"{PKI}/etcd/healthcheck-client.{suffix}"
        payload.files[path] = Payload(ca="two", issue=9).files[path]
    member.expect(13, payload, "--wait", "3")
    assert member.tree() == before


def test_no_pair_is_torn_for_long(member):
    """Key and certificate are renamed right after each other: of connections made without a pause, hardly one fails."""
    tries = "while true; do exec 3<>/dev/tcp/10.0.0.6/2379 && exec 3>&-; done"
    with subprocess.Popen(member.command(["/bin/bash", "-c", tries]), stderr=subprocess.DEVNULL) as asking:
        done = member.install(renew())
        asking.kill()
    assert done.returncode == 0
    assert len(member.stubbed("mismatches").splitlines()) < 10
