"""Verification of what a change record says about the previous change, with nothing but the change itself."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.diff.baseline import Baseline
from bundlegen.plan.operations import registry
from bundlegen.procedure.registry import add_procedure
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.record import render
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.model import Cluster
from bundlegen.verify.reconstruct import reconstruct_bundle_plan
from tests.support.builds import run_cli_in_process as run
from tests.support.builds import write_spec
from tests.support.bundle_verification import PLAIN_SPEC, SPEC, rewrite_checksums
from tests.support.frozen import FROZEN_RELEASES, thaw_site
from tests.support.record_files import read_record_json

EDITS = {"backup": False, "etcd": {"extraArgs": {"log-level": "warn"}}}


def build(directory: Path, spec: dict[str, Any], *words: str) -> None:
    write_spec(directory, spec)
    result = run(directory, *(words or ["build"]))
    assert result.returncode == 0, result.stderr


def verify_alone(change: Path) -> int:
    """Verify a change where there is no store."""
    return run(change.parent, "verify", change.name, "--full").returncode


@pytest.fixture(scope="module")
def built_change(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a change that ends the snapshots, restarts etcd, starts sealing and deletes the CA key."""
    directory = tmp_path_factory.mktemp("comparison")
    build(directory, PLAIN_SPEC)
    build(directory, SPEC | EDITS)
    return directory / "out/prod/2-configure"


def hide_restart_in_recorded_files(data: dict[str, Any]) -> None:
    for previous, host in zip(data["previous"]["hosts"], data["hosts"], strict=True):
        previous["files"] = {
            file["path"]: file["sha256"] for file in host["files"] if file["path"] in previous["files"]
        }


def hide_restart_but_show_another_file(data: dict[str, Any]) -> None:
    hide_restart_in_recorded_files(data)
    for previous in data["previous"]["hosts"]:
        previous["files"][layout.GUARD_COMMAND] = "0" * 64


def hide_edits_in_both_specs(data: dict[str, Any]) -> None:
    data["identity"]["spec"] = data["previous"]["identity"]["spec"]


FORGED_STATEMENTS: dict[str, Callable[[dict[str, Any]], object]] = {
    "nothing": lambda _: None,
    "edits": lambda data: data.update(differences=data["differences"][:1]),
    "restarts": lambda data: [host.update(restarts=[], files=[]) for host in data["comparedWith"]["hosts"]],
    "order of hosts": lambda data: [hosts.reverse() for hosts in (data["hosts"], data["comparedWith"]["hosts"])],
    "comparison": lambda data: data.update(comparedWith=None),
    "previous name": lambda data: data.update(after="1-adopt"),
    "previous image": lambda data: data.update(etcdImageBefore="other"),
    "CA key": lambda data: data.update(caKeyLeaves=""),
    "earlier secrets": lambda data: data.update(earlierSecrets=None),
    "control planes": lambda data: data.update(controlPlanes=[{"name": "cp", "address": "10.0.0.1"}]),
    "no previous change": lambda data: data.update(previous=None, after=None, differences=[], caKeyLeaves=""),
}
FORGED_EVIDENCE: dict[str, Callable[[dict[str, Any]], object]] = {
    "previous specification": lambda data: data["previous"]["identity"].update(spec=data["identity"]["spec"]),
    "new specification": hide_edits_in_both_specs,
    "recorded files": hide_restart_in_recorded_files,
    "all but one recorded file": hide_restart_but_show_another_file,
    "certificates": lambda data: data["previous"]["hosts"][0].update(
        certificates=data["previous"]["hosts"][1]["certificates"]
    ),
    "CA": lambda data: data["previous"].update(cas=[*data["previous"]["hosts"][0]["certificates"].values()][:1]),
}


