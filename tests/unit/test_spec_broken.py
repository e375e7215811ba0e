"""The exact messages for invalid specifications.

A case in tests/fixtures/specs/broken.txt consists of ``=== title``, the YAML text, and one line per expected problem
(``> ``) or warning (``~ ``). The text may start with a macro that expands to the start of a valid specification:
``@base`` (one host), ``@three`` (three hosts) or ``@hosts`` (the hosts follow). A Kubernetes version may follow the
macro; the default is v1.31.4. In messages, ``@folder`` is the
directory of the specification, ``@default`` the version of a new cluster's etcd, and ``@patch`` the newest etcd 3.5.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

import pytest

from bundlegen import upstream
from bundlegen.errors import SpecError
from bundlegen.spec.load import load_spec
from bundlegen.system.prose import remove_marks

BROKEN = Path(__file__).parents[1] / "fixtures" / "specs" / "broken.txt"
HOSTS = [f"{{name: h{number}, address: 10.0.0.{number + 1}}}" for number in range(3)]
HOSTS_BY_MACRO = {"base": f" [{HOSTS[0]}]", "three": f" [{', '.join(HOSTS)}]", "hosts": ""}


class Case(NamedTuple):
    title: str
    text: str
    problems: list[str]
    warnings: list[str]


def _expand_macro(match: re.Match[str]) -> str:
    return f"name: a\nkubernetesVersion: {match[2] or 'v1.31.4'}\nhosts:{HOSTS_BY_MACRO[match[1]]}\n"


def load_cases() -> list[Case]:
    cases = []
    content = BROKEN.read_text("utf-8").replace("@patch", upstream.get_latest_patch("etcd", "3.5"))
    content = content.replace("@default", upstream.get_default_version("etcd").removesuffix("-0"))
    for block in re.split(r"^=== ", content, flags=re.MULTILINE)[1:]:
        title, *lines = block.splitlines()
        text = "".join(f"{line}\n" for line in lines if line[:2] not in ("> ", "~ "))
        text = re.sub(r"^@(\w+)(?: (.+))?\n", _expand_macro, text)
        cases.append(Case(title, text, *([line[2:] for line in lines if line[:2] == sign] for sign in ("> ", "~ "))))
    return cases


CASES = load_cases()


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory with the files that the cases refer to."""
    root = tmp_path_factory.mktemp("specs")
    (root / "other").mkdir()
    for name in ("image.tar", "other/image.tar", "bad name.tar"):
        (root / name).write_text("x")
    (root / "own.pem").write_text("-----BEGIN CERTIFICATE-----\n")
    (root / "empty.pem").write_text("")
    line = "ops@example.net ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM/XSPCdk9ehMZSpfTVKEw0GSNCZ1rDYxXbsxuJvVfR/\n"
    (root / "allowed").write_text(line)
    (root / "allowed-by-notepad").write_text(line, "utf-8-sig", newline="\r\n")
    (root / "allowed-by-powershell").write_text(line, "utf-16")
    return root


@pytest.mark.parametrize("case", CASES, ids=[case.title for case in CASES])
def test_specification_yields_the_expected_messages(case: Case, directory: Path) -> None:
    path = directory / "cluster.yaml"
    path.write_text(case.text, "utf-8")
    before = sorted(directory.rglob("*"))
    problems: tuple[object, ...] = ()
    warnings: tuple[object, ...] = ()
    try:
        warnings = load_spec(path).warnings
    except SpecError as error:
        problems = error.problems
    messages = [
        [
            remove_marks(str(finding)).replace(f"{path}:", "", 1).replace(str(directory), "@folder")
            for finding in findings
        ]
        for findings in (problems, warnings)
    ]
    assert messages == [case.problems, case.warnings]
    assert sorted(directory.rglob("*")) == before
    for message in [*case.problems, *case.warnings]:  # Each has a location, a problem and a remedy.
        assert re.fullmatch(r"\d+: (\S+: |\['.*'\]: )?[^\n]+ \(.+\)", message), message
        assert message.isprintable()


def test_all_cases_are_loaded_and_have_unique_titles() -> None:
    titles = [case.title for case in CASES]
    assert len(titles) == len(set(titles)) >= 320
