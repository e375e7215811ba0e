"""A run that is stopped at any step, by anything: the next one finishes it or undoes it, and nothing is lost.

What may change a host goes through a command, so each step begins with one: see tests/support/fault_injection.py.
"""

import re
from itertools import groupby

import pytest

from tests.support import fault_injection
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, adopt_payload, configure_payload, rotate_ca_payload
from tests.support.shell.host_state_cache import HostCheckpoint
from tests.support.shell.members import PEER_NAMES
from tests.support.shell.operation_scenarios import (
    OPERATION_SCENARIOS,
    READY_NO_SNAPSHOT,
    prepare_create,
    simulate_peer_rotation,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, PKI, POD_MANIFEST, Payload

LOG, HEAD = "/var/lib/etcd/member/wal", 128  # bytes, at most, before the members
FILL = """
for folder in /etc /var; do
  used=$(df --block-size=1k --output=used "$folder" | tail -n 1)
  # 0 would be no limit
  mount -o "remount,size=$((used > 4 ? used : 4))k" "$folder"
done
"""


def fill(host):
    fault_injection.run_script(host, FILL)


def close(host):
    """But for a disk on which a file is open for writing just then: the kernel lets nobody close that."""
    fault_injection.run_script(host, "mount -o remount,ro /etc; mount -o remount,ro /var; true")


def open_again(host):
    fault_injection.run_script(host, "mount -o remount,rw,size=512m /etc && mount -o remount,rw,size=512m /var")


# And the exit codes of a run to which this has happened; each call of rm has a run that does not wait for it.
FAULTS = {
    "kill": (fault_injection.kill_run, {-9, 0}),
    "full": (fill, {0, 11, 13, 15}),
    "read-only": (close, {0, 11, 13, 15}),
    "interrupt": (fault_injection.interrupt_run, {0, 13, 130}),
    "hang-up": (fault_injection.hang_up_run, {0, 13, 129}),
}
SIGNALS = ("interrupt", "hang-up")
# After these, the host is as it was before them.
LOOK = re.compile(r"sync|systemctl (is-|--version)|kubeadm (version|config)|ctr .* (images list|content get|version)\b")


def steps(calls, number):
    """Numbers of the calls before which to stop, from 1: so many, evenly spread over the distinct steps.

    Of a row of calls of one kind (files that are moved into their places, say) the one in the middle, and none where
    nothing has changed since the call before. The journal is always written before it is synced.
    """
    first = next(index for index, call in enumerate(calls) if "transaction" in call or call.endswith("/journal"))
    rows = (list(row) for _, row in groupby(range(first, len(calls)), key=lambda index: _kind(calls[index])))
    middles = [row[len(row) // 2] for row in rows]
    distinct = [each for each in middles if _kind(calls[each]) == "journal" or not LOOK.match(calls[each - 1])]
    return [index + 1 for index in distinct[:: -(-len(distinct) // number)]]


def _kind(call):
    """What a call does to the host; for systemctl and kubeadm the call itself."""
    word, _, words = call.partition(" ")
    if word == "sync" and words.endswith("/journal"):
        return "journal"
    temporary = call.startswith(("sync", "rm -f")) and words.endswith(".bundlegen")
    if word in ("cat", "chmod", "chown") or temporary:
        return "write what is then moved into its place"
    if word in ("rm", "cp") and "/transaction/kept/" in words:
        return "keep"
    return call if word in ("ctr", "systemctl", "kubeadm") else word


OWN = re.compile(
    r"var/lib/bundlegen(/test)?$|.*/(journal|edited|snapshots)(/|$)|.*/generations/\d+/(etcd|kept/.*)$|.*\.bundlegen-2"
)


def facts(host):
    """All that a run may change, but for its own notes, and what is moved aside under a name with the time."""
    tree = host.tree()
    for journal in [path for path in tree if re.search(r"/generations/\d+/journal$", path)]:
        # which number a file of before is kept under does not matter
        for number, path in re.findall(r"^file (\d+) .* (\S+)$", host.path(journal).read_text(), re.MULTILINE):
            tree[f"{journal} {path}"] = tree[f"{journal.removesuffix('journal')}kept/{number}"]
    tree = {path: each for path, each in tree.items() if not OWN.match(path)}
    members = sorted(re.findall(r'"name": ?"(\w+)"', host.read_stub("members")))
    left = [path.name for path in host.path("/run/bundlegen").glob("*")]
    return tree, host.kubelet_state(), members, left


DAILY = [
    ("create", "kill", "on or back", 5), ("create", "full", "on", 2), ("create", "interrupt", "", 2),
]  # fmt: skip
REST = [
    *(("create", fault, "on or back", 8) for fault in FAULTS),
    *(("bake", fault, "on", 5) for fault in ("full", "read-only", "interrupt")),
    *(
        (name, "kill", "on or back" if undo else "on", 4)
        for name, (_, _, undo) in OPERATION_SCENARIOS.items()
        if name != "create"
    ),
]


@pytest.mark.parametrize(
    ("name", "fault", "then", "number"), [*DAILY, *(pytest.param(*case, marks=LONG) for case in REST)]
)
def test_stopped_at_any_step(host, name, fault, then, number):
    """Then the same run goes on, or another one goes back; a signal undoes everything at once."""
    begin, words, undo = OPERATION_SCENARIOS[name]
    folder = host.unpack(begin(host), "/run/stopped")
    before, start = facts(host), HostCheckpoint(host)
    done = host.run_with_fault(folder, *words)
    assert done.returncode == 0, done.output
    calls, after = done.calls, facts(host)
    points, (strike, codes) = steps(calls, number), FAULTS[fault]
    for number, point in enumerate(points):
        goes_on = then == "on" or (then == "on or back" and number % 2 == 0)
        start.restore(host)
        code = host.run_with_fault(folder, *words, at=point, strike=strike).returncode
        open_again(host)
        where = f"{fault} at {calls[point - 1]}: {code}"
        assert code in codes, where
        if fault in SIGNALS:
            assert facts(host) == (before if code else after), where
            continue
        done = host.run(folder, *(words if goes_on else [undo]))
        assert done.returncode == 0, f"{where}: {done.stderr}"
        assert facts(host) == (after if goes_on else before), where
    print(f"{len(points)} of {len(calls)} calls")
    assert len(points) >= 2


def test_a_line_torn_by_power_loss(host):
    """It was not done, and what rollback writes next must not be taken for its end."""
    folder = host.unpack(prepare_create(host))
    assert host.run_with_fault(folder, "install", at=40).returncode == -9
    with host.path(f"{CLUSTER_STATE_DIR}/transaction/journal").open("a") as journal:
        journal.write("absent /etc/kubernetes/pki/etcd/")
    host.write("/etc/kubernetes/pki/etcd/undo", "somebody's\n")
    assert host.run(folder, "rollback").returncode == 0
    assert host.path("/etc/kubernetes/pki/etcd/undo").read_text() == "somebody's\n"


def test_what_was_kept_outlives_the_next_run(host):
    """That one keeps a file more, which somebody changed in between, and must not put it in the place of another."""
    host.ensure_installed(Payload())
    record = host.path(f"{CLUSTER_STATE_DIR}/manifest.record")
    before, folder = record.read_text(), host.unpack(configure_payload())
    assert host.run_with_fault(folder, at=f".etcd.yaml.bundlegen {POD_MANIFEST}").returncode == -9
    host.path(HEALTH).write_text("by hand\n")
    assert host.run(folder).returncode == 0
    assert host.run(folder, "rollback").returncode == 0
    assert record.read_text() == before


def test_a_first_log_torn_by_power_loss(host):
    """etcd had not written down yet who its members are, and would never start from that."""
    folder = host.unpack(Payload())
    assert host.run_with_fault(folder, at=" tasks delete ").returncode == -9
    (log,) = host.path(LOG).iterdir()
    log.write_bytes(log.read_bytes()[:HEAD].ljust(log.stat().st_size, b"\0"))
    assert host.run(folder).returncode == 0
    (log,) = host.path(LOG).iterdir()
    assert any(log.read_bytes()[HEAD : HEAD + 64])


def test_what_a_killed_run_unpacked_is_removed(host):
    folder = host.unpack(Payload())
    places = ("/run/bundlegen-unpack.999999.a", "/tmp/bundlegen-unpack.999998", "/media/bundlegen-unpack.999997.x")
    dead = [host.unpack(Payload(), where) for where in places]
    alive = host.unpack(Payload(), "/dev/shm/bundlegen-unpack.1.other")
    link = host.path("/tmp/bundlegen-unpack.999996.link")
    link.symlink_to("/etc/kubernetes")
    assert host.run(folder, "preflight", env={"TMPDIR": "/media"}).returncode == 0
    assert [where for where in dead if host.path(where).exists()] == []
    assert host.path(alive).exists()
    assert link.is_symlink()
    assert host.path("/etc/kubernetes").is_dir()


def test_killed_when_the_earlier_ca_is_back(three):
    """etcd has read the other one when it started, and must not keep it."""
    three.ensure_installed(rotate_ca_payload("1"))
    for name in PEER_NAMES:
        simulate_peer_rotation(three, name, "1")
    three.ensure_installed(rotate_ca_payload("2"), *READY_NO_SNAPSHOT)
    pid, folder = three.read_stub("etcd-pid"), three.unpack(rotate_ca_payload("2"))
    assert three.run_with_fault(
        folder, "rollback", at=f"sync -- {PKI}/etcd/.ca.crt", strike=place_and_kill
    ).fault_injected
    assert three.run(folder, "rollback").returncode == 0
    assert three.read_stub("etcd-pid") != pid


def place_and_kill(host):
    fault_injection.run_script(host, f"/usr/bin/mv -fT {PKI}/etcd/.ca.crt.bundlegen {PKI}/etcd/ca.crt")
    fault_injection.kill_run(host)


@pytest.mark.parametrize("how", ["killed", "interrupted"])
def test_an_undoing_keeps_the_quorum(three, how):
    """Another member is lost since this one restarted. When that is back, the next run finishes the undoing."""
    before, old, folder = (
        three.tree(),
        three.read_stub("etcd-pid"),
        three.unpack(configure_payload(members=THREE_MEMBERS)),
    )

    def lose_another(host):
        host.wait_until(lambda: host.read_stub("etcd-pid") != old and host.is_listening(host.address, 2379))
        host.set_stub("infra1/mode", "waiting")
        fault_injection.kill_run(host) if how == "killed" else fault_injection.interrupt_run(host)

    if how == "killed":
        assert three.run(folder).returncode == 0
        assert three.run_with_fault(
            folder, "rollback", at=f"{CLUSTER_STATE_DIR}/bundle/.MANIFEST", strike=lose_another
        ).fault_injected
        done = three.run(folder)
        assert done.returncode == 13, done.stderr
    else:
        done = three.run_with_fault(folder, at="restart kubelet.service", strike=lose_another)
        assert done.returncode == 13, done.output
    assert b"--snapshot-count=2000" in three.path(POD_MANIFEST).read_bytes()
    assert "--snapshot-count=2000" in three.execute("/usr/bin/pgrep", "-af", "name=infra0").stdout
    three.set_stub("infra1/mode", "healthy")
    assert three.run(folder, "rollback").returncode == 0
    assert three.tree() == before


def test_nothing_restarts_when_the_earlier_etcd_is_back(three):
    """Older installers have not noted which etcd ran before their change."""
    change = configure_payload(members=THREE_MEMBERS)
    three.ensure_installed(change)
    for note in three.path(f"{CLUSTER_STATE_DIR}/generations").glob("*/etcd"):
        note.unlink()
    changed, folder = three.read_stub("etcd-pid"), three.unpack(change)

    def lose_another(host):
        host.wait_until(lambda: host.read_stub("etcd-pid") != changed and host.is_listening(host.address, 2379))
        host.set_stub("infra1/mode", "waiting")
        fault_injection.kill_run(host)

    assert three.run_with_fault(folder, "rollback", at="sync -f", strike=lose_another).fault_injected
    done = three.run(folder, "rollback")
    assert done.returncode == 0, done.stderr


def test_a_plan_after_a_killed_install_names_what_is_left_to_do(host):
    folder = host.unpack(Payload())
    assert host.run_with_fault(folder, at="cat -- /").fault_injected
    assert POD_MANIFEST in host.run(folder, "plan").stdout


def test_an_uninstall_after_a_killed_rollback_is_judged_too(by_hand):
    """The etcd from before `adopt` would come back, and the cluster needs this one."""
    change = configure_payload(after="1-adopt", required="1-adopt", members=THREE_MEMBERS, issue=1)
    by_hand.ensure_installed(adopt_payload())
    by_hand.ensure_installed(change)
    assert by_hand.run_with_fault(
        by_hand.unpack(change), "rollback", at="/var/lib/bundlegen/test/bundle/."
    ).fault_injected
    by_hand.set_stub("infra1/mode", "waiting")
    by_hand.expect_refusal(change, "uninstall")
