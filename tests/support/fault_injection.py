"""Fault injection into an installer run, for the hosts of both tests/shell and tests/e2e.

The installer changes a host only through external commands. During a run, fault_injection.bash wraps these commands,
counts their calls, and pauses the run at the chosen one.
"""

import shutil
import subprocess
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

CONTROL_DIR = "/run/held"
COMMANDS = ("cat", "chmod", "chown", "cp", "ctr", "kubeadm", "mkdir", "mv", "rm", "rmdir", "sync", "systemctl")
WRAPPER_DIR = "/usr/local/sbin"  # This is the first entry in the installer's PATH.
PROCESS_GROUP_PREFIX = (
    "/usr/bin/setsid",
    "--wait",
    "/bin/bash",
    "-c",
    f'echo $$ > {CONTROL_DIR}/group; exec "$@"',
    "run",
)


class FaultRunResult(NamedTuple):
    """The result of a run. ``calls`` lists the commands up to the fault, or all of them if none was injected."""

    returncode: int
    output: str
    calls: list[str]
    fault_injected: bool


def kill_run(host):
    """Send SIGKILL to the run's process group."""
    run_script(host, f'kill -KILL -- "-$(< {CONTROL_DIR}/group)"')


def interrupt_run(host):
    """Send SIGINT to the run's process group, as Ctrl-C does."""
    run_script(host, f'kill -INT -- "-$(< {CONTROL_DIR}/group)"')


def hang_up_run(host):
    run_script(host, f'kill -HUP "$(< {CONTROL_DIR}/group)"')


def run_script(host, script):
    assert host.start(["/bin/bash", "-c", script], stdin=subprocess.DEVNULL).wait() == 0, script


def resume_run(host):
    """Let a paused run continue."""
    if host.path(CONTROL_DIR).exists():
        host.path(f"{CONTROL_DIR}/go").touch()


def run_with_fault(host, argv, at=0, strike=kill_run, more=(), observer=""):
    """Run a command on a host and inject a fault before one of its calls.

    Args:
        host: The sandbox or test host.
        argv: The command to run.
        at: The call's number, starting at 1, or a substring of its command line. 0 injects no fault.
        strike: The function that injects the fault. It receives the host.
        more: Additional commands to count.
        observer: Bash code that runs directly before each call, which it finds in ``${name} $*``.
    """
    commands = (*COMMANDS, *more)
    _install_wrappers(host, commands, at)
    if observer:
        host.path(f"{CONTROL_DIR}/observer").write_text(observer)
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        process = host.start(
            [*PROCESS_GROUP_PREFIX, *argv], stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT
        )
        pause_marker = host.path(f"{CONTROL_DIR}/here")
        while process.poll() is None and not pause_marker.exists():
            time.sleep(0.01)
        fault_injected, calls = pause_marker.exists(), host.path(f"{CONTROL_DIR}/calls").read_text().splitlines()
        if fault_injected:
            strike(host)
            resume_run(host)
        process.wait()
        output.seek(0)
        result = FaultRunResult(process.returncode, output.read(), calls, fault_injected)
    _remove_wrappers(host, commands)
    return result


def _install_wrappers(host, commands, at):
    host.path(CONTROL_DIR).mkdir()
    host.path(f"{CONTROL_DIR}/at").write_text(f"{at}\n")
    host.path(f"{CONTROL_DIR}/calls").touch()
    for wrapper, saved_stub in _list_wrapper_paths(host, commands):
        if wrapper.exists():
            wrapper.rename(saved_stub)
        shutil.copy(Path(__file__).with_suffix(".bash"), wrapper)


def _remove_wrappers(host, commands):
    for wrapper, saved_stub in _list_wrapper_paths(host, commands):
        wrapper.unlink()
        if saved_stub.exists():
            saved_stub.rename(wrapper)
    shutil.rmtree(host.path(CONTROL_DIR), ignore_errors=True)


def _list_wrapper_paths(host, commands):
    """Return each wrapper's path, and the path to which an existing stub is moved during the run."""
    return [(host.path(f"{WRAPPER_DIR}/{name}"), host.path(f"{WRAPPER_DIR}/{name}.held")) for name in commands]
