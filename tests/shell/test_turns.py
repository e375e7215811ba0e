"""Every task, verb and rollback, run while another host holds the cluster lock.

Each must leave etcd and the voters alone, or be listed in ``EXCEPTIONS``. A new task or verb needs a case here.
"""

import time
from collections.abc import Callable
from typing import NamedTuple

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.support.shell import payload as payloads
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    configure_payload,
    remove_payload,
    renew_payload,
    replace_payload,
    restore_payload,
    rotate_ca_payload,
    upgrade_payload,
)
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.effect_scenarios import prepare_move
from tests.support.shell.effect_site import Site
from tests.support.shell.etcd_responses import VALID_SNAPSHOT, snapshot_response
from tests.support.shell.functions import run_with_functions
from tests.support.shell.host_keys import with_host_keys
from tests.support.shell.member_data import set_peer_statuses, write_member_data
from tests.support.shell.members import LOCAL_MEMBER, kill_peers, member_list_json, read_membership_requests
from tests.support.shell.operation_scenarios import OPERATION_SCENARIOS, member_scenario
from tests.support.shell.payload import POD_MANIFEST, Payload
from tests.support.shell.restore import put_snapshot
from tests.support.shell.sandbox import Sandbox

HELD = "infra1 holds the cluster lock"
SLOW = pytest.mark.long("CI has a restart, a removal and an uninstall, and test_gate.py has the callers of the gate")

EXCEPTIONS = {
    "shutdown": "A shutdown cannot be refused.",
    "stop": "All members stop together for a restore.",
    "rollback of restore": "All members return to the previous data together.",
    "task trust_now": "The members reject each other until all have the new CA.",
    "rollback of trust_now": "The members reject each other until all have the previous CA.",
}


class Case(NamedTuple):
    """A run on the host.

    Attributes:
        prepare: Sets the host up, and returns the bundle.
        arguments: The command line.
        status: The exit status under the other host's lock.
        waits: Whether the run asks for the lock.
        installs: If it is not None, the bundle is first installed with these arguments.
    """

    prepare: Callable[[Sandbox], Payload]
    arguments: str
    status: int = 15
    waits: bool = True
    installs: str | None = None
    marks: tuple[pytest.MarkDecorator, ...] = ()


def harmless(prepare, arguments, status=0, **fields):
    return Case(prepare, arguments, status, waits=False, **fields)


def prepare_member(host):
    payload = member_scenario(Payload, members=THREE_MEMBERS)(host)
    host.set_stub("snapshot", snapshot_response())
    return payload


def prepare_edited_member(host):
    payload = prepare_member(host)
    Site(host).edit_manifest()
    return payload


def prepare_lost_peer(host):
    payload = member_scenario(remove_payload, removes="infra2")(host)
    kill_peers(host, "infra2")
    return payload


def prepare_new_machine(host):
    OPERATION_SCENARIOS["add"][0](host)
    host.set_stub("members", member_list_json(LOCAL_MEMBER))
    return replace_payload()


def prepare_moving_member(host):
    return prepare_move(Site(host), etcd_argument="--snapshot-count=2000")


def prepare_restore_bundle(host):
    prepare_member(host)
    put_snapshot(host)
    return restore_payload(VALID_SNAPSHOT)


def prepare_restored_member(host):
    payload = OPERATION_SCENARIOS["restore"][0](host)
    host.path("/var/stub/etcd-mode").unlink()
    return payload


def prepare_rejoin(host):
    payload = prepare_member(host)
    set_peer_statuses(host)
    write_member_data(host)
    return payload


def prepare_enrollment(host):
    return with_host_keys(prepare_member(host))


def prepare_shutdown(host):
    payload = prepare_member(host)
    host.set_stub("system", "stopping")
    return payload


ADD, ADOPT, TRUST = (OPERATION_SCENARIOS[name][0] for name in ("add", "adopt", "rotate-ca"))
CONFIGURE = member_scenario(configure_payload, members=THREE_MEMBERS)
UPGRADE = member_scenario(upgrade_payload, members=THREE_MEMBERS)
RENEW = member_scenario(renew_payload, members=THREE_MEMBERS)
TRUST_NOW = member_scenario(rotate_ca_payload, turn="now")
LEAVE = member_scenario(remove_payload, removes="infra0")
SNAPSHOT = "--snapshot /media/stick/snap.db"
READY = "--control-planes-ready --no-snapshot"
ROLLBACK = "rollback --yes"

