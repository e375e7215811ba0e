"""Tests of the history's format numbers, and of the distinction between newer and damaged data."""

from __future__ import annotations

import json

import pytest

from bundlegen.errors import StoreError
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.store.formats import HISTORY_FORMAT
from bundlegen.store.history_lines import is_newer_line, parse_history_line, serialize_history_line
from tests.support.histories import make_history_entry

SPEC = {"name": "c", "kubernetesVersion": "v1.35.9", "hosts": [{"name": "a", "address": "10.0.0.1"}]}
CHANGE = make_history_entry(2, "configure").model_copy(update={"spec": SPEC})


def encode(data):
    return json.dumps(data).encode()


@pytest.mark.parametrize("number", range(1, HISTORY_FORMAT + 1))
def test_line_of_any_format_is_read_as_the_current_one(number):
    assert serialize_history_line(CHANGE)["format"] == HISTORY_FORMAT
    assert parse_history_line(encode(serialize_history_line(CHANGE) | {"format": number})) == CHANGE


@pytest.mark.parametrize(
    ("changed", "is_newer"),
    [
        ({"format": HISTORY_FORMAT + 1, "spec": {**SPEC, "profile": "cis"}}, True),
        ({"entry": "other"}, True),
        ({"entry": "feature", "format": 3, "name": "other"}, True),
        ({"members": None, "bundlegen": "0.100.0"}, True),
        ({"members": None, "bundlegen": "0.3.0"}, False),
        ({"members": None, "bundlegen": ["9.0.0"]}, False),
        ({"format": [4]}, False),
        ({"format": 0}, False),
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
