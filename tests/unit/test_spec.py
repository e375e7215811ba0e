"""Valid specifications: defaults, normalization, warnings and the JSON Schema."""

from __future__ import annotations

import json
from datetime import timedelta
from pathlib import Path
from typing import Any

import jsonschema
import pytest
import yaml
from hypothesis import HealthCheck, given, settings

from bundlegen.errors import SpecError
from bundlegen.kubernetes import NEWEST_MINOR
from bundlegen.spec import rules_kubelet
from bundlegen.spec.load import load_spec
from bundlegen.spec.schema import build_json_schema
from bundlegen.spec.validate import validate_spec
from tests.support.specs import HOSTS, ROOT, minimal_spec_data, parse_spec
from tests.support.strategies import specifications

EXAMPLES = sorted((ROOT / "examples").glob("*.yaml"))


def list_warnings(**fields: Any) -> list[str]:
    result = validate_spec(minimal_spec_data(**fields))
    assert result.problems == ()
    return [f"{finding.field}: {finding.message}" for finding in result.warnings]


def test_minimal_specification_has_the_documented_defaults() -> None:
    cluster = parse_spec(minimal_spec_data())
    assert (cluster.minor, cluster.kubernetes.patch, cluster.ca_key_host) == (31, 4, None)
    assert (cluster.ports.client, cluster.ports.peer, cluster.ports.metrics) == (2379, 2380, 2381)
    assert cluster.pki.certificate_validity_period == timedelta(days=365)
    assert cluster.pki.not_before_margin == timedelta(minutes=5)
    assert cluster.kubelet.config_file == "/etc/systemd/system/kubelet.service.d/kubelet.conf"


def test_values_are_normalized() -> None:
    hosts = [{"name": "a", "address": "FD00:0:0::0A", "extraSANs": ["fd00::00B", "*.example.net"]}]
    cluster = parse_spec(minimal_spec_data(kubernetesVersion="1.22.3", hosts=hosts))
    assert cluster.kubernetes_version == "v1.22.3"
    assert cluster.hosts[0].address == "fd00::a"
    assert cluster.hosts[0].extra_sans == ("fd00::b", "*.example.net")


@pytest.mark.parametrize(("raw", "host"), [(None, None), ("infra2", "infra2"), ("none", None)])
def test_ca_key_host_defaults_to_none(raw: str | None, host: str | None) -> None:
    assert parse_spec(minimal_spec_data(pki={"caKeyHost": raw})).ca_key_host == host


def test_empty_section_equals_absent_section() -> None:
    assert parse_spec(
        minimal_spec_data(ports=None, pki=None, kubelet=None, etcd={"extraArgs": None}, images=None)
    ) == parse_spec(minimal_spec_data())


def test_unknown_kubelet_field_only_warns_from_the_newest_listed_minor(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rules_kubelet, "NEWEST_LISTED_MINOR", NEWEST_MINOR - 1)
    unknown = {"extraConfig": {"somethingElse": 1, "featureGates": {"SomethingElse": True}}}
    results = [
        validate_spec(minimal_spec_data(kubernetesVersion=f"v1.{NEWEST_MINOR - age}.0", kubelet=unknown))
        for age in range(3)
    ]
    assert [(len(result.new_cluster_problems), len(result.warnings)) for result in results] == [(0, 2), (0, 2), (2, 0)]


def test_parse_raises_every_problem() -> None:
    with pytest.raises(SpecError) as caught:
        parse_spec({"name": "Prod", "kubernetesVersion": "v1.31.4", "hosts": [HOSTS[0], HOSTS[0]]})
    assert [problem.field for problem in caught.value.problems] == ["name", "hosts[1].name", "hosts[1].address"]


