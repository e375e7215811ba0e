"""A run that is struck at a step, on the hosts of tests/shell and of tests/e2e alike.

What may change a host goes through a command, so each step begins with one. In the place of these commands stands
fault_injection.bash while the run lasts.
"""

import shutil
import subprocess
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

HELD = "/run/held"
COMMANDS = ("cat", "chmod", "chown", "cp", "ctr", "kubeadm", "mkdir", "mv", "rm", "rmdir", "sync", "systemctl")
FOLDER = "/usr/local/sbin"  # where the installer looks for commands first
IN_A_GROUP = ("/usr/bin/setsid", "--wait", "/bin/bash", "-c", f'echo $$ > {HELD}/group; exec "$@"', "run")


class FaultRunResult(NamedTuple):
    """What became of a run. ``calls``: the commands up to the strike, or all where there was none."""

    returncode: int
    output: str
    calls: list[str]
    fault_injected: bool


def kill_run(host):
    """The run and all that it has started: nothing of them is left."""
    run_script(host, f'kill -KILL -- "-$(< {HELD}/group)"')


def interrupt_run(host):
    """As Ctrl-C does."""
    run_script(host, f'kill -INT -- "-$(< {HELD}/group)"')


def hang_up_run(host):
    run_script(host, f'kill -HUP "$(< {HELD}/group)"')


def run_script(host, script):
    assert host.start(["/bin/bash", "-c", script], stdin=subprocess.DEVNULL).wait() == 0, script


def resume_run(host):
    """The run does what it was about to do."""
    if host.path(HELD).exists():
        host.path(f"{HELD}/go").touch()


def run_with_fault(host, argv, at=0, strike=kill_run, more=()):
    """Run this, and strike at its call ``at``: a number from 1, or words in it; 0: never.

    ``more``: other commands that are counted as well.
    """
    commands = (*COMMANDS, *more)
    _place(host, commands, at)
    with tempfile.TemporaryFile("w+", errors="replace") as said:
        process = host.start([*IN_A_GROUP, *argv], stdin=subprocess.DEVNULL, stdout=said, stderr=subprocess.STDOUT)
        here = host.path(f"{HELD}/here")
        while process.poll() is None and not here.exists():
            time.sleep(0.01)
        struck, calls = here.exists(), host.path(f"{HELD}/calls").read_text().splitlines()
        if struck:
            strike(host)
            resume_run(host)
        process.wait()
        said.seek(0)
        ended = FaultRunResult(process.returncode, said.read(), calls, struck)
    _remove(host, commands)
    return ended


def _place(host, commands, at):
    host.path(HELD).mkdir()
    host.path(f"{HELD}/at").write_text(f"{at}\n")
    host.path(f"{HELD}/calls").touch()
    for place, held in _places(host, commands):
        if place.exists():
            place.rename(held)
        shutil.copy(Path(__file__).with_suffix(".bash"), place)


def _remove(host, commands):
    for place, held in _places(host, commands):
        place.unlink()
        if held.exists():
            held.rename(place)
    shutil.rmtree(host.path(HELD), ignore_errors=True)


def _places(host, commands):
    """Where each is looked for, and where a stand-in that was there is meanwhile."""
    return [(host.path(f"{FOLDER}/{name}"), host.path(f"{FOLDER}/{name}.held")) for name in commands]
