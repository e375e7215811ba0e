"""A member that was made by hand is taken over under an etcd that runs on, and comes back only where it may."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE, adopting, configure, removing, renew, upgrade
from tests.support.shell.manual_install import make
from tests.support.shell.members import OTHERS, OWN, born, end, end_own, founded, listed
from tests.support.shell.payload import DROP_IN, HEALTH, PKI, POD, STATE, Payload
from tests.support.shell.restore import DATA, outside

BEFORE = f"{DATA}/snap/before"


def runs(host):
    return host.execute("/bin/sh", "-c", "kill -0 $(cat /var/stub/etcd-pid)").returncode == 0


def test_under_an_etcd_that_runs_on(by_hand):
    pid, pod, before = by_hand.stubbed("etcd-pid"), by_hand.path(POD).read_bytes(), outside(by_hand)
    by_hand.expect(0, adopting())
    assert (by_hand.stubbed("etcd-pid"), by_hand.path(POD).read_bytes()) == (pid, pod)
    assert b"ExecStartPre" in by_hand.path(DROP_IN).read_bytes()
    assert by_hand.execute(HEALTH).returncode == 0
    by_hand.expect(0, adopting(), "rollback")
    assert (by_hand.stubbed("etcd-pid"), outside(by_hand)) == (pid, before)
    # the others know its data, so that it could as well come back as one that was uninstalled
    own = OWN | {"ID": born("https://10.0.0.6:2380", "etcd-cluster")}
    by_hand.stub("members", listed(own, cluster=founded(*THREE.values(), token="etcd-cluster")))
    by_hand.expect(0, adopting())
    assert (by_hand.stubbed("etcd-pid"), by_hand.path(POD).read_bytes()) == (pid, pod)


@pytest.mark.long("test_killed.py: an interrupted run goes on")
def test_etcd_was_started_again_since_a_run_was_killed(by_hand):
    """As by a reboot, which is no fault of the run that goes on."""
    pid, folder = by_hand.stubbed("etcd-pid"), by_hand.unpack(adopting(), "/run/stopped")
    by_hand.run_struck(folder, at="daemon-reload")
    by_hand.execute("/bin/sh", "-c", "kill -9 $(cat /var/stub/etcd-pid)")
    by_hand.until(lambda: runs(by_hand) and by_hand.stubbed("etcd-pid") != pid)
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
    make(beside_two, etcd_argument=found)
    if same:
        beside_two.expect(0, adopting(etcd_argument=wanted))
    else:
        assert "adoptable" in beside_two.refuses(adopting(etcd_argument=wanted))
    assert not beside_two.path("/x").exists()


def test_the_field_for_where_etcd_listens_is_named(by_hand):
    """Most clusters that kubeadm made listen on loopback as well."""
    payload = adopting()
    mode, pod = payload.files[POD]
    listen = b"--listen-client-urls="
    payload.files[POD] = (mode, pod.replace(listen, listen + b"https://127.0.0.1:2379,"))
    assert "etcd.listenOn" in by_hand.expect(11, payload)


def test_another_name_and_another_place(by_hand):
    pod, pid = by_hand.path(POD), by_hand.stubbed("etcd-pid")
    text = pod.read_text().replace("--name=infra0", "--name=etcd0").replace("/var/lib/etcd", "/var/lib/data")
    pod.write_text(text.replace("infra0=https://10.0.0.6:2380", "etcd0=https://10.0.0.6:2380"))
    by_hand.until(lambda: by_hand.stubbed("etcd-pid") not in ("", pid))
    by_hand.until(lambda: by_hand.path("/var/lib/data/member/wal").exists())
    assert "adoptable" in by_hand.refuses(adopting())


def test_where_no_etcd_runs(host):
    assert "adoptable" in host.refuses(adopting())


def start_anew(host, *words, env=None):
    """kubelet and etcd, by these words and with these variables."""
    pid = host.stubbed("etcd-pid")
    end_own(host)
    host.execute(*words, "/usr/local/sbin/systemctl", "restart", "kubelet.service", env=env)
    host.until(lambda: host.stubbed("etcd-pid") not in ("", pid) and host.listens("10.0.0.6", 2380))


@pytest.mark.long("few set etcd's flags that way")
def test_flags_from_the_environment_count(by_hand):
    """The manifest that comes later would be without them."""
    start_anew(by_hand, env={"ETCD_SNAPSHOT_COUNT": "5", "ETCD_UNSUPPORTED_ARCH": "arm64", "ETCD_CORS": ""})
    by_hand.expect(0, adopting(), "preflight")
    start_anew(by_hand, env={"ETCD_QUOTA_BACKEND_BYTES": "8589934592", "ETCD_LOG_LEVEL": "$(touch /x)"})
    assert "adoptable" in by_hand.refuses(adopting())
    assert not by_hand.path("/x").exists()


@pytest.mark.long("few mount another folder there")
def test_the_data_is_in_another_folder_of_the_host(by_hand):
    """Every flag is the same; what lies in /var/lib/etcd is of earlier days."""
    by_hand.path("/srv").mkdir(exist_ok=True)
    by_hand.execute("/bin/cp", "-r", "/var/lib/etcd", "/srv/etcd")
    mounted = 'mount --bind /srv/etcd /var/lib/etcd && exec "$@"'
    start_anew(by_hand, "/usr/bin/unshare", "--mount", "--propagation", "private", "/bin/sh", "-c", mounted, "sh")
    assert "adoptable" in by_hand.refuses(adopting())


@pytest.mark.long("few make their CA that way")
def test_a_ca_in_files_of_another_form(by_hand):
    """As `openssl ca` and `openssl genpkey` write them. Later bundles compare the files, so they get the usual form."""
    certificate, key = by_hand.path(f"{PKI}/etcd/ca.crt"), by_hand.path(f"{PKI}/etcd/ca.key")
    usual, pid = (certificate.read_bytes(), key.read_bytes()), by_hand.stubbed("etcd-pid")
    certificate.write_bytes(b"Certificate:\n    Data:\n" + usual[0])
    pkcs8 = by_hand.execute("/usr/bin/openssl", "pkcs8", "-topk8", "-nocrypt", "-in", f"{PKI}/etcd/ca.key")
    key.write_text(pkcs8.stdout)
    by_hand.expect(0, adopting())
    assert (certificate.read_bytes(), key.read_bytes()) == usual
    by_hand.expect(0, renew(after="1-adopt", required="1-adopt", members=THREE))
    assert by_hand.stubbed("etcd-pid") == pid


@pytest.mark.long("test_renew.py: expired pairs")
def test_a_pair_that_comes_back_and_has_expired(by_hand):
    """All members refuse it, on whichever host it comes back first: nothing that is undone elsewhere would help."""
    expired = Payload(members=THREE, days=-1).files
    for suffix in ("crt", "key"):
        path = f"{PKI}/etcd/healthcheck-client.{suffix}"
        by_hand.path(path).write_bytes(expired[path][1])
    by_hand.has_run(adopting())
    by_hand.expect(0, adopting(), "uninstall")


@pytest.mark.long("rare: a store is lost")
def test_into_a_new_store_where_the_old_one_was_lost(three):
    """The hosts know changes that the new store does not, with higher numbers too; what comes later counts from it."""
    bundle = adopting(token="token-of-a-new-store")
    three.has_run(configure("3-configure", members=THREE, etcd_argument="--snapshot-count=10000"))
    assert "history" in three.refuses(bundle)
    three.expect(0, bundle, "--ignore", "history")
    three.expect(
        0, configure(after="1-adopt", required="1-adopt", members=THREE, issue=1, token="token-of-a-new-store")
    )


@pytest.mark.long("test_killed.py removes a member")
def test_removed_it_does_not_come_back(by_hand):
    """The manifest that was made by hand is what was there before, and would start a member that is none."""
    by_hand.stub("members", listed(OWN | {"ID": born("https://10.0.0.6:2380", "etcd-cluster")}))
    leaving = removing("infra0", conf={"AFTER_CHANGE": "1-adopt", "REQUIRED_CHANGE": "1-adopt"})
    by_hand.refuses(leaving, "--no-snapshot")
    by_hand.has_run(adopting())
    by_hand.expect(0, leaving, "--no-snapshot")
    assert not (by_hand.path(POD).exists())
    assert not (by_hand.path(DATA).exists())
    assert not (runs(by_hand))


@pytest.mark.long("test_upgrade.py, test_quorum.py: the same of a rollback")
def test_uninstalled_it_must_serve_again(by_hand):
    """The etcd of before comes back: it must start with the cluster, and the others do without this one meanwhile."""
    before = outside(by_hand)
    by_hand.has_run(adopting())
    image = "registry.k8s.io/etcd:3.5.15-0"
    later = upgrade("2-upgrade", after="1-adopt", required="1-adopt", members=THREE, image=image)
    by_hand.expect(0, later, "--no-snapshot")
    gone_up, well = (f'{{"etcdserver":"{each}.4","etcdcluster":"{each}.0"}}' for each in ("3.6", "3.5"))
    for name, bad, good in (("version", gone_up, well), ("infra1/mode", "waiting", "")):
        by_hand.stub(name, bad)
        by_hand.refuses(later, "uninstall")
        by_hand.stub(name, good)
    by_hand.expect(0, later, "uninstall")
    assert outside(by_hand) == before


@pytest.mark.long("a rare order of what other tests do apart")
@pytest.mark.parametrize("case", ["left out", pytest.param("forgotten", marks=pytest.mark.long("the same way out"))])
def test_it_does_not_come_back_to_a_cluster_that_was_restored_without_it(by_hand, case):
    by_hand.has_run(adopting())
    by_hand.write(BEFORE, "x")
    if case == "left out":
        end(by_hand, *OTHERS)
    else:
        for name in OTHERS:
            by_hand.stub(f"{name}/cluster", "5e")
        by_hand.refuses(adopting(), "uninstall")
    by_hand.expect(0, adopting(), "uninstall", "--no-etcd")
    assert not (by_hand.path(POD).exists())
    assert not (by_hand.path(DATA).exists())
    assert not (runs(by_hand))
    assert {path.name for path in by_hand.path(STATE).iterdir()} == {"edited", "receipts"}
    if case == "left out":  # by mistake
        by_hand.stub("etcd-mode", "waiting")
        by_hand.expect(0, adopting())
        assert by_hand.path(BEFORE).exists()
