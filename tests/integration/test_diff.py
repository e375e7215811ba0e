"""``bundlegen diff`` on built changes and bundles. The unit tests cover the effect of each field."""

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
from bundlegen.reader import bundle_file
from bundlegen.record.comparison import ComparedHost
from bundlegen.verify import check_bundle
from tests.support.builds import call_main
from tests.support.bundle_verification import PLAIN_SPEC, build_first_change

BUILD_TIME = str(int(time.time()))


def build_at_fixed_time(directory: Path, spec: dict[str, Any], name: str, **options: Any) -> Path:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SOURCE_DATE_EPOCH", BUILD_TIME)
        return build_first_change(directory, spec, name, **options).directory


@pytest.fixture(scope="module")
def baseline(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("diff")
    build_at_fixed_time(directory, PLAIN_SPEC, "old")
    return directory


@pytest.fixture
def workdir(baseline: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(baseline, tmp_path / "work"))


def make_spec_with(field: str, value: Any) -> dict[str, Any]:
    """Return PLAIN_SPEC with a dotted field such as ``hosts.0.address`` set to ``value``. None deletes a list item."""
    spec: dict[str, Any] = copy.deepcopy(PLAIN_SPEC)
    *path, last = field.split(".")
    parent: Any = spec
    for step in path:
        parent = parent[int(step)] if isinstance(parent, list) else parent.setdefault(step, {})
    if value is None:
        del parent[int(last)]
    elif isinstance(parent, list) and int(last) == len(parent):
        parent.append(value)
    else:
        parent[last] = value
    return spec


def test_planned_bundle_gives_the_same_diff_as_the_built_bundle(workdir: Path) -> None:
    """This lets bundlegen compare with an earlier change from the store alone, without its bundles."""
    old = workdir / "old/prod/create"
    new = build_at_fixed_time(workdir, make_spec_with("etcd.extraArgs", {"snapshot-count": "5000"}), "new")
    for name in ("infra0.run", "infra2.run"):
        old_bundle = bundle_file.read_bundle(old / name)
        plan = check_bundle.check_bundle_contents(old_bundle).plan
        assert plan
        planned = PlannedBundle(plan)
        assert bundles.diff_bundles(planned, bundle_file.read_bundle(new / name)) == bundles.diff_bundles(
            old_bundle, bundle_file.read_bundle(new / name)
        )
        assert bundles.diff_bundles(planned, planned) == ComparedHost(
            name=old_bundle.owner, changes=(), restarts=(), files=()
        )


def test_identical_builds_have_no_differences(workdir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    rebuilt = build_at_fixed_time(workdir, PLAIN_SPEC, "new")
    for old, new in (
        (workdir / "old/prod/create", rebuilt),
        (workdir / "old/prod/create/infra1.run", rebuilt / "infra1.run"),
    ):
        assert call_main(["diff", str(old), str(new), "--json"]) == 0
        assert json.loads(capsys.readouterr().out)["changed"] is False


def test_sealing_is_the_only_difference_and_restarts_nothing(workdir: Path) -> None:
    new = build_at_fixed_time(workdir, PLAIN_SPEC, "new", seal=True)
    old_bundles, new_bundles = (
        [*map(bundle_file.read_bundle, path.glob("*.run"))] for path in (workdir / "old/prod/create", new)
    )
    result = compare.compare_bundles(old_bundles, new_bundles, is_complete=False)
    assert {(difference.what, difference.new) for host in result.hosts for difference in host.changes} == {
        ("keys sealed", "yes")
    }
    assert {host.restarts for host in result.hosts} == {()}


def test_json_output_lists_differences_per_host(workdir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    new = build_at_fixed_time(workdir, make_spec_with("hosts.0.machineID", "0" * 31 + "1"), "new")
    assert call_main(["diff", str(workdir / "old/prod/create"), str(new), "--json"]) == 1
    result = json.loads(capsys.readouterr().out)
    assert result["changed"] is True
    assert result["hosts"][0] == {
        "name": "infra0",
        "changes": [{"what": "machine-id", "old": "", "new": "0" * 31 + "1"}],
        "restarts": [],
        "files": [],
    }
    assert result["hosts"][1]["changes"] == []


def test_output_contains_no_private_key(workdir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    new = build_at_fixed_time(workdir, make_spec_with("pki.encryptionAlgorithm", "ECDSA-P384"), "new")
    assert call_main(["diff", str(workdir / "old/prod/create"), str(new), "--json"]) == 1
    text = capsys.readouterr().out
    for key in (workdir / "pki").rglob("*.key"):
        key_line = key.read_text().splitlines()[1]
        assert key_line not in text


def test_comparing_a_directory_with_a_bundle_is_a_usage_error(workdir: Path) -> None:
    assert call_main(["diff", str(workdir / "old/prod/create"), str(workdir / "old/prod/create/infra0.run")]) == 2
