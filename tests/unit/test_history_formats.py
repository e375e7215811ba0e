"""Tests of the history's format numbers, and of the distinction between newer and damaged data."""

from __future__ import annotations

import json

import pytest

from bundlegen.errors import StoreError
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.store import formats
from bundlegen.store.entries import (
    HISTORY_FORMAT,
    FeatureEntry,
    Request,
    is_newer_line,
    parse_history_line,
    serialize_history_line,
)
from tests.support.histories import make_history_entry

SPEC = {"name": "c", "kubernetesVersion": "v1.35.9", "hosts": [{"name": "a", "address": "10.0.0.1"}]}
CHANGE = make_history_entry(2, "configure", format=HISTORY_FORMAT).model_copy(update={"spec": SPEC})


def encode(data):
    return json.dumps(data).encode()


@pytest.mark.parametrize(
    ("addition", "entry"),
    [
        ("change.spec.hosts.rack", CHANGE.model_copy(update={"spec": {"profile": "cis", "hosts": [{"rack": ""}]}})),
        ("change.options.seal", CHANGE.model_copy(update={"request": Request(seal=True)})),
        ("change.hosts.*.sha256", CHANGE),
        ("feature.name=renewed-ca", FeatureEntry(name="renewed-ca")),
    ],
)
def test_line_with_an_addition_round_trips_and_is_newer_to_a_reader_without_it(monkeypatch, addition, entry):
    monkeypatch.setitem(formats.ADDITIONS, 4, (addition,))
    data = serialize_history_line(entry)
    assert data["format"] == 4
    assert parse_history_line(encode(data)) == entry
    monkeypatch.setitem(formats.ADDITIONS, 4, ())
    assert parse_history_line(encode(data)) is None
    assert is_newer_line(encode(data))


def test_unused_addition_is_left_out_and_keeps_the_format(monkeypatch):
    monkeypatch.setitem(formats.ADDITIONS, 4, ("change.options.seal", "change.operation=other"))
    data = serialize_history_line(CHANGE)
    assert (data["format"], "seal" in data["options"]) == (2, False)
    assert parse_history_line(encode(data)) == CHANGE


@pytest.mark.parametrize(
    ("changed", "is_newer"),
    [
        ({"format": formats.LATEST_FORMAT + 1, "spec": {**SPEC, "profile": "cis"}}, True),
        ({"entry": "other"}, True),
        ({"entry": "feature", "format": 3, "name": "other"}, True),
        ({"members": None, "bundlegen": "0.100.0"}, True),
        ({"members": None, "bundlegen": "0.3.0"}, False),
        ({"members": None, "bundlegen": ["9.0.0"]}, False),
        ({"format": [4]}, False),
        ({"entry": None}, False),
    ],
)
def test_unusable_line_is_newer_only_with_evidence(changed, is_newer):
    line = encode(serialize_history_line(CHANGE) | changed)
    assert parse_history_line(line) is None
    assert is_newer_line(line) == is_newer


@pytest.mark.parametrize(
    ("fields", "version", "verdict"),
    [
        ({"profile": "cis", "etcd": {"other": {}}}, "0.4.0", "newer bundlegen: it has the unknown field 'etcd.other'"),
        ({"profile": "other"}, "1.0.0", "newer bundlegen"),
        ({"profile": "other"}, "0.4.0", "is damaged"),
    ],
)
def test_invalid_recorded_spec_is_damaged_only_without_evidence_of_a_newer_writer(fields, version, verdict):
    with pytest.raises(StoreError, match=verdict):
        parse_recorded_spec(CHANGE.model_copy(update={"spec": SPEC | fields, "bundlegen": version}))
