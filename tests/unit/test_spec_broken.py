"""What is said of a specification, word for word: the only tests that compare messages of the specification.

Each case of tests/fixtures/specs/broken.txt is ``=== title``, the text, and a line for each problem (``> ``) or warning
(``~ ``). These lines stand for the beginning of a valid specification, of Kubernetes v1.31.4 or the version after them:
``@base`` (one host), ``@three`` (three hosts), ``@hosts`` (the hosts follow). ``@supported``: the range of versions.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

import pytest

from bundlegen.errors import SpecError
from bundlegen.kubernetes import SUPPORTED_VERSION_RANGE
from bundlegen.spec.load import load_spec

BROKEN = Path(__file__).parents[1] / "fixtures" / "specs" / "broken.txt"
HOSTS = [f"{{name: h{number}, address: 10.0.0.{number + 1}}}" for number in range(3)]
BEGINNINGS = {"base": f" [{HOSTS[0]}]", "three": f" [{', '.join(HOSTS)}]", "hosts": ""}


class Case(NamedTuple):
    title: str
    text: str
    problems: list[str]
    warnings: list[str]


def _beginning(found: re.Match[str]) -> str:
    return f"name: a\nkubernetesVersion: {found[2] or 'v1.31.4'}\nhosts:{BEGINNINGS[found[1]]}\n"


def cases() -> list[Case]:
    found = []
    for block in re.split(r"^=== ", BROKEN.read_text("utf-8"), flags=re.MULTILINE)[1:]:
        title, *lines = block.splitlines()
        text = "".join(f"{line}\n" for line in lines if line[:2] not in ("> ", "~ "))
        text = re.sub(r"^@(\w+)(?: (.+))?\n", _beginning, text)
        found.append(Case(title, text, *([line[2:] for line in lines if line[:2] == sign] for sign in ("> ", "~ "))))
    return found


CASES = cases()


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the files that some of the specifications name."""
    made = tmp_path_factory.mktemp("specs")
    (made / "other").mkdir()
    for name in ("own.pem", "image.tar", "other/image.tar", "bad name.tar"):
        (made / name).write_text("x")
    (made / "empty.pem").write_text("")
    line = "ops@example.net ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM/XSPCdk9ehMZSpfTVKEw0GSNCZ1rDYxXbsxuJvVfR/\n"
    (made / "allowed").write_text(line)
    (made / "allowed-by-notepad").write_text(line, "utf-8-sig", newline="\r\n")
    (made / "allowed-by-powershell").write_text(line, "utf-16")
    return made


@pytest.mark.parametrize("case", CASES, ids=[case.title for case in CASES])
def test_what_is_said(case: Case, folder: Path) -> None:
    path = folder / "cluster.yaml"
    path.write_text(case.text, "utf-8")
    before = sorted(folder.rglob("*"))
    problems: tuple[object, ...] = ()
    warnings: tuple[object, ...] = ()
    try:
        warnings = load_spec(path).warnings
    except SpecError as error:
        problems = error.problems
    said = [
        [
            str(each)
            .replace(f"{path}:", "", 1)
            .replace(str(folder), "@folder")
            .replace(SUPPORTED_VERSION_RANGE, "@supported")
            for each in found
        ]
        for found in (problems, warnings)
    ]
    assert said == [case.problems, case.warnings]
    assert sorted(folder.rglob("*")) == before
    for sentence in [*case.problems, *case.warnings]:  # where, what, and what to do
        assert re.fullmatch(r"\d+: (\S+: |\['.*'\]: )?[^\n]+ \(.+\)", sentence), sentence
        assert sentence.isprintable()


def test_there_are_many_and_each_has_its_title() -> None:
    titles = [case.title for case in CASES]
    assert len(titles) == len(set(titles)) >= 320
