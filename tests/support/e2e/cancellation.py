"""An operator who stops part of the way through a change, and then follows the rollback plan in its record."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Iterator, Mapping, Sequence

from bundlegen.record.files import load_change_record
from bundlegen.record.procedure import Action
from tests.e2e.rig.host import Host
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, copy_bundle_to_host
from tests.support.e2e.record_commands import COMMAND_TIMEOUT, parse_record_commands
from tests.support.manual import adapt_host_block

INCOMPLETE = 6


def list_stopping_points(change: BuiltCluster) -> Iterator[list[Action]]:
    """Yield the commands that have run after the first host of each step that can change a host, and after the step."""
    done: list[Action] = []
    for step in load_change_record(change.change_dir).procedure.steps:
        if step.bundle_verb not in ("", "preflight"):
            if len(step.actions) > 1:
                yield [*done, step.actions[0]]
            done += step.actions
            yield [*done]


def deliver(change: BuiltCluster, hosts: Mapping[str, Host]) -> None:
    """Give each host its bundle, and the checksums and signatures that bundlegen-apply verifies."""
    for bundle in change.change_dir.glob("*.run"):
        for file in (bundle, *change.change_dir.glob("SHA256SUMS*")):
            copy_bundle_to_host(hosts[bundle.stem], file)


def run_actions(actions: Sequence[Action], hosts: Mapping[str, Host]) -> None:
    for action in actions:
        _run_on(hosts[action.host], str(action.command))


def follow_rollback_plan(change: BuiltCluster, hosts: Mapping[str, Host]) -> None:
    """Run the commands of the rollback plan as CHANGE.md prints them, on the hosts and on the workstation."""
    plan = (change.change_dir / "CHANGE.md").read_text().partition("\n## Rollback plan\n")[2].partition("\n## ")[0]
    for command in parse_record_commands(plan):
        # The installer's copy is only the alternative to a lost bundle.
        if command.host in hosts and "/bundle/install.sh rollback" not in command.line:
            _run_on(hosts[command.host], adapt_host_block(command.line, USB_DIR))
    reconcile, withdraw, _backup = re.findall(r"On the workstation, run: `bundlegen ([^`]*)`", plan)
    if drive := collect_receipts(change, hosts):
        run_bundlegen(change.directory, *shlex.split(re.sub(r"/mnt/usb/\S+", drive, reconcile)), expect=INCOMPLETE)
    run_bundlegen(change.directory, *shlex.split(withdraw))


def collect_receipts(change: BuiltCluster, hosts: Mapping[str, Host]) -> str:
    """Move what the hosts have written back into one directory, and return its name, or nothing if it is empty."""
    drive = change.directory / "drive"
    shutil.rmtree(drive, ignore_errors=True)
    for host in hosts.values():
        if (receipts := host.path(f"{USB_DIR}/receipts")).exists():
            shutil.copytree(receipts, drive, dirs_exist_ok=True)
            shutil.rmtree(receipts)
    return drive.name if drive.exists() else ""


def _run_on(host: Host, command: str) -> None:
    result = host.exec(["sh", "-c", f"cd {USB_DIR} && {command}"], check=False, timeout=COMMAND_TIMEOUT)
    assert result.returncode == 0, f"{host.name}: {command}: exit {result.returncode}\n{result.stdout}{result.stderr}"