CASES = {
    "task create": Case(prepare_edited_member, "--ignore edits", marks=(SLOW,)),
    "task configure": Case(CONFIGURE, "install", marks=(SLOW,)),
    "task upgrade": Case(UPGRADE, "--no-snapshot", marks=(SLOW,)),
    "task trust": Case(TRUST, READY, marks=(SLOW,)),
    "task trust_now": harmless(TRUST_NOW, "--accept-downtime", marks=(SLOW,)),
    "task join": harmless(ADD, "install", marks=(SLOW,)),
    "task replace": Case(prepare_new_machine, "install", 13, marks=(SLOW,)),
    "task move": Case(prepare_moving_member, "install"),
    "task restore": harmless(prepare_restore_bundle, SNAPSHOT, 11, marks=(SLOW,)),
    "task adopt": Case(ADOPT, "install", marks=(SLOW,)),
    "task renew": harmless(RENEW, "install", marks=(SLOW,)),
    "task renew with a lost member": Case(prepare_lost_peer, "install", 13),
    "task leave": Case(LEAVE, "--no-snapshot", marks=(SLOW,)),
    "rollback of create": Case(prepare_member, ROLLBACK, marks=(SLOW,)),
    "rollback of configure": Case(CONFIGURE, ROLLBACK, installs="install", marks=(SLOW,)),
    "rollback of upgrade": Case(UPGRADE, ROLLBACK, installs="--no-snapshot", marks=(SLOW,)),
    "rollback of trust": Case(TRUST, ROLLBACK, installs=READY, marks=(SLOW,)),
    "rollback of trust_now": harmless(TRUST_NOW, ROLLBACK, installs="--accept-downtime", marks=(SLOW,)),
    "rollback of join": Case(ADD, ROLLBACK, installs="install", marks=(SLOW,)),
    "rollback of replace": Case(prepare_new_machine, ROLLBACK, installs="install"),
    "rollback of move": Case(prepare_moving_member, ROLLBACK, installs="install", marks=(SLOW,)),
    "rollback of restore": harmless(prepare_restored_member, ROLLBACK, installs=SNAPSHOT, marks=(SLOW,)),
    "rollback of adopt": Case(ADOPT, ROLLBACK, installs="install", marks=(SLOW,)),
    "rollback of renew": harmless(RENEW, ROLLBACK, installs="install", marks=(SLOW,)),
    "rollback of leave": harmless(LEAVE, ROLLBACK, marks=(SLOW,)),
    "install": harmless(prepare_member, "install", marks=(SLOW,)),
    "preflight": harmless(CONFIGURE, "preflight", marks=(SLOW,)),
    "plan": harmless(CONFIGURE, "plan", marks=(SLOW,)),
    "health": harmless(prepare_member, "health", marks=(SLOW,)),
    "health --before-reboot": Case(prepare_member, "health --before-reboot --ignore boot", marks=(SLOW,)),
    "snapshot": harmless(prepare_member, "snapshot", marks=(SLOW,)),
    "etcdctl": harmless(prepare_member, "etcdctl member list", marks=(SLOW,)),
    "maintain": Case(prepare_member, "maintain --wait 1", marks=(SLOW,)),
    "shutdown": harmless(prepare_shutdown, "shutdown", marks=(SLOW,)),
    "vote": harmless(prepare_member, "vote", marks=(SLOW,)),
    "stop": harmless(prepare_restore_bundle, "stop", marks=(SLOW,)),
    "stop --local": Case(prepare_member, "stop --local", marks=(SLOW,)),
    "rejoin": Case(prepare_rejoin, "rejoin", marks=(SLOW,)),
    "prepare": harmless(prepare_restore_bundle, f"prepare {SNAPSHOT}", marks=(SLOW,)),
    "rollback": Case(CONFIGURE, "rollback --to create --yes", installs="install", marks=(SLOW,)),
    "uninstall": Case(prepare_member, "uninstall"),
    "uninstall --local": Case(prepare_member, "uninstall --local", marks=(SLOW,)),
    "uninstall --no-etcd": Case(ADOPT, "uninstall --no-etcd", installs="install", marks=(SLOW,)),
    "enroll": harmless(prepare_enrollment, "enroll", marks=(SLOW,)),
    "report": harmless(prepare_member, "report", marks=(SLOW,)),
    "identify": harmless(prepare_member, "identify", marks=(SLOW,)),
    "bake": harmless(prepare_member, "bake", 11, marks=(SLOW,)),
    "hygiene": harmless(prepare_member, "hygiene", 11, marks=(SLOW,)),
    # In a golden image, it runs the tasks above.
    "firstboot": harmless(prepare_member, "firstboot", 2, marks=(SLOW,)),
}


