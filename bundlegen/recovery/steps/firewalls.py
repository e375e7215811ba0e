"""Advice on firewalls, and on what else a blank machine needs, for the steps of a recovery."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from bundlegen.procedure.preparation import describe_copy_program, describe_member_ports
from bundlegen.record.formatting import join_with_and
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import Target


def mention_firewalls(runbook: Runbook) -> None:
    """Name the ports to open for each member whose machine is blank or has a new address.

    No report can show whether a firewall blocks a connection that does not exist yet. The advice is not a step of its
    own, because a step without a command would stop a script at a site without firewalls too.
    """
    ports, survey = runbook.site.cluster.ports, runbook.survey
    members = [Target(name, address) for name, address in runbook.changes[-1].members.items()]
    known_addresses = {member.address for member in survey.members}
    if moved := [target for target in members if target.address not in known_addresses]:
        addresses = join_with_and([target.address for target in moved])
        opening = f"open TCP ports {ports.client} and {ports.peer} to {addresses}."
        _extend_first_bundle_step(
            runbook, moved, f"Before that, on every member whose firewall filters by source, {opening}"
        )
    backup = runbook.site.cluster.backup
    program = describe_copy_program(backup.after_snapshot if backup else None)
    for target in members:
        report = survey.find_report(target.address)
        if report is not None and report.installed is None:
            opening = f"open {describe_member_ports(ports.client, ports.peer)}."
            advice = f"Before that, if this machine has a firewall, {opening}{program}"
            _extend_first_bundle_step(runbook, [target], advice)


def _extend_first_bundle_step(runbook: Runbook, targets: Collection[Target], sentence: str) -> None:
    for index, step in enumerate(runbook.steps):
        if step.target in targets and step.run is not None and not step.run.is_script:
            runbook.steps[index] = replace(step, description=f"{step.description} {sentence}")
            return
