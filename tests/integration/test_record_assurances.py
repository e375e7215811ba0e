"""The records of random sites and changes, in which no assurance may contradict a step.

The rules read the rendered text and the commands, and not the fields from which the record derives its assurances.
"""

from __future__ import annotations

import json
import random
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from bundlegen.record.procedure import Step
from bundlegen.record.schema import ChangeRecord
from tests.support.parametrization import LONG
from tests.support.site_choices import CHOICES, SiteChoices
from tests.support.sites import OUTPUT, Site


class Rule(NamedTuple):
    """An assurance, as a pattern for the record's text, and the test for a procedure that contradicts it."""

    assurance: str
    is_contradicted: Callable[[ChangeRecord], bool]


def describe(step: Step) -> str:
    return "\n".join((step.description, step.note, *(action.command or "" for action in step.actions)))


def has_step(pattern: str, *parts: str) -> Callable[[ChangeRecord], bool]:
    """Return a test for a step that matches ``pattern``, by default among those that carry out the change."""
    return lambda record: any(
        re.search(pattern, describe(step), re.MULTILINE)
        for part in parts or ("steps",)
        for step in getattr(record.procedure, part)
    )


def restarts_only_member(record: ChangeRecord) -> bool:
    hosts = record.compared_with.hosts if record.compared_with else ()
    return len(record.members) == len(record.members_before) == 1 and any(
        "etcd" in host.restarts for host in hosts if host.name == record.members[0].name
    )


copies_client_key = has_step(r"apiserver-etcd-client\.(key|\*)|connect the API servers", "steps", "rollback")
restarts_api_server = has_step(r"-- (link|apply-config)|install\.sh link|Restart the API|Point the API|Start the API")
RULES = {
    "shared key": Rule(
        r"No two hosts share a private key|apiserver-etcd-client\.key.*(never leaves|no step)", copies_client_key
    ),
    "key on the first page": Rule(r"^\| Private keys \|(?!.*copies)", copies_client_key),
    "key from the workstation": Rule(
        "never leaves the host", lambda record: all(host.key_reuse == "workstation" for host in record.hosts)
    ),
    "harmless preparation": Rule("do not interrupt the cluster", has_step("stop --local", "preparation")),
    "no stop": Rule(r"No member stops\.", has_step("stop --local|-- stop")),
    "no restart": Rule(r"^\| Downtime \|.*\n(?!\| Restarts )|^\| Risk \| Low: nothing restarts", restarts_api_server),
    "no restart of API servers": Rule("API servers (do not need to be restarted|keep working)", restarts_api_server),
    "no start": Rule(
        r"without starting any service|^\| Restarts \|(?!.*Kubernetes starts)", has_step("kubeadm init|bundlegen-join")
    ),
    "only the link": Rule("Only the link to etcd changes", has_step("bundlegen-join|apply-config|restart containerd")),
    "no downtime": Rule(r"^\| Downtime \| None", has_step("--accept-downtime|Stop ALL")),
    "no downtime of the API": Rule(
        r"^\| Downtime \| None", lambda record: len(record.control_planes) == 1 and restarts_api_server(record)
    ),
    "only member": Rule(r"^\| Downtime \| None|^\| Risk \| (Low|Medium)", restarts_only_member),
    "verified bundles": Rule(
        r"verify it before they run any part of a\s+bundle\.", has_step(r"^sh \S+\.run", "steps", "rollback")
    ),
    "copied files stay": Rule(
        "Control planes keep any",
        lambda record: not has_step("ssh ")(record) or has_step("put back the previous", "rollback")(record),
    ),
    "one installer": Rule("is identical in every bundle", lambda record: bool(record.control_plane_hosts)),
    "confirmation": Rule(
        "you must confirm it on each host", lambda record: not has_step("--control-planes-ready")(record)
    ),
    "guarded second round": Rule("until every host has completed", lambda record: record.ca_round == "1"),
}


def edit_site(site: Site, action: str, number: int) -> list[tuple[str, ...]]:
    """Make the edits for a kind of change, and return the commands that build it, or none if it does not apply."""
    spec = site.spec
    match action:
        case "renew":
            return [("renew", "--new")]
        case "rotate":
            return [("rotate-ca", "--new", *site.prepare_new_ca()), ("rotate-ca", "--new")]
        case "rotate now":
            return [("rotate-ca", "--new", "--now", *site.prepare_new_ca())]
        case "restore":
            return [("restore", "--new", "--snapshot", f"sha256:{'5c' * 32}")]
        case "replace" if len(spec["hosts"]) > 1:
            site.enroll(spec["hosts"][-1]["name"])
            return [("replace", spec["hosts"][-1]["name"], "--new")]
        case "configure":
            spec["etcd"] = {"extraArgs": {"heartbeat-interval": str(101 + number)}}
        case "upgrade":
            site.set_version(f"v1.34.{4 + number}")
        case "add":
            spec["hosts"].append({"name": f"new{number}", "address": f"10.0.1.{number + 1}"})
            site.enroll(f"new{number}")
        case "remove" if len(spec["hosts"]) > 1:
            del spec["hosts"][0]
        case "add control plane" if "controlPlane" in spec:
            spec["controlPlane"]["endpoint"] = "10.0.0.20:6443"
            spec["controlPlane"]["hosts"].append({"name": f"cp{number + 1}", "address": f"10.0.2.{number + 1}"})
            site.enroll(f"cp{number + 1}")
        case "drop trust" if "trust" in spec:
            del spec["trust"]
        case "switch to host keys" if site.choices.keys == "workstation" and "keys" not in spec["pki"]:
            spec["pki"]["keys"] = "host"
        case _:
            return []
    return [("build",)]


ACTIONS = (
    *("renew", "rotate", "rotate now", "restore", "replace", "configure", "upgrade", "add", "remove"),
    *("add control plane", "drop trust"),
)


def build_random_records(directory: Path, seed: int) -> Iterator[Path]:
    """Yield the directory of each change of a random site."""
    generator = random.Random(seed)
    choices = {name: generator.choice(values) for name, values in CHOICES.items()}
    # These two choices cost the most time, so only some sites have them.
    if generator.random() < 0.8:
        choices |= {"software": "packages", "ca": "generated"}
    site = Site(directory, SiteChoices(**choices))
    imports_receipts = generator.random() < 0.5
    commands = [(generator.choice(("build", "build", "restore")), *site.prepare_new_ca())]
    site.enroll()
    for number, action in enumerate((*generator.sample(ACTIONS, 5), "switch to host keys", "")):
        for command in commands:
            name = site.run(*command)["change"]["change"]
            yield directory / OUTPUT / "prod" / name
            if imports_receipts and action:
                site.install(name)
        commands = edit_site(site, action, number)


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 68), marks=LONG)], ids=["few", "many"])
def test_no_assurance_contradicts_a_step_of_the_same_record(tmp_path: Path, seeds: range) -> None:
    contradictions, tested = [], set()
    for seed in seeds:
        for change in build_random_records(tmp_path / str(seed), seed):
            record = ChangeRecord.model_validate(json.loads((change / "change.json").read_text()))
            text = "\n".join(path.read_text() for path in change.glob("CHANGE*.md"))
            for name, rule in RULES.items():
                if rule.is_contradicted(record):
                    tested.add(name)
                    if re.search(rule.assurance, text, re.MULTILINE):
                        contradictions.append(f"{name}: seed {seed}, {change.name}")
    assert not contradictions, "\n".join(sorted(contradictions))
    assert tested == set(RULES), "the seeds no longer reach a step for each rule"