def hold_lock(host):
    host.set_stub("roles", f"bundlegen-lock-reboot-{int(time.time())}.1.1-infra1")


def describe_member(host):
    """Return what a stop, a restart, a removal or a change of address would change."""
    pid, manifest = host.read_stub("etcd-pid").strip(), host.path(POD_MANIFEST)
    if not (pid and host.is_listening(host.address, 2380)):
        pid = ""
    changes = [verb for verb in read_membership_requests(host) if verb in ("remove", "update")]
    return pid, manifest.read_text() if manifest.exists() else "", changes


def test_every_task_verb_and_rollback_has_a_case():
    script = build_install_script()
    tasks = run_with_functions(script, 'printf "%s\\n" "${!CHECKS[@]}"')
    verbs = run_with_functions(script, 'printf "%s\\n" "${!VERB_REQUIREMENTS[@]}"')
    names = {*verbs, *(f"{kind} {task}" for kind in ("task", "rollback of") for task in tasks), *EXCEPTIONS}
    assert not names - CASES.keys()


@pytest.mark.parametrize("name", [pytest.param(name, marks=case.marks) for name, case in CASES.items()])
def test_run_leaves_etcd_and_the_voters_alone_while_another_host_holds_the_lock(host, name):
    case = CASES[name]
    payload = case.prepare(host)
    if case.installs is not None:
        host.expect_exit(0, payload, *case.installs.split())
    hold_lock(host)
    before, claim = describe_member(host), host.read_stub("roles")
    output = host.expect_exit(case.status, payload, *case.arguments.split())
    after = describe_member(host)
    assert host.read_stub("roles") == claim
    assert HELD in output or not case.waits, output
    if name in EXCEPTIONS:
        assert after != before
    elif before[0]:
        assert after == before, output
    else:
        assert after[2] == before[2], output


@pytest.mark.parametrize("verb", ["uninstall", pytest.param("rollback", marks=SLOW)])
def test_run_that_skips_the_early_question_still_takes_its_turn(host, monkeypatch, verb):
    """A resumed run skips it, and a new caller could forget it."""
    script = payloads.fast_install_script().replace("\nrequire_turn() {\n", "\nrequire_turn() {\n  return 0\n")
    monkeypatch.setattr(payloads, "fast_install_script", lambda: script)
    payload = prepare_member(host) if verb == "uninstall" else ADD(host)
    if verb == "rollback":
        host.expect_exit(0, payload)
    hold_lock(host)
    before = describe_member(host)
    assert HELD in host.expect_exit(13, payload, verb, "--yes")
    assert describe_member(host) == before
    host.set_stub("roles", "")
    host.expect_exit(0, payload, verb, "--yes")
    assert (describe_member(host)[:2], host.read_stub("roles")) == (("", ""), "")


def test_last_member_of_a_cluster_is_uninstalled_whatever_claim_the_others_have_left(host):
    payload = prepare_member(host)
    hold_lock(host)
    kill_peers(host, "infra1", "infra2")
    host.set_stub("etcd-mode", "waiting")
    host.expect_exit(0, payload, "uninstall")
    assert describe_member(host)[:2] == ("", "")


def test_way_back_from_a_lost_quorum_needs_no_command_that_the_uninstall_deletes():
    body = """
    would_end_quorum() { :; }; has_apply_command() { :; }; prefers_apply_command() { :; }; warn() { echo "$2"; }
    CONF[HOST]=infra0 HINTED_BUNDLE_DIR=/mnt/usb/prod-create RUN=${APPLY_COMMAND_PATH}
    warn_if_quorum_will_be_lost
    """
    [hint] = run_with_functions(build_install_script(), body)
    assert hint.endswith(" sh /mnt/usb/prod-create/infra0.run")


def test_uninstall_refuses_if_the_quorum_has_come_to_need_the_member_during_the_wait():
    setup = "isolate require_final_turn; given require_turn; spy excuse_running_etcd; LOCK_KEEPER_PID=1"
    table = {
        "without would_end_quorum": "ok",
        "given would_end_quorum": "refused",
        "given would_end_quorum; QUORUM_STATE=lost": "excuse_running_etcd",
    }
    assert_decisions("require_final_turn", setup, table)
