"""Starting and killing a systemd-nspawn container."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO

from tests.e2e.rig import cgroups
from tests.e2e.rig.commands import SYSTEM_PATH, run
from tests.e2e.rig.keeper import NSPAWN, Keeper, children
from tests.e2e.rig.network import BRIDGE

# runc needs session keyrings, and BPF programs for device control on cgroup v2.
SYSTEM_CALLS = "--system-call-filter=@keyring bpf add_key keyctl"


class Container:
    """A running systemd-nspawn container, in a session's namespaces and in its own cgroups."""

    def __init__(
        self,
        keeper: Keeper,
        *,
        directory: Path,
        name: str,
        machine_id: str,
        binds: Mapping[Path, str],
        groups: tuple[Path, ...],
        console: BinaryIO,
    ) -> None:
        # A killed host leaves this mount behind, and nspawn 257 and later refuse to start if it exists.
        export = f"{NSPAWN}/unix-export/{name}"
        if keeper.path(Path(export)).is_mount():
            run([*keeper.enter(), "umount", export])
        argv = [
            "systemd-nspawn",
            "--register=no",  # This machine may not be running systemd.
            "--keep-unit",
            f"--directory={directory}",
            f"--machine={name}",
            f"--uuid={machine_id}",
            "--capability=all",
            "--drop-capability=CAP_SYS_MODULE,CAP_SYS_TIME",  # Kernel modules and the clock are this machine's.
            SYSTEM_CALLS,
            f"--network-bridge={BRIDGE}",
            *(f"--bind={source}:{target}" for source, target in binds.items()),
            "--bind=/dev/kmsg",
            "--boot",
        ]
        self._process = subprocess.Popen(
            [*keeper.enter(), "setsid", *cgroups.enter(groups), *argv],
            stdin=subprocess.DEVNULL,
            stdout=console,
            stderr=console,
            env={
                "PATH": SYSTEM_PATH,
                "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1" if cgroups.cgroups_are_v2() else "0",
                # Only /proc/sys/net belongs to the host alone. The rest of /proc/sys and /sys is this machine's.
                "SYSTEMD_NSPAWN_API_VFS_WRITABLE": "network",
                # Each host has its own directory and waits for its previous boot to end. nspawn would refuse to start
                # instead of waiting if the lock of a killed nspawn had not been released yet.
                "SYSTEMD_NSPAWN_LOCK": "0",
            },
            start_new_session=True,
        )

    def wait_for_leader(self, patience: float) -> int:
        """Wait until the host's init has executed systemd, and return its outer PID, or 0 on failure.

        nsenter forks nspawn, which forks the init process.
        """
        deadline = time.monotonic() + patience
        while time.monotonic() < deadline and self._process.poll() is None:
            for leader in self._grandchildren():
                if _process_name(leader) == "systemd":
                    return leader
            time.sleep(0.02)
        return 0

    def has_exited(self) -> bool:
        """Return whether the host has shut down. nspawn also exits when the host reboots."""
        return self._process.poll() is not None

    def kill(self) -> None:
        """Kill the host's init, and with it every process in its PID namespace.

        The host's directory is in use until nsenter has exited too, so this waits for it.
        """
        if self.has_exited():
            return
        for pid in [*self._grandchildren(), *children(self._process.pid)] or [self._process.pid]:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue
        self._process.wait(timeout=30)

    def _grandchildren(self) -> list[int]:
        return [leader for nspawn in children(self._process.pid) for leader in children(nspawn)]


def _process_name(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/comm").read_text().strip()
    except (FileNotFoundError, ProcessLookupError):
        return ""
