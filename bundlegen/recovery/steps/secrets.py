"""The steps on the workstation that must precede a bundle: getting its unlock code, and saving the CA key."""

from __future__ import annotations

from collections.abc import Collection

from bundlegen.procedure.completion import describe_backup_before
from bundlegen.procedure.preparation import describe_code_step
from bundlegen.recovery.steps.completion import make_backup_step
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import OperatorStep
from bundlegen.system.invocation import Command


def add_secret_steps(runbook: Runbook) -> None:
    """Add these steps to the last stay at the workstation before the bundles that need them."""
    site = runbook.site
    if runbook.ca_key_removal is not None:
        host, name = runbook.ca_key_removal
        step = make_backup_step(site, describe_backup_before(host), name)
        _insert_before_run(runbook, step, name, [host])
    for name, hosts in runbook.asking_hosts.items():
        # A program has no terminal. The file stays out of the output directory, whose contents go on the drive.
        file = f"~/{site.cluster.name}-{name}-unlock-codes.txt"
        listing = Command("unlock-codes", site.cluster.name, "--change", name)
        step = OperatorStep(
            place="workstation",
            description=describe_code_step([*hosts]),
            command=f"rm -f {file} && {listing!s} --file {file}",
            expected="It lists a code for each host. A bundle asks for its code, or reads it from standard input.",
            bundlegen_command=listing,
        )
        _insert_before_run(runbook, step, name, hosts)


def _insert_before_run(runbook: Runbook, step: OperatorStep, change: str, hosts: Collection[str]) -> None:
    """Insert ``step`` before the round in which one of ``hosts`` first runs its bundle of ``change``."""
    index = next(
        index
        for index, other in enumerate(runbook.steps)
        if other.run and other.run.file.parent.name == change and other.target and other.target.name in hosts
    )
    while index and runbook.steps[index - 1].place != "workstation":
        index -= 1
    runbook.steps.insert(index, step)
