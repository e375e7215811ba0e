"""The command line and the inventory for the playbook in examples/."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path
from typing import Any

from tests.support.prerequisites import require_command

PLAYBOOK = Path(__file__).parents[2] / "examples/ansible/etcd.yaml"


def write_inventory(directory: Path, variables_by_host: Mapping[str, str]) -> None:
    """Write the file ``inventory``, with all hosts in the group ``etcd``."""
    lines = [f"{name} ansible_python_interpreter=/usr/bin/python3 {text}" for name, text in variables_by_host.items()]
    (directory / "inventory").write_text("\n".join(["[etcd]", *lines, ""]))


def write_record(directory: Path, record: Mapping[str, Any]) -> tuple[str, ...]:
    """Make ``directory`` a change with this record, and return the arguments that name it and vouch for it."""
    content = json.dumps(record).encode()
    sums = f"{sha256(content).hexdigest()}  change.json\n".encode()
    (directory / "change.json").write_bytes(content)
    (directory / "SHA256SUMS").write_bytes(sums)
    return "-e", f"change=. checksum={sha256(sums).hexdigest()}"


def make_playbook_argv(directory: Path, *arguments: str) -> list[str]:
    """Return the command that runs the playbook in ``directory``, without the settings of the current user."""
    require_command("ansible-playbook")
    path = f"/usr/local/bin:/usr/bin:/bin:{Path(sys.executable).parent}"
    environment = [f"PATH={path}", "LANG=C.UTF-8", f"HOME={directory}", "ANSIBLE_PIPELINING=1"]
    playbook = ["ansible-playbook", "--inventory", "inventory", str(PLAYBOOK), *arguments]
    return ["env", "--ignore-environment", f"--chdir={directory}", *environment, *playbook]
