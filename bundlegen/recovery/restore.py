"""The recovery of a cluster in which no majority can be started, from the most complete data that is left."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from bundlegen.recovery import certificates, control_planes, hosts
from bundlegen.recovery.machines import get_log_position
from bundlegen.recovery.report import Report, Snapshot
from bundlegen.recovery.result import Fetch, Target
from bundlegen.recovery.runbook import HOST_DIR, Machine, Runbook
from bundlegen.recovery.survey import Condition, Member, Survey
from bundlegen.system.invocation import quote_path
from bundlegen.system.text import format_timestamp


class Source(NamedTuple):
    """The data to restore.

    Attributes:
        loss: What it may lack, or None if it has every acknowledged write.
        report: The machine that has it, or None for the operator's snapshot.
        snapshot: The snapshot on that machine, or None to take one from its data.
    """

    loss: str | None
    report: Report | None = None
    snapshot: Snapshot | None = None


def choose_source(survey: Survey) -> Source | None:
    """Return the most complete data that is left, or None if there is none."""
    if survey.site.snapshot is not None:
        return Source(f"Everything that was written after {survey.site.snapshot} was taken is lost.")
    holders = [member for member in survey.members if member.has_intact_data]
    copies = [report for report in survey.strays if report.data and report.data.cluster_id == survey.cluster_id]
    copies += [member.report for member in survey.members if member.report and _has_copy(survey, member)]
    if candidates := [*(member.report for member in holders if member.report), *copies]:
        best = max(candidates, key=get_log_position)
        return Source(_describe_loss(survey, holders, best), best)
    snapshots = [(snapshot, report) for report in survey.reports for snapshot in report.snapshots if snapshot.path]
    if not snapshots:
        return None
    snapshot, report = max(snapshots, key=lambda item: item[0].taken_at)
    taken_at = format_timestamp(datetime.fromtimestamp(snapshot.taken_at, UTC))
    return Source(
        f"No member has intact data, so the steps use the newest snapshot on any host. Everything that was written "
        f"after {taken_at} is lost. If you have a newer snapshot, run diagnose again with --snapshot FILE.",
        report,
        snapshot,
    )


def _has_copy(survey: Survey, member: Member) -> bool:
    """Return whether a member's machine has the data of another member of the same cluster."""
    data = None if member.report is None else member.report.data
    is_usable = member.condition is Condition.FOREIGN_DATA and member.name not in survey.lost
    return is_usable and data is not None and data.cluster_id == survey.cluster_id


def _describe_loss(survey: Survey, holders: list[Member], best: Report) -> str | None:
    """Every acknowledged write is in the WAL of a majority, and so in the most complete WAL of any majority."""
    compared = [
        member
        for member in holders
        if member.address in survey.voters and member.report and get_log_position(member.report) > (0, 0)
    ]
    if len(compared) * 2 >= len(survey.voters):
        return None
    name = next((member.name for member in holders if member.report is best), best.label)
    return (
        f"The data of only {len(compared)} of {len(survey.voters)} members could be compared. Writes that the other "
        f"members acknowledged and that had not reached {name} are lost. If it was in contact with them until "
        "the failure, that is at most the last moment before it."
    )


def restore_cluster(runbook: Runbook, source: Source) -> None:
    """Save the data, and re-create every member of the specification from it."""
    survey, site = runbook.survey, runbook.site
    by_name = {member.name: member for member in survey.members}
    members = [
        by_name.get(host.name) or _describe_new_member(survey, Target(host.name, host.address))
        for host in site.cluster.hosts
    ]
    dropped = [member for member in survey.members if member.name not in {kept.name for kept in members}]
    machines = [*map(runbook.get_member_machine, members)]
    for member in members:
        hosts.fix_local_problems(runbook, member)
    certificates.provide_certificates(runbook, _list_hosts_without_bundle(runbook, source), issues_later=True)
    control_planes.stop_api_servers(runbook)
    snapshot = _save_snapshot(runbook, source)

    addresses = dict(machine.target for machine in machines)
    has_new_addresses = addresses != runbook.changes[-1].members
    runbook.prepare_spec(addresses, machines)
    if site.cluster.etcd.initial_cluster_token is not None:
        description = f"Delete etcd.initialClusterToken from {site.spec}, because a restored cluster needs a new token."
        runbook.add_workstation_step(description, None, "The field is gone.")
    runbook.enroll([machine for machine in machines if certificates.lacks_keys(runbook, machine)])
    change = runbook.build_change(
        "Build the restore.",
        ["restore", "--snapshot", snapshot],
        operation="restore",
        hosts=[*addresses, *(machine.target.name for machine in runbook.control_planes if has_new_addresses)],
        members=addresses,
    )

    hosts.clear_strays(runbook)
    leaving = [*map(runbook.get_member_machine, dropped)]
    leaving += [runbook.get_machine(target, survey.find_report(target.address)) for target in survey.former_members]
    for machine in leaving:
        if machine.report is not None and machine.report.installed is not None:
            runbook.clear(machine, "Uninstall the member, which is not part of the restored cluster.")
    for member, machine in zip(members, machines, strict=True):
        if hosts.needs_clearing(member) and member.name in by_name:
            runbook.clear(machine, "Uninstall what is on this machine, so that it can be restored.")
        elif member.name in by_name and member.report is not None and member.report.installed is not None:
            runbook.run_bundle(
                machine,
                change,
                " ".join(["stop", *_list_options(machine), *runbook.list_history_options(machine)]),
                description="Stop the old member.",
                expected="etcd has been stopped on this host. Its data has not been moved.",
                copy=runbook.list_payload_files(machine),
            )
            machine.open_change = change.name
    for machine in machines:
        runbook.install(machine, change, "Restore the member.", *_list_options(machine), copy=[snapshot])
    if survey.is_database_full:
        hosts.wait_for_quorum(runbook, machines[0])
        hosts.reclaim_space(runbook, machines, is_complete=True)


