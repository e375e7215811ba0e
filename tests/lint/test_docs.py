"""Lints for the manual: links, command coverage, and the tables of checks and exit codes."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from bundlegen import errors
from bundlegen.bundle import install_script
from bundlegen.commands.definitions import COMMAND_DEFINITIONS
from bundlegen.commands.options import OPTIONS
from bundlegen.commands.reference import render_generated_pages
from bundlegen.manual.pages import PAGE_GROUPS, load_example_files, load_sections
from bundlegen.manual.topics import find_topic
from tests.lint.tree import ROOT, project_files, text_of
from tests.support import generated_pages, manual

README = Path("README.md")
PAGES = [file for file in project_files() if file.parent == Path("docs") and file.name in manual.PAGES]


def test_readme_and_help_list_every_page() -> None:
    listed = re.findall(r"\]\((docs/[a-z-]+\.md)\)", text_of(README).partition("\n## Documentation\n")[2])
    assert sorted(listed) == [page.as_posix() for page in PAGES]
    in_help = {name for pages in PAGE_GROUPS.values() for name in pages}
    assert in_help == {page.stem for page in PAGES} | render_generated_pages().keys()


def test_no_message_or_generated_file_points_to_a_path_in_the_repository() -> None:
    """Neither a workstation nor a host has docs/. Write "bundlegen help TOPIC" instead."""
    pointers = []
    for file in project_files():
        if file.parts[0] in ("bundlegen", "templates", "examples"):
            # The text that Python and Jinja do not output may name any file.
            text = re.sub(r'^ *""".*?"""|\{#.*?#\}', "", text_of(file), flags=re.MULTILINE | re.DOTALL)
            text = re.sub(r"(?:^| )# .*", "", text, flags=re.MULTILINE) if file.suffix == ".py" else text
            pointers += [f"{file}: {path}" for path in re.findall(r"(?<![\w/])(?:docs|examples)/[\w/.-]+", text)]
    assert [pointer for pointer in pointers if not pointer.startswith("bundlegen/manual/")] == []


def test_every_pointer_names_a_topic_instead_of_starting_a_search() -> None:
    sections = load_sections(render_generated_pages())
    topics = set(manual.list_help_pointers()) - {*COMMAND_DEFINITIONS, *load_example_files()}
    assert {topic for topic in topics if not find_topic(sections, topic)} == set()


def test_readme_shows_the_specification_of_the_demo() -> None:
    (shown,) = (text for kind, text in manual.read_code_blocks("README.md") if kind == "yaml")
    assert yaml.safe_load(shown) == yaml.safe_load(load_example_files()["three-hosts.yaml"])


def test_every_documented_command_is_run_by_a_test() -> None:
    """tests/support/manual.py maps each kind of command to its test. test_manual_coverage.py checks the blocks."""
    kinds = {name: {block.kind for block in manual.read_code_blocks(name)} for name in manual.PAGES}
    assert set().union(*kinds.values()) <= manual.BLOCK_KINDS
    known = set().union(*manual.COMMANDS_BY_CONTEXT.values())
    documented = {command for name in manual.PAGES for command in manual.read_inline_commands(name)}
    assert len(documented) > 30
    assert {command for command in documented if command.split()[0] not in known} == set()


def test_readme_and_help_agree_on_which_pages_are_the_reference() -> None:
    listed = re.findall(r"\]\(docs/([a-z-]+)\.md\)", text_of(README).partition("\n| Reference |")[2])
    assert set(listed) == PAGE_GROUPS["Reference"].keys() & {page.stem for page in PAGES}


def test_host_commands_have_sudo_and_their_full_paths() -> None:
    """An ordinary user needs sudo, whose PATH lacks /usr/local/sbin on some systems."""
    needs_root = r"(?:\S*/)?bundlegen-[a-z]+|(?:ba)?sh |systemctl |kubeadm |kubectl |/opt/"
    wrong = []
    for name, page in manual.PAGES.items():
        blocks = "".join(text for kind, text in manual.read_code_blocks(name) if kind == "sh host")
        wrong += re.findall(rf"^(?:{needs_root}|sudo bundlegen-).*", blocks, re.MULTILINE)
        wrong += re.findall(r"\b[Rr]un\s+`(?:(?:sudo )?bundlegen-|(?:ba)?sh |systemctl )[^`]*`", page.read_text())
    assert wrong == []


def test_table_of_what_runs_as_root_names_every_unit() -> None:
    templates = {file.name.removesuffix(".j2") for file in project_files() if file.parts[0] == "templates"}
    units = {name for name in templates if name.endswith((".service", ".timer"))}
    started_by_timers = {name.replace(".timer", ".service") for name in units if name.endswith(".timer")}
    listed = re.findall(r"^\| `(\S+\.(?:service|timer))`", text_of(Path("docs/installer.md")), re.MULTILINE)
    transient = set(re.findall(r"_UNIT=(\S+)", text_of(Path("templates/install/facts/vote_state.sh"))))
    assert set(listed) == (units - started_by_timers) | transient


def test_manual_states_the_size_of_the_installer_to_the_nearest_thousand_lines() -> None:
    size = round(install_script.build_install_script().count(b"\n"), -3)
    stated = re.findall(r"entire script, of about\s([\d,]+)\slines", text_of(Path("docs/installer.md")))
    assert stated == [f"{size:,}"]


def test_generated_command_reference_has_every_option_and_verb() -> None:
    page = render_generated_pages()["command-reference"]
    script = install_script.build_install_script().decode()
    (verb_table,) = re.findall(r"^declare -rA VERB_REQUIREMENTS=\(.*?^\)", script, re.MULTILINE | re.DOTALL)
    verbs = re.findall(r"^  \[([a-z-]+)\]=", verb_table, re.MULTILINE)
    assert "install" in verbs
    assert [verb for verb in verbs if f"\n  {verb} " not in page] == []
    assert [name for name in OPTIONS if f"\n| `{name}" not in page] == []


@pytest.mark.long("bundlegen help generates these pages itself, and changes to the code should not conflict in them")
def test_copies_of_generated_pages_are_current() -> None:
    outdated = [path.name for path, text in generated_pages.render_copies().items() if path.read_text("utf-8") != text]
    assert outdated == [], "run: make docs"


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


def test_every_check_has_a_description() -> None:
    """bundlegen/manual/checks.py explains which comments count as descriptions."""
    rows = re.findall(r"^\| `([a-z0-9-]+)` \| (.*) \|$", render_generated_pages()["checks"], re.MULTILINE)
    assert [name for name, description in rows if not re.match(r"[A-Z]\w+ ", description)] == []
    # The names of the installer's functions and variables mean nothing to an operator.
    assert [name for name, text in rows if re.search(r"\w_\w", re.sub(r"`.*?`|\\", "", text))] == []
    scripts = install_script.build_install_script() + install_script.build_control_plane_script()
    recorded = re.findall(
        r"^[^#\n]*(?:record_verdict |pass_check_by_default |CURRENT_CHECK=)([a-z][a-z0-9-]+)",
        (scripts + install_script.build_image_script()).decode(),
        re.MULTILINE,
    )
    assert len(set(recorded)) > 90
    assert set(recorded) - {name for name, _ in rows} == set()


def test_page_about_the_specification_names_every_immutable_field() -> None:
    page = render_generated_pages()["fields"]
    immutable = re.findall(r"^\| `(\S+)` .*Cannot be changed after", page, re.MULTILINE)
    section = page.partition("## What you cannot change later")[2].partition("##")[0]
    named = re.findall(r"`(\S+)`", section)
    assert immutable
    assert [field for field in immutable if field not in named and field.partition(".")[0] not in named] == []


def test_every_exit_code_is_documented() -> None:
    documented = set(map(int, re.findall(r"^\| (\d+) \|", text_of(Path("docs/scripting.md")), re.MULTILINE)))
    workstation_codes = {kind.exit_code for kind in vars(errors).values() if hasattr(kind, "exit_code")}
    host_codes = re.findall(r"\bEXIT_[A-Z_]+=(\d+)", install_script.build_install_script().decode())
    assert documented == workstation_codes | {errors.EXIT_OK, errors.EXIT_CHANGES, errors.EXIT_INTERRUPTED} | set(
        map(int, host_codes)
    )
