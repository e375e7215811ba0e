"""Serialization and revalidation of the specification that bundles embed."""

from __future__ import annotations

import json
from typing import Any

import pytest

from bundlegen.spec import canonical
from tests.support.specs import parse_spec

HOSTS: list[dict[str, Any]] = [
    {"name": "infra0", "address": "10.0.0.6"},
    {"name": "infra1", "address": "10.0.0.7", "extraSANs": ["etcd1.example.net"], "machineID": "0123456789abcdef" * 2},
    {"name": "infra2", "address": "fd00::8"},
]
NESTED = {"hosts": [], "x": {"hosts": []}, "text": '\n  "hosts": []'}


def make_full_spec(**fields: Any) -> dict[str, Any]:
    spec = {"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": HOSTS, "kubelet": {"extraConfig": NESTED}}
    return canonical.spec_to_dict(parse_spec({**spec, **fields}))


def serialize_for_host(name: str, **fields: Any) -> bytes:
    return canonical.serialize_spec(canonical.filter_for_host(make_full_spec(**fields), name))


@pytest.mark.parametrize("name", ["infra0", "infra1", ""])
def test_serialization_equals_indented_json(name: str) -> None:
    data = canonical.filter_for_host(make_full_spec(), name)
    assert canonical.serialize_spec(data).decode() == json.dumps(data, indent=2) + "\n"
    base = canonical.filter_for_base(make_full_spec())
    assert canonical.serialize_spec(base).decode() == json.dumps(base, indent=2) + "\n"


def test_embedded_specification_round_trips_for_every_host() -> None:
    for position, name in enumerate(("infra0", "infra1", "infra2", "infra0")):
        embedded, host = canonical.parse_host_bundle_spec(serialize_for_host(name), name)
        assert host == parse_spec({**make_full_spec(), "images": []}).hosts[position % 3]
        assert canonical.serialize_spec(canonical.filter_for_host(embedded.full_spec, name)) == serialize_for_host(name)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (b'"10.0.0.6"', b'"10.0.0.7"', "violates a validation rule"),
        (b'"10.0.0.6"', b'"nowhere"', "violates a validation rule"),
        (b'"name": "infra0"', b'"name": "infra9"', "does not list the host infra0"),
        (b'"extraSANs": []', b'"extraSANs": ["10.0.0.7"]', "violates a validation rule"),
        (b'"extraSANs": []', b'"extraSANs": ["A.example.net"]', "violates a validation rule"),
        (b'"extraSANs": []', b'"extraSANs": [],\n      "more": 1', "violates a validation rule"),
        (b'{\n      "name": "infra2"', b'{"name": "infra2"', "canonical format"),
    ],
)
def test_tampered_specification_is_rejected_after_a_valid_one_was_cached(old: bytes, new: bytes, message: str) -> None:
    valid = serialize_for_host("infra0")
    canonical.parse_host_bundle_spec(valid, "infra0")
    assert old in valid
    with pytest.raises(ValueError, match=message):
        canonical.parse_host_bundle_spec(valid.replace(old, new, 1), "infra0")
