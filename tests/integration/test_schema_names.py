"""Compatibility of the type names in the published JSON Schemas with the latest release."""

from __future__ import annotations

import ast
import json
import re
from collections import Counter
from pathlib import Path
from typing import Any

from bundlegen.commands.schema import FILE_SCHEMA_TYPES, JSON_COMMANDS
from bundlegen.commands.schema_names import PUBLISHED_NAMES
from tests.older import RELEASE_COMMITS, OldRelease
from tests.support.builds import ROOT
from tests.support.cli import run_bundlegen


def list_references(definition: Any) -> set[str]:
    return set(re.findall(r'"#/\$defs/([^"]+)"', json.dumps(definition)))


def count_class_names() -> Counter[str]:
    trees = (ast.parse(path.read_text("utf-8")) for path in (ROOT / "bundlegen").rglob("*.py"))
    return Counter(node.name for tree in trees for node in tree.body if isinstance(node, ast.ClassDef))


def test_schemas_keep_the_names_of_the_latest_release(tmp_path: Path) -> None:
    commands = [["schema"], *(["schema", name] for name in (*FILE_SCHEMA_TYPES, *JSON_COMMANDS))]
    latest_release = OldRelease(tmp_path / "old", [*RELEASE_COMMITS][-1])
    old_results = latest_release.run_all([(tmp_path, arguments) for arguments in commands])
    # A schema that was added since that release has no names to keep.
    published = [(arguments, old) for arguments, old in zip(commands, old_results, strict=True) if old.returncode == 0]
    assert len(published) >= 23
    for arguments, old_result in published:
        old = json.loads(old_result.stdout)
        new = json.loads(run_bundlegen(tmp_path, *arguments).stdout)
        assert new.get("title") == old.get("title"), arguments
        assert old["$defs"].keys() - new["$defs"].keys() == set(), (
            f"{arguments}: add the renamed class to PUBLISHED_NAMES"
        )
        assert list_references(new) == new["$defs"].keys(), arguments
        for name, old_definition in old["$defs"].items():
            new_definition = new["$defs"][name]
            assert new_definition.get("title") == old_definition.get("title"), (arguments, name)
            # The name must still belong to the same type.
            assert old_definition["properties"].keys() <= new_definition["properties"].keys(), (arguments, name)


def test_every_mapped_class_exists() -> None:
    assert PUBLISHED_NAMES.keys() - count_class_names().keys() == set()


def test_class_names_are_unique_in_the_package() -> None:
    assert [name for name, count in count_class_names().items() if count > 1] == []
