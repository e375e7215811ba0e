"""Every command that takes several clusters, with and without ``--json``."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path
from typing import NamedTuple

import pytest

from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.enrollment import write_receipt
from tests.support.manual import PAGES

NAMES = ("berlin", "paris")
SPECS = tuple(f"{name}.yaml" for name in NAMES)


class Case(NamedTuple):
    """A command, the words after the specifications, and what it prints about each cluster, whose name is NAME."""

    command: str
    words: str
    pattern: str


CASES = (
    Case("build", "", r"NAME +create +up to date: out/NAME/create"),
    Case("plan", "", r"NAME +create +no changes"),
    Case("plan", "renew", r"NAME +2-renew +bundles for 3 hosts"),
    Case("plan", "renew --within 1d", r"NAME.yaml +- +- +nothing to renew"),
    Case("renew", "", r"NAME +2-renew +built: out/NAME/2-renew"),
    Case("renew", "--within 1d", r"NAME.yaml +- +- +nothing to renew"),
    Case("rotate-ca", "", r"NAME +2-rotate-ca +built.*round 1.*: out/NAME/2-rotate-ca"),
    Case("report", "", r"NAME.yaml +out/NAME/report/report.run +[0-9a-f]{64}"),
    Case("images", "", r"docker://\S+/etcd:"),
    Case("reconcile", "drive", r"NAME +create +complete"),
    Case("verify", "", r"out/NAME/create"),
    Case("status", "", r"NAME +create"),
    Case("unlock-codes", "--file codes.txt", r"NAME +infra2 +\S+"),
)


@pytest.fixture(scope="module")
def built_sites(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build two clusters, and put the receipts of both on a drive."""
    directory = tmp_path_factory.mktemp("sites")
    for name in NAMES:
        write_spec(directory, make_spec_data(name=name), f"{name}.yaml")
    run_bundlegen(directory, "build", *SPECS, "--jobs", "1")
    for name in NAMES:
        for host in ("infra0", "infra1", "infra2"):
            write_receipt(directory / f"drive/{name}/{host}.json", directory / f"out/{name}/create", host)
    return directory


@pytest.fixture
def sites(built_sites: Path, tmp_path: Path) -> Path:
    return shutil.copytree(built_sites, tmp_path / "here")


def accepts_json(case: Case) -> bool:
    return "--json" in list_options(COMMAND_DEFINITIONS[case.command])


def name_case(case: Case) -> str:
    return f"{case.command} {case.words}".strip()


def test_every_command_for_several_clusters_has_a_case_and_is_in_the_manual() -> None:
    by_syntax = {
        command
        for command, definition in COMMAND_DEFINITIONS.items()
        if re.search(r"(SPEC|CLUSTER)\]?\.\.\.", definition.operands)
    }
    # These two take specifications in place of other operands.
    commands = by_syntax | {"reconcile", "verify"}
    [sentence] = re.findall(r"\n\n([^.]*)\saccept\sseveral\sspecifications", PAGES["scripting.md"].read_text())
    assert {case.command for case in CASES} == commands == set(re.findall(r"`(\S+)`", sentence))


@pytest.mark.parametrize("case", CASES, ids=name_case)
def test_text_has_the_result_of_each_cluster(sites: Path, case: Case) -> None:
    result = run_bundlegen(sites, case.command, *SPECS, *case.words.split())
    output = result.stdout + result.stderr + "".join(path.read_text() for path in sites.glob("codes.txt"))
    assert [name for name in NAMES if not re.search(case.pattern.replace("NAME", name), output)] == [], output
    has_bundles = "built" in case.pattern or "up to date" in case.pattern
    assert ("the bundles contain" in output) == has_bundles


@pytest.mark.parametrize("case", [*filter(accepts_json, CASES)], ids=name_case)
def test_json_has_the_result_of_each_cluster(sites: Path, case: Case) -> None:
    output = json.loads(run_bundlegen(sites, case.command, *SPECS, *case.words.split(), "--json").stdout)
    results = output[{"verify": "results", "status": "clusters"}.get(case.command, "sites")]
    answers = [json.dumps(result.get("answer", result)) for result in results]
    assert all(name in answer or "nothingDue" in answer for name, answer in zip(NAMES, answers, strict=True))


@pytest.mark.parametrize("command", ["build", "plan", "report", "images"])
def test_invalid_specification_leaves_the_result_of_the_other(sites: Path, command: str) -> None:
    write_spec(sites, make_spec_data(name="berlin", hosts=0), "berlin.yaml")
    result = run_bundlegen(sites, command, *SPECS, expect=3)
    output = result.stdout + result.stderr
    assert re.search(r"docker://" if command == "images" else r"berlin.yaml .*failed.*\n.*paris", output), output


def test_plan_names_the_edit_of_each_cluster(sites: Path) -> None:
    write_spec(sites, make_spec_data(name="paris", backup={"keep": 9}), "paris.yaml")
    output = run_bundlegen(sites, "plan", *SPECS, "--exit-code", expect=8).stdout
    assert re.search(r"berlin +create +no changes\n.*paris +2-configure +backup.keep: .* -> 9", output), output
