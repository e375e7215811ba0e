"""The recovery of a cluster in which no majority can be started, from the most complete data that is left."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.record import procedure
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.members import Condition, Member
from bundlegen.recovery.data.sources import Source
from bundlegen.recovery.inputs.copies import DataCopy, Form
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import Change
from bundlegen.recovery.inputs.values import quote_host_word
from bundlegen.recovery.result import HOST_DIR
from bundlegen.recovery.steps import builds, bundle_runs, certificates, data_steps, host_steps, payload, retries
from bundlegen.recovery.steps.change_steps import Follower
from bundlegen.recovery.steps.forecast import make_placeholder_digest
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import Fetch, Target
from bundlegen.store.entries import Request
from bundlegen.system.invocation import quote_path

_CAUTION: Final = "The file contains all Kubernetes Secrets, so delete its copies after the recovery."


def restore_cluster(runbook: Runbook, source: Source) -> None:
    """Save the data, and re-create every member of the specification from it.

    The build checks the snapshot, so it comes before any step that stops an API server or moves data aside.
    """
    survey, site = runbook.survey, runbook.site
    by_name = {member.name: member for member in survey.members}
    members = [
        by_name.get(host.name) or _describe_new_member(survey, Target(host.name, host.address))
        for host in site.cluster.hosts
    ]
    machines = [*map(runbook.get_member_machine, members)]
    for member in members:
        host_steps.remove_obstacles(runbook, member)
    snapshot = _save_snapshot(runbook, source)
    certificates.provide_certificates(runbook, _list_hosts_without_bundle(runbook), issues_later=True)

    builds.prepare_spec(runbook, dict(machine.target for machine in machines), machines)
    if site.cluster.etcd.initial_cluster_token is not None:
        description = f"Delete etcd.initialClusterToken from {site.spec}, because a restored cluster needs a new token."
        runbook.steps.append(runbook.editor.edit_by_hand(description, "The field is gone."))
        runbook.forecast.drop_cluster_token()
    builds.enroll(runbook, [machine for machine in machines if certificates.lacks_keys(runbook, machine)])
    request = Request(operation="restore", snapshot=make_placeholder_digest(snapshot.name))
    consent = ["--accept-loss"] if _is_unrecorded_cluster(survey, source) else []
    description = "Build the restore. This also checks the snapshot."
    change = builds.build_change(runbook, description, request, "--snapshot", snapshot, *consent)
    # With host keys, the plain file spares the operator an unlock code on each member.
    if runbook.plans[change.name].request.seal:
        snapshot = site.output / change.name / layout.SEALED_SNAPSHOT_FILE

    host_steps.clear_strays(runbook)
    for target in survey.former_members:
        _clear_former_member(runbook, runbook.get_machine(target, survey.find_report(target.address)))
    by_target = {member.target: member for member in members}

    def handle(machine: Machine, step: procedure.Step) -> None:
        if step.kind == "uninstall":
            _clear_former_member(runbook, machine)
        elif step.bundle_verb == "stop":
            _stop_old_member(runbook, change, by_target[machine.target], step)
        else:
            options = [*step.bundle_options, *machine.guard]
            bundle_runs.install(runbook, machine, change, "Restore the member.", *options, copy=[snapshot])
            runbook.give_up_data(machine)

    follower = Follower(runbook)
    follower.follow_member_steps(handle)
    if survey.is_database_full:
        host_steps.wait_for_quorum(runbook, machines[0])
        host_steps.reclaim_space(runbook, machines, is_complete=True)
    follower.follow_remaining_steps()


def _is_unrecorded_cluster(survey: Survey, source: Source) -> bool:
    """Return whether ``restore`` would take the data for another cluster's.

    Either the operator has accepted that, or the members themselves have this data, as after a restore by hand.
    """
    site = survey.site
    if source.copy is None:
        return site.is_snapshot_foreign
    knows_all_clusters = bool(site.changes) and all(change.cluster_id for change in site.changes)
    return knows_all_clusters and (source.copy.cluster_id or survey.cluster_id) not in ("", *site.cluster_generations)


def _clear_former_member(runbook: Runbook, machine: Machine) -> None:
    if machine.report is not None and machine.report.installed is not None and machine not in runbook.given_up:
        data_steps.clear_machine(runbook, machine, "Uninstall the member, which is not part of the restored cluster.")


def _stop_old_member(runbook: Runbook, change: Change, member: Member, step: procedure.Step) -> None:
    machine = runbook.get_member_machine(member)
    if host_steps.needs_clearing(member):
        data_steps.clear_machine(runbook, machine, "Uninstall what is on this machine, so that it can be restored.")
    elif member.report is not None and member.report.installed is not None:
        retries.require_untried(runbook, machine, "stop")
        bundle_runs.run_changing_bundle(
            runbook,
            machine,
            change,
            ["stop", *step.bundle_options, *machine.guard],
            description="Stop the old member.",
            expected=step.expected_result,
            copy=payload.list_payload_files(runbook, machine, change),
        )
        machine.open_change = change.name


def _describe_new_member(survey: Survey, target: Target) -> Member:
    return Member(target.name, target.address, target, survey.assignment.by_host.get(target.name), Condition.NO_DATA)


def _list_hosts_without_bundle(runbook: Runbook) -> list[Machine]:
    """Return the machines that need a renewal first, because a restore keeps the members' certificates."""
    machines = []
    for member in runbook.survey.members:
        change = runbook.find_newest_change(member.name)
        expiry = change and change.details.bundles[member.name].expiry
        if expiry and expiry <= runbook.site.now:
            machines.append(runbook.get_member_machine(member))
    return machines + host_steps.list_control_planes_without_bundle(runbook)