@pytest.mark.parametrize(
    "fields",
    [
        {"kubernetesVersion": "v1.22.17"},
        {"kubernetesVersion": "v1.22.3", "etcd": {"imageTag": "3.5.6-0"}},
        {"kubernetesVersion": f"v1.{NEWEST_MINOR}.0"},
        {"etcd": {"extraArgs": {"wal-dir": "/var/lib/etcd/wal"}}},
        {"etcd": {"extraArgs": {"experimental-memory-mlock": "true", "enable-v2": "true", "log-level": ""}}},
        {"etcd": {"extraArgs": {"enable-grpc-gateway": "true", "quota-backend-bytes": "0x80000000"}}},
        {
            "kubernetesVersion": "v1.31.4",
            "etcd": {"imageTag": "3.5.16-0", "extraArgs": {"experimental-compaction-sleep-interval": "1h2m3.5s"}},
        },
        {
            "kubernetesVersion": "v1.34.1",
            "etcd": {"extraArgs": {"feature-gates": "InitialCorruptCheck=true,LeaseCheckpoint=1"}},
        },
        {"etcd": {"dataDir": "/data"}},
        {
            "kubelet": {
                "configFile": "/etc/kubernetes/kubelet-etcd.yaml",
                "extraConfig": {"port": 10350, "healthzPort": 0},
            }
        },
        {"kubelet": {"extraConfig": {"port": 12250}}, "ports": {"client": 10250}},
        {"kubelet": {"extraConfig": {"readOnlyPort": 0, "healthzPort": 0}}, "etcd": {"metricsOn": "address"}},
        {"pki": {"certificateValidityPeriod": "87600h"}},
        {"pki": {"notBeforeMargin": "0"}},
        {"pki": {"ca": {"certificate": "c", "key": "k"}, "certificateValidityPeriod": "90000h"}},
        {"hosts": [{"name": "a.example.net", "address": "10.0.0.1", "extraSANs": ["*.example.net"]}, *HOSTS[1:]]},
        {
            "hosts": [
                HOSTS[0] | {"extraSANs": ["vip.example.net"]},
                HOSTS[1] | {"extraSANs": ["vip.example.net"]},
                HOSTS[2],
            ]
        },
    ],
)
def test_valid_settings_yield_no_warning(fields: dict[str, Any]) -> None:
    assert list_warnings(**fields) == []


def test_flag_availability_is_not_checked_against_an_invalid_version() -> None:
    result = validate_spec(
        minimal_spec_data(kubernetesVersion="v1.340", etcd={"extraArgs": {"enable-v2": "true", "pre-vote": "maybe"}})
    )
    assert [finding.field for finding in result.problems] == ["kubernetesVersion", "etcd.extraArgs.pre-vote"]


def test_rules_that_depend_on_an_invalid_field_are_skipped() -> None:
    result = validate_spec(
        minimal_spec_data(
            hosts=[{"name": "a", "address": "x"}, {"name": "b", "address": "x"}], ports={"client": "x", "peer": 2379}
        )
    )
    assert [finding.field for finding in result.problems] == ["hosts[0].address", "hosts[1].address", "ports.client"]


@pytest.mark.parametrize("path", EXAMPLES, ids=[path.name for path in EXAMPLES])
def test_examples_are_valid_and_match_the_schema(path: Path) -> None:
    assert load_spec(path).warnings == ()
    jsonschema.validate(yaml.safe_load(path.read_text()), build_json_schema())


def test_schema_is_valid_closed_and_documented() -> None:
    schema = build_json_schema()
    jsonschema.Draft202012Validator.check_schema(schema)
    assert schema["$schema"] == "https://json-schema.org/draft/2020-12/schema"
    for section in (schema, *schema["$defs"].values()):
        assert section["additionalProperties"] is False
        assert section["description"]
        assert all(field.get("description") or field.get("$ref") for field in section["properties"].values())
    assert "null" not in json.dumps(schema)


@settings(max_examples=20, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(data=specifications())
def test_the_schema_accepts_what_bundlegen_accepts(data: dict[str, Any]) -> None:
    parse_spec(data)
    jsonschema.Draft202012Validator(build_json_schema()).validate(data)


@pytest.mark.parametrize(
    "fields",
    [
        {"name": "Prod"},
        {"kubernetesVersion": "v2.0.0"},
        {"kubernetesVersion": 1.3},
        {"hosts": []},
        {"ports": {"client": 0}},
        {"etcd": {"extraArgs": {"--a": "b"}}},
        {"etcd": {"extraArgs": {"a": 1}}},
        {"etcd": {"datadir": "/x"}},
        {"pki": {"notBeforeMargin": "5 minutes"}},
        {"kubelet": {"binary": "kubelet"}},
    ],
)
def test_schema_rejects_invalid_values(fields: dict[str, Any]) -> None:
    with pytest.raises(jsonschema.ValidationError):
        jsonschema.validate(minimal_spec_data(**fields), build_json_schema())


FINGERPRINT = "5c" * 32
COLONS = ":".join(["5C"] * 32)


@pytest.mark.parametrize(
    "notation",
    [FINGERPRINT, FINGERPRINT.upper(), COLONS, COLONS.lower(), f"sha256 Fingerprint={COLONS}"],
    ids=["plain", "AB", "A:B", "a:b", "openssl's line"],
)
def test_fingerprint_is_accepted_in_every_common_notation(notation: str) -> None:
    data = minimal_spec_data(pki={"ca": {"fingerprint": notation}})
    assert parse_spec(data).pki.ca_fingerprint == FINGERPRINT
    assert parse_spec(data).pki.ca_files is None
    jsonschema.validate(data, build_json_schema())
