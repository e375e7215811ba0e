"""Tab completion in real shells on a pseudo-terminal, and the man page in real formatters."""

from __future__ import annotations

import os
import pty
import re
import select
import subprocess
from pathlib import Path

import pytest

from tests.support.builds import make_environment, run_cli_in_process
from tests.support.prerequisites import require_command

READY = b"READY>"
SHELLS = {
    "bash": (["bash", "--norc", "--noprofile", "-i"], "source {}"),
    "zsh": (["zsh", "-f", "-i"], "autoload -U compinit; compinit -D -u; source {}"),
    "fish": (["fish", "--no-config", "-i", "-C", "function fish_prompt; printf 'READY>'; end"], "source {}"),
}


@pytest.mark.parametrize("shell", SHELLS)
def test_tab_completes_command_option_and_file(shell: str, tmp_path: Path) -> None:
    require_command(shell)
    (tmp_path / "script").write_text(run_cli_in_process(tmp_path, "completion", shell).stdout)
    (tmp_path / "cluster.yaml").touch()
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/bundlegen").write_text('#!/bin/sh\necho "RAN:$*:"\n')
    (tmp_path / "bin/bundlegen").chmod(0o755)
    args, source = SHELLS[shell]
    env = make_environment(
        HOME=str(tmp_path), PATH=f"{tmp_path}/bin:{os.environ['PATH']}", PS1=READY.decode(), TERM="dumb"
    )
    terminal, shell_end = pty.openpty()
    args = ["setsid", "--ctty", *args]
    with subprocess.Popen(args, cwd=tmp_path, env=env, stdin=shell_end, stdout=shell_end, stderr=shell_end) as process:
        os.close(shell_end)
        try:
            read_until(terminal, READY)
            os.write(terminal, source.format("./script").encode() + b"\n")
            read_until(terminal, READY)
            # Wait for each completion, because shells treat input that is queued after a tab as pasted text.
            for typed, shown in ((b"bundlegen unl\t", b"ock-codes"), (b"--fi\t", b"le"), (b"clu\t", b"ster.yaml")):
                os.write(terminal, typed)
                read_until(terminal, shown)
            os.write(terminal, b"prod\n")
            output = read_until(terminal, b":\r\n")
        finally:
            process.kill()
            os.close(terminal)
    assert re.findall(r"RAN:(.*):", output.decode()) == ["unlock-codes --file cluster.yaml prod"]


def read_until(terminal: int, marker: bytes) -> bytes:
    """Read from the terminal until ``marker`` appears."""
    output = b""
    while marker not in output:
        assert select.select([terminal], [], [], 30)[0], output
        output += os.read(terminal, 4096)
    return output


@pytest.mark.parametrize("formatter", ["mandoc -T lint", "groff -man -ww -z -T utf8"])
def test_man_page_formats_without_warnings(formatter: str, tmp_path: Path) -> None:
    require_command(formatter.split()[0])
    (tmp_path / "bundlegen.1").write_text(run_cli_in_process(tmp_path, "manual").stdout)
    result = subprocess.run(
        [*formatter.split(), "bundlegen.1"], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert (result.returncode, result.stdout + result.stderr) == (0, "")


def test_completion_rejects_unknown_shell(tmp_path: Path) -> None:
    assert run_cli_in_process(tmp_path, "completion", "tcsh").returncode == 2
