"""Tests for building, serializing and loading change.json, including records from version 0.1."""

from __future__ import annotations

import json
from pathlib import Path

from bundlegen.addresses import MAX_NAME_LENGTH
from bundlegen.bundle.member import BootstrapConfig, build_new_cluster_bootstrap
from bundlegen.bundle.metadata import ChangePosition
from bundlegen.record import builder, files
from bundlegen.record.comparison import SpecEdit
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.model import MAX_HOSTS
from tests.support import records

VERSION_0_1_RECORD = Path(__file__).parents[1] / "fixtures" / "change-0.1.json"


def make_later_change() -> ChangeRecord:
    """Return a change for the second of three hosts, which joined after the others."""
    before = records.make_record_cluster(etcd={"extraArgs": {"snapshot-count": "10000"}})
    record = records.make_record_data(
        records.make_record_cluster(),
        position=ChangePosition("5-configure", 5, "configure", "4-renew", "3-add"),
        after="4-renew",
        before=before,
        first_starts={
            "infra1": BootstrapConfig("infra0=https://10.0.0.6:2380,infra1=https://10.0.0.7:2380", "existing")
        },
        ran=("infra1",),
        differences=(SpecEdit(field="etcd.extraArgs.snapshot-count", old="10000", new="5000"),),
        hosts=("infra1",),
    )
    return ChangeRecord.model_validate(record)


def test_record_survives_a_serialization_round_trip() -> None:
    for record in (
        make_later_change(),
        ChangeRecord.model_validate(records.make_record_data(records.make_record_cluster())),
    ):
        assert ChangeRecord.model_validate_json(builder.serialize_record(record)) == record
        assert builder.serialize_record(
            ChangeRecord.model_validate_json(builder.serialize_record(record))
        ) == builder.serialize_record(record)


def test_first_change_has_no_predecessor() -> None:
    record = records.make_record_data(records.make_record_cluster())
    assert (record["operation"], record["number"], record["after"]) == ("create", 1, None)
    assert record["membersBefore"] == record["differences"] == []
    assert [(entry["name"], entry["state"]) for entry in record["members"]] == [
        ("infra0", "new"),
        ("infra1", "new"),
        ("infra2", "new"),
    ]
    assert {entry["initialCluster"] for entry in record["members"]} == {
        "infra0=https://10.0.0.6:2380,infra1=https://10.0.0.7:2380,infra2=https://10.0.0.8:2380"
    }
    assert record["cas"] == [record["ca"]]
    assert [(entry["after"], entry["required"], entry["afterRan"]) for entry in record["hosts"]] == [
        (None, None, False)
    ] * 3


def test_later_change_records_its_predecessors() -> None:
    record = make_later_change().to_json_data()
    assert (record["change"], record["number"], record["after"]) == ("5-configure", 5, "4-renew")
    assert [entry["name"] for entry in record["hosts"]] == ["infra1"]
    assert [entry["name"] for entry in record["members"]] == ["infra0", "infra1", "infra2"]
    assert [entry["state"] for entry in record["membersBefore"]] == ["new", "existing", "new"]
    assert record["members"][1]["initialCluster"].count("=") == 2
    assert record["hosts"][0]["after"] == "4-renew"
    assert record["hosts"][0]["required"] == "3-add"
    assert record["hosts"][0]["afterRan"] is True
    assert record["differences"] == [{"field": "etcd.extraArgs.snapshot-count", "old": "10000", "new": "5000"}]


def test_record_of_the_largest_cluster_is_within_the_size_limit() -> None:
    """The record lists the members before and after the change, and each entry names all members."""
    hosts = [
        {
            "name": f"{number:04}".ljust(MAX_NAME_LENGTH, "x"),
            "address": f"fd00:1111:2222:3333:4444:5555:6666:1{number:03}",
        }
        for number in range(MAX_HOSTS)
    ]
    bootstrap = build_new_cluster_bootstrap(records.make_record_cluster(hosts=hosts))
    assert 2 * MAX_HOSTS * len(bootstrap.initial_cluster) < files.MAX_RECORD_BYTES / 2


def test_record_from_version_0_1_loads() -> None:
    record = ChangeRecord.model_validate_json(VERSION_0_1_RECORD.read_bytes())
    assert (record.operation, record.number, record.after, record.members) == ("create", 1, None, ())
    assert [(entry.name, entry.client_url) for entry in record.member_endpoints] == [
        (f"infra{n}", f"https://10.0.0.{6 + n}:2379") for n in range(3)
    ]
    old = json.loads(VERSION_0_1_RECORD.read_bytes())
    assert old.keys() - record.to_json_data().keys() == {"images"}
