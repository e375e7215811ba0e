"""Reinstalling after an uninstall: a bundle must be consistent with the history in the host's receipts."""

import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    add_payload,
    remove_payload,
    replace_payload,
    upgrade_payload,
)
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.members import (
    LOCAL_MEMBER,
    PEER_NAMES,
    UNKNOWN_MEMBER,
    kill_peers,
    member_list_json,
    read_member_names,
    read_membership_requests,
    restart_peer,
)
from tests.support.shell.payload import Payload
from tests.support.shell.preflight_results import preflight_verdict
from tests.support.shell.restore import DATA_MARKER, restore_local_member, run_restore

CREATE_PAYLOAD = Payload(members=THREE_MEMBERS)


def install(host, payload, *arguments, expect=0):
    result = host.install(payload, *arguments)
    assert result.returncode == expect, result.stdout + result.stderr


@pytest.fixture
def newcomer(beside_two):
    beside_two.set_stub("members", member_list_json())
    return beside_two


def add_and_uninstall(host, payload):
    """Add infra0 to a running cluster, then uninstall it while the peers are down, so that it remains a member."""
    host.ensure_installed(payload)
    host.write(DATA_MARKER, "x")
    kill_peers(host, *PEER_NAMES)
    host.set_stub("etcd-mode", "waiting")
    host.ensure_installed(payload, "uninstall")


@pytest.mark.long("also covered by e2e/test_remove.py")
def test_old_add_bundle_is_refused_after_member_was_removed(newcomer):
    newcomer.ensure_installed(add_payload())
    newcomer.ensure_installed(add_payload(), "uninstall")
    install(newcomer, remove_payload("infra0", "3-remove", conf={"REQUIRED_CHANGE": "2-add"}), "--no-snapshot")
    assert json.loads(newcomer.receipts()[-1].read_text())["outcome"] == "removed"
    install(newcomer, add_payload(), expect=11)
    install(newcomer, add_payload("4-add"))


@pytest.mark.long("test_own_data.py covers the reinstall of an initial member")
@pytest.mark.parametrize(
    "payload", [add_payload(), pytest.param(replace_payload(), marks=LONG)], ids=["add", "replace"]
)
def test_added_member_is_reinstalled_with_its_data(newcomer, payload):
    """Without this member, the others may lack the quorum that adding it again would require."""
    add_and_uninstall(newcomer, payload)
    for _ in range(2):
        install(newcomer, payload)
        assert newcomer.path(DATA_MARKER).exists()
        install(newcomer, payload, "uninstall")
        assert not newcomer.path(DATA_MARKER).exists()


@pytest.mark.long("rare: an uninstall immediately after an interrupted join")
def test_reinstalled_learner_is_promoted(newcomer):
    """The join was interrupted, and the member was uninstalled while the peers were unreachable."""
    add_and_uninstall(newcomer, add_payload())
    newcomer.set_stub("etcd-mode", "healthy")
    local_member = json.loads(newcomer.read_stub("members"))["members"][-1]
    newcomer.set_stub("members", member_list_json(local_member | {"isLearner": True}))
    for name in PEER_NAMES:
        restart_peer(newcomer, name)
    newcomer.path("/var/stub/requests").unlink()
    install(newcomer, add_payload())
    assert read_membership_requests(newcomer) == ["promote"]


@pytest.mark.long("a rare sequence of steps that other tests cover separately")
def test_unlisted_member_rejoins_only_after_its_old_data_is_moved_away(newcomer):
    """Either the member was removed or the cluster was re-created. Only the operator can tell which."""
    add_and_uninstall(newcomer, add_payload())
    newcomer.set_stub("etcd-mode", "healthy")
    newcomer.set_stub("members", member_list_json())
    for name in PEER_NAMES:
        restart_peer(newcomer, name)
    install(newcomer, add_payload(), expect=11)
    newcomer.execute("/bin/sh", "-c", "mv /var/lib/etcd.bundlegen-* /root/elsewhere")
    install(newcomer, add_payload())
    assert read_member_names(newcomer) == {*THREE_MEMBERS}


@pytest.mark.long("a rare case that ends in a refusal")
def test_add_refuses_when_cluster_has_a_member_that_was_added_later(newcomer):
    """The bundle was built for a member list without that member."""
    later_member = {"ID": "9", "name": "infra3", "peerURLs": ["https://10.0.0.9:2380"], "clientURLs": ["x"]}
    newcomer.set_stub("members", member_list_json(later_member))
    all_members = " ".join(f"{name}={address}" for name, address in (THREE_MEMBERS | {"infra3": "10.0.0.9"}).items())
    install(newcomer, add_payload(conf={"MEMBERS": all_members}), expect=11)


@pytest.mark.long("test_own_data.py covers the reinstall of an initial member")
def test_initial_member_is_reinstalled_after_cluster_has_grown(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER, UNKNOWN_MEMBER))
    three.ensure_installed(CREATE_PAYLOAD, "uninstall")
    install(three, CREATE_PAYLOAD)


@pytest.mark.long("test_own_data.py and the restore test below cover the same logic")
def test_reinstall_after_upgrade_requires_the_upgrade_bundle(three):
    """The etcd version of the first bundle does not start on data that a newer version has written."""
    payload = upgrade_payload(members=THREE_MEMBERS)
    three.ensure_installed(payload, "--no-snapshot")
    three.write(DATA_MARKER, "x")
    three.ensure_installed(payload, "uninstall")
    kill_peers(three, *PEER_NAMES)
    install(three, CREATE_PAYLOAD, expect=11)
    install(three, payload)
    assert three.path(DATA_MARKER).exists()


@pytest.mark.parametrize(
    "payload",
    [
        upgrade_payload(members=THREE_MEMBERS, image="registry.k8s.io/etcd:3.6.11-0"),
        pytest.param(remove_payload("infra2"), marks=LONG),
    ],
    ids=["upgrade", "remove"],
)
def test_history_check_refuses_reinstall_with_a_change_that_never_ran(three, payload):
    """The reinstall would skip the upgrade checks, or report a dead member as removed."""
    three.ensure_installed(CREATE_PAYLOAD, "uninstall")
    assert preflight_verdict(three, payload, "history") == "failed"


@pytest.mark.long("e2e/test_restore.py covers new hosts and old data")
def test_reinstall_after_restore_requires_the_restore_bundle(three):
    """The bundle moves the restored data back, so it no longer needs the snapshot."""
    snapshot = restore_local_member(three)
    three.write(DATA_MARKER, "x")
    three.path(snapshot).unlink()
    run_restore(three, "uninstall")
    before = three.tree(times=True, receipts=True)
    install(three, CREATE_PAYLOAD, expect=11)
    assert three.tree(times=True, receipts=True) == before
    run_restore(three)
    assert three.path(DATA_MARKER).exists()


@pytest.mark.long("a regression would only cause a needless refusal")
def test_history_check_ignores_a_restore_that_was_rolled_back(three):
    restore_local_member(three)
    run_restore(three, "rollback", "--yes")
    three.ensure_installed(CREATE_PAYLOAD, "uninstall")
    assert preflight_verdict(three, CREATE_PAYLOAD, "history") == "ok"


def test_uninstall_ends_by_naming_the_data_that_remains():
    setup = """given take_lock require_matching_installation find_pending_rollback require_safe_uninstall run_rollback
    stub log_info 'show "${1##*: }"'"""
    assert_decisions("do_uninstall", setup, {"": "ok", "files data.bundlegen-1/": "data.bundlegen-1"})
