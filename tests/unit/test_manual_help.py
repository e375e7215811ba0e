"""``bundlegen help``: its topics, its search, and the manual as text."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from bundlegen.bundle import install_script
from bundlegen.cli import main
from bundlegen.commands.definitions import COMMAND_DEFINITIONS
from bundlegen.commands.help import render_command_help
from bundlegen.commands.reference import render_generated_pages
from bundlegen.manual.markdown import PageTable, Section, parse_page
from bundlegen.manual.pages import load_example_files, load_sections
from bundlegen.manual.terminal import render_sections
from bundlegen.manual.topics import find_topic

EXAMPLES = Path(__file__).parents[2] / "examples"
PAGE = """\
<!-- A comment. -->

# Title

A **bold** [link](other.md#a-section), a [local one](#steps) and `a *code* span that stays on one line`.

## Steps

1. Run this
   command:

   ```sh host
   # not a heading
   true
   ```

| Name | Size |
|---|---|
| `a\\|b` | 1 |

| Name | Why | Empty |
|---|---|---|
| [Rules](../examples/rules.yml) | This cell is too long for columns. | |
"""
TEXT = """\
Title
=====

A bold link [help other/a-section], a
local one [help page/steps] and
`a *code* span that stays on one line`.

Steps
-----

1. Run this command:

       # not a heading
       true

  Name   Size
  `a|b`  1

  Rules [help rules.yml]
      Why: This cell is too long for
      columns."""


@pytest.fixture(scope="module")
def sections() -> list[Section]:
    return load_sections(render_generated_pages())


def show(capsys: pytest.CaptureFixture[str], *words: str) -> str:
    """Return the output of ``bundlegen help``, with all white space reduced to single spaces."""
    assert main(["help", *words]) == 0
    return " ".join(capsys.readouterr().out.split())


def test_markdown_is_rendered_as_wrapped_text() -> None:
    assert render_sections(parse_page("page", PAGE), 40) == TEXT


def test_indentation_does_not_split_a_word_that_continues_on_the_next_line() -> None:
    page = parse_page("page", "# T\n```sh\nrun \\\n  --skip 1,\\\n2\n```\n")
    assert render_sections(page, 40).endswith("    run \\\n      --skip 1,\\\n2")


def test_every_pointer_in_the_rendered_manual_names_a_topic(sections: list[Section]) -> None:
    text = render_sections(sections, 80)
    topics = set(re.findall(r"\[help ([a-z]\S*)\]", text)) - set(load_example_files())
    assert len(topics) > 50
    assert [topic for topic in topics if not find_topic(sections, topic)] == []
    assert re.findall(r"\]\(|(?<!/)\*\*|\|---", text) == []


def test_every_check_field_and_exit_code_is_a_topic(sections: list[Section]) -> None:
    pages = render_generated_pages()
    names = re.findall(r"^\| `(\S+)` \|", pages["checks"] + pages["fields"], re.MULTILINE)
    assert len(names) > 190
    for name in (*names, "0", "4", "11", "14", "130"):
        blocks = [block for section in find_topic(sections, name) for block in section.blocks]
        rows = [row for block in blocks if isinstance(block, PageTable) for row in block.rows]
        assert name in [row[0].strip("`") for row in rows], name


@pytest.mark.parametrize(
    ("words", "expected", "unexpected"),
    [
        ("", "recovery end an outage", "Exit codes"),
        ("security", "A stolen store", "Recovery ===="),
        ("security/after-a-loss-or-theft", "A stolen store", "Threat model"),
        ("former-page/after-a-loss-or-theft", "security/after-a-loss-or-theft", "Threat model"),
        ("13", "The run failed.", "etcd is unhealthy"),
        ("13", "[help installer/if-a-run-fails]", "etcd is unhealthy"),
        ("disk", "bundlegen help requirements/disk-space", "`node`"),
        ("node", "Cannot be ignored.", "`swap`"),
        ("swap", "Checks that swap is disabled", "Cannot be ignored."),
        ("hosts[2].address", "at which other hosts reach this host", "machineID"),
        ("ports", "`ports.peer`", "`pki`"),
        ("renew", "Run the bundles in any order.", "Rotate CA"),
        ("how do I retire a cluster", "This cannot be undone.", "Reclaim space"),
        ("what should I back up", "You do not need to back up", "match best"),
        ("exit code 13", "The run failed.", "etcd is unhealthy"),
        ("3", "specification", "Run the bundles"),
        ("3", "specification", "Upgrading from 0.3"),
        ("renew zebra", "match best: Renew bundlegen help operations/renew", "Run the bundles"),
        ("rotate-ca --now", "Build round 1", "match best"),
        ("--help", "recovery end an outage", "Exit codes"),
        ("walpb: crc mismatch", "This member's data is damaged.", "clock drift"),
    ],
)
def test_topic_shows_only_its_part_of_the_manual(
    capsys: pytest.CaptureFixture[str], words: str, expected: str, unexpected: str
) -> None:
    output = show(capsys, *words.split())
    assert expected in output
    assert unexpected not in output


@pytest.mark.parametrize(
    ("question", "topic", "answer"),
    [
        ("lost passphrase", "certificates/a-lost-or-forgotten-passphrase", "--now --encrypt-ca-key"),
        ("forgot passphrase", "certificates/a-lost-or-forgotten-passphrase", "the Kubernetes API is down until"),
        ("--lost-passphrase", "command-reference/options", "`--lost-passphrase`"),
        ("--replace", "command-reference/options", "`--replace`"),
        ("alerts", "routine-care/set-up-prometheus-alerts", "bundlegen help alert-rules.yml"),
        ("renew the certificates", "operations/renew", "bundlegen renew cluster.yaml"),
        ("database space exceeded", "recovery/the-database-is-full", "/usr/local/sbin/bundlegen-maintain"),
        ("what does database space exceeded mean", "recovery/the-database-is-full", "Raise the quota"),
        ("connection refused", "recovery/a-host-is-down", "Otherwise, or if you are unsure, diagnose"),
        ("replace a dead host", "operations/replace", "Otherwise, or if you are unsure, diagnose"),
        ("replace a dead host", "operations/replace", "[help control-plane/after-each-operation]"),
        ("upgrade etcd", "operations/upgrade", "etcd 3.7 etcd 3.6.11 or later"),
        ("upgrade etcd", "operations/upgrade", "run the bundles, one host at a time"),
        ("downgrade", "operations/roll-back-an-upgrade", "A rollback keeps all writes."),
    ],
)
def test_search_starts_with_the_section_that_answers(
    capsys: pytest.CaptureFixture[str], question: str, topic: str, answer: str
) -> None:
    output = show(capsys, *question.split()).partition("See also:")[0]
    assert re.findall(r"\[help (\S+)\]", output)[0] == topic
    assert answer in output


@pytest.mark.parametrize(
    ("option", "descriptions", "neighbor"),
    [
        ("--ignore", ["General options: --ignore NAME Treat a failure"], "--wait"),
        ("--wait", ["default: 300 for install", "default: 0", "default: 900"], "--cluster"),
        ("--accept-loss", ["`--accept-loss`", "Options for rejoin: --accept-loss Proceed"], "--yes"),
        ("--expect-data", ["Refuse unless", "and without a leader"], "--json"),
        ("--lost", ["`--lost HOST`"], "--lost-passphrase"),
    ],
)
def test_option_shows_each_of_its_descriptions_and_no_other_option(
    capsys: pytest.CaptureFixture[str], option: str, descriptions: list[str], neighbor: str
) -> None:
    output = show(capsys, option)
    assert [description for description in descriptions if description not in output] == []
    assert neighbor not in output


def test_topic_of_a_command_includes_its_options(capsys: pytest.CaptureFixture[str]) -> None:
    assert {"renew", "build"} <= set(COMMAND_DEFINITIONS)
    for command in ("renew", "build"):
        assert " ".join(render_command_help(command).split()) in show(capsys, command)


@pytest.mark.parametrize("name", ["alert-rules.yml", "ansible/etcd.yaml", "kube-bench.yml"])
def test_file_is_written_out_unchanged(capsys: pytest.CaptureFixture[str], name: str) -> None:
    assert main(["help", name]) == 0
    assert capsys.readouterr().out == (EXAMPLES / name).read_text("utf-8")


@pytest.mark.parametrize(
    ("topic", "hint"),
    [
        ("biuld", "did you mean build?"),
        ("recovry", "did you mean recovery?"),
        ("../../(", "run: bundlegen help"),
        ("--lost-keys", "nothing about '--lost-keys'"),
    ],
)
def test_unknown_topic_is_a_usage_error(capsys: pytest.CaptureFixture[str], topic: str, hint: str) -> None:
    assert main(["help", topic]) == 2
    captured = capsys.readouterr()
    assert (captured.out, hint in captured.err) == ("", True)


def test_no_comment_displaces_the_description_of_a_health_check():
    for script in (install_script.build_install_script(), install_script.build_control_plane_script()):
        names = re.findall(r'# Verdict "([a-z0-9-]+)": ', script.decode())
        assert [name for name in names if names.count(name) > 1] == []
