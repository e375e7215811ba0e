"""Tests of the compact encoding of large clusters in the history, and of the detection of manual edits."""

from __future__ import annotations

import json

import pytest

from bundlegen.store.consistency import find_inconsistency
from bundlegen.store.entries import StoredMember
from bundlegen.store.history_lines import parse_history_line, serialize_history_line
from tests.support.histories import make_history_entry


def make_entry(count, *, joining=False):
    """Return a change with ``count`` members. If ``joining``, every second member joined after the others."""
    names = [f"h{index:03}" for index in range(count)]
    order = names[::2] + names[1::2]
    members = []
    for index, name in enumerate(names):
        size = max(order.index(name) + 1, len(names[::2])) if joining else count
        peers = ",".join(f"{peer}=https://10.0.0.6:2380" for peer in order[:size])
        state = "existing" if joining and index % 2 else "new"
        members.append(StoredMember(name=name, address="10.0.0.6", initial_cluster=peers, state=state))
    entry = make_history_entry(2, "configure", names, members=names)
    return entry.model_copy(update={"members": tuple(members), "spec": {"hosts": [{"name": name} for name in names]}})


def encode(entry):
    return json.dumps(serialize_history_line(entry)).encode()


@pytest.mark.parametrize("joining", [False, True])
def test_large_entry_round_trips_and_grows_linearly(joining):
    small, large = make_entry(20, joining=joining), make_entry(200, joining=joining)
    assert parse_history_line(encode(large)) == large
    assert len(encode(large)) <= 10 * len(encode(small))


def test_small_entry_keeps_the_plain_encoding():
    assert "initialClusters" not in serialize_history_line(make_entry(9))


def test_large_entry_in_the_plain_encoding_is_read():
    entry = make_entry(20)
    assert parse_history_line(entry.model_dump_json(by_alias=True).encode()) == entry


@pytest.mark.parametrize("table", [None, [], [[1, "x"]], [[-1, "x"]], [[0]], ["x"], [[0, 1]]])
def test_malformed_table_is_rejected(table):
    data = serialize_history_line(make_entry(10)) | {"initialClusters": table}
    assert parse_history_line(json.dumps(data).encode()) is None


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ('"spec": {', '"spec": {"controlPlane": null, ', "malformed"),
        ('"spec": {', '"spec": {"controlPlane": {"hosts": [1]}, ', "malformed"),
        ('{"name": "h001"}', '{"name": "other"}', "different hosts"),
        ('"h001": {', '"other": {', "bundle for other"),
        ('"address": "10.0.0.6"', '"address": "node1"', "address"),
        ('"token": ""', '"token": "it\'s"', "token"),
        ('"split": null', '"split": 0', "split"),
        ('"signer": ""', '"signer": "a b"', "signer"),
        ('"time": "2026', '"time": "9999', "time"),
    ],
)
def test_manual_edit_is_detected(old, new, problem):
    entry = make_entry(3)
    assert find_inconsistency(entry) == ""
    assert problem in find_inconsistency(parse_history_line(encode(entry).decode().replace(old, new).encode()))
