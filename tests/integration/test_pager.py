"""``bundlegen help`` on a terminal."""

from __future__ import annotations

import os
import pty
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.builds import BUNDLEGEN_ARGV, make_environment


def run_on_terminal(directory: Path, *words: str, **variables: str) -> str:
    """Return what ``bundlegen help`` writes to a terminal of 24 lines."""
    controller, terminal = pty.openpty()
    environment = make_environment(TERM="xterm", LINES="24", **variables)
    with subprocess.Popen([*BUNDLEGEN_ARGV, "help", *words], cwd=directory, env=environment, stdout=terminal) as child:
        os.close(terminal)
        output = b""
        with suppress(OSError):  # Linux reports the end of a terminal's output as an error.
            while chunk := os.read(controller, 65536):
                output += chunk
    os.close(controller)
    assert child.returncode == 0
    return output.decode()


def test_long_topic_goes_to_the_pager_which_may_quit_early(tmp_path: Path) -> None:
    assert run_on_terminal(tmp_path, "recovery", PAGER="head -n 1") == "Recovery\r\n"


@pytest.mark.parametrize(
    ("topic", "variables", "expected"),
    [
        ("13", {"PAGER": "false"}, "The run failed."),
        (
            "signatures",
            {"PAGER": "missing", "PATH": "/nonexistent", "PYTHONIOENCODING": "ascii"},
            "Approve a signed change",
        ),
    ],
)
def test_text_is_printed_if_it_is_short_or_there_is_no_pager(
    tmp_path: Path, topic: str, variables: dict[str, str], expected: str
) -> None:
    assert expected in run_on_terminal(tmp_path, topic, **variables)
