"""Comparison of the steps that ``plan``, the terminal and the change record show for one change."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from functools import cache
from itertools import cycle
from pathlib import Path
from typing import Any, NamedTuple

from bundlegen.bundle.install_script import build_control_plane_script, build_install_script
from bundlegen.commands.parser import parse_command_line
from bundlegen.layout import ROLE_CONTROL_PLANE
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.procedure import PLACE_NAMES, Procedure
from bundlegen.record.visit import WRITE_BACK_VERBS
from tests.support.e2e.record_commands import parse_record_commands, remove_sudo_and_drive
from tests.support.shell.functions import run_with_functions
from tests.support.site_choices import PLAIN_SITE
from tests.support.sites import Site

# The stub of cp fails if its source is missing.
_WORKSTATION_STUBS = """
set -o pipefail
cp() { test -e "${@: -2:1}"; }
ssh() { cat > /dev/null; }
CONTROL_PLANE=cp
"""
_INSTALLER_CALL = re.compile(r"(?:\.run --|/install\.sh|/bundlegen-apply(?: \.)?+) ([^|&;]+)$")


class ShownStep(NamedTuple):
    """A numbered step, and its commands with their hosts. The host is empty for the change directory."""

    heading: str
    commands: list[tuple[str, str]]


def list_stored_steps(procedure: Procedure) -> list[ShownStep]:
    """Return the steps that every reader must show."""
    return [
        ShownStep(
            f"{number}. {step.description}",
            [(PLACE_NAMES.get(step.place, action.host), action.command) for action in step.actions if action.command],
        )
        for number, step in enumerate(procedure.required_steps, start=1)
    ]


def parse_record_steps(change: Path) -> list[ShownStep]:
    """Return the numbered steps of CHANGE.md and its annex."""
    markdown = "".join(file.read_text() for file in change.glob("CHANGE*.md"))
    steps = sorted(
        re.findall(r"^### (\d+)(\. [^\n]*)(.*?)(?=^##|\Z)", markdown, re.MULTILINE | re.DOTALL),
        key=lambda step: int(step[0]),
    )
    return [
        ShownStep(number + title, [(command.host, command.line) for command in parse_record_commands(body)])
        for number, title, body in steps
    ]


def parse_terminal_steps(output: str) -> list[ShownStep]:
    """Return the steps that a build prints, without the commands that only the workstation's files allow it to add.

    A heading is the entire text of its step.
    """
    steps = []
    for body in re.split(r"^(?=\d{1,2}\. )", output, flags=re.MULTILINE)[1:]:
        commands = [("", command) for command in re.findall(r"^  \(cd (?!/mnt).*? && (.*)\)$", body, re.MULTILINE)]
        for names, lines in re.findall(r"^On (.*?)(?:, one at a time.*)?:\n((?:  .*\n)+)", body, re.MULTILINE):
            for host, line in zip(names.split(", "), cycle(lines.splitlines())):
                assert line.startswith(("  sudo ", "  sh -c 'sudo "))
                if not remove_sudo_and_drive(line.strip()).endswith("> /root/allowed_signers"):
                    commands.append((host, line.strip()))
        steps.append(ShownStep(" ".join(body.split()), commands))
    return steps


def build_and_compare_steps(site: Site, command: str, *words: str) -> Any:
    """Build a new change, require that all readers show its procedure, and return the content of its change.json."""
    plan = None
    # To save time, only these sites preview. A plan and a record find the control planes' files in different ways.
    if site.choices.control_planes or site.choices == PLAIN_SITE:
        operation = () if command == "build" else (command,)
        plan = site.run("plan", *operation, *words)
    result = site.type(*site.complete(command, *words))
    assert (result.returncode, re.findall("Outcome: (?!new).*", result.stdout)) == (0, []), result.stderr
    [directory] = re.findall(r"^The change is in (.*)$", result.stdout, re.MULTILINE)
    change = site.directory / directory
    record = json.loads((change / "change.json").read_text())
    assert plan is None or plan["procedure"] == record["procedure"]

    steps = list_stored_steps(Procedure.model_validate(record["procedure"]))
    for shown, recorded, step in zip(
        parse_terminal_steps(result.stdout), parse_record_steps(change), steps, strict=True
    ):
        assert (shown.heading[: len(step.heading)], shown.commands) == recorded
        assert (recorded.heading, [(host, remove_sudo_and_drive(line)) for host, line in recorded.commands]) == step
    _run_workstation_commands(site, result.stdout)
    _assert_installers_accept_commands(record)
    _assert_steps_expect_the_line_about_receipts(Procedure.model_validate(record["procedure"]))
    for text in re.findall(r"`bundlegen (\S+ cluster\.yaml[^`]*)`", (change / "CHANGE.md").read_text()):
        assert parse_command_line(shlex.split(text)), text
    return record


def _assert_installers_accept_commands(record: Any) -> None:
    """Parse the arguments in every part of the procedure, including the rollback, with the installer of each host."""
    roles = {host["name"]: host["role"] for host in record["hosts"]}
    actions = (action for steps in record["procedure"].values() for step in steps for action in step["actions"])
    calls = {
        (roles[action["host"]], match[1])
        for action in actions
        if action["host"] in roles and (match := _INSTALLER_CALL.search(action["command"] or ""))
    }
    assert calls
    for role, arguments in calls:
        _parse_with_installer(role, arguments)


@cache
def _parse_with_installer(role: str, arguments: str) -> None:
    installer = build_control_plane_script() if role == ROLE_CONTROL_PLANE else build_install_script()
    # The parser requires that a snapshot is a readable file.
    words = (__file__ if word.endswith(".db") else word for word in shlex.split(arguments))
    run_with_functions(installer, 'parse_arguments "$@"', *words)


def _assert_steps_expect_the_line_about_receipts(procedure: Procedure) -> None:
    """With a directory, bundlegen-apply ends its output with the place of the receipts."""
    for step in (*procedure.steps, *procedure.rehearsal, *procedure.rollback):
        if step.bundle_verb in WRITE_BACK_VERBS and any("bundlegen-apply ." in str(a.command) for a in step.actions):
            assert step.expected_output[-1:] in ((), (WILDCARD,)), step


def _run_workstation_commands(site: Site, output: str) -> None:
    """Run each printed command that is not for a host, as it is."""
    script = ["set -e", _WORKSTATION_STUBS]
    for line in re.findall(r"\n  ((?:bundlegen|cp|\(cd(?! /mnt)) .*)", output):
        words = shlex.split(line)
        if words[0] == "bundlegen":
            assert parse_command_line(words[1:]), line
        else:
            script.append(line)
    assert len(script) > 2
    argv = ["bash", "-c", "\n".join(script)]
    result = subprocess.run(argv, cwd=site.directory, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{output}{result.stderr}"
