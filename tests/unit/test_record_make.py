"""change.json: made as its model, and read again, also as version 0.1 wrote it."""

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

OLD = Path(__file__).parents[1] / "fixtures" / "change-0.1.json"


def second() -> ChangeRecord:
    """A change of the second host of three, which joined later than the others."""
    before = records.make_record_cluster(etcd={"extraArgs": {"snapshot-count": "10000"}})
    made = records.make_record_data(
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
    return ChangeRecord.model_validate(made)


def test_what_is_written_is_what_is_read() -> None:
    for made in (second(), ChangeRecord.model_validate(records.make_record_data(records.make_record_cluster()))):
        assert ChangeRecord.model_validate_json(builder.serialize_record(made)) == made
        assert builder.serialize_record(
            ChangeRecord.model_validate_json(builder.serialize_record(made))
        ) == builder.serialize_record(made)


def test_the_first_change_has_nothing_before_it() -> None:
    made = records.make_record_data(records.make_record_cluster())
    assert (made["operation"], made["number"], made["after"]) == ("create", 1, None)
    assert made["membersBefore"] == made["differences"] == []
    assert [(each["name"], each["state"]) for each in made["members"]] == [
        ("infra0", "new"),
        ("infra1", "new"),
        ("infra2", "new"),
    ]
    assert {each["initialCluster"] for each in made["members"]} == {
        "infra0=https://10.0.0.6:2380,infra1=https://10.0.0.7:2380,infra2=https://10.0.0.8:2380"
    }
    assert made["cas"] == [made["ca"]]
    assert [(each["after"], each["required"], each["afterRan"]) for each in made["hosts"]] == [(None, None, False)] * 3


def test_a_later_change_says_what_came_before() -> None:
    made = second().to_json_data()
    assert (made["change"], made["number"], made["after"]) == ("5-configure", 5, "4-renew")
    assert [each["name"] for each in made["hosts"]] == ["infra1"]
    assert [each["name"] for each in made["members"]] == ["infra0", "infra1", "infra2"]
    assert [each["state"] for each in made["membersBefore"]] == ["new", "existing", "new"]
    assert made["members"][1]["initialCluster"].count("=") == 2
    assert made["hosts"][0]["after"] == "4-renew"
    assert made["hosts"][0]["required"] == "3-add"
    assert made["hosts"][0]["afterRan"] is True
    assert made["differences"] == [{"field": "etcd.extraArgs.snapshot-count", "old": "10000", "new": "5000"}]


def test_the_record_of_the_largest_cluster_can_be_read() -> None:
    """It lists the members before and after the change, and with each the names and addresses of all."""
    hosts = [
        {
            "name": f"{number:04}".ljust(MAX_NAME_LENGTH, "x"),
            "address": f"fd00:1111:2222:3333:4444:5555:6666:1{number:03}",
        }
        for number in range(MAX_HOSTS)
    ]
    first_start = build_new_cluster_bootstrap(records.make_record_cluster(hosts=hosts))
    assert 2 * MAX_HOSTS * len(first_start.initial_cluster) < files.MAX_RECORD_BYTES / 2


def test_a_record_of_the_first_version_is_read() -> None:
    made = ChangeRecord.model_validate_json(OLD.read_bytes())
    assert (made.operation, made.number, made.after, made.members) == ("create", 1, None, ())
    assert [(each.name, each.client_url) for each in made.member_endpoints] == [
        (f"infra{n}", f"https://10.0.0.{6 + n}:2379") for n in range(3)
    ]
    old = json.loads(OLD.read_bytes())
    assert {**made.to_json_data(), **old}.keys() == made.to_json_data().keys()
