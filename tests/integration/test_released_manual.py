"""The command lines and options in the manual of the latest release are still accepted."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from typing import Final

import pytest

from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.commands.parser import parse_command_line
from bundlegen.releases import load_release_facts
from tests.older import PARTS, extract_release
from tests.support.builds import ROOT
from tests.support.prerequisites import require_command, skip_or_fail_in_ci

BREAKS: Final[frozenset[str]] = frozenset()
"""The command lines, and the pairs ``COMMAND --OPTION``, that the changelog lists as no longer accepted."""
LIST_OPTIONS: Final = """
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
for name, definition in COMMAND_DEFINITIONS.items():
    for option in list_options(definition):
        print(name, option)
"""


def read_released_pages(*pages: str) -> str:
    require_command("git")
    *_, release = load_release_facts("commit")
    git_grep = ["git", "grep", "-h", "-e", "", release.checksum, "--", *pages]
    result = subprocess.run(git_grep, cwd=ROOT, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        skip_or_fail_in_ci(f"version {release.version} is not in this clone's history: {result.stderr.strip()}")
    return result.stdout


@pytest.fixture(scope="module")
def command_lines() -> set[str]:
    """The bundlegen commands in the code blocks, without the program's name."""
    text = read_released_pages("README.md", "docs/*.md")
    code = "".join(re.findall(r"(?ms)^ *```[^\n]*\n(.*?)^ *```$", text)).replace("\\\n", " ")
    lines = re.findall(r"(?m)^ *(?:\$ )?(?:\.venv/bin/)?bundlegen (?!help\b)([a-z][^\n>|#&]*)", code)
    return {line.strip() for line in lines} - {"host keys 1", "sealed snapshot 1"}  # These lines start files.


@pytest.fixture(scope="module")
def options(tmp_path_factory: pytest.TempPathFactory) -> set[str]:
    """The pairs ``COMMAND --OPTION`` in the definitions, from which the release generates its command reference."""
    *_, release = load_release_facts("commit")
    directory = tmp_path_factory.mktemp("release")
    extract_release(release.version, directory, *PARTS)
    return set(subprocess.check_output([sys.executable, "-c", LIST_OPTIONS], cwd=directory, text=True).splitlines())


def test_only_the_listed_breaks_are_rejected(command_lines: set[str], options: set[str]) -> None:
    assert {"build", "restore"} <= {line.split()[0] for line in command_lines}
    assert {"build --amend", "init --file"} <= options
    accepted = {f"{name} {option}" for name, item in COMMAND_DEFINITIONS.items() for option in list_options(item)}
    rejected = {line for line in command_lines if parse_command_line(shlex.split(line)) is None}
    assert rejected | (options - accepted) == BREAKS
