"""Adoption of a manually installed member without restarting etcd, and its rollback."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.bare_host import make_bare, with_binaries
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    adopt_payload,
    configure_payload,
    remove_payload,
    renew_payload,
    upgrade_payload,
)
from tests.support.shell.manual_install import install_member_manually
from tests.support.shell.members import (
    LOCAL_MEMBER,
    PEER_NAMES,
    compute_cluster_id,
    compute_member_id,
    kill_peers,
    member_list_json,
    stop_local_member,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, DROP_IN, HEALTH, PKI, POD_MANIFEST, Payload
from tests.support.shell.restore import MEMBER_DIR, snapshot_host_files

DATA_MARKER = f"{MEMBER_DIR}/snap/before"


def is_etcd_running(host):
    return host.execute("/bin/sh", "-c", "kill -0 $(cat /var/stub/etcd-pid)").returncode == 0


def test_adopt_and_rollback_do_not_restart_etcd(by_hand):
    pid, pod, before = (
        by_hand.read_stub("etcd-pid"),
        by_hand.path(POD_MANIFEST).read_bytes(),
        snapshot_host_files(by_hand),
    )
    by_hand.expect_exit(0, adopt_payload())
    assert (by_hand.read_stub("etcd-pid"), by_hand.path(POD_MANIFEST).read_bytes()) == (pid, pod)
    assert b"ExecStartPre" in by_hand.path(DROP_IN).read_bytes()
    assert by_hand.execute(HEALTH).returncode == 0
    by_hand.expect_exit(0, adopt_payload(), "rollback")
    assert (by_hand.read_stub("etcd-pid"), snapshot_host_files(by_hand)) == (pid, before)
    # The peers now list the member, so adopt must not mistake it for an uninstalled member that is returning.
    local_member = LOCAL_MEMBER | {"ID": compute_member_id("https://10.0.0.6:2380", "etcd-cluster")}
    by_hand.set_stub(
        "members",
        member_list_json(local_member, cluster=compute_cluster_id(*THREE_MEMBERS.values(), token="etcd-cluster")),
    )
    by_hand.expect_exit(0, adopt_payload())
    assert (by_hand.read_stub("etcd-pid"), by_hand.path(POD_MANIFEST).read_bytes()) == (pid, pod)


@pytest.mark.long("test_killed.py covers resuming an interrupted run")
def test_killed_adopt_resumes_after_etcd_restarted(by_hand):
    """A restart between the two runs, such as a reboot, is not a failure of the resumed run."""
    pid, directory = by_hand.read_stub("etcd-pid"), by_hand.unpack(adopt_payload(), "/run/stopped")
    by_hand.run_with_fault(directory, at="daemon-reload")
    by_hand.execute("/bin/sh", "-c", "kill -9 $(cat /var/stub/etcd-pid)")
    by_hand.wait_until(lambda: is_etcd_running(by_hand) and by_hand.read_stub("etcd-pid") != pid)
    result = by_hand.run(directory)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize(
    ("running_flag", "spec_flag", "is_equivalent"),
    [
        pytest.param(
            "--experimental-initial-corrupt-check", "--feature-gates=InitialCorruptCheck=true", True, marks=LONG
        ),
        ("--experimental-initial-corrupt-check=false", "--feature-gates=InitialCorruptCheck=true", False),
        pytest.param(
            "--experimental-=$(touch /x)",
            "--experimental-=1",
            False,
            marks=pytest.mark.long("unlikely malicious input"),
        ),
    ],
)
def test_adopt_accepts_deprecated_flag_only_if_equivalent(beside_two, running_flag, spec_flag, is_equivalent):
    install_member_manually(beside_two, etcd_argument=running_flag)
    if is_equivalent:
        beside_two.expect_exit(0, adopt_payload(etcd_argument=spec_flag))
    else:
        assert "adoptable" in beside_two.expect_refusal(adopt_payload(etcd_argument=spec_flag))
    assert not beside_two.path("/x").exists()


def test_listen_url_mismatch_names_spec_field(by_hand):
    """Most clusters that kubeadm created also listen on the loopback address."""
    payload = adopt_payload()
    mode, pod = payload.files[POD_MANIFEST]
    listen = b"--listen-client-urls="
    payload.files[POD_MANIFEST] = (mode, pod.replace(listen, listen + b"https://127.0.0.1:2379,"))
    assert "etcd.listenOn" in by_hand.expect_exit(11, payload)


def test_adopt_refuses_different_name_and_data_dir(by_hand):
    pod, pid = by_hand.path(POD_MANIFEST), by_hand.read_stub("etcd-pid")
    text = pod.read_text().replace("--name=infra0", "--name=etcd0").replace("/var/lib/etcd", "/var/lib/data")
    pod.write_text(text.replace("infra0=https://10.0.0.6:2380", "etcd0=https://10.0.0.6:2380"))
    by_hand.wait_until(lambda: by_hand.read_stub("etcd-pid") not in ("", pid))
    by_hand.wait_until(lambda: by_hand.path("/var/lib/data/member/wal").exists())
    assert "adoptable" in by_hand.expect_refusal(adopt_payload())


def test_adopt_refuses_when_etcd_is_not_running(host):
    assert "adoptable" in host.expect_refusal(adopt_payload())


def restart_member(host, *wrapper, env=None):
    """Restart kubelet and etcd under a wrapper command, with extra environment variables."""
    pid = host.read_stub("etcd-pid")
    stop_local_member(host)
    host.execute(*wrapper, "/usr/local/sbin/systemctl", "restart", "kubelet.service", env=env)
    host.wait_until(lambda: host.read_stub("etcd-pid") not in ("", pid) and host.is_listening("10.0.0.6", 2380))


@pytest.mark.long("etcd is rarely configured through environment variables")
def test_adopt_refuses_differing_flags_set_in_environment(by_hand):
    """The manifest of a later change would silently drop these settings."""
    restart_member(by_hand, env={"ETCD_SNAPSHOT_COUNT": "5", "ETCD_UNSUPPORTED_ARCH": "arm64", "ETCD_CORS": ""})
    by_hand.expect_exit(0, adopt_payload(), "preflight")
    restart_member(by_hand, env={"ETCD_QUOTA_BACKEND_BYTES": "8589934592", "ETCD_LOG_LEVEL": "$(touch /x)"})
    assert "adoptable" in by_hand.expect_refusal(adopt_payload())
    assert not by_hand.path("/x").exists()


@pytest.mark.long("the data directory is rarely mounted from another host path")
def test_adopt_refuses_data_mounted_from_another_host_path(by_hand):
    """All flags match, but /var/lib/etcd on the host holds only a stale copy of the data."""
    by_hand.path("/srv").mkdir(exist_ok=True)
    by_hand.execute("/bin/cp", "-r", "/var/lib/etcd", "/srv/etcd")
    mount_script = 'mount --bind /srv/etcd /var/lib/etcd && exec "$@"'
    restart_member(
        by_hand, "/usr/bin/unshare", "--mount", "--propagation", "private", "/bin/sh", "-c", mount_script, "sh"
    )
    assert "adoptable" in by_hand.expect_refusal(adopt_payload())


@pytest.mark.long("few CAs use these encodings")
def test_adopt_normalizes_ca_file_encoding(by_hand):
    """`openssl ca` and `openssl genpkey` write these encodings, but later bundles compare the files byte by byte."""
    certificate, key = by_hand.path(f"{PKI}/etcd/ca.crt"), by_hand.path(f"{PKI}/etcd/ca.key")
    normalized, pid = (certificate.read_bytes(), key.read_bytes()), by_hand.read_stub("etcd-pid")
    certificate.write_bytes(b"Certificate:\n    Data:\n" + normalized[0])
    pkcs8 = by_hand.execute("/usr/bin/openssl", "pkcs8", "-topk8", "-nocrypt", "-in", f"{PKI}/etcd/ca.key")
    key.write_text(pkcs8.stdout)
    by_hand.expect_exit(0, adopt_payload())
    assert (certificate.read_bytes(), key.read_bytes()) == normalized
    by_hand.expect_exit(0, renew_payload(after="1-adopt", required="1-adopt", members=THREE_MEMBERS))
    assert by_hand.read_stub("etcd-pid") == pid


@pytest.mark.long("test_renew.py covers expired certificates")
@pytest.mark.parametrize("starts_with_installed_copy", [False, True])
def test_uninstall_succeeds_when_original_certificate_has_expired(by_hand, starts_with_installed_copy):
    """Every member rejects the certificate, so uninstalling the hosts in another order would not help."""
    expired = Payload(members=THREE_MEMBERS, days=-1).files
    for suffix in ("crt", "key"):
        path = f"{PKI}/etcd/healthcheck-client.{suffix}"
        by_hand.path(path).write_bytes(expired[path][1])
    by_hand.ensure_installed(adopt_payload())
    if starts_with_installed_copy:
        # Once the original certificate is back, only the bundle has one that can ask for the lock.
        assert "infra0.run -- uninstall" in by_hand.run(f"{CLUSTER_STATE_DIR}/bundle", "uninstall").stderr
    by_hand.expect_exit(0, adopt_payload(), "uninstall")


@pytest.mark.long("losing the PKI store is rare")
def test_adopt_into_new_store_restarts_history_when_check_is_ignored(three):
    """The host has higher change numbers from the lost store. Later changes follow the new store's numbering."""
    bundle = adopt_payload(token="token-of-a-new-store")
    three.ensure_installed(
        configure_payload("3-configure", members=THREE_MEMBERS, etcd_argument="--snapshot-count=10000")
    )
    assert "history" in three.expect_refusal(bundle)
    three.expect_exit(0, bundle, "--ignore", "history")
    three.expect_exit(
        0,
        configure_payload(
            after="1-adopt", required="1-adopt", members=THREE_MEMBERS, issue=1, token="token-of-a-new-store"
        ),
    )


