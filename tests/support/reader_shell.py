"""The one shell in which a reader of the manual types its commands, starting in a clone."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from bundlegen.commands.drive import MOUNT_POINT
from tests.support.builds import BUNDLEGEN_ARGV, ROOT, make_environment
from tests.support.manual import read_code_blocks


@dataclass
class ReaderShell:
    """A Bash process that keeps its directory and variables from one command to the next."""

    home: Path
    process: subprocess.Popen[str]

    @property
    def drive(self) -> Path:
        """The directory that stands for the USB drive."""
        return self.home / "drive"

    @property
    def directory(self) -> Path:
        """The shell's working directory."""
        return Path(f"/proc/{self.process.pid}/cwd").readlink()

    def type(self, commands: str, expect: int = 0) -> str:
        """Run commands, require the status of the last one that failed to be ``expect``, and return their output."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        (self.home / "typed").write_text(commands.replace(MOUNT_POINT, str(self.drive)))
        line = "status=0; source ~/typed < /dev/null > ~/output 2> ~/messages; echo $status"
        print(line, file=self.process.stdin, flush=True)
        status = int(self.process.stdout.readline())
        output, messages = ((self.home / name).read_text() for name in ("output", "messages"))
        print(f"$ {commands}\n{output}{messages}")
        assert status == expect, f"{commands}\n{output}{messages}"
        return output

    def follow_readme(self) -> None:
        """Run the README's commands."""
        for kind, text in read_code_blocks("README.md"):
            if kind.startswith("sh"):
                self.type(text)


@contextmanager
def open_reader_shell(home: Path, **variables: str) -> Iterator[ReaderShell]:
    """Start a shell in a clone below ``home``. The passphrases come from a file.

    This checkout stands in for an installed bundlegen, and the clone has only what ``make demo`` reads. The tests in
    tests/packaging run pipx and the setup.
    """
    bundlegen = f'exec {shlex.join(BUNDLEGEN_ARGV)} "$@"'
    programs = {"bin/bundlegen": bundlegen, "clone/.venv/bin/bundlegen": bundlegen}
    programs |= dict.fromkeys(("bin/pipx", "clone/.ci/setup", "clone/.ci/test"), "exit 0")
    for name, script in programs.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(f"#!/bin/sh\n{script}\n")
        (home / name).chmod(0o755)
    shutil.copy(ROOT / "Makefile", home / "clone")
    shutil.copytree(ROOT / "examples", home / "clone/examples")
    (home / "drive").mkdir()
    (home / "passphrase").touch(0o600)
    (home / "passphrase").write_text("correct horse battery staple\n")
    variables |= {"HOME": str(home), "PATH": f"{home}/bin:{os.environ['PATH']}"}
    variables |= {"BUNDLEGEN_BACKUP_PASSPHRASE_FILE": str(home / "passphrase")}
    env = make_environment(BUNDLEGEN_CA_PASSPHRASE_FILE=str(home / "passphrase"), **variables)
    with subprocess.Popen(
        ["bash", "-o", "pipefail"],
        cwd=home / "clone",
        env=env,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        print("trap 'status=$?' ERR", file=process.stdin, flush=True)
        yield ReaderShell(home, process)
