"""The history: serialization, active changes, receipts and required changes."""

from __future__ import annotations

import json
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.plan.operations.registry import OPERATIONS
from bundlegen.store.entries import HistoryEntry, HistoryLine, NamedAddress, Request
from bundlegen.store.history import History
from bundlegen.store.history_lines import parse_history_line, serialize_history_line
from tests.support.histories import DIGEST, make_history_entry, make_history_receipt, make_withdrawal

CREATE = make_history_entry(1, "create")
SECOND = make_history_entry(2, "configure", ["infra1"])


def change_names(history: History) -> list[str]:
    return [change.name for change in history.changes]


@pytest.mark.parametrize("entry", [CREATE, SECOND, make_withdrawal(2), make_history_receipt(1, "infra0", minutes=3)])
def test_history_line_round_trips(entry: HistoryLine) -> None:
    line = json.dumps(serialize_history_line(entry)).encode()
    assert parse_history_line(line) == entry
    assert b"memberBefore" not in line
    assert {"entry", "format", "number"} <= json.loads(line).keys()


def test_serialized_change_has_the_documented_keys() -> None:
    data = serialize_history_line(CREATE)
    assert list(data)[:17] == [
        "entry", "format", "number", "name", "operation", "time", "bundlegen", "spec", "options", "membersBefore",
        "members", "cas", "issues", "hosts", "token", "sums", "earlierBuilds",
    ]  # fmt: skip
    assert list(data["members"][0]) == ["name", "address", "initialCluster", "state"]
    assert data["hosts"]["infra0"] == {"payloadDigest": DIGEST, "sha256": DIGEST, "files": {}}


@pytest.mark.parametrize(
    "changed",
    [
        {"name": "3-configure"},
        {"name": "create"},
        {"number": 0, "name": "0-configure"},
        {"number": True},
        {"format": 1000},
        {"entry": "other"},
        {"operation": "../x", "name": "2-../x"},
        {"hosts": {"../x": {"payloadDigest": DIGEST, "sha256": DIGEST}}},
        {"hosts": {"infra0": {"payloadDigest": "abc", "sha256": DIGEST}}},
        {"issues": {"infra0": -1}},
        {"time": "yesterday"},
        {"members": None},
    ],
)
def test_invalid_history_line_parses_as_none(changed: dict[str, Any]) -> None:
    assert parse_history_line(json.dumps({**serialize_history_line(SECOND), **changed}).encode()) is None


def test_withdrawn_change_is_inactive_and_keeps_its_number() -> None:
    history = History((CREATE, SECOND, make_withdrawal(2)))
    assert change_names(history) == ["create"]
    assert history.next_number == 3
    assert history.last_withdrawn == SECOND
    assert history.is_withdrawn("2-configure")
    assert not history.is_withdrawn("create")
    assert history.find_by_name("2-configure") is None
    third = make_history_entry(3, "configure")
    later = History((*history.entries, third))
    assert change_names(later) == ["create", "3-configure"]
    assert later.last_withdrawn is None


def test_later_entry_of_a_change_replaces_the_earlier_one() -> None:
    later_entry = make_history_entry(2, "configure", ["infra0"])
    assert History((CREATE, SECOND, later_entry)).changes == (CREATE, later_entry)


def test_latest_receipt_decides_whether_a_host_ran_a_change() -> None:
    entries = (
        make_history_receipt(1, "infra1"),
        make_history_receipt(1, "infra0", minutes=1),
        make_history_receipt(1, "infra0", "rolled-back", minutes=2),
        make_history_receipt(2, "infra2"),
        make_history_receipt(1, "stranger"),
    )
    assert History((CREATE, SECOND, *entries)).hosts_that_completed(CREATE) == ("infra1",)
    # The order of import does not matter.
    assert History((CREATE, *reversed(entries))).hosts_that_completed(CREATE) == ("infra1",)
    # An incomplete rollback leaves part of the change installed.
    history = History((CREATE, make_history_receipt(1, "infra0", "rollback-incomplete")))
    assert (history.hosts_touched_by(CREATE), history.hosts_that_completed(CREATE)) == (("infra0",), ())
    assert History((CREATE, *entries)).has_receipt(make_history_receipt(1, "infra0", minutes=2).receipt_digest)
    assert not History((CREATE, *entries)).has_receipt(DIGEST)


