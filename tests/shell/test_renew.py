"""Certificate renewal: the files are replaced without a restart, and etcd must then present the new certificates."""

import subprocess

import pytest
from cryptography import x509

from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, downgrade_state_to_v0_1, renew_payload
from tests.support.shell.health_report import read_health_report
from tests.support.shell.members import LOCAL_MEMBER, member_list_json
from tests.support.shell.payload import CLUSTER_STATE_DIR, KUBEADM_CONFIG, KUBELET_CONFIG, PKI, POD_MANIFEST, Payload


def serial(pem):
    return x509.load_pem_x509_certificate(pem).serial_number


def is_certificate_served(host, port, base):
    """Return whether etcd presents the installed certificate ``base`` on the given port."""
    command = f"openssl s_client -connect 10.0.0.6:{port} -cert {PKI}/etcd/peer.crt -key {PKI}/etcd/peer.key </dev/null"
    result = host.execute("/bin/bash", "-c", f"{command} 2>/dev/null | openssl x509")
    return serial(result.stdout.encode()) == serial(host.path(f"{PKI}/{base}.crt").read_bytes())


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    return host


def expire_certificates(host, *names):
    """Give the named members expired server certificates."""
    for name in names:
        files = Payload(host=name, members=THREE_MEMBERS, days=-1).files
        directory = "/etc/kubernetes/pki/etcd" if name == host.name else f"/var/stub/{name}"
        for file in ("server.crt", "server.key"):
            host.path(f"{directory}/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])


def test_renew_rolls_back_when_etcd_keeps_serving_old_certificates(member):
    member.set_stub("stale", "")
    before = member.tree()
    member.expect_exit(13, renew_payload())
    assert member.tree() == before


@pytest.mark.long("a rare operator error")
def test_renew_after_skipped_configure_requires_ignore_and_keeps_the_manifest(member):
    later = renew_payload("3-renew", after="2-configure", etcd_argument="--snapshot-count=2000")
    assert "configuration" in member.expect_refusal(later)
    pid, pod = member.read_stub("etcd-pid"), member.path(POD_MANIFEST).read_bytes()
    member.expect_exit(0, later, "--ignore", "configuration")
    assert (member.read_stub("etcd-pid"), member.path(POD_MANIFEST).read_bytes()) == (pid, pod)
    assert is_certificate_served(member, 2379, "etcd/server")
    member.expect_exit(0, configure_payload("4-configure", after="3-renew", issue=3))
    assert b"--snapshot-count=4000" in member.path(POD_MANIFEST).read_bytes()


def test_renew_keeps_locally_edited_configuration(member):
    member.path(KUBELET_CONFIG).write_text("kind: KubeletConfiguration\nmaxPods: 7\n")
    member.expect_exit(0, renew_payload())
    assert "maxPods: 7" in member.path(KUBELET_CONFIG).read_text()


@pytest.mark.long("test_history.py covers a host of version 0.1")
def test_renew_on_version_0_1_host_does_not_restart_etcd(host):
    host.ensure_installed(Payload(mode="kubeadm"))
    downgrade_state_to_v0_1(host)
    pid, pod = host.read_stub("etcd-pid"), host.path(POD_MANIFEST).read_bytes()
    host.expect_exit(0, renew_payload(mode="kubeadm"))
    assert (host.read_stub("etcd-pid"), host.path(POD_MANIFEST).read_bytes()) == (pid, pod)
    assert is_certificate_served(host, 2380, "etcd/peer")


def test_bundle_with_expired_certificates_reports_the_expiry(host):
    host.set_stub("etcd-mode", "waiting")
    payload = Payload(members=THREE_MEMBERS, days=-1)
    host.ensure_installed(payload)
    assert "error: expiry: " in host.expect_exit(14, payload)


@pytest.mark.long("an end-to-end test renews an expired cluster before each release")
def test_renew_of_expired_cluster_requires_a_leader_only_once_a_quorum_is_renewed(three):
    for name in ("etcd-mode", "infra1/mode", "infra2/mode"):
        three.set_stub(name, "mute" if name == "etcd-mode" else "waiting")
    expire_certificates(three, *THREE_MEMBERS)
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    pid = three.read_stub("etcd-pid")
    for _ in ("first", "again"):
        three.expect_exit(0, renew_payload(members=THREE_MEMBERS), "--ignore", "leftovers")
    assert three.read_stub("etcd-pid") == pid
    # Once a second member has been renewed, the run requires a leader.
    files = Payload(host="infra1", members=THREE_MEMBERS).files
    for file in ("server.crt", "server.key"):
        three.path(f"/var/stub/infra1/{file}").write_bytes(files[f"{PKI}/etcd/{file}"][1])
    three.expect_exit(14, renew_payload(members=THREE_MEMBERS), "--wait", "3")
    for name in ("etcd-mode", "infra1/mode"):
        three.set_stub(name, "healthy")
    three.expect_exit(0, renew_payload(members=THREE_MEMBERS))


def test_renew_succeeds_on_member_with_an_alarm(member):
    member.set_stub("etcd-mode", "alarm")
    member.expect_exit(0, renew_payload(), "--wait", "3")
    assert is_certificate_served(member, 2379, "etcd/server")


@pytest.mark.long("it waits for a timeout, and another test in this module covers a renewal that rolls back")
def test_renew_rolls_back_when_etcd_rejects_the_new_client_certificate(member):
    before, payload = member.tree(), renew_payload()
    for suffix in ("crt", "key"):
        path = f"{PKI}/etcd/healthcheck-client.{suffix}"
        payload.files[path] = Payload(ca="two", issue=9).files[path]
    member.expect_exit(13, payload, "--wait", "3")
    assert member.tree() == before


@pytest.mark.long("it keeps a CPU busy; tests/e2e/test_host_keys.py renews under a write load")
def test_renew_causes_few_key_mismatches_under_constant_connections(member):
    """A key and its certificate are renamed one right after the other, so they disagree only briefly."""
    connect_loop = "while true; do exec 3<>/dev/tcp/10.0.0.6/2379 && exec 3>&-; done"
    with subprocess.Popen(member.command(["/bin/bash", "-c", connect_loop]), stderr=subprocess.DEVNULL) as client:
        result = member.install(renew_payload())
        client.kill()
    assert result.returncode == 0
    assert len(member.read_stub("mismatches").splitlines()) < 10


@pytest.mark.parametrize("mode", ["kubeadm", pytest.param("rendered", marks=pytest.mark.long("the other manifest"))])
def test_file_that_a_renewal_renders_differently_is_no_edit_until_someone_changes_it(host, mode):
    """A rebuilt store does not know the members with which this one first started."""
    host.ensure_installed(Payload(mode=mode))
    renewal = renew_payload(mode=mode)
    path = KUBEADM_CONFIG if mode == "kubeadm" else POD_MANIFEST
    permissions, text = renewal.files[path]
    renewal.files[path] = (permissions, text + b"# other\n")
    host.expect_exit(0, renewal)
    assert read_health_report(host, "--before-reboot", "--accept-downtime").problems == {}
    host.write(path, host.path(path).read_text() + "# edited\n")
    assert read_health_report(host).problems == {"files": "warning"}


@pytest.mark.parametrize("damage", ["truncate -s 0", "rm"])
def test_member_whose_record_of_its_change_is_damaged_returns_with_its_newest_bundle(host, damage):
    host.ensure_installed(Payload())
    host.expect_exit(0, Payload(), "stop", "--local", "--accept-downtime", "--ignore", "restart")
    host.execute("/bin/bash", "-c", f"{damage} {CLUSTER_STATE_DIR}/bundle/bundle.conf; rm {PKI}/etcd/peer.key")
    host.expect_exit(0, renew_payload(), "install", "--wait", "30")
