"""The manual is short, its links lead somewhere, and its tables of checks and exit codes are those of the program."""

from __future__ import annotations

import re
from pathlib import Path

from bundlegen import errors
from bundlegen.bundle import install_script
from tests.lint.tree import ROOT, project_files, text_of
from tests.support import manual

README = Path("README.md")
PAGES = [file for file in project_files() if file.suffix == ".md" and file.parts[0] == "docs"]


def test_the_readme_lists_every_page() -> None:
    listed = re.findall(r"^\| \[[^]]+\]\((docs/[^)]+)\)", text_of(README), re.MULTILINE)
    assert sorted(listed) == [page.as_posix() for page in PAGES]


def test_every_command_is_typed_by_a_test() -> None:
    """tests/support/manual.py says by which."""
    kinds = {name: {block.kind for block in manual.read_code_blocks(name)} for name in manual.PAGES}
    assert set().union(*kinds.values()) <= manual.BLOCK_KINDS
    assert {name for name, found in kinds.items() if "sh host" in found} == (
        manual.SANDBOX_PAGES | manual.E2E_PAGES | manual.CONTROL_PLANE_PAGES
    )
    known = set().union(*manual.COMMANDS_BY_CONTEXT.values())
    found = {command for name in manual.PAGES for command in manual.read_inline_commands(name)}
    assert len(found) > 50
    assert {command for command in found if command.split()[0] not in known} == set()


def test_links_lead_somewhere() -> None:
    links = [
        (file, *target.partition("#")[::2])
        for file in project_files()
        if file.suffix == ".md"
        for target in re.findall(r"\]\(([^)\s]+)\)", without_code(file))
        if not target.startswith(("https://", "http://"))
    ]
    assert len(links) > 100
    broken = []
    for file, path, anchor in links:
        target = (ROOT / file.parent / path).resolve() if path else ROOT / file
        if not target.exists() or (anchor and anchor not in anchors(target.relative_to(ROOT))):
            broken.append(f"{file}: {path}#{anchor}")
    assert broken == []


def without_code(file: Path) -> str:
    return re.sub(r"^ *```.*?^ *```$", "", text_of(file), flags=re.MULTILINE | re.DOTALL)


def anchors(page: Path) -> set[str]:
    """What GitHub calls the headings of a page in links."""
    headings = re.findall(r"^#+ (.+)$", without_code(page), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_every_preflight_check_is_documented() -> None:
    script = install_script.build_install_script().decode()
    rows = re.findall(r"^\| (`[^|]+) \|", text_of(Path("docs/preflight.md")), re.MULTILINE)
    documented = {name for row in rows for name in re.findall(r"`([a-z0-9-]+)`", row)}
    never_ignored = {name for row in rows if "**!**" in row for name in re.findall(r"`([a-z0-9-]+)`", row)}
    (never,) = re.findall(r'^readonly MANDATORY_CHECKS="([^"]+)"$', script.replace("\\\n", ""), re.MULTILINE)
    assert never_ignored == set(never.split())
    checks = {name.replace("_", "-") for name in re.findall(r"^check_(\w+)\(\)", script, re.MULTILINE)}
    assert documented <= checks
    (tables,) = re.findall(r"^readonly BASIC_CHECKS=.*?^\)", script, re.MULTILINE | re.DOTALL)
    assert {name for name in checks if re.search(rf"[ '\"\n]{name}[ '\"\n]", tables)} <= documented


def test_every_exit_code_is_documented() -> None:
    documented = set(map(int, re.findall(r"^\| (\d+) \|", text_of(Path("docs/commands.md")), re.MULTILINE)))
    ours = {kind.exit_code for kind in vars(errors).values() if hasattr(kind, "exit_code")}
    hosts = re.findall(r"\bEXIT_[A-Z_]+=(\d+)", install_script.build_install_script().decode())
    assert documented == ours | {errors.EXIT_OK, errors.EXIT_CHANGES, errors.EXIT_INTERRUPTED} | set(map(int, hosts))