def _describe_new_member(survey: Survey, target: Target) -> Member:
    return Member(target.name, target.address, target, survey.assignment.by_host.get(target.name), Condition.NO_DATA)


def _list_options(machine: Machine) -> list[str]:
    return ["--ignore", "edits"] if machine.has_edited_files else []


def _list_hosts_without_bundle(runbook: Runbook, source: Source) -> list[Machine]:
    """Return the machines that need a renewal first, because a restore keeps the members' certificates."""
    machines = []
    for member in runbook.survey.members:
        change = runbook.find_newest_change(member.name)
        expiry = change and change.bundles[member.name].expiry
        is_source = member.report is source.report and source.report is not None and source.snapshot is None
        if (expiry and expiry <= runbook.site.now) or (is_source and not runbook.find_recovery_bundle(member.name)):
            machines.append(runbook.get_member_machine(member))
    has_tool = any(runbook.find_recovery_bundle(member.name) for member in runbook.survey.members)
    if not machines and not has_tool and source.report is not None and source.snapshot is None:
        machines.append(runbook.get_member_machine(runbook.survey.members[0]))
    return machines + hosts.list_control_planes_without_bundle(runbook)


def _save_snapshot(runbook: Runbook, source: Source) -> Path:
    """Add the steps that bring the snapshot to the workstation, and return its path there."""
    survey, site = runbook.survey, runbook.site
    name = f"{site.cluster.name}-{site.now:%Y%m%dT%H%M%SZ}.db"
    local_file = site.store.parent / name
    if source.report is None:
        if site.snapshot is not None and site.snapshot.suffix == ".db":
            return site.snapshot
        command = f"cp {quote_path(str(site.snapshot))} {quote_path(local_file)}"
        runbook.add_workstation_step("Give the snapshot a name that ends in .db.", command, "No output.")
        return local_file

    owner = next((member for member in survey.members if member.report is source.report), None)
    target = owner.target if owner else Target("", next(iter(source.report.machine.addresses), ""))
    machine = runbook.get_machine(target, source.report)
    fetch = [Fetch(f"{HOST_DIR}/{name}", local_file)]
    caution = "The file contains all Kubernetes Secrets, so delete its copies after the recovery."
    if source.snapshot is not None:
        command = f"cp {source.snapshot.path} {HOST_DIR}/{name}"
        runbook.add_host_step(
            machine, f"Take the newest snapshot to the workstation. {caution}", command, "No output.", fetch=fetch
        )
    else:
        # A cluster that still has a leader could accept writes that the snapshot would lack.
        for member in survey.members:
            if member.report and member.report.etcd.has_leader and member is not owner:
                runbook.stop_etcd(runbook.get_member_machine(member), "Stop the member.")
        if source.report.etcd.is_running:
            runbook.stop_etcd(machine, "Stop the member, so that the snapshot includes everything in its WAL.")
        installed_host = source.report.installed.host if source.report.installed else target.name
        change, host = runbook.find_recovery_bundle(installed_host) or runbook.find_any_recovery_bundle()
        runbook.run_bundle(
            machine,
            change,
            f"snapshot --output {HOST_DIR}/{name}",
            host=host,
            description=f"Save the data of this machine, which is the most complete. {caution}",
            expected=f"Snapshot: {HOST_DIR}/{name}",
            copy=runbook.list_payload_files(machine),
            fetch=fetch,
        )
    machine.files[name] = local_file
    return local_file
