"""Completion in real shells, typed on a terminal; and the manual page, read by real formatters."""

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
def test_a_shell_completes(shell: str, tmp_path: Path) -> None:
    require_command(shell)
    (tmp_path / "script").write_text(run_cli_in_process(tmp_path, "completion", shell).stdout)
    (tmp_path / "cluster.yaml").touch()
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/bundlegen").write_text('#!/bin/sh\necho "RAN:$*:"\n')
    (tmp_path / "bin/bundlegen").chmod(0o755)
    words, source = SHELLS[shell]
    env = make_environment(
        HOME=str(tmp_path), PATH=f"{tmp_path}/bin:{os.environ['PATH']}", PS1=READY.decode(), TERM="dumb"
    )
    terminal, own = pty.openpty()
    words = ["setsid", "--ctty", *words]
    with subprocess.Popen(words, cwd=tmp_path, env=env, stdin=own, stdout=own, stderr=own) as process:
        os.close(own)
        try:
            heard(terminal, READY)
            os.write(terminal, source.format("./script").encode() + b"\n")
            heard(terminal, READY)
            # not faster than the shell: what waits behind a tab is taken for pasted text
            for typed, shown in ((b"bundlegen unl\t", b"ock-codes"), (b"--fi\t", b"le"), (b"clu\t", b"ster.yaml")):
                os.write(terminal, typed)
                heard(terminal, shown)
            os.write(terminal, b"prod\n")
            said = heard(terminal, b":\r\n")
        finally:
            process.kill()
            os.close(terminal)
    assert re.findall(r"RAN:(.*):", said.decode()) == ["unlock-codes --file cluster.yaml prod"]


def heard(terminal: int, until: bytes) -> bytes:
    """What the terminal shows, up to these words."""
    said = b""
    while until not in said:
        assert select.select([terminal], [], [], 30)[0], said
        said += os.read(terminal, 4096)
    return said


@pytest.mark.parametrize("formatter", ["mandoc -T lint", "groff -man -ww -z -T utf8"])
def test_the_manual_page_is_sound(formatter: str, tmp_path: Path) -> None:
    require_command(formatter.split()[0])
    (tmp_path / "bundlegen.1").write_text(run_cli_in_process(tmp_path, "manual").stdout)
    done = subprocess.run(
        [*formatter.split(), "bundlegen.1"], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stdout + done.stderr) == (0, "")


def test_an_unknown_shell_is_refused(tmp_path: Path) -> None:
    assert run_cli_in_process(tmp_path, "completion", "tcsh").returncode == 2
