"""On a terminal, a host wraps its prose, but never a command."""

import os
import pty
import re
import subprocess
import termios
from pathlib import Path

import pytest

from bundlegen.bundle.install_script import build_host_selector
from bundlegen.system.resources import list_templates, read_template
from tests.support.shell.decision_tables import load_installer

PROSE = "the container runtime does not respond on its socket, and has logged nothing since it started"
COMMAND = "sudo bash /var/lib/bundlegen/prod/bundle/install.sh stop --local --accept-downtime"
WRAPPING = read_template("shared/core/wrapping.sh")


def run_bash(code, *arguments):
    argv = ["bash", "-euc", WRAPPING + code, "_", *arguments]
    return subprocess.run(argv, capture_output=True, text=True, check=True).stdout.splitlines()


def run_with_errors_on_terminal(argv, columns):
    """Return the result of a command, and the lines that it has printed on a terminal of this width."""
    controller, terminal = pty.openpty()
    termios.tcsetwinsize(terminal, (25, columns))
    env = {"PATH": os.environ["PATH"], "TERM": "xterm", "NO_COLOR": "1"}
    result = subprocess.run(argv, env=env, input="", stdout=subprocess.PIPE, stderr=terminal, text=True, check=False)
    os.close(terminal)
    lines = os.read(controller, 4096).decode().splitlines()
    os.close(controller)
    return result, lines


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("error: one two three four five six seven", ["error: one two three four five", "       six seven"]),
        ("  failed   swap  one two three four five", ["  failed   swap  one two three", "    four five"]),
        (f"  To stop it, run: {COMMAND}", ["  To stop it, run:", f"  {COMMAND}"]),
        (f"  {COMMAND}", [f"  {COMMAND}"]),
        ("Now run bundlegen report cluster.yaml. Wait", ["Now run", "bundlegen report cluster.yaml.", "Wait"]),
        ("podman cannot start any container here", ["podman cannot start any", "container here"]),
        ("Do this first: echo 'one two. Three' > /etc/file", ["Do this first:", "echo 'one two. Three' > /etc/file"]),
        ("To keep swap, set `failSwapOn: false`, and build", ["To keep swap, set", "`failSwapOn: false`, and build"]),
    ],
)  # fmt: skip
def test_line_breaks_only_between_words_of_prose(line, expected):
    assert run_bash('wrap_text "$1" 30; echo "${WRAPPED_TEXT}"', line) == expected


def test_every_command_for_root_is_recognized_without_sudo():
    source = "".join(read_template(name) for name in list_templates() if name.endswith(".sh"))
    names = set(re.findall(r"""(?:\$\{SUDO\}|print_as_root ["'])([a-z/][\w/-]+) """, source))
    assert len(names) > 20
    assert run_bash('for name; do is_start_of_command "${name}" || echo "${name}"; done', *names) == []


@pytest.mark.parametrize(("columns", "width"), [(50, 50), (0, 80)], ids=["window", "serial console"])
def test_only_a_terminal_gets_wrapped_lines(tmp_path, columns, width):
    script = tmp_path / "script"
    script.write_text(load_installer(False) + 'log_error "$1" "Run: $2"; warn "$1" 2>&1; echo "${FIRST_ERROR}"')
    result, (*prose, command) = run_with_errors_on_terminal(["bash", script, PROSE, COMMAND], columns)
    assert width - 10 < max(map(len, prose)) <= width
    assert (" ".join(prose).split(), command.strip()) == (f"error: {PROSE} Run:".split(), COMMAND)
    assert result.stdout == f"warning: {PROSE}\n{PROSE}\n"


@pytest.fixture
def selector(tmp_path):
    """Return the command that starts an unpacked enroll.run, whose hosts have addresses that no machine has."""
    (tmp_path / "install.sh").write_bytes(build_host_selector())
    (tmp_path / "verb").write_text("enroll\n")
    (tmp_path / "addresses").write_text("".join(f"etcd-{number} 2001:db8::{number}\n" for number in range(1, 7)))
    return ["bash", tmp_path / "install.sh"]


def test_enroll_script_wraps_its_errors_but_not_their_commands(selector):
    result, lines = run_with_errors_on_terminal([*selector, "--host", PROSE], 40)
    assert (result.returncode, lines[-1].strip()) == (2, "sh enroll.run -- --help")
    assert max(map(len, lines)) <= 40
    assert PROSE in " ".join(" ".join(lines).split())


def test_enroll_script_keeps_each_address_beside_its_host(selector):
    result, lines = run_with_errors_on_terminal(selector, 40)
    assert result.returncode == 10
    assert {f"etcd-{number} (2001:db8::{number})" for number in range(1, 7)} <= {line.strip() for line in lines}


def test_enroll_script_keeps_its_exit_status_if_the_error_cannot_be_written(selector):
    with Path("/dev/full").open("w") as full:
        assert subprocess.run([*selector, "--unknown"], stderr=full, check=False).returncode == 2
