"""The steps that stop a member, save its data or move it aside.

Each carries the state of the data that the plan assumed, so that the host refuses if its report is no longer true.
They need no bundle: the installed copy of the installer runs them, or else report.run.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from bundlegen import layout
from bundlegen.record.bundle_commands import format_installed_command
from bundlegen.recovery.inputs.copies import DataCopy
from bundlegen.recovery.inputs.values import quote_host_word
from bundlegen.recovery.result import HOST_DIR
from bundlegen.recovery.steps import bundle_runs, file_runs, payload, retries
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import EXIT_UNHEALTHY, Runbook
from bundlegen.steps import Fetch


def stop_member(runbook: Runbook, machine: Machine, description: str, *, accepts_downtime: bool = False) -> None:
    """Stop kubelet and etcd on a machine, without changing any file."""
    if machine.report and machine.guard and runbook.survey.serves_other_cluster(machine.report):
        # The guard names that cluster, so the host refuses the step if it has rejoined this one since.
        description = "Stop the member. This may take down the separate cluster that it serves."
        accepts_downtime = True
    report = machine.report
    if report and report.etcd.is_running and not report.etcd.has_leader and len(runbook.survey.members) == 1:
        # No other member can show the host that this one does not serve.
        accepts_downtime = True
    words = ["stop", "--local", *(["--accept-downtime"] if accepts_downtime else []), *machine.guard]
    words += runbook.lock_options
    run_verb(runbook, machine, words, description, "kubelet and etcd are stopped until the next boot.")
    machine.was_stopped = True


def clear_machine(runbook: Runbook, machine: Machine, description: str) -> None:
    """Stop etcd on a machine, uninstall it and move its data aside, without any request to the cluster."""
    if machine.report is not None and machine.report.etcd.has_leader and not machine.was_stopped:
        stop_member(runbook, machine, "Stop the member, if the others can do without it.")
    bundle_runs.move_foreign_certificates_aside(runbook, machine)
    words = ["uninstall", "--local", *machine.guard]
    run_verb(runbook, machine, words, description, "Exit status 0. The data is moved aside, not deleted.")
    runbook.give_up_data(machine)
    machine.change_number, machine.open_change, machine.is_blank = 0, "", True
    machine.has_payload = machine.has_current_installer = machine.has_edited_files = False
    machine.has_verifier = machine.has_store_key = False


def rejoin_members(runbook: Runbook, machines: Sequence[Machine], *, has_newer_data: bool = False) -> None:
    """Re-create members from their peers. With an older etcd, all but the last listed one only leave at first.

    Args:
        runbook: The steps so far.
        machines: The members' machines.
        has_newer_data: Whether the operator has given up data on them that the others lack.
    """
    entries, repetitions = runbook.survey.listed, []
    listed = [machine for machine in machines if machine.target.address in entries or not entries]
    for machine in dict.fromkeys([*listed, *machines]):
        retries.require_untried(runbook, machine, "rejoin")
        words = ["rejoin", *(["--accept-loss"] if has_newer_data else []), *machine.guard]
        run_verb(runbook, machine, words, "Re-create the member with the data of the others.", "Exit status 0.")
        runbook.give_up_data(machine)
        if machine in listed[:-1]:
            step, expected = runbook.steps.pop(), "Exit status 0, or 14 if etcd lets it only leave for now."
            runbook.steps.append(replace(step, expected=expected, exit_codes=(0, EXIT_UNHEALTHY)))
            skip_test = f"test ! -e {layout.state_dir(runbook.site.cluster.name)}/rejoin"
            repetitions.append(
                replace(step, description="Finish the rejoin if it had to wait.", skip_test=skip_test, copy=())
            )
    runbook.steps += repetitions


def save_running_member(runbook: Runbook, machine: Machine) -> None:
    """Take a snapshot from a serving etcd. It stays on the machine, where the next report finds it."""
    description = "Save a snapshot first, because this member may lose its data when it stops. Do not restart it."
    run_verb(runbook, machine, ["snapshot"], description, "It prints the path of the snapshot.")


def save_data(runbook: Runbook, machine: Machine, file: Path, description: str, *, without_wal: bool) -> None:
    """Make a snapshot of the data on a machine's disk, and fetch it as ``file``."""
    retries.require_untried(runbook, machine, "snapshot-without-wal" if without_wal else "snapshot")
    has_identity = machine.report is not None and machine.report.data is not None
    options = [*(["--without-wal"] if without_wal else []), *(machine.guard if has_identity else [])]
    _take_snapshot(runbook, machine, options, file, description)


def save_other_data(runbook: Runbook, machine: Machine, data: DataCopy, file: Path, description: str) -> None:
    """Make a snapshot of data outside a machine's data directory, and fetch it as ``file``."""
    retries.require_untried(runbook, machine, "snapshot-elsewhere")
    expected = f"{data.cluster_id}:{data.member_id}:{data.term}:{data.index}"
    _take_snapshot(runbook, machine, ["--data-dir", data.path, "--expect-data", expected], file, description)


def apply_wal(runbook: Runbook, machine: Machine, base: Path, file: Path, description: str) -> None:
    """Apply a machine's WAL to the snapshot ``base``, and fetch the result as ``file``."""
    _take_snapshot(runbook, machine, ["--onto", f"{HOST_DIR}/{base.name}", *machine.guard], file, description, [base])


def _take_snapshot(
    runbook: Runbook, machine: Machine, options: Sequence[str], file: Path, description: str, bases: Sequence[Path] = ()
) -> None:
    path = f"{HOST_DIR}/{file.name}"
    words = ["snapshot", *options, "--output", path]
    files = payload.list_payload_files(runbook, machine, runbook.changes[-1])
    run_verb(
        runbook,
        machine,
        words,
        description,
        f"Snapshot: {path}",
        copy=files,
        host_files=bases,
        fetch=[Fetch(path, file)],
    )
    machine.files[file.name] = file


def run_verb(
    runbook: Runbook,
    machine: Machine,
    words: Sequence[str],
    description: str,
    expected: str,
    *,
    copy: Sequence[Path] = (),
    host_files: Sequence[Path] = (),
    fetch: Sequence[Fetch] = (),
) -> None:
    """Add a step that runs the installed copy of the installer if that can do the job, and otherwise report.run.

    ``words`` name the ``host_files`` in :data:`HOST_DIR`. The installer finds those in ``copy`` by itself.
    """
    arguments = " ".join(map(quote_host_word, words))
    if machine.has_current_installer and machine.has_payload:
        command = format_installed_command(runbook.site.cluster.name, arguments, has_verifier=machine.has_verifier)
        runbook.add_host_step(machine, description, command, expected, copy=[*host_files, *copy], fetch=fetch)
        return
    file_runs.run_file(
        runbook,
        machine,
        file_runs.provide_report_script(runbook),
        arguments,
        description=description,
        expected=expected,
        copy=copy,
        host_files=host_files,
        fetch=fetch,
    )
