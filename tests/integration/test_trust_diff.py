"""diff of what was built; what each field changes is in tests/unit."""

from __future__ import annotations

import copy
import json
import shutil
import time
from pathlib import Path
from typing import Any

import pytest

from bundlegen.diff import bundles, compare
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.errors import UsageError
from bundlegen.record.comparison import ComparedHost
from bundlegen.verify import check_bundle, reader
from tests.support.builds import call_main
from tests.support.bundle_verification import SPEC, build_first_change

MOMENT = str(int(time.time()))


def built(folder: Path, spec: dict[str, Any], name: str, **options: Any) -> Path:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SOURCE_DATE_EPOCH", MOMENT)
        return build_first_change(folder, spec, name, **options).directory


@pytest.fixture(scope="module")
def before(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("diff")
    built(folder, SPEC, "old")
    return folder


@pytest.fixture
def work(before: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(before, tmp_path / "work"))


def changed(field: str, value: Any) -> dict[str, Any]:
    """The specification with the field, such as ``hosts.0.address``, set to ``value``; None takes it away."""
    spec: dict[str, Any] = copy.deepcopy(SPEC)
    *path, last = field.split(".")
    place: Any = spec
    for step in path:
        place = place[int(step)] if isinstance(place, list) else place.setdefault(step, {})
    if value is None:
        del place[int(last)]
    elif isinstance(place, list) and int(last) == len(place):
        place.append(value)
    else:
        place[last] = value
    return spec


def test_a_plan_is_compared_like_the_bundle_it_becomes(work: Path) -> None:
    """What the store knows of an earlier change is enough to say what another one changes."""
    old = work / "old/prod/create"
    new = built(work, changed("etcd.extraArgs", {"snapshot-count": "5000"}), "new")
    for name in ("infra0.run", "infra2.run"):
        made = reader.read_bundle(old / name)
        plan = check_bundle.check_bundle_contents(made).plan
        assert plan
        planned = PlannedBundle(plan)
        assert bundles.diff_bundles(planned, reader.read_bundle(new / name)) == bundles.diff_bundles(
            made, reader.read_bundle(new / name)
        )
        assert bundles.diff_bundles(planned, planned) == ComparedHost(
            name=made.owner, changes=(), restarts=(), files=()
        )


def test_nothing_changes(work: Path, capsys: pytest.CaptureFixture[str]) -> None:
    again = built(work, SPEC, "new")
    for old, new in ((work / "old/prod/create", again), (work / "old/prod/create/infra1.run", again / "infra1.run")):
        assert call_main(["diff", str(old), str(new), "--json"]) == 0
        assert json.loads(capsys.readouterr().out)["changed"] is False


def test_sealing_is_all_that_changes(work: Path) -> None:
    found = compare.compare_paths(work / "old/prod/create", built(work, SPEC, "new", seal=True))
    assert {(each.what, each.new) for host in found.hosts for each in host.changes} == {("keys sealed", "yes")}
    assert {host.restarts for host in found.hosts} == {()}


def test_for_machines(work: Path, capsys: pytest.CaptureFixture[str]) -> None:
    new = built(work, changed("hosts.0.machineID", "0" * 31 + "1"), "new")
    assert call_main(["diff", str(work / "old/prod/create"), str(new), "--json"]) == 1
    found = json.loads(capsys.readouterr().out)
    assert found["changed"] is True
    assert found["hosts"][0] == {
        "name": "infra0",
        "changes": [{"what": "machine-id", "old": "", "new": "0" * 31 + "1"}],
        "restarts": [],
        "files": [],
    }
    assert found["hosts"][1]["changes"] == []


def test_no_secret_is_shown(work: Path) -> None:
    new = built(work, changed("pki.encryptionAlgorithm", "ECDSA-P384"), "new")
    text = str(compare.diff_to_json(compare.compare_paths(work / "old/prod/create", new)))
    for key in (work / "pki").rglob("*.key"):
        middle = key.read_text().splitlines()[1]
        assert middle not in text


def test_one_of_each(work: Path) -> None:
    with pytest.raises(UsageError, match="cannot compare a bundle with a directory"):
        compare.compare_paths(work / "old/prod/create", work / "old/prod/create/infra0.run")