@pytest.mark.long("test_killed.py covers removing a member")
def test_remove_does_not_restore_original_manifest(by_hand):
    """The original manifest would start a member that is no longer in the cluster."""
    by_hand.set_stub(
        "members", member_list_json(LOCAL_MEMBER | {"ID": compute_member_id("https://10.0.0.6:2380", "etcd-cluster")})
    )
    removal = remove_payload("infra0", conf={"AFTER_CHANGE": "1-adopt", "REQUIRED_CHANGE": "1-adopt"})
    by_hand.expect_refusal(removal, "--no-snapshot")
    by_hand.ensure_installed(adopt_payload())
    by_hand.expect_exit(0, removal, "--no-snapshot")
    assert not (by_hand.path(POD_MANIFEST).exists())
    assert not (by_hand.path(MEMBER_DIR).exists())
    assert not (is_etcd_running(by_hand))


@pytest.mark.long("test_upgrade.py and test_quorum.py cover the same checks for a rollback")
def test_uninstall_refuses_incompatible_version_or_quorum_loss(by_hand):
    """Uninstall restarts the original etcd, which must be able to rejoin while the peers keep the quorum."""
    before = snapshot_host_files(by_hand)
    by_hand.ensure_installed(adopt_payload())
    image = "registry.k8s.io/etcd:3.5.15-0"
    upgrade = upgrade_payload("2-upgrade", after="1-adopt", required="1-adopt", members=THREE_MEMBERS, image=image)
    by_hand.expect_exit(0, upgrade, "--no-snapshot")
    upgraded, compatible = (f'{{"etcdserver":"{minor}.4","etcdcluster":"{minor}.0"}}' for minor in ("3.6", "3.5"))
    for name, bad, good in (("version", upgraded, compatible), ("infra1/mode", "waiting", "")):
        by_hand.set_stub(name, bad)
        by_hand.expect_refusal(upgrade, "uninstall")
        by_hand.set_stub(name, good)
    by_hand.expect_exit(0, upgrade, "uninstall")
    assert snapshot_host_files(by_hand) == before


