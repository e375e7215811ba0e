"""What the record of each operation says: which commands, which restarts, which risk. The words are in operations/."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from bundlegen.record import blocks, document
from bundlegen.record.schema import ChangeRecord
from tests.support import records
from tests.support.records import make_story, render_record_documents


def commands(made: dict[str, Any]) -> list[blocks.CommandBlock]:
    return list(document.build_document(ChangeRecord.model_validate(made), make_story(made)).commands())


def runs(made: dict[str, Any]) -> list[blocks.CommandBlock]:
    """The commands that run a bundle, with what each says."""
    return [each for each in commands(made) if re.fullmatch(r"sh infra\d\.run", each.text)]


@pytest.mark.parametrize("count", [1, 3, 5, 7])
def test_what_each_host_says_depends_on_its_place(count: int) -> None:
    found = runs(records.make_record_data(records.make_record_cluster(count)))
    assert [each.text for each in found] == [f"sh infra{index}.run" for index in range(count)]
    levels = [each.expected_output[4] for each in found]
    assert levels[-1] == "The cluster prod-etcd is healthy: all members answer."
    need = count // 2 + 1
    assert [level.startswith(f"{n} of {count} members run so far") for n, level in enumerate(levels, 1)] == [
        n < need and n < count for n in range(1, count + 1)
    ]


def test_a_later_change_is_told_for_the_hosts_that_take_part() -> None:
    made = records.make_configure_record(5, hosts=(1, 4))
    assert [each.text for each in runs(made)] == ["sh infra1.run", "sh infra4.run"]
    text = render_record_documents(made)["CHANGE.md"].decode()
    assert "| infra1 | create | create |" in text
    assert "infra0.run" not in text
    assert text.index("→ 5000") < text.index("## What changes") < text.index("## Checks beforehand")


@pytest.mark.parametrize(
    "made", [records.make_configure_record(), records.make_upgrade_record(), records.make_renew_record()]
)
def test_the_way_back_goes_to_the_change_before(made: dict[str, Any]) -> None:
    """The copy on a host is that of what is installed there: it is told which change to go back to."""
    assert [each.text for each in commands(made) if "rollback" in each.text] == [
        *(f"sh infra{number}.run -- rollback" for number in (2, 1, 0)),
        "bash /var/lib/bundlegen/prod-etcd/bundle/install.sh rollback --to create --yes",
    ]


@pytest.mark.parametrize(
    ("count", "effect", "risk", "away"),
    [
        (3, "pod", "Medium", False),
        (3, "kubelet", "Low", False),
        (3, "none", "Low", False),
        (2, "etcd", "High", True),
        (1, "pod", "High", True),
    ],
)
def test_what_restarts_decides_the_risk(count: int, effect: Any, risk: str, away: bool) -> None:
    story = make_story(records.make_configure_record(count, effect=effect))
    assert story.risk.split(":")[0] == risk
    assert story.downtime.startswith("None") != away
    assert ("etcd restarts" in story.restarts) == (effect in ("pod", "etcd"))


def test_a_receipt_that_the_store_lacks_is_named() -> None:
    known, unknown = (
        render_record_documents(records.make_configure_record(ran=ran))["CHANGE.md"].decode()
        for ran in (("infra0", "infra1", "infra2"), ())
    )
    assert ("No receipt says" in known, "No receipt says" in unknown) == (False, True)


@pytest.mark.parametrize("expired", [False, True])
def test_a_renewal_waits_for_others_only_if_certificates_have_expired(expired: bool) -> None:
    made = records.make_renew_record(5, until="2026-11-21T20:00:00Z" if expired else "2026-12-24T20:00:00Z")
    story = make_story(made)
    assert story.restarts.startswith("None")
    assert story.downtime.startswith("None") != expired
    assert {each.expected_output[4] == "…" for each in runs(made)} == {expired}
    text = render_record_documents(made)["CHANGE.md"].decode()
    assert "scp -p /etc/kubernetes/pki/apiserver-etcd-client.key /etc/kubernetes/pki/apiserver-etcd-client.crt " in text


@pytest.mark.parametrize("hosts", [(1,), (1, 0, 2)])
def test_other_bundles_are_told_of_only_if_there_are_any(hosts: tuple[int, ...]) -> None:
    text = json.dumps(records.make_configure_record(hosts=hosts)).replace('"configure"', '"replace"')
    assert ("others" in make_story(json.loads(text)).order) == (len(hosts) > 1)
