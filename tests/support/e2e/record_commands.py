"""Reading the commands from a change record, and running them exactly as printed."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

from bundlegen.record.blocks import EXPECTED_OUTPUT_LABEL, IN_CHANGE_DIRECTORY
from bundlegen.record.procedure import PLACE_NAMES
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import USB_DIR, BuiltCluster
from tests.support.operator import matches_expected_output

# A step is one command in a code block, or a table or list with one command per host. Its output may follow.
STEP = re.compile(
    r"^(?:(?P<where>(?:On|In) [^\n]*):\n\n```sh\n(?P<command>[^\n]*)\n```$"
    r"|\*\*On each listed host, [^\n]*\n\n\| Host \| Command \|[^\n]*\n\| --- [^\n]*(?P<rows>(?:\n\|[^\n]*)+)"
    r"|On each listed host, [^\n]*\n(?P<items>(?:\n\* [^\n]*)+))"
    rf"(?:\n\n{re.escape(EXPECTED_OUTPUT_LABEL)}\n\n```text\n(?P<output>.*?)\n```$)?",
    re.MULTILINE | re.DOTALL,
)
ROW = re.compile(r"\| (?P<host>\S+) \| `(?P<command>[^`]*)` \|")
ITEM = re.compile(r"\* (?P<host>\S+): `(?P<command>[^`]*)`")
COMMAND_TIMEOUT = 400


@dataclass(frozen=True)
class PrintedCommand:
    """A command from CHANGE.md. ``host`` is empty if it runs in the change directory."""

    host: str
    line: str
    expected_output: str

    @property
    def text(self) -> str:
        """The command as change.json has it."""
        return remove_sudo_and_drive(self.line)


def remove_sudo_and_drive(line: str) -> str:
    """Return a printed command for root in the bundle's directory, without its checksum and --write-back."""
    line = re.sub(r"^sudo sha256sum \S+ \| grep \w+ && ", "", line)
    line = re.sub(r"^sh -c '(sudo .*) /proc/\$\$/fd/1 (.*?)' \|", r"\1 - \2 |", line)
    command = shlex.split(line)[3] if line.startswith("sudo sh -c ") else line.removeprefix("sudo ")
    command = re.sub(r"(?<=bundlegen-apply )/mnt/usb/[\w-]+(?= |$)", ".", command)
    return re.sub(r"^cd /mnt/usb/\S+ && |/mnt/usb/\S+/|( --)? --write-back", "", command)


def read_record_commands(cluster: BuiltCluster, count: int | None = None) -> list[PrintedCommand]:
    """Return the commands in a cluster's change record, and assert their number if ``count`` is given.

    The commands that concern unlisted control planes and other nodes are left out, because the cluster has none.
    """
    commands = [
        command
        for command in parse_record_commands((cluster.change_dir / "CHANGE.md").read_text())
        if command.host not in PLACE_NAMES.values() and "CONTROL_PLANE" not in command.text
    ]
    assert count in (None, len(commands))
    return commands


def parse_record_commands(markdown: str) -> list[PrintedCommand]:
    """Return the commands in the text of a CHANGE.md, in order and once for each host that runs them."""
    steps = list(STEP.finditer(markdown))
    assert len(steps) == markdown.count("```sh") + markdown.count("On each listed host, ")
    return [command for step in steps for command in _expand_step(step)]


def _expand_step(step: re.Match[str]) -> Iterator[PrintedCommand]:
    """Yield one command for each host of a step."""
    output = step["output"] or ""
    if step["where"] is None:
        for line in (step["rows"] or step["items"]).strip().split("\n"):
            entry = (ROW if step["rows"] else ITEM).fullmatch(line)
            assert entry, line
            yield PrintedCommand(entry["host"], entry["command"], output)
    elif step["where"].startswith(IN_CHANGE_DIRECTORY):
        yield PrintedCommand("", step["command"], output)
    else:
        where = step["where"].replace("\\", "").removeprefix("On ")
        hosts = re.split(r", (?=one host at a time|in any order)", where)[0]
        for host in re.split(r", | and ", hosts):
            yield PrintedCommand(host, step["command"], output)


def type_on_host(host: Host, line: str, **options: Any) -> CompletedProcess[str]:
    """Run a printed command as the host's operator, with USB_DIR in place of any directory on the drive."""
    argv = ["sh", "-c", re.sub(r"/mnt/usb/[\w-]+", USB_DIR, line)]
    return host.exec(argv, timeout=COMMAND_TIMEOUT, as_operator=True, **options)


def run_as_printed(command: PrintedCommand, change: Path, hosts: dict[str, Host], typed: str | None = None) -> None:
    """Run a command where the record says, with ``typed`` as its input, and assert success and the expected output."""
    if not command.host:
        result = run(["env", f"HOME={change.parent}", "sh", "-c", f"cd '{change}' && {command.text}"])
    else:
        result = type_on_host(hosts[command.host], command.line, check=False, stdin=typed)
    report = f"{command.host}: {command.text}: exit {result.returncode}\n{result.stdout}{result.stderr}"
    assert result.returncode == 0, report
    assert matches_expected_output(command.expected_output.splitlines(), result.stdout), (
        f"{report}\ndoes not match\n{command.expected_output}"
    )
