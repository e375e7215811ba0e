"""Verification of a change record's comparison with the previous change."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from bundlegen.change.build import build_change
from bundlegen.change.settings import BuildSettings
from bundlegen.cli import main
from bundlegen.store.entries import Request
from tests.support.bundle_verification import SPEC, fatal_messages
from tests.support.record_files import read_record_json, write_record_json


def build_next_change(directory: Path, spec: dict[str, Any]) -> Path:
    """Build the cluster's next change from ``spec`` and return its directory."""
    (directory / "cluster.yaml").write_text(yaml.safe_dump(spec), encoding="utf-8")
    return build_change(
        directory / "cluster.yaml", Request(), BuildSettings(directory / "out", directory / "pki")
    ).directory


def test_comparison_is_verified_when_the_previous_change_is_present(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    previous = build_next_change(tmp_path, SPEC)
    current = build_next_change(tmp_path, SPEC | {"manifest": "rendered"})
    assert (previous.name, current.name) == ("create", "2-configure")
    assert main(["verify", str(current)]) == 0
    assert capsys.readouterr().err == ""
    alone = Path(shutil.copytree(current, tmp_path / "alone" / current.name))
    assert main(["verify", str(alone)]) == 0
    record = read_record_json(current)
    for field in ("changes", "restarts", "files"):
        tampered = json.loads(json.dumps(record))
        tampered["comparedWith"]["hosts"][0][field] = []
        write_record_json(current, tampered)
        assert [message for message in fatal_messages(current) if "comparedWith" in message]
    write_record_json(current, record | {"comparedWith": record["comparedWith"] | {"change": "1-adopt"}})
    assert [
        message
        for message in fatal_messages(current)
        if "comparedWith.change should be 'create', not '1-adopt'" in message
    ]


def test_each_host_is_compared_with_its_own_latest_bundle(tmp_path: Path) -> None:
    """The second change affects only infra1, so the third is compared with the first for the other two hosts."""
    build_next_change(tmp_path, SPEC)
    hosts = [dict(host) for host in SPEC["hosts"]]
    hosts[1]["extraSANs"] = ["etcd1.example.net"]
    second = build_next_change(tmp_path, SPEC | {"hosts": hosts})
    third = build_next_change(tmp_path, SPEC | {"hosts": hosts, "etcd": {"extraArgs": {"snapshot-count": "5000"}}})
    assert [host["name"] for host in read_record_json(second)["hosts"]] == ["infra1"]
    assert [host["after"] for host in read_record_json(third)["hosts"]] == ["create", "2-configure", "create"]
    comparison = read_record_json(third)["comparedWith"]
    assert (comparison["change"], comparison["hostsGone"], comparison["hostsAdded"]) == ("2-configure", [], [])
    assert [host["restarts"] for host in comparison["hosts"]] == [["etcd"]] * 3
    assert fatal_messages(second) == fatal_messages(third) == []
