"""Runs that are killed at an awkward moment, and restarts or uninstalls that put the quorum at risk."""

import shlex
import subprocess

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, renew_payload
from tests.support.shell.members import kill_peers, restart_peer
from tests.support.shell.payload import CLUSTER_STATE_DIR, KUBELET_CONFIG, POD_MANIFEST, Payload

COPY_DIR = f"{CLUSTER_STATE_DIR}/bundle"


@pytest.mark.parametrize("name", ["bundle.conf", "MANIFEST"])
def test_installed_copy_rolls_back_an_install_killed_while_replacing_it(host, name):
    host.ensure_installed(Payload())
    before = host.tree()
    result = host.run_with_fault(host.unpack(renew_payload()), at=f".bundlegen {COPY_DIR}/{name}")
    assert result.returncode == -9
    result = host.run(COPY_DIR, "rollback", "--yes")
    assert result.returncode == 0, result.stderr
    assert host.tree() == before


def test_installed_copy_finishes_a_rollback_killed_while_restoring_it(host):
    host.ensure_installed(Payload())
    before = host.tree()
    host.ensure_installed(renew_payload())
    assert host.run_with_fault(COPY_DIR, "rollback", "--yes", at=f".bundlegen {COPY_DIR}/bundle.conf").returncode == -9
    result = host.run(COPY_DIR, "rollback", "--yes")
    assert result.returncode == 0, result.stderr
    assert host.tree() == before


def simulate_kubelet_upgrade(host):
    """Make systemd report a kubelet process whose executable has been deleted."""
    script = "cp /bin/sleep /run/kubelet; /run/kubelet 600 > /dev/null 2>&1 & echo $! > /var/stub/main-pid"
    host.execute("/bin/sh", "-c", script)
    host.wait_until(lambda: "kubelet" in host.path(f"/proc/{host.read_stub('main-pid').strip()}/comm").read_text())
    host.path("/run/kubelet").unlink()
    stub = host.path("/usr/local/sbin/systemctl")
    shebang, _, body = stub.read_text().partition("\n")
    answer = '''[[ $* != 'show -p MainPID '* ]] || exec echo "MainPID=$(< /var/stub/main-pid)"'''
    stub.unlink()
    host.write("/usr/local/sbin/systemctl", f"{shebang}\n{answer}\n{body}").chmod(0o755)


def test_restart_of_a_changed_or_upgraded_kubelet_requires_a_quorum(three):
    change = configure_payload(members=THREE_MEMBERS, etcd_argument="--snapshot-count=10000")
    change.files[KUBELET_CONFIG] = ("0644", change.files[KUBELET_CONFIG][1] + b"maxPods: 7\n")
    three.set_stub("infra1/mode", "waiting")
    assert "quorum" in three.expect_refusal(change)
    simulate_kubelet_upgrade(three)
    assert "quorum" in three.expect_refusal(change)
    three.set_stub("infra1/mode", "")
    assert "kubelet has a new version" in three.expect_exit(0, change)
    three.set_stub("infra1/mode", "waiting")
    three.expect_refusal(change, "rollback")


def test_rollback_to_killed_at_its_start_is_finished_completely(host):
    host.ensure_installed(Payload())
    before = host.tree()
    host.ensure_installed(renew_payload())
    host.ensure_installed(renew_payload("3-renew", after="2-renew"))
    # The first flush of this journal precedes its mark, which is the second of the two to be written.
    result = host.run_with_fault(COPY_DIR, "rollback", "--to", "create", "--yes", at="generations/0003/journal")
    journals = host.path(f"{CLUSTER_STATE_DIR}/generations").glob("*/journal")
    assert sum(journal.read_text().endswith("undo\n") for journal in journals) == 1, result.calls
    assert host.run(COPY_DIR, "rollback", "--yes").returncode == 0
    assert host.tree() == before


@pytest.mark.parametrize(
    ("options", "answer", "exit_code"),
    [((), "no", 2), pytest.param((), "yes", 0, marks=LONG), pytest.param(("--yes",), "", 0, marks=LONG)],
)
def test_uninstall_on_a_terminal_asks_before_it_gives_up_the_quorum(three, options, answer, exit_code):
    kill_peers(three, "infra1")
    command = shlex.join(three.command(["/bin/bash", "-p", f"{COPY_DIR}/install.sh", "uninstall", *options]))
    result = subprocess.run(
        ["script", "--quiet", "--return", "--command", command, "/dev/null"],
        input=f"{answer}\n", capture_output=True, text=True, timeout=200, check=False,
    )  # fmt: skip
    assert result.returncode == exit_code, result.stdout
    assert three.path(POD_MANIFEST).exists() == (exit_code != 0)


def test_install_does_not_finish_a_rollback_that_would_end_the_quorum(three):
    (journal,) = three.path(f"{CLUSTER_STATE_DIR}/generations").glob("*/journal")
    journal.write_text(journal.read_text() + "undo\n")
    kill_peers(three, "infra1")
    before = three.tree()
    result = three.install(Payload(members=THREE_MEMBERS))
    assert (result.returncode, three.tree()) == (11, before), result.stdout + result.stderr
    assert "a member that the quorum needs" in result.stderr
    restart_peer(three, "infra1")
    assert "finishing it first" in three.expect_exit(0, Payload(members=THREE_MEMBERS))
