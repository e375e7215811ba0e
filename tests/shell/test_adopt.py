"""A member that was made by hand is taken over under an etcd that runs on, and comes back only where it may."""

import pytest

from tests.support.parametrization import LONG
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

BEFORE = f"{MEMBER_DIR}/snap/before"


def runs(host):
    return host.execute("/bin/sh", "-c", "kill -0 $(cat /var/stub/etcd-pid)").returncode == 0


def test_under_an_etcd_that_runs_on(by_hand):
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
    # the others know its data, so that it could as well come back as one that was uninstalled
    own = LOCAL_MEMBER | {"ID": compute_member_id("https://10.0.0.6:2380", "etcd-cluster")}
    by_hand.set_stub(
        "members", member_list_json(own, cluster=compute_cluster_id(*THREE_MEMBERS.values(), token="etcd-cluster"))
    )
    by_hand.expect_exit(0, adopt_payload())
    assert (by_hand.read_stub("etcd-pid"), by_hand.path(POD_MANIFEST).read_bytes()) == (pid, pod)


@pytest.mark.long("test_killed.py: an interrupted run goes on")
def test_etcd_was_started_again_since_a_run_was_killed(by_hand):
    """As by a reboot, which is no fault of the run that goes on."""
    pid, folder = by_hand.read_stub("etcd-pid"), by_hand.unpack(adopt_payload(), "/run/stopped")
    by_hand.run_with_fault(folder, at="daemon-reload")
    by_hand.execute("/bin/sh", "-c", "kill -9 $(cat /var/stub/etcd-pid)")
    by_hand.wait_until(lambda: runs(by_hand) and by_hand.read_stub("etcd-pid") != pid)
    done = by_hand.run(folder)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize(
    ("found", "wanted", "same"),
    [
        pytest.param(
            "--experimental-initial-corrupt-check", "--feature-gates=InitialCorruptCheck=true", True, marks=LONG
        ),
        ("--experimental-initial-corrupt-check=false", "--feature-gates=InitialCorruptCheck=true", False),
        pytest.param(
            "--experimental-=$(touch /x)", "--experimental-=1", False, marks=pytest.mark.long("hostile, and not likely")
        ),
    ],
)
def test_a_flag_is_the_same_by_its_older_name(beside_two, found, wanted, same):
    install_member_manually(beside_two, etcd_argument=found)
    if same:
        beside_two.expect_exit(0, adopt_payload(etcd_argument=wanted))
    else:
        assert "adoptable" in beside_two.expect_refusal(adopt_payload(etcd_argument=wanted))
    assert not beside_two.path("/x").exists()


def test_the_field_for_where_etcd_listens_is_named(by_hand):
    """Most clusters that kubeadm made listen on loopback as well."""
    payload = adopt_payload()
    mode, pod = payload.files[POD_MANIFEST]
    listen = b"--listen-client-urls="
    payload.files[POD_MANIFEST] = (mode, pod.replace(listen, listen + b"https://127.0.0.1:2379,"))
    assert "etcd.listenOn" in by_hand.expect_exit(11, payload)


def test_another_name_and_another_place(by_hand):
    pod, pid = by_hand.path(POD_MANIFEST), by_hand.read_stub("etcd-pid")
    text = pod.read_text().replace("--name=infra0", "--name=etcd0").replace("/var/lib/etcd", "/var/lib/data")
    pod.write_text(text.replace("infra0=https://10.0.0.6:2380", "etcd0=https://10.0.0.6:2380"))
    by_hand.wait_until(lambda: by_hand.read_stub("etcd-pid") not in ("", pid))
    by_hand.wait_until(lambda: by_hand.path("/var/lib/data/member/wal").exists())
    assert "adoptable" in by_hand.expect_refusal(adopt_payload())


def test_where_no_etcd_runs(host):
    assert "adoptable" in host.expect_refusal(adopt_payload())


def start_anew(host, *words, env=None):
    """kubelet and etcd, by these words and with these variables."""
    pid = host.read_stub("etcd-pid")
    stop_local_member(host)
    host.execute(*words, "/usr/local/sbin/systemctl", "restart", "kubelet.service", env=env)
    host.wait_until(lambda: host.read_stub("etcd-pid") not in ("", pid) and host.is_listening("10.0.0.6", 2380))


@pytest.mark.long("few set etcd's flags that way")
def test_flags_from_the_environment_count(by_hand):
    """The manifest that comes later would be without them."""
    start_anew(by_hand, env={"ETCD_SNAPSHOT_COUNT": "5", "ETCD_UNSUPPORTED_ARCH": "arm64", "ETCD_CORS": ""})
    by_hand.expect_exit(0, adopt_payload(), "preflight")
    start_anew(by_hand, env={"ETCD_QUOTA_BACKEND_BYTES": "8589934592", "ETCD_LOG_LEVEL": "$(touch /x)"})
    assert "adoptable" in by_hand.expect_refusal(adopt_payload())
    assert not by_hand.path("/x").exists()


@pytest.mark.long("few mount another folder there")
def test_the_data_is_in_another_folder_of_the_host(by_hand):
    """Every flag is the same; what lies in /var/lib/etcd is of earlier days."""
    by_hand.path("/srv").mkdir(exist_ok=True)
    by_hand.execute("/bin/cp", "-r", "/var/lib/etcd", "/srv/etcd")
    mounted = 'mount --bind /srv/etcd /var/lib/etcd && exec "$@"'
    start_anew(by_hand, "/usr/bin/unshare", "--mount", "--propagation", "private", "/bin/sh", "-c", mounted, "sh")
    assert "adoptable" in by_hand.expect_refusal(adopt_payload())