def _save_snapshot(runbook: Runbook, source: Source) -> Path:
    """Add the steps that bring the snapshot to the workstation, and return its path there."""
    site = runbook.site
    file = site.store.parent / f"{site.cluster.name}-{site.now:%Y%m%dT%H%M%SZ}.db"
    if source.copy is None:
        if site.snapshot is not None and site.snapshot.suffix == ".db":
            return site.snapshot
        command = f"cp {quote_path(str(site.snapshot))} {quote_path(file)}"
        runbook.add_workstation_step("Give the snapshot a name that ends in .db.", command, "No output.")
        return file

    if source.later_wal is None:
        _save_source(runbook, source, source.copy, file)
        return file
    base = file.with_name(f"{file.stem}-base.db")
    _save_source(runbook, source, source.copy, base)
    machine = _stop_for_saving(runbook, source.later_wal.report)
    description = "Add the later writes in the WAL of this machine. If that fails, write new reports."
    data_steps.apply_wal(runbook, machine, base, file, description)
    return file


def _save_source(runbook: Runbook, source: Source, copy: DataCopy, file: Path) -> None:
    """Add the steps that save ``source`` as a snapshot and copy it to ``file`` on the workstation."""
    machine = runbook.get_reporting_machine(copy.report)
    if copy.form is Form.SNAPSHOT:
        path, description = f"{HOST_DIR}/{file.name}", f"Take the snapshot to the workstation. {_CAUTION}"
        command = f"install -m 600 {quote_host_word(copy.path)} {path}"
        runbook.add_host_step(machine, description, command, "No output.", fetch=[Fetch(path, file)])
        machine.files[file.name] = file
    elif copy.form is Form.OTHER_DATA:
        description = f"Save the data in {copy.path}, the most complete usable data found. {_CAUTION}"
        data_steps.save_other_data(runbook, machine, copy, file, description)
    else:
        _stop_for_saving(runbook, copy.report)
        description = f"Save the data of this machine, the most complete usable data in the reports. {_CAUTION}"
        if source.later_wal is not None:
            description = f"Save the database of this machine. The next steps add the later writes. {_CAUTION}"
        # The end of this machine's own WAL may be entries that were never committed.
        without_wal = copy.form is Form.DATABASE or source.later_wal is not None
        data_steps.save_data(runbook, machine, file, description, without_wal=without_wal)


def _stop_for_saving(runbook: Runbook, report: Report) -> Machine:
    """Add a step that stops the reporting machine's etcd if it may be running, and return the machine."""
    machine = runbook.get_reporting_machine(report)
    may_run = report.etcd.is_running or (report.is_kubelet_active and report.etcd.error_class)
    if may_run and not machine.was_stopped:
        data_steps.stop_member(runbook, machine, "Stop the member, so that its data does not change while it is saved.")
    return machine