def test_receipt_chain_takes_precedence_over_timestamps() -> None:
    install = make_history_receipt(1, "infra0", minutes=9).model_copy(update={"file_digest": "1" * 64})
    rollback = make_history_receipt(1, "infra0", "rolled-back", minutes=5).model_copy(
        update={"file_digest": "2" * 64, "previous_receipt_digest": "1" * 64}
    )
    reinstall = make_history_receipt(1, "infra0", minutes=3).model_copy(update={"previous_receipt_digest": "2" * 64})
    for entries, ran in (
        ((install, rollback), ()),
        ((rollback, install), ()),
        ((reinstall, rollback, install), ("infra0",)),
    ):
        assert History((CREATE, *entries)).hosts_that_completed(CREATE) == ran
    # If the previous receipt was not imported, the timestamps decide.
    assert History((CREATE, rollback, make_history_receipt(1, "infra0", minutes=9))).hosts_that_completed(CREATE) == (
        "infra0",
    )


def test_failed_rerun_does_not_cancel_an_earlier_install() -> None:
    failed = make_history_receipt(1, "infra0", "rolled-back", minutes=5).model_copy(update={"verb": "install"})
    assert History((CREATE, make_history_receipt(1, "infra0"), failed)).hosts_that_completed(CREATE) == ("infra0",)
    assert History((CREATE, failed)).hosts_that_completed(CREATE) == ()
    # The stop phase of a restore does not count as running the change.
    assert History((CREATE, make_history_receipt(1, "infra0", "stopped"))).hosts_that_completed(CREATE) == ()
    # Rolling back a repair leaves the original install in place.
    repair = make_history_receipt(1, "infra0", "repair-undone", minutes=5)
    assert History((CREATE, make_history_receipt(1, "infra0"), repair)).hosts_that_completed(CREATE) == ("infra0",)


def test_one_rollback_can_undo_several_changes() -> None:
    second, third = make_history_entry(2, "configure"), make_history_entry(3, "configure")
    ran = (make_history_receipt(2, "infra0"), make_history_receipt(3, "infra0", minutes=1))
    rollback = make_history_receipt(3, "infra0", "rolled-back", minutes=2)
    both = History((CREATE, second, third, *ran, rollback.model_copy(update={"undone": (3, 2)})))
    assert (both.hosts_that_completed(second), both.hosts_that_completed(third)) == ((), ())
    # An older entry without the `undone` field applies only to its own change.
    one = History((CREATE, second, third, *ran, rollback))
    assert (one.hosts_that_completed(second), one.hosts_that_completed(third)) == (("infra0",), ())


def test_latest_change_for_host_skips_withdrawn_and_unrelated_changes() -> None:
    history = History((CREATE, SECOND, make_withdrawal(2), make_history_entry(3, "configure", ["infra2"])))
    hosts = ("infra0", "infra1", "infra2")
    assert {host: change.name for host in hosts if (change := history.latest_change_for(host))} == {
        "infra0": "create", "infra1": "create", "infra2": "3-configure",
    }  # fmt: skip
    assert history.latest_change_for("infra9") is None


def test_required_change_is_the_last_unskippable_one_or_the_join() -> None:
    skippable = {operation.name: operation.can_be_skipped for operation in OPERATIONS}
    four = ("infra0", "infra1", "infra2", "infra3")
    entries = (
        CREATE,
        SECOND,
        make_history_entry(3, "upgrade"),
        make_history_entry(4, "add", four, members=four, before=four[:3]),
        make_history_entry(5, "configure", members=four, before=four),
    )
    history = History(entries)

    def required(host: str) -> str:
        change = history.required_change_for(host, lambda name: {**skippable, "upgrade": False, "add": True}[name])
        return change.name if change else ""

    assert [required(host) for host in four] == ["3-upgrade", "3-upgrade", "3-upgrade", "4-add"]
    assert required("infra9") == ""


def test_removed_host_counts_as_having_run_the_removal() -> None:
    """Its receipt also lists all earlier changes as undone."""
    remaining = ("infra0", "infra1")
    leaving = make_history_entry(2, "remove", members=remaining, before=(*remaining, "infra2"))
    gone = make_history_receipt(2, "infra2", "removed").model_copy(update={"undone": (1,)})
    assert History((CREATE, leaving, gone)).hosts_that_completed(leaving) == ("infra2",)


