"""Recovery from a run that is interrupted at any step: the next run completes it or rolls it back.

Every step that can change a host starts with an external command, which is where tests/support/fault_injection.py
injects the fault.
"""

import re
from itertools import groupby

import pytest

from tests.support import fault_injection
from tests.support.parametrization import LONG
from tests.support.shell import power_cut
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    adopt_payload,
    configure_payload,
    rotate_ca_payload,
    upgrade_payload,
)
from tests.support.shell.host_state_cache import HostCheckpoint
from tests.support.shell.manual_install import install_member_manually
from tests.support.shell.members import PEER_NAMES
from tests.support.shell.operation_scenarios import (
    OPERATION_SCENARIOS,
    READY_NO_SNAPSHOT,
    prepare_create,
    simulate_peer_rotation,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, DROP_IN, HEALTH, KUBELET_CONFIG, PKI, POD_MANIFEST, Payload

WAL_DIR = "/var/lib/etcd/member/wal"
WAL_HEADER_BYTES = 128  # The member entries start within this many bytes.
FILL_DISKS_SCRIPT = """
for folder in /etc /var; do
  used=$(df --block-size=1k --output=used "$folder" | tail -n 1)
  # A size of 0 would mean no limit.
  mount -o "remount,size=$((used > 4 ? used : 4))k" "$folder"
done
"""


def fill_disks(host):
    fault_injection.run_script(host, FILL_DISKS_SCRIPT)


def remount_read_only(host):
    """Remount /etc and /var read-only. The kernel refuses this for a file system with a file open for writing."""
    fault_injection.run_script(host, "mount -o remount,ro /etc; mount -o remount,ro /var; true")


def restore_disks(host):
    fault_injection.run_script(host, "mount -o remount,rw,size=512m /etc && mount -o remount,rw,size=512m /var")


# Each fault has an injection function and the exit statuses that the run may have. A run can still succeed, because
# it tolerates the failure of some steps.
FAULTS = {
    "kill": (fault_injection.kill_run, {-9, 0}),
    "full": (fill_disks, {0, 11, 13, 15}),
    "read-only": (remount_read_only, {0, 11, 13, 15}),
    "interrupt": (fault_injection.interrupt_run, {0, 13, 130}),
    "hang-up": (fault_injection.hang_up_run, {0, 13, 129}),
}
SIGNALS = ("interrupt", "hang-up")
# These commands do not change the host.
READ_ONLY_CALL = re.compile(
    r"sync|systemctl (is-|--version)|kubeadm (version|config)|ctr .* (images list|content get|version)\b"
)


def select_fault_points(calls, count):
    """Return up to `count` 1-based call numbers at which to inject a fault, spread evenly over the distinct steps.

    Consecutive calls of one kind are represented by the middle one. A call is skipped if the previous call changed
    nothing, except for a sync of the journal, which always follows a write.
    """
    first = next(index for index, call in enumerate(calls) if "transaction" in call or call.endswith("/journal"))
    groups = (
        list(group) for _, group in groupby(range(first, len(calls)), key=lambda index: _classify_call(calls[index]))
    )
    middles = [group[len(group) // 2] for group in groups]
    distinct = [
        index
        for index in middles
        if _classify_call(calls[index]) == "journal" or not READ_ONLY_CALL.match(calls[index - 1])
    ]
    return [index + 1 for index in distinct[:: -(-len(distinct) // count)]]


def _classify_call(call):
    """Return the kind of change that a call makes. Each ctr, systemctl and kubeadm call is its own kind."""
    command, _, arguments = call.partition(" ")
    if command == "sync" and arguments.endswith("/journal"):
        return "journal"
    temporary = call.startswith(("sync", "rm -f")) and arguments.endswith(".bundlegen")
    if command in ("cat", "chmod", "chown") or temporary:
        return "write temporary file"
    if command in ("rm", "cp") and "/transaction/kept/" in arguments:
        return "back up"
    return call if command in ("ctr", "systemctl", "kubeadm") else command


BOOKKEEPING_PATH = re.compile(
    r"var/lib/bundlegen(/test)?$|.*/(journal|edited|snapshots)(/|$)|.*/generations/\d+/(etcd|kept/.*)$|.*\.bundlegen-2"
)


def snapshot_host_state(host):
    """Return everything that a run can change, except its bookkeeping and backups with a timestamp in their name."""
    tree = host.tree()
    for journal in [path for path in tree if re.search(r"/generations/\d+/journal$", path)]:
        # Compare backups by their original path, because their numbers depend on the order of the run.
        for number, path in re.findall(r"^file (\d+) .* (\S+)$", host.path(journal).read_text(), re.MULTILINE):
            tree[f"{journal} {path}"] = tree[f"{journal.removesuffix('journal')}kept/{number}"]
    tree = {path: attributes for path, attributes in tree.items() if not BOOKKEEPING_PATH.match(path)}
    members = sorted(re.findall(r'"name": ?"(\w+)"', host.read_stub("members")))
    runtime_files = [path.name for path in host.path("/run/bundlegen").glob("*")]
    return tree, host.kubelet_state(), members, runtime_files


QUICK_CASES = [("create", "kill", "alternate", 4), ("create", "full", "resume", 2)]
LONG_CASES = [
    *(("create", fault, "alternate", 8) for fault in FAULTS),
    *(("bake", fault, "resume", 5) for fault in ("full", "read-only", "interrupt")),
    *(
        (name, "kill", "alternate" if undo_verb else "resume", 4)
        for name, (_, _, undo_verb) in OPERATION_SCENARIOS.items()
        if name != "create"
    ),
]


@pytest.mark.parametrize(
    ("name", "fault", "recovery", "point_count"),
    [*QUICK_CASES, *(pytest.param(*case, marks=LONG) for case in LONG_CASES)],
)
def test_run_interrupted_at_any_step_is_resumed_or_rolled_back(host, name, fault, recovery, point_count):
    """After a signal, the run rolls itself back. After any other fault, a second run resumes it or rolls it back."""
    prepare, args, undo_verb = OPERATION_SCENARIOS[name]
    directory = host.unpack(prepare(host), "/run/stopped")
    before, checkpoint = snapshot_host_state(host), HostCheckpoint(host)
    result = host.run_with_fault(directory, *args)
    assert result.returncode == 0, result.output
    calls, after = result.calls, snapshot_host_state(host)
    points, (inject_fault, codes) = select_fault_points(calls, point_count), FAULTS[fault]
    for number, point in enumerate(points):
        should_resume = recovery == "resume" or (recovery == "alternate" and number % 2 == 0)
        checkpoint.restore(host)
        code = host.run_with_fault(directory, *args, at=point, strike=inject_fault).returncode
        restore_disks(host)
        context = f"{fault} at {calls[point - 1]}: {code}"
        assert code in codes, context
        if fault in SIGNALS:
            assert snapshot_host_state(host) == (before if code else after), context
            continue
        result = host.run(
            directory, *(args if should_resume else [undo_verb, *(["--yes"] if undo_verb == "rollback" else [])])
        )
        assert result.returncode == 0, f"{context}: {result.stderr}"
        assert snapshot_host_state(host) == (after if should_resume else before), context
    print(f"{len(points)} of {len(calls)} calls")
    assert len(points) >= 2


def prepare_upgrade_with_new_files(host):
    """Return an upgrade that brings its image and new keys, and moves kubelet's configuration."""
    host.ensure_installed(Payload(members=THREE_MEMBERS))
    moved = "/etc/kubernetes/kubelet-config.yaml"
    payload = upgrade_payload(members=THREE_MEMBERS, issue=1, conf={"KUBELET_CONFIG": moved})
    payload.add_image("images/etcd.tar", payload.conf["ETCD_IMAGE"])
    mode, text = payload.files[POD_MANIFEST]
    payload.files[POD_MANIFEST] = (mode, re.sub(rb"image: .*", f"image: {payload.conf['ETCD_IMAGE']}".encode(), text))
    mode, text = payload.files[DROP_IN]
    payload.files[DROP_IN] = (mode, text.replace(KUBELET_CONFIG.encode(), moved.encode()))
    payload.files[moved] = payload.files.pop(KUBELET_CONFIG)
    return payload


def prepare_adoption(host):
    install_member_manually(host)
    return adopt_payload()


@pytest.mark.parametrize("prepare", [prepare_upgrade_with_new_files, pytest.param(prepare_adoption, marks=LONG)])
def test_member_would_start_after_a_power_cut_at_any_step_of_a_rollback(beside_two, prepare):
    """One run is observed at every step, and then another one is killed at the first removal and resumed."""
    host, payload = beside_two, prepare(beside_two)
    before, images = snapshot_host_state(host), host.read_stub("images")
    host.ensure_installed(payload, "--no-snapshot")
    directory, checkpoint = host.unpack(payload), HostCheckpoint(host)
    argv = ["/bin/bash", "-p", f"{directory}/install.sh", "rollback", "--yes"]
    result = fault_injection.run_with_fault(host, argv, observer=power_cut.OBSERVER)
    assert result.returncode == 0, result.output
    assert host.path(power_cut.OBSTACLES_FILE).read_text() == ""
    assert host.read_stub("images") == images
    checkpoint.restore(host)
    removal = next(call for call in reversed(result.calls) if re.fullmatch(r"rm -f -- /(etc|usr)/\S+", call))
    assert host.run_with_fault(directory, "rollback", "--yes", at=removal).returncode == -9
    assert host.run(directory, "rollback", "--yes").returncode == 0
    assert (snapshot_host_state(host), host.read_stub("images")) == (before, images)


def test_rollback_discards_torn_journal_line(host):
    """The next journal entry, `undo`, must not be read as the end of the torn path."""
    directory = host.unpack(prepare_create(host))
    assert host.run_with_fault(directory, "install", at=40).returncode == -9
    with host.path(f"{CLUSTER_STATE_DIR}/transaction/journal").open("a") as journal:
        journal.write("absent /etc/kubernetes/pki/etcd/")
    host.write("/etc/kubernetes/pki/etcd/undo", "somebody's\n")
    assert host.run(directory, "rollback", "--yes").returncode == 0
    assert host.path("/etc/kubernetes/pki/etcd/undo").read_text() == "somebody's\n"


def test_resumed_run_does_not_overwrite_earlier_backups(host):
    """The resumed run backs up one more file, which was edited between the runs."""
    host.ensure_installed(Payload())
    record = host.path(f"{CLUSTER_STATE_DIR}/manifest.record")
    before, directory = record.read_text(), host.unpack(configure_payload())
    assert host.run_with_fault(directory, at=f".etcd.yaml.bundlegen {POD_MANIFEST}").returncode == -9
    host.path(HEALTH).write_text("by hand\n")
    assert host.run(directory, "--ignore", "edits").returncode == 0
    assert host.run(directory, "rollback", "--yes").returncode == 0
    assert record.read_text() == before


def test_resumed_install_recreates_torn_initial_wal(host):
    """etcd can never start from a WAL that lacks the member entries."""
    directory = host.unpack(Payload())
    assert host.run_with_fault(directory, at=" tasks delete ").returncode == -9
    (wal_file,) = host.path(WAL_DIR).iterdir()
    wal_file.write_bytes(wal_file.read_bytes()[:WAL_HEADER_BYTES].ljust(wal_file.stat().st_size, b"\0"))
    assert host.run(directory).returncode == 0
    (wal_file,) = host.path(WAL_DIR).iterdir()
    assert any(wal_file.read_bytes()[WAL_HEADER_BYTES : WAL_HEADER_BYTES + 64])


def test_unpack_directories_of_dead_runs_are_removed(host):
    directory = host.unpack(Payload())
    unpack_dirs = ("/run/bundlegen-unpack.999999.a", "/tmp/bundlegen-unpack.999998", "/media/bundlegen-unpack.999997.x")
    dead = [host.unpack(Payload(), path) for path in unpack_dirs]
    alive = host.unpack(Payload(), "/dev/shm/bundlegen-unpack.1.other")
    link = host.path("/tmp/bundlegen-unpack.999996.link")
    link.symlink_to("/etc/kubernetes")
    assert host.run(directory, "preflight", env={"TMPDIR": "/media"}).returncode == 0
    assert [path for path in dead if host.path(path).exists()] == []
    assert host.path(alive).exists()
    assert link.is_symlink()
    assert host.path("/etc/kubernetes").is_dir()


def test_resumed_rollback_restarts_etcd_when_previous_ca_is_already_restored(three):
    """The running etcd still has the CA file that it loaded at startup."""
    three.ensure_installed(rotate_ca_payload("1"))
    for name in PEER_NAMES:
        simulate_peer_rotation(three, name, "1")
    three.ensure_installed(rotate_ca_payload("2"), *READY_NO_SNAPSHOT)
    pid, directory = three.read_stub("etcd-pid"), three.unpack(rotate_ca_payload("2"))
    assert three.run_with_fault(
        directory, "rollback", at=f"sync -- {PKI}/etcd/.ca.crt", strike=install_ca_and_kill
    ).fault_injected
    assert three.run(directory, "rollback").returncode == 0
    assert three.read_stub("etcd-pid") != pid


def install_ca_and_kill(host):
    fault_injection.run_script(host, f"/usr/bin/mv -fT {PKI}/etcd/.ca.crt.bundlegen {PKI}/etcd/ca.crt")
    fault_injection.kill_run(host)


@pytest.mark.parametrize("fault", ["killed", pytest.param("interrupted", marks=LONG)])
def test_rollback_is_deferred_while_it_would_lose_quorum(three, fault):
    """A peer fails after the local member has restarted. Once the peer is back, the next run completes the rollback."""
    before, old, directory = (
        three.tree(),
        three.read_stub("etcd-pid"),
        three.unpack(configure_payload(members=THREE_MEMBERS)),
    )

    def fail_peer(host):
        host.wait_until(lambda: host.read_stub("etcd-pid") != old and host.is_listening(host.address, 2379))
        host.set_stub("infra1/mode", "waiting")
        fault_injection.kill_run(host) if fault == "killed" else fault_injection.interrupt_run(host)

    if fault == "killed":
        assert three.run(directory).returncode == 0
        assert three.run_with_fault(
            directory, "rollback", at=f"{CLUSTER_STATE_DIR}/bundle/.MANIFEST", strike=fail_peer
        ).fault_injected
        result = three.run(directory)
        assert result.returncode == 13, result.stderr
    else:
        # The record is moved into place right after the manifest.
        result = three.run_with_fault(directory, at="/.manifest.record.bundlegen /", strike=fail_peer)
        assert result.returncode == 13, result.output
    assert b"--snapshot-count=2000" in three.path(POD_MANIFEST).read_bytes()
    assert "--snapshot-count=2000" in three.execute("/usr/bin/pgrep", "-af", "name=infra0").stdout
    three.set_stub("infra1/mode", "healthy")
    assert three.run(directory, "rollback").returncode == 0
    assert three.tree() == before


def test_resumed_rollback_needs_no_quorum_when_previous_etcd_is_running(three):
    """Older installers did not record which etcd was running before their change."""
    change = configure_payload(members=THREE_MEMBERS)
    three.ensure_installed(change)
    for etcd_record in three.path(f"{CLUSTER_STATE_DIR}/generations").glob("*/etcd"):
        etcd_record.unlink()
    changed, directory = three.read_stub("etcd-pid"), three.unpack(change)

    def fail_peer(host):
        host.wait_until(lambda: host.read_stub("etcd-pid") != changed and host.is_listening(host.address, 2379))
        host.set_stub("infra1/mode", "waiting")
        fault_injection.kill_run(host)

    assert three.run_with_fault(directory, "rollback", at="sync -f", strike=fail_peer).fault_injected
    result = three.run(directory, "rollback")
    assert result.returncode == 0, result.stderr


@pytest.mark.long("a regression would affect only the output of plan")
def test_plan_after_killed_install_lists_remaining_changes(host):
    directory = host.unpack(Payload())
    assert host.run_with_fault(directory, at="cat -- /").fault_injected
    assert POD_MANIFEST in host.run(directory, "plan").stdout


def test_uninstall_after_killed_rollback_still_checks_quorum(by_hand):
    """Uninstall would restart etcd with its manifest from before `adopt`, while the quorum depends on this member."""
    change = configure_payload(after="1-adopt", required="1-adopt", members=THREE_MEMBERS, issue=1)
    by_hand.ensure_installed(adopt_payload())
    by_hand.ensure_installed(change)
    assert by_hand.run_with_fault(
        by_hand.unpack(change), "rollback", at="/var/lib/bundlegen/test/bundle/."
    ).fault_injected
    by_hand.set_stub("infra1/mode", "waiting")
    by_hand.expect_refusal(change, "uninstall")
