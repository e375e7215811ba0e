"""Builders on test hosts, and a current Packer that reaches them in the hosts' isolated network."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.e2e.rig.commands import SYSTEM_PATH
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.support.packer_templates import require_current_packer

BUILDER_ADDRESS = "10.0.0.20"
BUILDER = HostSpec("builder", (f"{BUILDER_ADDRESS}/24",))
ADMIN = "admin"


def generate_ssh_key(path: Path) -> Path:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", path], check=True)
    return path


def boot_ssh_builder(session: Session, layers: Sequence[Path], key: Path, login: str) -> Host:
    """Boot a builder with an SSH server that accepts ``key`` for ``login``, which is root or ADMIN."""
    [host] = session.boot([BUILDER], layers)
    # An unconfigured kubelet restarts every ten seconds, which would look like an effect of the build. A bare
    # host has none.
    host.exec(["systemctl", "stop", "kubelet"], check=False)
    host.exec(["ssh-keygen", "-A"])
    host.exec(["useradd", "--create-home", "--shell", "/bin/bash", ADMIN])
    host.write(f"/etc/sudoers.d/{ADMIN}", f"{ADMIN} ALL=(ALL) NOPASSWD: ALL\n", 0o440)
    home = "/root" if login == "root" else f"/home/{login}"
    host.write(f"{home}/.ssh/authorized_keys", key.with_suffix(".pub").read_text(), 0o600)
    host.path(f"{home}/.ssh").chmod(0o700)
    host.exec(["chown", "-R", f"{login}:", f"{home}/.ssh"])
    host.exec(["systemctl", "enable", "--now", "ssh"])
    return host


def run_packer_build(session: Session, directory: Path, *args: str) -> subprocess.CompletedProcess[str]:
    """Run ``packer build`` in ``directory``."""
    return session.run(
        ["env", f"--chdir={directory}", require_current_packer(), "build", "-color=false", *args],
        env={"PATH": SYSTEM_PATH, "HOME": str(directory), "CHECKPOINT_DISABLE": "1"},
        check=False,
        timeout=200,
    )
