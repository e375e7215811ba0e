"""Repository rules that no linter checks: leftover markers, literal commands in hints, and the guide's paths."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.lint.tree import ROOT, project_files, text_of

# The one-letter character classes keep these patterns from matching this file.
FORBIDDEN = {
    "to-do marker": re.compile(r"\b(?:TO[D]O|FIX[M]E|XX[X])\b"),
    "unimplemented function": re.compile(r"raise NotImplemented[E]rror"),
    "machine-specific path": re.compile(r"/wor[k]/|\.\./share[d]|/home/(?!user\b)[a-z]"),
    "merge conflict marker": re.compile(r"^(?:<{7}|>{7}) ", re.MULTILINE),
}


def test_output_directory_tracks_only_its_gitignore() -> None:
    assert [file.as_posix() for file in project_files() if file.parts[0] == "out"] == ["out/.gitignore"]


@pytest.mark.parametrize("kind", FORBIDDEN)
def test_no_file_contains_leftovers(kind: str) -> None:
    leftovers = [
        f"{file}:{text_of(file)[: match.start()].count(chr(10)) + 1}: {match.group()}"
        for file in project_files()
        for match in FORBIDDEN[kind].finditer(text_of(file))
    ]
    assert leftovers == []


def test_no_hint_contains_a_literal_command_with_a_placeholder() -> None:
    """Such a command would lose the user's paths and options. See ``bundlegen.system.invocation``."""
    modules = [file for file in project_files() if file.parts[0] == "bundlegen" and file.suffix == ".py"]
    assert [file for file in modules if re.search(r"bundlegen [a-z-]+ SPEC|--pki PKI", text_of(file))] == []


def test_paths_in_the_development_guide_exist() -> None:
    text = text_of(Path("docs/development/recipes.md")).partition("\n## Add ")[0]
    cells = [row.split("|")[2] for row in text.splitlines() if row.startswith("| ")]
    named = [name for cell in cells for name in re.findall(r"`([^`]*[./][^`]*)`", cell)]
    assert len(named) > 20
    places = (ROOT, ROOT / "bundlegen", ROOT / "templates")
    patterns = [re.sub("<[a-z]+>", "*", name) for name in named]
    assert [pattern for pattern in patterns if not any(any(place.glob(pattern)) for place in places)] == []


@pytest.mark.parametrize("name", ["main-paths.txt", "release-paths.txt"])
def test_listed_paths_exist(name: str) -> None:
    """A renamed file would otherwise leave ``make test`` or ``make test-release`` unnoticed."""
    paths = re.findall(r"^[^#\n]+", text_of(Path("tests", name)), re.MULTILINE)
    assert [path for path in paths if not (ROOT / "tests" / path).exists()] == []
