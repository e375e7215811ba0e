"""The list of steps, and the state in which they leave the workstation and the machines.

The planner decides what to do. This module adds what each action needs: edits, enrollments, the payload, signatures,
and the withdrawal of changes that are in the way.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.record.bundle_commands import format_bundle_command, format_signers_command
from bundlegen.recovery.report import Report
from bundlegen.recovery.result import Fetch, Step, Target
from bundlegen.recovery.site import BundleFacts, CaState, Change
from bundlegen.recovery.spec_edits import SpecEditor
from bundlegen.recovery.survey import REPAIRABLE_CHECKS, Member, Survey
from bundlegen.system.invocation import SPEC, Command

HOST_DIR: Final = "/root"
_STOP_ETCD: Final = "systemctl stop kubelet; pkill -x etcd; while pgrep -x etcd > /dev/null; do sleep 1; done"
EXIT_UNHEALTHY: Final = 14


@dataclass(eq=False)
class Machine:
    """A machine, as the steps so far have left it.

    Attributes:
        change_number: The number of the installed change, or 0 if the store does not have it.
        open_change: The name of the change whose run was interrupted, if any.
        has_foreign_history: Whether its installed change is not in the store, so that a bundle must ignore it.
        has_new_install: Whether a step has run a bundle on it.
        files: The source of each file that has been copied to it, by name.
    """

    target: Target
    report: Report | None
    change_number: int = 0
    open_change: str = ""
    has_foreign_history: bool = False
    has_verifier: bool = False
    has_signers: bool = False
    has_payload: bool = False
    has_used_enrollment: bool = False
    has_new_install: bool = False
    files: dict[str, Path] = field(default_factory=dict)

    @property
    def has_edited_files(self) -> bool:
        """Whether its report shows installed files that differ from those of its bundle."""
        checks = () if self.report is None else self.report.checks
        return any(check.name == "files" and check.verdict != "ok" for check in checks)


class Runbook:
    """Collects the steps of a recovery.

    Attributes:
        changes: The started changes, followed by those that the steps build.
        has_built_change: Whether a step builds a change, and therefore needs the CA.
    """

    def __init__(self, survey: Survey) -> None:
        self.survey = survey
        self.site = survey.site
        self.steps: list[Step] = []
        self.changes = [] if survey.timeline.needs_adoption else list(survey.timeline.started)
        self.has_built_change = False
        self._next_number = 1 if survey.timeline.needs_adoption else self.site.next_number
        self._editor = SpecEditor(self.site)
        self._machines: dict[Target, Machine] = {}
        self._is_history_ready = False
        self._has_payload_file = False

    def get_machine(self, target: Target, report: Report | None) -> Machine:
        """Return the machine at ``target``. One without a report is assumed to be up to date, unless it is lost."""
        if target not in self._machines:
            self._machines[target] = self._describe_machine(target, report)
        return self._machines[target]

    def get_member_machine(self, member: Member) -> Machine:
        """Return the machine of a member."""
        return self.get_machine(member.target, member.report)

    @property
    def control_planes(self) -> list[Machine]:
        """The machines of the control planes."""
        reports = self.survey.assignment.by_host
        return [self.get_machine(target, reports.get(target.name)) for target in self.survey.control_planes]

    @property
    def machines(self) -> list[Machine]:
        """The machines of the members, followed by those of the control planes."""
        return [*map(self.get_member_machine, self.survey.members), *self.control_planes]

    @property
    def ca_state(self) -> CaState:
        """The state of the CA that is active once the changes that no host has started are withdrawn."""
        timeline = self.survey.timeline
        return self.site.ca_state if timeline.needs_adoption else timeline.current.ca_state

    def get_final_member(self) -> Machine:
        """Return a machine that is a member after the steps so far, preferably the last one that a step is on."""
        members = set(self.changes[-1].members.items())
        visited = (step.target for step in reversed(self.steps) if step.target in members)
        target = next(visited, None) or Target(*next(iter(self.changes[-1].members.items())))
        return self.get_machine(target, None)

    def list_missed_changes(self, machine: Machine) -> list[Change]:
        """Return the changes that have a bundle for the machine's host and that it has not completed."""
        name = machine.target.name
        return [change for change in self.changes if name in change.bundles and change.number > machine.change_number]

    def get_newest_change(self, machine: Machine) -> Change:
        """Return the newest change that has a bundle for a host of the cluster."""
        return next(change for change in reversed(self.changes) if machine.target.name in change.bundles)

    def find_newest_change(self, host: str) -> Change | None:
        """Return the newest change that has a bundle for ``host``."""
        return next((change for change in reversed(self.changes) if host in change.bundles), None)

    def add_workstation_step(self, description: str, command: Command | str | None, expected: str) -> None:
        """Add a step on the workstation."""
        text = None if command is None else str(command)
        self.steps.append(Step(place="workstation", description=description, command=text, expected=expected))

    def add_host_step(
        self,
        machine: Machine,
        description: str,
        command: str | None,
        expected: str,
        *,
        copy: Iterable[Path] = (),
        fetch: Sequence[Fetch] = (),
        exit_codes: tuple[int, ...] = (0,),
    ) -> None:
        """Add a step on a machine. Files that the machine has received already are not copied again."""
        new_files = tuple(path for path in copy if machine.files.get(path.name) != path)
        machine.files |= {path.name: path for path in new_files}
        self.steps.append(
            Step(
                place="host",
                target=machine.target,
                description=description,
                command=command,
                expected=expected,
                exit_codes=exit_codes,
                copy=new_files,
                fetch=tuple(fetch),
            )
        )

    def prepare_spec(self, members: Mapping[str, str], new_machines: Iterable[Machine] = ()) -> None:
        """Make the history end with the current change, and make the specification differ only in its members."""
        if not self._is_history_ready:
            self._is_history_ready = True
            self._withdraw_unstarted_changes()
        self.steps += self._editor.set_members(members)
        for machine in new_machines:
            if machine.report is not None and machine.report.machine.id:
                self.steps += self._editor.set_value(machine.target.name, "machineID", machine.report.machine.id)

    def build_change(
        self,
        description: str,
        words: Sequence[str | Path],
        *,
        operation: str,
        hosts: Iterable[str],
        members: Mapping[str, str],
        ca_round: str = "",
    ) -> Change:
        """Add the command that builds a change. Call :meth:`prepare_spec` first.

        Args:
            description: The purpose of the change.
            words: The name of the command, and its words after the specification.
            operation: The operation of the resulting change.
            hosts: The hosts that get a bundle.
            members: The members after the change.
            ca_round: The round, if the change replaces the CA.
        """
        command, *arguments = words
        # Without --new, a repeated command would rebuild the latest change.
        if command == operation and self.changes and self.changes[-1].operation == operation:
            arguments.append("--new")
        if self.site.has_payload and operation not in ("renew", "rotate-ca"):
            arguments.append("--thin")
        bundles = dict.fromkeys(hosts, BundleFacts())
        change = Change(
            number=self._next_number, operation=operation, bundles=bundles, members=members, ca_round=ca_round
        )
        self._next_number += 1
        for machine in self._machines.values():
            # The change takes an enrollment that the operator has imported already.
            if machine.target.name in bundles and machine.target.name in self.site.enrolled_key_ids:
                machine.has_used_enrollment = True
        self.changes.append(change)
        self.has_built_change = True
        self.add_workstation_step(
            description,
            Command(str(command), SPEC, *arguments, *self.site.carried_options),
            f"The change is in {self.site.output / change.name}/. Continue here, not with the steps that it prints.",
        )
        return change

    def enroll(self, machines: Sequence[Machine]) -> None:
        """Import new public keys from these machines, if the hosts generate their keys."""
        if not self.site.cluster.pki.has_host_keys or not machines:
            return
        files = {machine: self._find_enrollment_file(machine) for machine in machines}
        if None in files.values():
            self.write_report_script()
        for machine, file in files.items():
            if file is None:
                # Unlike enroll.run, report.run does not need the machine to have the specified address.
                description = "Generate new keys, and write down their fingerprint."
                files[machine] = self.run_report_script(
                    machine, description, "Key fingerprint: …", [layout.ENROLLMENT_SUFFIX]
                )[0]
            machine.has_used_enrollment = True
        self.add_workstation_step(
            "Import the new public keys.",
            Command("enroll", SPEC, *filter(None, files.values()), without=("--sign-key",)),
            "Each fingerprint is the one that its host printed. If one differs, stop, and enroll that host again.",
        )

    def write_report_script(self) -> None:
        """Add the step that writes report.run."""
        script = self.site.output / layout.REPORT_DIR / layout.REPORT_SCRIPT
        self.add_workstation_step(
            "Write the script that reports and enrolls.", Command("report", SPEC), f"Wrote {script}."
        )
        for machine in self._machines.values():
            machine.files.clear()

    def run_report_script(
        self, machine: Machine, description: str, expected: str, suffixes: Sequence[str]
    ) -> list[Path]:
        """Run report.run on a machine, fetch its files with these suffixes, and return their paths."""
        directory, name = self.site.output / layout.REPORT_DIR, machine.target.name
        fetch = [Fetch(f"{HOST_DIR}/{name}{suffix}", directory / f"{name}{suffix}") for suffix in suffixes]
        script = directory / layout.REPORT_SCRIPT
        self.run_file(machine, script, f"--host {name}", description=description, expected=expected, fetch=fetch)
        return [item.destination for item in fetch]

    def install(
        self, machine: Machine, change: Change, description: str, *options: str, copy: Sequence[Path] = ()
    ) -> None:
        """Run the machine's bundle of ``change``, after rolling back an interrupted run of any other bundle."""
        self.roll_back_other_run(machine, change)
        if any(missed.operation == "upgrade" for missed in self.list_missed_changes(machine)):
            machine.has_payload = False
        self.run_bundle(
            machine,
            change,
            shlex.join([*options, *self.list_history_options(machine)]),
            description=description,
            expected="Exit status 0.",
            copy=[*copy, *self.list_payload_files(machine)],
        )
        machine.change_number, machine.open_change, machine.has_foreign_history = change.number, "", False
        machine.has_new_install = True
        machine.has_payload, machine.has_verifier = True, self.site.cluster.trust is not None

    def roll_back_other_run(self, machine: Machine, change: Change) -> None:
        """Roll back an interrupted run on the machine, unless running its bundle of ``change`` resumes that."""
        if machine.open_change not in ("", change.name):
            self.add_host_step(
                machine,
                f"Roll back the interrupted run of {machine.open_change}.",
                f"bash {layout.installed_script_path(self.site.cluster.name)} rollback",
                "The run is rolled back. Exit status 14 only means that etcd does not serve yet.",
                exit_codes=(0, EXIT_UNHEALTHY),
            )
            machine.open_change = ""

    def run_bundle(
        self,
        machine: Machine,
        change: Change,
        arguments: str,
        *,
        description: str,
        expected: str,
        host: str = "",
        copy: Sequence[Path] = (),
        fetch: Sequence[Fetch] = (),
    ) -> None:
        """Run a bundle of ``change`` with a verb or options. It is the machine's own, unless ``host`` names another."""
        host = host or machine.target.name
        file = self.site.output / change.name / layout.bundle_name(host)
        # bundlegen-apply takes a lower change number for a replay. Before 0.5, it also always required the address.
        is_accepted = not machine.has_foreign_history and change.members.get(host) in (None, machine.target.address)
        self.run_file(
            machine,
            file,
            arguments,
            description=description,
            expected=expected,
            copy=copy,
            fetch=fetch,
            has_verifier=machine.has_verifier and is_accepted,
        )

    def run_file(
        self,
        machine: Machine,
        file: Path,
        arguments: str,
        *,
        description: str,
        expected: str,
        copy: Sequence[Path] = (),
        fetch: Sequence[Fetch] = (),
        has_verifier: bool = False,
    ) -> None:
        """Copy a self-extracting file to a machine and run it, verifying its signature if the site has a signer."""
        trust, files = self.site.cluster.trust, [file, *copy]
        if trust is not None:
            files += [file.with_name(layout.CHECKSUMS_FILE), file.with_name(layout.SIGNATURE_FILE)]
            if not has_verifier and not machine.has_signers:
                machine.has_signers = True
                self.add_host_step(
                    machine, "Name the trusted signing keys.", format_signers_command(trust), "No output."
                )
        signer = "" if trust is None else trust.signer
        command = format_bundle_command(file.name, arguments, signer=signer, has_verifier=has_verifier and bool(signer))
        self.add_host_step(machine, description, command, expected, copy=files, fetch=fetch)

    def import_receipt(self, machine: Machine, change: Change) -> None:
        """Record that the machine has run ``change``. Without that, no later change may revert it."""
        name = f"{change.name}-{machine.target.name}.json"
        file = self.site.output / name
        receipts = f"{layout.state_dir(self.site.cluster.name)}/receipts"
        command = f'cp "$(ls -t {receipts}/*-install.json | head -n 1)" {name}'
        fetch = [Fetch(f"{HOST_DIR}/{name}", file)]
        self.add_host_step(machine, "Take the receipt to the workstation.", command, "No output.", fetch=fetch)
        self.steps.append(
            Step(
                place="workstation",
                description="Import the receipt.",
                command=str(
                    Command("reconcile", self.site.output / change.name, file, "--pki", self.site.store.parent)
                ),
                expected=f"{machine.target.name} has run {change.name}. Exit status 6 only means that others have not.",
                exit_codes=(0, VerificationError.exit_code),
            )
        )

    def stop_etcd(self, machine: Machine, description: str) -> None:
        """Stop kubelet and etcd on a machine."""
        self.add_host_step(machine, description, _STOP_ETCD, "No output.")

    def clear(self, machine: Machine, description: str) -> None:
        """Stop etcd on a machine, uninstall it and move its data aside, without any request to the cluster."""
        change, host = self.find_recovery_bundle(machine.target.name) or self.find_any_recovery_bundle()
        self.run_bundle(
            machine,
            change,
            "uninstall --local",
            host=host,
            description=description,
            expected="Exit status 0. The data is moved aside, not deleted.",
        )
        machine.change_number, machine.open_change = 0, ""
        machine.has_payload = machine.has_verifier = False

    def find_recovery_bundle(self, host: str) -> tuple[Change, str] | None:
        """Return the newest bundle of ``host`` if it can start a member that is down, uninstall it or save its data."""
        change = self.find_newest_change(host)
        if change is None or host not in change.members:
            return None
        return (change, host) if change.bundles[host].exists and change.bundles[host].can_recover else None

    def find_any_recovery_bundle(self) -> tuple[Change, str]:
        """Return a bundle for a machine that has none of its own. The caller must have made sure that one exists."""
        return next(filter(None, map(self.find_recovery_bundle, self.changes[-1].members)))

    def list_history_options(self, machine: Machine) -> list[str]:
        """Return the options that let a bundle run on a machine whose change the store does not have."""
        return ["--ignore", "history"] if machine.has_foreign_history else []

    def list_payload_files(self, machine: Machine) -> list[Path]:
        """Return the payload file if the machine needs it, and add the steps that write it."""
        if not self.site.has_payload or machine.has_payload:
            return []
        file = self.site.output / layout.PAYLOAD_FILE
        if not self._has_payload_file:
            self._has_payload_file = True
            # The file is written during the last stay at the workstation, before the operator goes to the hosts.
            host_steps = []
            while self.steps and self.steps[-1].place != "workstation":
                host_steps.append(self.steps.pop())
            self.require_downloads()
            self.add_workstation_step(
                "Write the binaries and images to one file.", Command("payload", SPEC), f"{file} exists."
            )
            self.steps += reversed(host_steps)
        return [file]

    def require_downloads(self) -> None:
        """Add the step that downloads the binaries and images again, if the workstation has lost them."""
        command = f"{Command('downloads', SPEC)} > download.sh && sh download.sh"
        if not self.site.can_write_payload and not any(step.command == command for step in self.steps):
            self.add_workstation_step(
                "Download the binaries and images again, because no copy is left. The script needs internet access. "
                "If the workstation has none, run it elsewhere and copy the directory that it writes.",
                command,
                "The files that the specification names exist again.",
            )

    def _find_enrollment_file(self, machine: Machine) -> Path | None:
        """Return an enrollment file that came with the reports, is for keys of this machine, and is still unused."""
        if machine.report is None or machine.has_used_enrollment:
            return None
        held = machine.report.key_ids
        files = self.site.enrollment_files
        return next((file.path for file in files if file.host == machine.target.name and file.key_ids <= held), None)

    def _withdraw_unstarted_changes(self) -> None:
        unstarted = self.survey.timeline.unstarted
        for change in reversed(unstarted):
            self.add_workstation_step(
                f"Withdraw {change.name}, which would block the next change. No report shows that a host has run it.",
                Command("withdraw", SPEC, "--change", change.name),
                "Exit status 0.",
            )
        fields = [*(name for change in unstarted for name in change.edited_fields), *self.site.unbuilt_edits]
        if fields and not self.survey.timeline.needs_adoption:
            self.add_workstation_step(
                f"In {self.site.spec}, undo the edits since {self.survey.timeline.current.name}: "
                f"{', '.join(dict.fromkeys(fields))}. Make them again after the recovery.",
                None,
                "These fields have their previous values.",
            )

    def _describe_machine(self, target: Target, report: Report | None) -> Machine:
        is_adopted = self.survey.timeline.needs_adoption
        if report is None:
            if target.name in self.survey.lost or self.survey.timeline.find_newest_change(target.name) is None:
                return Machine(target, None)
            number = 0 if is_adopted else self.survey.timeline.current.number
            return Machine(target, None, number, has_foreign_history=is_adopted, has_payload=True)
        number = 0
        if report.installed is not None and report.installed.host == target.name and not is_adopted:
            number = layout.parse_change_number(report.installed.change) or 0
        if report.interrupted_change:
            number = min(number, (layout.parse_change_number(report.interrupted_change) or 1) - 1)
        return Machine(
            target,
            report,
            change_number=number,
            open_change=report.interrupted_change,
            has_foreign_history=is_adopted and (report.installed is not None or report.data is not None),
            has_verifier=report.installed is not None and report.installed.has_verifier,
            has_payload=report.has_payload and not report.has_failed(*REPAIRABLE_CHECKS),
        )
