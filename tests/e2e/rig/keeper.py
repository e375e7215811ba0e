"""The namespaces of a session's hosts, held open by a process that exits with the session.

The keeper is process 1 of a PID namespace and reads from a pipe that only the session holds open. When the session
ends, even by SIGKILL, the pipe closes and the keeper exits. The kernel then kills every process in the namespace and
releases its mounts and network, so no cleanup code has to run.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from tests.e2e.rig.commands import run

NSPAWN = "/run/systemd/nspawn"
# The installer often reads /proc/net/tcp, which takes time proportional to the size of the kernel's hash table. Linux
# 6.1 and later let the hosts have a smaller table.
SMALL_TABLES = "echo 512 2> /dev/null > /proc/sys/net/ipv4/tcp_child_ehash_entries || :"


class Keeper:
    """Mount, network, PID and IPC namespaces of one session."""

    def __init__(self, prefix: Sequence[str] = ()) -> None:
        """Create the namespaces. ``prefix`` is a command that executes its arguments without forking."""
        namespaces = ["--mount", "--net", "--pid", "--ipc", "--fork", "--kill-child", "--mount-proc"]
        self._process = subprocess.Popen(
            [*prefix, "unshare", *namespaces, "--propagation", "private", "cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            start_new_session=True,  # Ctrl-C must reach only pytest, which then stops the keeper.
        )
        self.pid = _first_child(self._process.pid)
        # nspawn keeps its mounts and locks there. A private tmpfs separates them from those of other sessions.
        own = f"mkdir -p {NSPAWN} && mount -t tmpfs -o mode=0755 tmpfs {NSPAWN}"
        run([*self.enter(), "sh", "-ec", f"{own}; {SMALL_TABLES}"])

    def enter(self) -> list[str]:
        """Return the arguments that run a command in these namespaces."""
        return ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid", "--ipc", "--"]

    def path(self, path: Path) -> Path:
        """Return the path through which this machine sees a path in the mount namespace."""
        return Path(f"/proc/{self.pid}/root{path}")

    def stop(self) -> None:
        """Kill every process in the namespaces and wait until they have exited."""
        if self._process.stdin and not self._process.stdin.closed:
            self._process.stdin.close()
        self._process.wait(timeout=30)


def children(pid: int) -> list[int]:
    """Return the direct children of a process, or an empty list if it has exited."""
    try:
        return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
    except (FileNotFoundError, ProcessLookupError):
        return []


def _first_child(pid: int) -> int:
    """Wait until unshare's child has executed `cat`, which means that /proc is mounted, and return its PID."""
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline:
        for child in children(pid):
            if Path(f"/proc/{child}/comm").read_text().strip() == "cat":
                return child
        time.sleep(0.01)
    raise AssertionError("cannot create the namespaces for the test hosts")
