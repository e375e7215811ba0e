"""change.json: made as its model, and read again, also as version 0.1 wrote it."""

from __future__ import annotations

import json
from pathlib import Path

from bundlegen.addresses import MAX_NAME
from bundlegen.bundle.facts import Position
from bundlegen.bundle.member import FirstStart, start_of_new_cluster
from bundlegen.record import make, reading
from bundlegen.record.comparison import Edit
from bundlegen.record.schema import Change
from bundlegen.spec.model import MAX_HOSTS
from tests.support import records

OLD = Path(__file__).parents[1] / "fixtures" / "change-0.1.json"


def second() -> Change:
    """A change of the second host of three, which joined later than the others."""
    before = records.cluster(etcd={"extraArgs": {"snapshot-count": "10000"}})
    made = records.change(
        records.cluster(),
        position=Position("5-configure", 5, "configure", "4-renew", "3-add"),
        after="4-renew",
        before=before,
        first_starts={"infra1": FirstStart("infra0=https://10.0.0.6:2380,infra1=https://10.0.0.7:2380", "existing")},
        ran=("infra1",),
        differences=(Edit(field="etcd.extraArgs.snapshot-count", old="10000", new="5000"),),
        hosts=("infra1",),
    )
    return Change.model_validate(made)


def test_what_is_written_is_what_is_read() -> None:
    for made in (second(), Change.model_validate(records.change(records.cluster()))):
        assert Change.model_validate_json(make.dump(made)) == made
        assert make.dump(Change.model_validate_json(make.dump(made))) == make.dump(made)


def test_the_first_change_has_nothing_before_it() -> None:
    made = records.change(records.cluster())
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
    made = second().data()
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
        {"name": f"{number:04}".ljust(MAX_NAME, "x"), "address": f"fd00:1111:2222:3333:4444:5555:6666:1{number:03}"}
        for number in range(MAX_HOSTS)
    ]
    first_start = start_of_new_cluster(records.cluster(hosts=hosts))
    assert 2 * MAX_HOSTS * len(first_start.initial_cluster) < reading.LARGEST_RECORD / 2


def test_a_record_of_the_first_version_is_read() -> None:
    made = Change.model_validate_json(OLD.read_bytes())
    assert (made.operation, made.number, made.after, made.members) == ("create", 1, None, ())
    assert [(each.name, each.client_url) for each in made.addresses] == [
        (f"infra{n}", f"https://10.0.0.{6 + n}:2379") for n in range(3)
    ]
    old = json.loads(OLD.read_bytes())
    assert {**made.data(), **old}.keys() == made.data().keys()
