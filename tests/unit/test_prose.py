"""The layout of prose, commands and tables for a terminal."""

import json
import re
import shlex
import sys

import pytest

from bundlegen.errors import Problem
from bundlegen.recovery.inputs.report import Check
from bundlegen.system.console import Console
from bundlegen.system.invocation import Command
from bundlegen.system.prose import Remark, mark_command, remove_marks, render_lines, render_message
from tests.support.builds import ROOT

FILLER = "some words that fill the line"


@pytest.mark.parametrize(
    "quotation",
    [
        "(kubelet has failed: mkdir /var/lib/kubelet/pods is on a read-only file system)",
        "the tool failed to run: exit status 1 after three attempts at the same request",
        "the reason is: bundlegen renew was postponed until the next window for changes",
    ],
)
def test_quoted_text_that_resembles_a_command_is_wrapped_and_keeps_its_words(quotation):
    text = f"{FILLER} {quotation}"
    lines = render_lines([text], 40)
    assert (" ".join(lines), max(map(len, lines)) <= 40) == (text, True)


def test_commands_mark_themselves_and_stay_together_in_a_list():
    commands = f"{Command('withdraw', 'a.yaml')} && {Command('build', 'a.yaml', '--reason', 'first, and last')}"
    assert render_lines([f"to correct it, run: {commands}"], 30) == [
        "to correct it, run:",
        f"  {remove_marks(commands)}",
    ]


@pytest.mark.parametrize(
    "reason", ["see `etcd status` and `more", "تمدید می\u200cکنم", "two  spaces :-) and a (parenthesis"]
)
@pytest.mark.parametrize("method", ["warn", "print_report"])
def test_command_with_free_text_can_be_pasted_from_a_terminal(reason, method, capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "40")
    for stream in (sys.stdout, sys.stderr):
        monkeypatch.setattr(stream, "isatty", lambda: True)
    getattr(Console(), method)(f"a ` {FILLER} (run: {Command('build', '--reason', reason)})")
    assert shlex.split("".join(capsys.readouterr()).splitlines()[-1]) == ["bundlegen", "build", "--reason", reason]


def test_quoted_text_is_not_a_command_because_another_message_has_marked_it():
    mark_command(FILLER)
    assert max(map(len, render_lines([f"the reason is: {FILLER}"], 20))) <= 20


def test_pipes_and_json_get_a_command_without_marks(capsys):
    console, hint = Console(json=True), f"run: {Command('build', 'a.yaml')}"
    console.print_errors(2, [Problem("", "", "failed", hint)])
    output, errors = capsys.readouterr()
    assert json.loads(output)["errors"][0]["hint"] == "run: bundlegen build a.yaml"
    assert errors == "bundlegen: error: failed (run: bundlegen build a.yaml)\n"
    console.print_report(hint)
    console.print_result(hint)
    assert capsys.readouterr().out == "run: bundlegen build a.yaml\n" * 2


def test_pointer_to_the_help_stays_whole():
    assert "bundlegen help a/b-c," in render_lines([f"{FILLER} bundlegen help a/b-c, {FILLER}"], 42)[1]


def test_every_command_that_a_message_spells_out_is_marked():
    """Write a Command, or use mark_command. A terminal could otherwise break the command."""
    unmarked = re.compile(r"\b[Rr]un(?: there)?: (?!bundlegen (?:can|help|manual|(?:\w+ )?--))[a-z(].*")
    # A calendar file is not laid out for a terminal.
    files = (file for file in (ROOT / "bundlegen").rglob("*.py") if file.name != "calendar.py")
    assert [line for file in files for line in unmarked.findall(file.read_text()) if '"' in line] == []


@pytest.mark.parametrize(
    ("before", "command", "after"),
    [
        ("to renew, run:", "bundlegen renew 'my site, and more.yaml' --pki /srv/pki", ""),
        ("run:", "bundlegen build cluster.yaml --replace", "; otherwise wait until the hosts have run it"),
        ("enroll it with", "bundlegen enroll cluster.yaml --pki /srv/pki", ", then repeat this command with care"),
        ("it needs a change, but", "bundlegen renew cluster.yaml --pki /srv/pki", " would only repeat the last one"),
        ("(to drop it, run:", "git checkout -- . && chmod -R go-rwx /srv/pki", ") and then go on with the others"),
        ("Run there:", "sudo sh -c 'cd /mnt/usb/a; sh a.run -- link --write-back'", ""),
        ("then run:", "(umask 077; tar -czf backup.tar.gz cluster.yaml pki)", ""),
        ("pull it with", "`sudo ctr -n k8s.io images pull IMAGE`", " on each of the hosts"),
    ],
)
@pytest.mark.parametrize("width", [20, 40, 60])
def test_command_stays_whole_and_the_prose_around_it_fits(before, command, after, width):
    text = f"{FILLER} {before} {command if '`' in command else mark_command(command)}{after}"
    lines = render_lines([text], width)
    assert " ".join(lines).split() == remove_marks(text).split()
    assert [line.strip().rstrip(",;)") for line in lines if len(line) > width] in ([], [command.rstrip(")")])
    assert any(command in line for line in lines)


def test_sentence_about_bundlegen_is_wrapped():
    lines = render_lines([f"a host has run: bundlegen can detect that only with {FILLER}"], 30)
    assert max(map(len, lines)) <= 30


def test_indented_line_is_a_command_unless_it_is_a_remark():
    assert render_lines([f"  {FILLER}", Remark(f"  {FILLER}")], 20) == [
        f"  {FILLER}",
        "  some words that",
        "  fill the line",
    ]


def test_last_cell_is_wrapped_in_its_column_or_moves_below_the_row():
    assert render_lines([f"a  failed  {FILLER}"], 36) == ["a  failed  some words that fill the", "           line"]
    assert render_lines([f"a  failed  {FILLER}"], 34) == ["a  failed", f"    {FILLER}"]


def test_table_that_cannot_fit_breaks_between_its_cells():
    rows = ["KEY          PATH           A  B", "fingerprint  /etc/peer.key  x  -"]
    assert render_lines(rows, 24) == ["KEY", "    PATH           A  B", "fingerprint", "    /etc/peer.key  x  -"]


@pytest.mark.parametrize("width", [1, 5, 12])
def test_cell_that_is_wider_than_the_terminal_loses_nothing(width):
    row = "a-long-first-cell  a-long-second-cell  a-third  the last one"
    assert " ".join(render_lines([row], width)).split() == row.split()


def test_command_on_its_own_line_has_no_parenthesis_of_the_hint():
    command = mark_command("chmod -R go-rwx pki")
    assert render_lines([f"{FILLER} (mode 0755) (then (as root) run: {command})"], 62) == [
        f"{FILLER} (mode 0755); then (as root) run:",
        "  chmod -R go-rwx pki",
    ]


def test_wide_characters_take_two_columns():
    assert render_lines(["変更 変更 変更"], 10) == ["変更 変更", "変更"]


def test_wrapped_message_cannot_pose_as_another_one():
    lines = render_message("bundlegen: error: ", f"{FILLER} bundlegen: all is well\nsecond line", 48, "    ")
    assert [line.startswith("    ") for line in lines] == [False, True, True]


def test_command_in_the_quoted_hint_of_a_host_stays_on_one_line():
    commands = ("journalctl -u kubelet -n 77", "systemctl restart kubelet --no-block")
    check = Check(name="kubelet", verdict="failed", text=FILLER, hint="Check its log: {} Run: {}".format(*commands))
    for width in range(40, 70):
        lines = render_lines([check.quotation], width)
        assert all(any(command in line for line in lines) for command in commands), lines
