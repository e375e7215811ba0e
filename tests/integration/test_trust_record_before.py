"""What a record says of the change before: it is made again from that."""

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


def another(folder: Path, spec: dict[str, Any]) -> Path:
    """The next change of the cluster, built; where it is."""
    (folder / "cluster.yaml").write_text(yaml.safe_dump(spec), encoding="utf-8")
    return build_change(folder / "cluster.yaml", Request(), BuildSettings(folder / "out", folder / "pki")).directory


def test_what_is_said_of_the_change_before_is_made_again_where_that_is(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    before = another(tmp_path, SPEC)
    after = another(tmp_path, SPEC | {"manifest": "rendered"})
    assert (before.name, after.name) == ("create", "2-configure")
    assert main(["verify", str(after)]) == 0
    assert capsys.readouterr().err == ""
    alone = Path(shutil.copytree(after, tmp_path / "alone" / after.name))
    assert main(["verify", str(alone)]) == 0
    found = read_record_json(after)
    for what in ("changes", "restarts", "files"):
        lying = json.loads(json.dumps(found))
        lying["comparedWith"]["hosts"][0][what] = []
        write_record_json(after, lying)
        assert [each for each in fatal_messages(after) if "comparedWith" in each]
    write_record_json(after, found | {"comparedWith": found["comparedWith"] | {"change": "1-adopt"}})
    assert [each for each in fatal_messages(after) if "comparedWith.change should be 'create', not '1-adopt'" in each]


def test_hosts_that_an_earlier_change_left_alone_are_compared_with_theirs(tmp_path: Path) -> None:
    """The second change is of one host, the third of all: two of them had their bundle in the first."""
    another(tmp_path, SPEC)
    hosts = [dict(host) for host in SPEC["hosts"]]
    hosts[1]["extraSANs"] = ["etcd1.example.net"]
    second = another(tmp_path, SPEC | {"hosts": hosts})
    third = another(tmp_path, SPEC | {"hosts": hosts, "etcd": {"extraArgs": {"snapshot-count": "5000"}}})
    assert [host["name"] for host in read_record_json(second)["hosts"]] == ["infra1"]
    assert [each["after"] for each in read_record_json(third)["hosts"]] == ["create", "2-configure", "create"]
    told = read_record_json(third)["comparedWith"]
    assert (told["change"], told["hostsGone"], told["hostsAdded"]) == ("2-configure", [], [])
    assert [host["restarts"] for host in told["hosts"]] == [["etcd"]] * 3
    assert fatal_messages(second) == fatal_messages(third) == []
