"""The history of a cluster: what is in force, what counts, what a host must have run."""

from __future__ import annotations

import json
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.plan.operations.registry import OPERATIONS
from bundlegen.store.entries import HistoryLine, NamedAddress, Request, parse_history_line, serialize_history_line
from bundlegen.store.history import History
from tests.support.histories import DIGEST, make_history_entry, make_history_receipt, make_withdrawal

CREATE = make_history_entry(1, "create")
SECOND = make_history_entry(2, "configure", ["infra1"])


def names(found: History) -> list[str]:
    return [each.name for each in found.changes]


@pytest.mark.parametrize("entry", [CREATE, SECOND, make_withdrawal(2), make_history_receipt(1, "infra0", minutes=3)])
def test_what_is_written_is_read(entry: HistoryLine) -> None:
    line = json.dumps(serialize_history_line(entry)).encode()
    assert parse_history_line(line) == entry
    assert b"memberBefore" not in line
    assert {"entry", "format", "number"} <= json.loads(line).keys()


def test_a_change_as_it_is_promised() -> None:
    found = serialize_history_line(CREATE)
    assert list(found) == [
        "entry", "format", "number", "name", "operation", "time", "bundlegen", "spec", "options", "membersBefore",
        "members", "cas", "issues", "hosts", "token", "sums",
    ]  # fmt: skip
    assert list(found["members"][0]) == ["name", "address", "initialCluster", "state"]
    assert found["hosts"]["infra0"] == {"payloadDigest": DIGEST, "sha256": DIGEST, "files": {}}


@pytest.mark.parametrize(
    "changed",
    [
        {"name": "3-configure"},
        {"name": "create"},
        {"number": 0, "name": "0-configure"},
        {"number": True},
        {"format": 3},
        {"entry": "other"},
        {"operation": "../x", "name": "2-../x"},
        {"hosts": {"../x": {"payloadDigest": DIGEST, "sha256": DIGEST}}},
        {"hosts": {"infra0": {"payloadDigest": "abc", "sha256": DIGEST}}},
        {"issues": {"infra0": -1}},
        {"time": "yesterday"},
        {"members": None},
    ],
)
def test_what_no_bundlegen_wrote_is_nothing(changed: dict[str, Any]) -> None:
    assert parse_history_line(json.dumps({**serialize_history_line(SECOND), **changed}).encode()) is None


def test_a_withdrawn_change_is_not_in_force_and_its_number_never_used_again() -> None:
    found = History((CREATE, SECOND, make_withdrawal(2)))
    assert names(found) == ["create"]
    assert found.next_number == 3
    assert found.last_withdrawn == SECOND
    assert found.is_withdrawn("2-configure")
    assert not found.is_withdrawn("create")
    assert found.find_by_name("2-configure") is None
    third = make_history_entry(3, "configure")
    later = History((*found.entries, third))
    assert names(later) == ["create", "3-configure"]
    assert later.last_withdrawn is None


def test_a_change_made_again_counts_as_it_was_made_last() -> None:
    again = make_history_entry(2, "configure", ["infra0"])
    assert History((CREATE, SECOND, again)).changes == (CREATE, again)


def test_who_has_run_it() -> None:
    entries = (
        make_history_receipt(1, "infra1"),
        make_history_receipt(1, "infra0", minutes=1),
        make_history_receipt(1, "infra0", "rolled-back", minutes=2),
        make_history_receipt(2, "infra2"),
        make_history_receipt(1, "stranger"),
    )
    assert History((CREATE, SECOND, *entries)).hosts_that_ran(CREATE) == ("infra1",)
    # Receipts come in any order; the later one counts.
    assert History((CREATE, *reversed(entries))).hosts_that_ran(CREATE) == ("infra1",)
    # What half a rollback left is not nothing.
    assert History((CREATE, make_history_receipt(1, "infra0", "rollback-incomplete"))).hosts_that_ran(CREATE) == (
        "infra0",
    )
    assert History((CREATE, *entries)).has_receipt(make_history_receipt(1, "infra0", minutes=2).receipt_digest)
    assert not History((CREATE, *entries)).has_receipt(DIGEST)


def test_a_receipt_that_follows_another_is_later_whatever_the_clock_said() -> None:
    ahead = make_history_receipt(1, "infra0", minutes=9).model_copy(update={"file_digest": "1" * 64})
    back = make_history_receipt(1, "infra0", "rolled-back", minutes=5).model_copy(
        update={"file_digest": "2" * 64, "previous_receipt_digest": "1" * 64}
    )
    again = make_history_receipt(1, "infra0", minutes=3).model_copy(update={"previous_receipt_digest": "2" * 64})
    for entries, ran in (((ahead, back), ()), ((back, ahead), ()), ((again, back, ahead), ("infra0",))):
        assert History((CREATE, *entries)).hosts_that_ran(CREATE) == ran
    # Where the one before is not known, the clock has to do.
    assert History((CREATE, back, make_history_receipt(1, "infra0", minutes=9))).hosts_that_ran(CREATE) == ("infra0",)


def test_a_run_that_was_taken_back_leaves_what_was_there() -> None:
    failed = make_history_receipt(1, "infra0", "rolled-back", minutes=5).model_copy(update={"verb": "install"})
    assert History((CREATE, make_history_receipt(1, "infra0"), failed)).hosts_that_ran(CREATE) == ("infra0",)
    assert History((CREATE, failed)).hosts_that_ran(CREATE) == ()
    # The first half of a restore changes nothing that a receipt of it has to undo.
    assert History((CREATE, make_history_receipt(1, "infra0", "stopped"))).hosts_that_ran(CREATE) == ()
    # A second run had put right a file, and that alone was undone.
    repair = make_history_receipt(1, "infra0", "repair-undone", minutes=5)
    assert History((CREATE, make_history_receipt(1, "infra0"), repair)).hosts_that_ran(CREATE) == ("infra0",)