@pytest.mark.long("few make their CA that way")
def test_a_ca_in_files_of_another_form(by_hand):
    """As `openssl ca` and `openssl genpkey` write them. Later bundles compare the files, so they get the usual form."""
    certificate, key = by_hand.path(f"{PKI}/etcd/ca.crt"), by_hand.path(f"{PKI}/etcd/ca.key")
    usual, pid = (certificate.read_bytes(), key.read_bytes()), by_hand.read_stub("etcd-pid")
    certificate.write_bytes(b"Certificate:\n    Data:\n" + usual[0])
    pkcs8 = by_hand.execute("/usr/bin/openssl", "pkcs8", "-topk8", "-nocrypt", "-in", f"{PKI}/etcd/ca.key")
    key.write_text(pkcs8.stdout)
    by_hand.expect_exit(0, adopt_payload())
    assert (certificate.read_bytes(), key.read_bytes()) == usual
    by_hand.expect_exit(0, renew_payload(after="1-adopt", required="1-adopt", members=THREE_MEMBERS))
    assert by_hand.read_stub("etcd-pid") == pid


@pytest.mark.long("test_renew.py: expired pairs")
def test_a_pair_that_comes_back_and_has_expired(by_hand):
    """All members refuse it, on whichever host it comes back first: nothing that is undone elsewhere would help."""
    expired = Payload(members=THREE_MEMBERS, days=-1).files
    for suffix in ("crt", "key"):
        path = f"{PKI}/etcd/healthcheck-client.{suffix}"
        by_hand.path(path).write_bytes(expired[path][1])
    by_hand.ensure_installed(adopt_payload())
    by_hand.expect_exit(0, adopt_payload(), "uninstall")


@pytest.mark.long("rare: a store is lost")
def test_into_a_new_store_where_the_old_one_was_lost(three):
    """The hosts know changes that the new store does not, with higher numbers too; what comes later counts from it."""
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


@pytest.mark.long("test_killed.py removes a member")
def test_removed_it_does_not_come_back(by_hand):
    """The manifest that was made by hand is what was there before, and would start a member that is none."""
    by_hand.set_stub(
        "members", member_list_json(LOCAL_MEMBER | {"ID": compute_member_id("https://10.0.0.6:2380", "etcd-cluster")})
    )
    leaving = remove_payload("infra0", conf={"AFTER_CHANGE": "1-adopt", "REQUIRED_CHANGE": "1-adopt"})
    by_hand.expect_refusal(leaving, "--no-snapshot")
    by_hand.ensure_installed(adopt_payload())
    by_hand.expect_exit(0, leaving, "--no-snapshot")
    assert not (by_hand.path(POD_MANIFEST).exists())
    assert not (by_hand.path(MEMBER_DIR).exists())
    assert not (runs(by_hand))


@pytest.mark.long("test_upgrade.py, test_quorum.py: the same of a rollback")
def test_uninstalled_it_must_serve_again(by_hand):
    """The etcd of before comes back: it must start with the cluster, and the others do without this one meanwhile."""
    before = snapshot_host_files(by_hand)
    by_hand.ensure_installed(adopt_payload())
    image = "registry.k8s.io/etcd:3.5.15-0"
    later = upgrade_payload("2-upgrade", after="1-adopt", required="1-adopt", members=THREE_MEMBERS, image=image)
    by_hand.expect_exit(0, later, "--no-snapshot")
    gone_up, well = (f'{{"etcdserver":"{each}.4","etcdcluster":"{each}.0"}}' for each in ("3.6", "3.5"))
    for name, bad, good in (("version", gone_up, well), ("infra1/mode", "waiting", "")):
        by_hand.set_stub(name, bad)
        by_hand.expect_refusal(later, "uninstall")
        by_hand.set_stub(name, good)
    by_hand.expect_exit(0, later, "uninstall")
    assert snapshot_host_files(by_hand) == before


@pytest.mark.long("a rare order of what other tests do apart")
@pytest.mark.parametrize("case", ["left out", pytest.param("forgotten", marks=pytest.mark.long("the same way out"))])
def test_it_does_not_come_back_to_a_cluster_that_was_restored_without_it(by_hand, case):
    by_hand.ensure_installed(adopt_payload())
    by_hand.write(BEFORE, "x")
    if case == "left out":
        kill_peers(by_hand, *PEER_NAMES)
    else:
        for name in PEER_NAMES:
            by_hand.set_stub(f"{name}/cluster", "5e")
        by_hand.expect_refusal(adopt_payload(), "uninstall")
    by_hand.expect_exit(0, adopt_payload(), "uninstall", "--no-etcd")
    assert not (by_hand.path(POD_MANIFEST).exists())
    assert not (by_hand.path(MEMBER_DIR).exists())
    assert not (runs(by_hand))
    assert {path.name for path in by_hand.path(CLUSTER_STATE_DIR).iterdir()} == {"edited", "receipts"}
    if case == "left out":  # by mistake
        by_hand.set_stub("etcd-mode", "waiting")
        by_hand.expect_exit(0, adopt_payload())
        assert by_hand.path(BEFORE).exists()