@pytest.mark.long("a rare sequence of steps that other tests cover separately")
@pytest.mark.parametrize("case", ["peers unreachable", "peers in a new cluster"])
def test_uninstall_with_no_etcd_does_not_restart_original_member(by_hand, case):
    by_hand.ensure_installed(adopt_payload())
    by_hand.write(DATA_MARKER, "x")
    if case == "peers unreachable":
        kill_peers(by_hand, *PEER_NAMES)
    else:
        for name in PEER_NAMES:
            by_hand.set_stub(f"{name}/cluster", "5e")
        by_hand.expect_refusal(adopt_payload(), "uninstall")
    by_hand.expect_exit(0, adopt_payload(), "uninstall", "--no-etcd")
    assert not (by_hand.path(POD_MANIFEST).exists())
    assert not (by_hand.path(MEMBER_DIR).exists())
    assert not (is_etcd_running(by_hand))
    assert {path.name for path in by_hand.path(CLUSTER_STATE_DIR).iterdir()} == {"edited", "receipts"}
    if case == "peers unreachable":
        # If the uninstall was a mistake, adopting again brings the data back.
        by_hand.set_stub("etcd-mode", "waiting")
        by_hand.expect_exit(0, adopt_payload())
        assert by_hand.path(DATA_MARKER).exists()


@pytest.mark.long("test_revival.py covers a new store, and the test of adopt and rollback covers a running etcd")
def test_adopt_into_new_store_keeps_the_binaries_and_etcd_running(beside_two):
    make_bare(beside_two)
    beside_two.expect_exit(0, with_binaries(Payload(members=THREE_MEMBERS)))
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER))
    pid = beside_two.read_stub("etcd-pid")
    other_version = with_binaries(adopt_payload(token="new"), containerd="# newer\n")
    assert "adoptable: " in beside_two.expect_exit(11, other_version, "--ignore", "history")
    beside_two.expect_exit(0, with_binaries(adopt_payload(token="new")), "--ignore", "history")
    assert beside_two.read_stub("etcd-pid") == pid
    assert beside_two.execute(HEALTH).returncode == 0