def test_one_rollback_may_undo_several_changes() -> None:
    second, third = make_history_entry(2, "configure"), make_history_entry(3, "configure")
    ran = (make_history_receipt(2, "infra0"), make_history_receipt(3, "infra0", minutes=1))
    back = make_history_receipt(3, "infra0", "rolled-back", minutes=2)
    both = History((CREATE, second, third, *ran, back.model_copy(update={"undone": (3, 2)})))
    assert (both.hosts_that_ran(second), both.hosts_that_ran(third)) == ((), ())
    # As it was written down before that was known.
    one = History((CREATE, second, third, *ran, back))
    assert (one.hosts_that_ran(second), one.hosts_that_ran(third)) == (("infra0",), ())


def test_the_newest_that_a_host_had_a_bundle_of() -> None:
    found = History((CREATE, SECOND, make_withdrawal(2), make_history_entry(3, "configure", ["infra2"])))
    assert {host: each.name for host in ("infra0", "infra1", "infra2") if (each := found.latest_change_for(host))} == {
        "infra0": "create", "infra1": "create", "infra2": "3-configure",
    }  # fmt: skip
    assert found.latest_change_for("infra9") is None


def test_what_a_host_must_have_run() -> None:
    made_up = {operation.name: operation.can_be_skipped for operation in OPERATIONS}
    four = ("infra0", "infra1", "infra2", "infra3")
    entries = (
        CREATE,
        SECOND,
        make_history_entry(3, "upgrade"),
        make_history_entry(4, "add", four, members=four, before=four[:3]),
        make_history_entry(5, "configure", members=four, before=four),
    )
    found = History(entries)

    def required(host: str) -> str:
        each = found.required_change_for(host, lambda name: {**made_up, "upgrade": False, "add": True}[name])
        return each.name if each else ""

    assert [required(host) for host in four] == ["3-upgrade", "3-upgrade", "3-upgrade", "4-add"]
    assert required("infra9") == ""


def test_who_has_left_ran_the_change_in_which_it_did() -> None:
    """On its way it took back all that was there."""
    stay = ("infra0", "infra1")
    leaving = make_history_entry(2, "remove", members=stay, before=(*stay, "infra2"))
    gone = make_history_receipt(2, "infra2", "removed").model_copy(update={"undone": (1,)})
    assert History((CREATE, leaving, gone)).hosts_that_ran(leaving) == ("infra2",)


def test_who_takes_others_out_must_have_done_so() -> None:
    """A later bundle brings the files of a removal, and takes nobody out of etcd's list."""
    stay, before = ("infra0", "infra1"), ("infra0", "infra1", "infra2")
    by = make_history_entry(2, "remove", stay, members=stay, before=before, request=Request(by="infra0"))
    found = History((CREATE, by))
    required = [found.required_change_for(host, lambda name: name == "remove") for host in stay]
    assert [each.name for each in required if each] == ["2-remove", "create"]


def test_who_may_not_have_left_yet() -> None:
    """Until its own bundle has run, or that of the host which takes it out, or a restore, for which all stop."""
    stay, infra2 = ("infra0", "infra1"), NamedAddress(name="infra2", address="10.0.0.8")
    changed: dict[str, Any] = {"members": stay, "members_before": (infra2,)}
    leaving, by = (
        make_history_entry(2, "remove", **changed),
        make_history_entry(2, "remove", stay, request=Request(by="infra0"), **changed),
    )
    anew = make_history_entry(3, "restore", stay, request=Request(snapshot=DIGEST), **changed)
    for may in (
        (leaving,),
        (leaving, make_history_receipt(2, "infra0")),
        (by, make_history_receipt(2, "infra1")),
        (leaving, anew),
    ):
        assert History((CREATE, *may)).possibly_running_members == (infra2,)
    for left in (
        (leaving, make_history_receipt(2, "infra2", "removed")),
        (by, make_history_receipt(2, "infra0")),
        (anew, make_history_receipt(3, "infra1")),
    ):
        assert History((CREATE, *left)).possibly_running_members == ()
    assert History((CREATE, leaving, make_history_entry(3, "add"))).possibly_running_members == ()


@pytest.mark.parametrize("own", [True, False], ids=["by its own bundle", "by another host's"])
def test_who_has_left_begins_anew(own: bool) -> None:
    """What it ran before it left is nothing that it must have run when it comes again, maybe as another machine."""
    stay, all_three = ("infra0", "infra1"), ("infra0", "infra1", "infra2")
    gone = make_history_entry(2, "remove", all_three if own else stay, members=stay, before=all_three)
    again = make_history_entry(3, "add", all_three, members=all_three, before=stay)
    for entries in (
        (CREATE, gone),
        (CREATE, gone, make_history_entry(4, "configure", stay, members=stay, before=stay)),
    ):
        found = History(entries)
        assert found.latest_change_for("infra2") is None
        assert found.required_change_for("infra2", lambda _: False) is None
    found = History((CREATE, gone, again))
    assert [each.name for each in (found.required_change_for("infra2", lambda _: True),) if each] == ["3-add"]


@pytest.mark.parametrize("name", ["", "0-renew", "2", "2-", "x-renew", "2-Renew", "create2", "99999999-renew", "2-a/b"])
def test_what_no_change_is_called(name: str) -> None:
    assert layout.parse_change_number(name) is None
