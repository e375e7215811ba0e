"""The playbook in examples/, run by the real Ansible over SSH against test hosts."""

from __future__ import annotations

import os
import pty
import subprocess
import termios
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.ansible import make_playbook_argv, write_inventory

_ADMIN = "admin"
_QUESTION = "Type yes to "


def connect_ansible(directory: Path, hosts: Mapping[str, Host], addresses: Mapping[str, str]) -> None:
    """Write an inventory, and let its user log in to the hosts and use sudo, now and after a reboot."""
    key = directory / "ssh-key"
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key])
    for host in hosts.values():
        host.exec(["ssh-keygen", "-A"])
        host.exec(["useradd", "--create-home", "--shell", "/bin/bash", _ADMIN])
        host.write(f"/etc/sudoers.d/{_ADMIN}", f"{_ADMIN} ALL=(ALL) NOPASSWD: ALL\n", 0o440)
        host.write(f"/home/{_ADMIN}/.ssh/authorized_keys", key.with_suffix(".pub").read_text())
        host.exec(["systemctl", "enable", "--now", "ssh"])
    options = "-F /dev/null -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=known_hosts"
    # Without keepalives, ssh can wait for minutes on a connection to a host whose network has gone down.
    options += " -o ServerAliveInterval=5"
    # The absolute path of a test's directory can be too long for a Unix socket, so this path is relative.
    options += " -o ControlPath=ssh-%C"
    login = f"ansible_user={_ADMIN} ansible_ssh_private_key_file={key} ansible_ssh_common_args='{options}'"
    write_inventory(directory, {name: f"ansible_host={addresses[name]} {login}" for name in hosts})


def run_playbook_with_pause(
    session: Session, directory: Path, *arguments: str, during_pause: Callable[[str], None]
) -> str:
    """Run the playbook with a terminal as its input, answer its question with yes, and return its output.

    ``during_pause`` is called with the output so far, while the playbook waits for the answer.
    """
    log = directory / "ansible.log"
    keyboard, terminal = pty.openpty()
    # Ansible asks only if it is the foreground process of its controlling terminal.
    argv = session.entering(["setsid", "--ctty", "--wait", *make_playbook_argv(directory, *arguments)])
    with (
        log.open("w") as output,
        subprocess.Popen(argv, stdin=terminal, stdout=output, stderr=output) as process,
        os.fdopen(keyboard, "wb", buffering=0) as keys,
    ):
        os.close(terminal)
        # Ansible turns off the terminal's line editing when it begins to read the answer.
        while termios.tcgetattr(keyboard)[3] & termios.ICANON:
            assert process.poll() is None, log.read_text()
            time.sleep(0.5)
        assert _QUESTION in log.read_text(), "the operator sees the question although the output is redirected"
        during_pause(log.read_text())
        keys.write(b"yes\r")
        assert process.wait(timeout=900) == 0, log.read_text()
    return log.read_text()
