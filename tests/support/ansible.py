"""The command line and the inventory for the playbook in examples/."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from tests.support.prerequisites import require_command

PLAYBOOK = Path(__file__).parents[2] / "examples/ansible/etcd.yaml"


def write_inventory(directory: Path, variables_by_host: Mapping[str, str]) -> None:
    """Write the file ``inventory``, with all hosts in the group ``etcd``."""
    lines = [f"{name} ansible_python_interpreter=/usr/bin/python3 {text}" for name, text in variables_by_host.items()]
    (directory / "inventory").write_text("\n".join(["[etcd]", *lines, ""]))


def make_playbook_argv(directory: Path, *arguments: str) -> list[str]:
    """Return the command that runs the playbook in ``directory``, without the settings of the current user."""
    require_command("ansible-playbook")
    environment = ["PATH=/usr/local/bin:/usr/bin:/bin", "LANG=C.UTF-8", f"HOME={directory}", "ANSIBLE_PIPELINING=1"]
    playbook = ["ansible-playbook", "--inventory", "inventory", str(PLAYBOOK), *arguments]
    return ["env", "--ignore-environment", f"--chdir={directory}", *environment, *playbook]