@pytest.mark.parametrize("case", FORGED_STATEMENTS | FORGED_EVIDENCE)
def test_first_page_that_was_rendered_from_a_forged_record_fails(built_change: Path, tmp_path: Path, case: str) -> None:
    change = shutil.copytree(built_change, tmp_path / "change")
    data = read_record_json(change)
    (FORGED_STATEMENTS | FORGED_EVIDENCE)[case](data)
    record = ChangeRecord.model_validate(data)
    if case in FORGED_EVIDENCE:
        assert record.previous
        assert record.identity
        bundles = [reconstruct_bundle_plan(read_bundle(change / host.bundle)) for host in record.hosts]
        fields = Baseline(record.previous).derive_fields(record, Cluster.model_validate(record.identity.spec), bundles)
        record = record.model_copy(update=fields)
    record = add_procedure(record)
    narrative = registry.get_operation(record.operation).render_narrative(record)
    (change / layout.RECORD_ANNEX).unlink(missing_ok=True)
    for name, content in render.render_record_files(record, narrative).items():
        (change / name).write_bytes(content)
    rewrite_checksums(change, built_change.parents[2] / "pki/prod")
    for command in ("verify", "inspect", "audit"):
        assert run(tmp_path, command, "change").returncode == (0 if case == "nothing" else 6)


def test_every_change_in_the_life_of_a_cluster_passes_on_its_own(tmp_path: Path) -> None:
    hosts = [dict(host) for host in SPEC["hosts"]]
    spec = SPEC | {"hosts": hosts}
    build(tmp_path, spec)
    hosts[1]["extraSANs"] = ["etcd1.example.net"]
    build(tmp_path, spec)
    build(tmp_path, spec, "renew", "cluster.yaml", "infra0")
    hosts.append({"name": "infra3", "address": "10.0.0.9"})
    build(tmp_path, spec)
    del hosts[0]
    build(tmp_path, spec)
    spec["controlPlane"] = {"hosts": [{"name": "cp0", "address": "10.0.1.1"}]}
    build(tmp_path, spec)
    for words in (("replace", "cluster.yaml", "infra2"), *[("rotate-ca", "cluster.yaml")] * 2, ("renew",)):
        build(tmp_path, spec, *words)
    changes = [path.parent for path in (tmp_path / "out/prod").glob("*/change.json")]
    assert {path.name: verify_alone(path) for path in changes} == {path.name: 0 for path in changes}
    assert len(changes) == 10
    assert [host["after"] for host in read_record_json(tmp_path / "out/prod/3-renew")["hosts"]] == ["create"]


def test_first_change_after_the_previous_release_passes_on_its_own(tmp_path: Path) -> None:
    site = thaw_site(FROZEN_RELEASES[-1], "plain", tmp_path)
    assert run(site, "renew", "--new").returncode == 0
    assert verify_alone(max((site / "out/prod").glob("*-renew"))) == 0


def read_first_page(change: Path) -> dict[str, str]:
    title, summary, *lines = (change / "change.txt").read_text().splitlines()
    return {"title": title, "summary": summary} | dict(line.partition(": ")[::2] for line in lines)


def test_risk_names_each_effect_that_no_rollback_undoes(built_change: Path) -> None:
    risk = read_first_page(built_change)["Risk"]
    assert risk.startswith("Medium: etcd restarts")
    assert "infra0 deletes its copy of the CA key for good. The scheduled snapshots end," in risk


def test_change_that_restarts_nothing_is_not_able_to_stop_anything(tmp_path: Path) -> None:
    spec = SPEC | {"controlPlane": {"hosts": [{"name": "cp0", "address": "10.0.1.1"}]}}
    build(tmp_path, spec)
    build(tmp_path, spec, "renew")
    build(tmp_path, spec | {"backup": {"keep": 3}})
    renewal, configuration = (read_first_page(tmp_path / "out/prod" / name) for name in ("2-renew", "3-configure"))
    assert "on 4 of 4 hosts" in renewal["summary"]
    assert renewal["Able to"] == "Members: place certificates. Control planes: place certificates."
    assert renewal["Risk"] == configuration["Risk"] == "Low: nothing restarts."
    assert "stop" not in configuration["Able to"]
    assert "stop kubelet, stop etcd" in configuration["If a host fails"]
