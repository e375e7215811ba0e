"""Lints for the manual: links, command coverage, and the tables of checks and exit codes."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from bundlegen import errors
from bundlegen.bundle import install_script
from bundlegen.commands.options import OPTIONS
from tests.lint.tree import ROOT, project_files, text_of
from tests.support import command_reference, manual

README = Path("README.md")
PAGES = [file for file in project_files() if file.suffix == ".md" and file.parts[0] == "docs"]


def test_readme_lists_every_page() -> None:
    listed = re.findall(r"^\| \[[^]]+\]\((docs/[^)]+)\)", text_of(README), re.MULTILINE)
    assert sorted(listed) == [page.as_posix() for page in PAGES]


def test_every_documented_command_is_run_by_a_test() -> None:
    """tests/support/manual.py maps each kind of command to the test that runs it."""
    kinds = {name: {block.kind for block in manual.read_code_blocks(name)} for name in manual.PAGES}
    assert set().union(*kinds.values()) <= manual.BLOCK_KINDS
    assert {name for name, page_kinds in kinds.items() if "sh host" in page_kinds} == (
        manual.SANDBOX_PAGES | manual.E2E_PAGES | manual.CONTROL_PLANE_PAGES | {*manual.HOST_KEY_PAGES}
    )
    known = set().union(*manual.COMMANDS_BY_CONTEXT.values())
    documented = {command for name in manual.PAGES for command in manual.read_inline_commands(name)}
    assert len(documented) > 50
    assert {command for command in documented if command.split()[0] not in known} == set()


def test_generated_command_reference_has_every_option_and_verb() -> None:
    page = command_reference.render_page()
    script = install_script.build_install_script().decode()
    (verb_table,) = re.findall(r"^declare -rA VERB_REQUIREMENTS=\(.*?^\)", script, re.MULTILINE | re.DOTALL)
    verbs = re.findall(r"^  \[([a-z-]+)\]=", verb_table, re.MULTILINE)
    assert "install" in verbs
    assert [verb for verb in verbs if f"\n  {verb} " not in page] == []
    assert [name for name in OPTIONS if f"\n| `{name}" not in page] == []


@pytest.mark.long("the page is regenerated before a release, so that changes to the options do not conflict in it")
def test_command_reference_is_current() -> None:
    assert command_reference.PAGE.read_text(encoding="utf-8") == command_reference.render_page(), "run: make docs"


def test_relative_links_and_anchors_exist() -> None:
    links = [
        (file, *target.partition("#")[::2])
        for file in project_files()
        if file.suffix == ".md"
        for target in re.findall(r"\]\(([^)\s]+)\)", read_without_code_blocks(file))
        if not target.startswith(("https://", "http://"))
    ]
    assert len(links) > 100
    broken = []
    for file, path, anchor in links:
        target = (ROOT / file.parent / path).resolve() if path else ROOT / file
        if not target.exists() or (anchor and anchor not in list_anchors(target.relative_to(ROOT))):
            broken.append(f"{file}: {path}#{anchor}")
    assert broken == []


def read_without_code_blocks(file: Path) -> str:
    return re.sub(r"^ *```.*?^ *```$", "", text_of(file), flags=re.MULTILINE | re.DOTALL)


def list_anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub generates for the headings of a page."""
    headings = re.findall(r"^#+ (.+)$", read_without_code_blocks(page), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_every_preflight_check_is_documented() -> None:
    script = install_script.build_install_script().decode()
    preflight_section = text_of(Path("docs/checks.md")).partition("\n## Health checks\n")[0]
    rows = re.findall(r"^\| (`[^|]+) \|", preflight_section, re.MULTILINE)
    documented = {name for row in rows for name in re.findall(r"`([a-z0-9-]+)`", row)}
    documented_mandatory = {name for row in rows if "**!**" in row for name in re.findall(r"`([a-z0-9-]+)`", row)}
    assert documented_mandatory == set(re.findall(r"^([a-z0-9-]+) +\S+ +preflight mandatory\b", script, re.MULTILINE))
    checks = {name.replace("_", "-") for name in re.findall(r"^check_(\w+)\(\)", script, re.MULTILINE)}
    assert documented <= checks
    (tables,) = re.findall(r"^readonly BASIC_CHECKS=.*?^\)", script, re.MULTILINE | re.DOTALL)
    assert {name for name in checks if re.search(rf"[ '\"\n]{name}[ '\"\n]", tables)} <= documented


def test_every_exit_code_is_documented() -> None:
    documented = set(map(int, re.findall(r"^\| (\d+) \|", text_of(Path("docs/commands.md")), re.MULTILINE)))
    workstation_codes = {kind.exit_code for kind in vars(errors).values() if hasattr(kind, "exit_code")}
    host_codes = re.findall(r"\bEXIT_[A-Z_]+=(\d+)", install_script.build_install_script().decode())
    assert documented == workstation_codes | {errors.EXIT_OK, errors.EXIT_CHANGES, errors.EXIT_INTERRUPTED} | set(
        map(int, host_codes)
    )
