"""Tests that earlier releases refuse a store in which this one has built a change, and report it as newer."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from bundlegen.store import formats
from tests.older import OldRelease
from tests.support.cli import run_bundlegen

SPEC = """\
name: c
kubernetesVersion: v1.35.9
profile: cis
pki: {encryptionAlgorithm: ECDSA-P256}
hosts: [{name: a, address: 10.0.0.6}]
"""


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> OldRelease:
    return OldRelease(tmp_path_factory.mktemp("release"))


def test_store_with_a_later_change_is_newer_to_the_release_and_to_this_one(release: OldRelease, tmp_path: Path) -> None:
    (tmp_path / "c.yaml").write_text(SPEC)
    run_bundlegen(tmp_path, "build", "c.yaml")
    commands = (["build", "c.yaml"], ["renew", "c.yaml"], ["withdraw", "c.yaml"], ["status"])
    for result in release.run_all([(tmp_path, command) for command in commands]):
        assert (result.returncode, "newer bundlegen" in result.stderr) == (4, True), result.stderr

    history = tmp_path / "pki/c/changes.jsonl"
    header, change = map(json.loads, history.read_text().splitlines())
    change["spec"]["etcd"]["futureField"] = "x"
    history.write_text(f"{json.dumps(header)}\n{json.dumps(change | {'format': formats.HISTORY_FORMAT + 1})}\n")
    status = run_bundlegen(tmp_path, "status", expect=4)
    assert ("newer bundlegen" in status.stdout, "damaged" in status.stdout) == (True, False)


@pytest.mark.parametrize(("version", "verdict"), [("9.0.0", "newer bundlegen"), ("0.4.0", "not a valid change record")])
def test_record_with_an_unknown_field_is_newer_if_its_version_is(tmp_path: Path, version: str, verdict: str) -> None:
    (tmp_path / "change.json").write_text(json.dumps({"futureField": 1, "versions": {"bundlegen": version}}))
    assert verdict in run_bundlegen(tmp_path, "reconcile", "change.json", "receipts", expect=6).stderr