def test_removal_is_required_on_the_host_that_performs_it() -> None:
    """A later bundle installs the same files, but does not remove the member from etcd."""
    remaining, before = ("infra0", "infra1"), ("infra0", "infra1", "infra2")
    by = make_history_entry(2, "remove", remaining, members=remaining, before=before, request=Request(by="infra0"))
    history = History((CREATE, by))
    required = [history.required_change_for(host, lambda name: name == "remove") for host in remaining]
    assert [change.name for change in required if change] == ["2-remove", "create"]


def test_removed_member_may_be_running_until_a_receipt_confirms_removal() -> None:
    """The receipt may come from the member, from the host that removes it, or from a restore."""
    remaining, infra2 = ("infra0", "infra1"), NamedAddress(name="infra2", address="10.0.0.8")
    changed: dict[str, Any] = {"members": remaining, "members_before": (infra2,)}
    leaving, by = (
        make_history_entry(2, "remove", **changed),
        make_history_entry(2, "remove", remaining, request=Request(by="infra0"), **changed),
    )
    restore = make_history_entry(3, "restore", remaining, request=Request(snapshot=DIGEST), **changed)
    for unconfirmed in (
        (leaving,),
        (leaving, make_history_receipt(2, "infra0")),
        (by, make_history_receipt(2, "infra1")),
        (leaving, restore),
    ):
        assert History((CREATE, *unconfirmed)).possibly_running_members == (infra2,)
    for confirmed in (
        (leaving, make_history_receipt(2, "infra2", "removed")),
        (by, make_history_receipt(2, "infra0")),
        (restore, make_history_receipt(3, "infra1")),
    ):
        assert History((CREATE, *confirmed)).possibly_running_members == ()
    assert History((CREATE, leaving, make_history_entry(3, "add"))).possibly_running_members == ()


def test_member_that_a_withdrawn_change_added_may_be_running_until_its_address_is_reused() -> None:
    def at_new_address(change: HistoryEntry) -> HistoryEntry:
        moved = change.members[-1].model_copy(update={"address": "10.0.0.9", "state": "existing"})
        return change.model_copy(update={"members": (*change.members[:-1], moved)})

    three = ("infra0", "infra1", "infra2")
    added = at_new_address(make_history_entry(2, "add", members=(*three, "infra3"), before=three))
    entries = (CREATE, added, make_withdrawal(2), make_history_entry(3, "renew"))
    assert History(entries).possibly_listed_members == (NamedAddress(name="infra3", address="10.0.0.9"),)
    reused = at_new_address(make_history_entry(4, "add", members=(*three, "infra4"), before=three))
    assert History((*entries, reused)).possibly_listed_members == ()


def test_certificate_generation_is_never_reused_even_after_a_withdrawal() -> None:
    renewal = make_history_entry(2, "renew", cert_generations={"infra0": 1})
    history = History((CREATE, renewal, make_withdrawal(2)))
    assert [history.next_cert_generation(host) for host in ("infra0", "infra1", "unknown")] == [2, 1, 0]


def test_verifier_is_installed_only_on_a_host_that_ran_a_change_with_trust() -> None:
    trusting = make_history_entry(2, "configure", spec={"name": "prod", "trust": {"signers": "allowed_signers"}})
    history = History((CREATE, trusting, make_history_receipt(2, "infra0"), make_history_receipt(1, "infra1")))
    assert [history.has_installed_verifier(host) for host in ("infra0", "infra1")] == [True, False]


@pytest.mark.parametrize("removes_itself", [True, False], ids=["removed by itself", "removed by another host"])
def test_host_that_rejoins_does_not_require_changes_before_its_removal(removes_itself: bool) -> None:
    remaining, all_three = ("infra0", "infra1"), ("infra0", "infra1", "infra2")
    gone = make_history_entry(
        2, "remove", all_three if removes_itself else remaining, members=remaining, before=all_three
    )
    later_entry = make_history_entry(3, "add", all_three, members=all_three, before=remaining)
    for entries in (
        (CREATE, gone),
        (CREATE, gone, make_history_entry(4, "configure", remaining, members=remaining, before=remaining)),
    ):
        history = History(entries)
        assert history.latest_change_for("infra2") is None
        assert history.required_change_for("infra2", lambda _: False) is None
    history = History((CREATE, gone, later_entry))
    assert [change.name for change in (history.required_change_for("infra2", lambda _: True),) if change] == ["3-add"]


@pytest.mark.parametrize("name", ["", "0-renew", "2", "2-", "x-renew", "2-Renew", "create2", "99999999-renew", "2-a/b"])
def test_invalid_change_name_has_no_number(name: str) -> None:
    assert layout.parse_change_number(name) is None
