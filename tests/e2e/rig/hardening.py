"""What makes a test host as hardened as the hosts of an air-gapped site.

A hardened host has separate `noexec` file systems for /var, /var/log and /tmp, a firewall that denies incoming
connections, umask 077, and an ordinary user who may use sudo. The mounts themselves are in file_systems.py.
"""

from __future__ import annotations

import os
import shutil
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.e2e.rig import cache

FILES = Path(__file__).parent / "hardened"
OPERATOR, OPERATOR_ID = "operator1", 1500
UMASK = 0o077
SEPARATE_MOUNTS = ("/var", "/var/log")
FIREWALL_DIR = "/etc/testhost/firewall"

_MOUNT_UNIT = "[Mount]\nWhat=overlay\nWhere={}\nOptions=noexec,nosuid,nodev\n"


@dataclass(frozen=True)
class Hardening:
    """The variant of a hardened host.

    Attributes:
        has_firewall: False for a host that brings its own firewall, or whose ports are not bundlegen's concern.
        has_xfs: Whether /var is XFS. The host's snapshots and images then omit it.
    """

    has_firewall: bool = True
    has_xfs: bool = False

    def layer(self, system: Path) -> Path:
        """Return the layer that goes directly above the operating system's."""
        sources = [file.read_text() for file in (Path(__file__), *sorted(FILES.iterdir()))]
        recipe = [str(system), self.has_firewall, sources]
        return cache.made_once("hardening", recipe, partial(self._write_layer, system))

    def _write_layer(self, system: Path, target: Path) -> None:
        units = target / "etc/systemd/system"
        files = {
            units / "testhost-harden.service": (FILES / "testhost-harden.service").read_text(),
            target / "etc/profile.d/umask.sh": f"umask {UMASK:03o}\n",
            target / f"etc/sudoers.d/{OPERATOR}": f"{OPERATOR} ALL=(ALL) NOPASSWD: ALL\n",
        }
        enabled = [units / "sysinit.target.wants/testhost-harden.service"]
        for mount_point in SEPARATE_MOUNTS:
            unit = f"{mount_point[1:].replace('/', '-')}.mount"
            files[units / unit] = _MOUNT_UNIT.format(mount_point)
            enabled.append(units / "local-fs.target.wants" / unit)
        if self.has_firewall:
            files[target / FIREWALL_DIR[1:] / "rules.nft"] = (FILES / "rules.nft").read_text()
            files[target / FIREWALL_DIR[1:] / "opened.nft"] = ""
        for path, text in files.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        for link in enabled:
            link.parent.mkdir(exist_ok=True)
            link.symlink_to(f"../{link.name}")
        (target / f"etc/sudoers.d/{OPERATOR}").chmod(0o440)
        _add_operator(system, target)


def _add_operator(system: Path, target: Path) -> None:
    entries = {
        "etc/passwd": f"x:{OPERATOR_ID}:{OPERATOR_ID}::/home/{OPERATOR}:/bin/bash",
        "etc/group": f"x:{OPERATOR_ID}:",
        "etc/shadow": "*:::::::",
    }
    for name, fields in entries.items():
        shutil.copy(system / name, target / name)
        with (target / name).open("a") as file:
            file.write(f"{OPERATOR}:{fields}\n")
    (target / "home").mkdir()
    (target / "home" / OPERATOR).mkdir(mode=0o700)
    os.chown(target / "home" / OPERATOR, OPERATOR_ID, OPERATOR_ID)
