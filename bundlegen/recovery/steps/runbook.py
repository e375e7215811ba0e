"""The list of steps, and the state in which they leave the workstation and the machines.

The planner decides what to do. This module adds what each action needs: edits, enrollments, the payload, signatures,
and the withdrawal of changes that are in the way.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.plan.model import Plan
from bundlegen.plan.unlock_codes import choose_code_numbers
from bundlegen.record import bundle_commands
from bundlegen.record.bundle_commands import compute_verifier_checksum, format_bundle_command, format_signers_command
from bundlegen.record.visit import WRITE_BACK_VERBS
from bundlegen.recovery.assessment import problems
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.members import Member
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import BundleFacts, CaState, Change
from bundlegen.recovery.result import HOST_DIR as HOST_DIR
from bundlegen.recovery.result import Fetch, FileRun, NoPlanError, Proof, Purpose, RecoveryStep, Target
from bundlegen.recovery.steps.forecast import Forecast
from bundlegen.recovery.steps.machine_state import Machine, describe_machine
from bundlegen.recovery.steps.spec_edits import SpecEditor
from bundlegen.spec.sections import Trust
from bundlegen.store.entries import Request
from bundlegen.system.invocation import SPEC, Command, quote_path

EXIT_UNHEALTHY: Final = 14
_MAX_ATTEMPTS: Final = 3
_WRAPPED_VERBS: Final = {
    layout.HEALTH_COMMAND: "health",
    layout.ETCDCTL_COMMAND: "etcdctl",
    layout.MAINTAIN_COMMAND: "maintain",
}
_COMMANDS: Final = {"snapshot-without-wal": "snapshot --without-wal", "snapshot-elsewhere": "snapshot --data-dir"}


class Runbook:
    """Collects the steps of a recovery.

    Attributes:
        changes: The started changes, followed by those that the steps build.
        forecast: The specification and the history after the steps.
        plans: The plan of each change that a step builds, by name.
        given_up: The machines whose data a step moves aside.
        receipt_holders: The machines whose receipts no step has imported yet, in order.
        asking_hosts: By the name of a change, the hosts whose bundles will ask for their unlock codes, in order.
        ca_key_removal: The host that deletes its copy of the CA key, and the change whose bundle does that.
    """

    def __init__(self, survey: Survey, *, is_restore: bool = False) -> None:
        self.survey = survey
        self.site = survey.site
        self.steps: list[RecoveryStep] = []
        self.changes = [] if survey.timeline.needs_adoption else list(survey.timeline.started)
        self.forecast = Forecast(self.site.cluster, self.site.history, self.site.now, self.site.lost_codes)
        self.plans: dict[str, Plan] = {}
        self.given_up: list[Machine] = []
        self.receipt_holders: dict[Target, None] = {}
        self.asking_hosts: dict[str, dict[str, None]] = {}
        self.ca_key_removal: tuple[str, str] | None = None
        self.is_restore = is_restore
        self._editor = SpecEditor(self.site)
        self._machines: dict[Target, Machine] = {}
        self._changed: set[Target] = set()
        self._attended: set[Target] = set()
        self._is_history_ready = False
        self._has_report_script = False
        self._script_trust: Trust | None = None
        self._payload_id: str | None = None

    def get_machine(self, target: Target, report: Report | None) -> Machine:
        """Return the machine at ``target``."""
        if target not in self._machines:
            self._machines[target] = describe_machine(self.survey, target, report, is_restore=self.is_restore)
        return self._machines[target]

    def get_reporting_machine(self, report: Report) -> Machine:
        """Return the machine that wrote a report."""
        return self.get_machine(self.survey.find_target(report), report)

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

    def add_workstation_step(
        self,
        description: str,
        command: Command | str | None,
        expected: str,
        *,
        exit_codes: tuple[int, ...] = (0,),
        purpose: Purpose = "other",
    ) -> None:
        """Add a step on the workstation."""
        self.steps.append(
            RecoveryStep(
                place="workstation",
                description=description,
                command=None if command is None else str(command),
                expected=expected,
                exit_codes=exit_codes,
                bundlegen_command=command if isinstance(command, Command) else None,
                purpose=purpose,
            )
        )

    def add_host_step(
        self,
        machine: Machine,
        description: str,
        command: str | None,
        expected: str,
        *,
        copy: Sequence[Path] = (),
        fetch: Sequence[Fetch] = (),
        exit_codes: tuple[int, ...] = (0,),
        run: FileRun | None = None,
        purpose: Purpose = "other",
    ) -> None:
        """Add a step on a machine. Files that the machine has received already are not copied again."""
        new_files = tuple(path for path in copy if machine.files.get(path.name) != path)
        machine.files |= {path.name: path for path in new_files}
        self.steps.append(
            RecoveryStep(
                place="host",
                target=machine.target,
                description=description,
                command=command and self._bypass_damaged_wrappers(machine, command),
                expected=expected,
                exit_codes=exit_codes,
                copy=new_files,
                fetch=tuple(fetch),
                files=tuple(copy),
                run=run,
                purpose=purpose,
            )
        )

    def _bypass_damaged_wrappers(self, machine: Machine, command: str) -> str:
        """Call the installer directly in place of each of its wrapper commands that is missing or modified."""
        if machine.report is None or machine.has_new_install:
            return command
        script = layout.installed_script_path(self.site.cluster.name)
        for wrapper, verb in _WRAPPED_VERBS.items():
            if problems.is_file_damaged(machine.report, wrapper):
                command = command.replace(wrapper, f"bash {script} {verb}")
        return command

    def add_manual_step(self, machine: Machine, description: str, expected: str) -> None:
        """Add a step on a machine that only a person can do."""
        self.add_host_step(machine, description, None, expected)
        self.mark_attended(machine)

    def mark_attended(self, machine: Machine) -> None:
        """Note that a step has removed a problem on a machine, so that a step that has failed there may work now."""
        self._attended.add(machine.target)
        self.mark_changed(machine)

    def mark_changed(self, machine: Machine) -> None:
        """Note that a step has changed a machine, so that a step that has failed on another one may work now."""
        self._changed.add(machine.target)

    def give_up_data(self, machine: Machine) -> None:
        """Note that a step has checked the machine's data and moved it aside."""
        if machine not in self.given_up:
            self.given_up.append(machine)
        machine.expected_data = ""
        self.mark_attended(machine)

    def require_untried(self, machine: Machine, verb: str, change: Change | None = None) -> None:
        """Allow a step that has failed on this machine only after another step has changed the circumstances.

        Args:
            machine: The machine that the step is for.
            verb: The verb of the installer.
            change: The change to install. The failure of any change with the same operation counts.

        Raises:
            NoPlanError: The step would be a mere repetition.
        """
        name, operation = machine.target.name, "" if change is None else change.operation
        failures = [] if machine.report is None else machine.report.list_failed_runs(verb, operation)
        plan = None if change is None else self.plans.get(change.name)
        if operation == "replace" and plan is not None and name in plan.request.hosts:
            # A failure with the member's old data does not predict the result of replacing that data.
            kept_data = {other.name for other in self.site.changes if name not in other.joining}
            failures = [run for run in failures if run.change not in kept_data]
        # Whoever has withdrawn the change that failed last has dealt with that failure.
        is_withdrawn = verb == "install" and any(run.change in self.site.withdrawn for run in failures[-1:])
        if not failures or (is_withdrawn and len(failures) < _MAX_ATTEMPTS):
            return
        failure = failures[-1]
        has_other_circumstances = machine.target in self._attended or bool(self._changed - {machine.target})
        is_recurring = any(not run.is_refusal and run.error_id == failure.error_id for run in failures[:-1])
        if has_other_circumstances and len(failures) < _MAX_ATTEMPTS and not is_recurring:
            return
        is_harmless = failure.is_refusal or verb == "snapshot"
        if is_harmless and failure.has_remedy and len(failures) == 1:
            description = f"Remove the cause for which the next step has failed before: {failure.quotation}"
            self.add_manual_step(machine, description, "The cause is gone.")
            return
        run = f"the bundle of {failure.change}" if verb == "install" else _COMMANDS.get(verb, verb)
        raise NoPlanError(
            f"The next step would be to run {run} on {machine.target.name or machine.target.address}, but that has "
            f"failed there: {failure.quotation} If you have removed the cause since, run it again yourself."
        )

    def prepare_spec(self, members: Mapping[str, str], new_machines: Iterable[Machine] = ()) -> None:
        """Make the history end with the current change, and make the specification differ only in its members."""
        if not self._is_history_ready:
            self._is_history_ready = True
            if self.site.output_conflict and not self.survey.timeline.needs_adoption:
                description = "Set aside the changes that the store lacks. No report shows that a host has run one."
                self.add_workstation_step(description, self.site.output_conflict[1], "No output.")
            self._withdraw_unstarted_changes()
        machine_ids = {
            machine.target.name: machine.report.machine.id
            for machine in new_machines
            if machine.report is not None and machine.report.machine.id
        }
        self.steps += self._editor.set_members(members)
        for name, machine_id in machine_ids.items():
            self.steps += self._editor.set_value(name, "machineID", machine_id)
        self.forecast.set_members(members, machine_ids)

    def build_change(self, description: str, request: Request, *options: str | Path) -> Change:
        """Add the command that builds a change, as the real planner plans it. Call :meth:`prepare_spec` first.

        Args:
            description: The purpose of the change.
            request: The operation, its hosts, ``--by``, ``--now`` and ``--new``.
            options: The other options of the command.

        Raises:
            NoPlanError: The command would refuse.
        """
        latest = self.forecast.history.latest
        if latest is not None and latest.operation == request.operation:
            # Otherwise, the command would rebuild the latest change.
            request = request.model_copy(update={"new": True})
        renews_ca = request.operation == "rotate-ca" and not request.now and self.ca_state is CaState.RENEWED
        plan = self.forecast.build(request, renews_ca=renews_ca)
        flags = {
            "--now": request.now,
            "--new": request.new,
            "--thin": self.site.has_payload and plan.operation.installs_payload,
        }
        words = [*request.hosts, *(["--by", request.by] if request.by else []), *options]
        words += [flag for flag, is_set in flags.items() if is_set]
        codes = choose_code_numbers(plan)
        change = Change(
            number=plan.number,
            operation=plan.operation.name,
            bundles={host: BundleFacts(code=codes.get(host)) for host in plan.hosts},
            members={member.name: member.address for member in plan.members},
            ca_round=plan.ca_round,
            ca_key_host=plan.cluster.ca_key_host,
            payload_id=self.changes[-1].payload_id if self.changes else "",
        )
        for machine in self._machines.values():
            # The change takes an enrollment that the operator has imported already.
            if machine.target.name in plan.hosts and machine.target.name in self.site.enrolled_key_ids:
                machine.has_used_enrollment = True
        self.changes.append(change)
        self.plans[change.name] = plan
        self.add_workstation_step(
            description,
            Command(request.operation or "build", SPEC, *words, "--quiet"),
            f"Exit status 0. It writes {self.site.output / change.name}/.",
        )
        return change

    def enroll(self, machines: Sequence[Machine]) -> None:
        """Import new public keys from these machines, if the hosts generate their keys."""
        if not self.site.cluster.pki.has_host_keys or not machines:
            return
        files = {machine: self._find_enrollment_file(machine) for machine in machines}
        for machine, file in files.items():
            if file is None:
                # Unlike enroll.run, report.run does not need the machine to have the specified address.
                description = "Generate new keys, and write down their fingerprint."
                files[machine] = self.run_report_script(
                    machine, description, "Key fingerprint: …", [layout.ENROLLMENT_SUFFIX]
                )[0]
            machine.has_used_enrollment = True
        self.forecast.enroll(machine.target.name for machine in machines)
        self.add_workstation_step(
            "Import the new public keys.",
            Command("enroll", SPEC, *filter(None, files.values()), without=("--sign-key",)),
            f"For {', '.join(machine.target.name for machine in machines)}, it shows the fingerprint that the host "
            "printed. If not, stop, and enroll that host again. Continue here, not with the steps that it prints.",
        )

    def provide_report_script(self) -> Path:
        """Return the path of report.run, and add the step that writes it unless there is one."""
        script = self.site.output / layout.REPORT_DIR / layout.REPORT_SCRIPT
        if not self._has_report_script:
            self._has_report_script, self._script_trust = True, self.forecast.spec.trust
            description = "Write the script for the hosts. It repairs nothing unless a step gives it a verb."
            expected = f"Wrote {script}. Continue here, not with the steps that it prints."
            self._prepare_on_workstation(description, Command("report", SPEC), expected)
        return script

    def _provide_fallback_runner(self, trust: Trust) -> Path:
        """Return the script that stands in for bundlegen-apply, and add the step that writes it unless there is one."""
        command = bundle_commands.format_fallback_runner_command(trust, quote_path(self.site.output))
        if not any(step.command == command for step in self.steps):
            description = "Write the script that verifies report.run on a reinstalled machine."
            self._prepare_on_workstation(description, command, "No output.", purpose="verify-script")
        return self.site.output / bundle_commands.FALLBACK_RUNNER

    def run_report_script(
        self, machine: Machine, description: str, expected: str, suffixes: Sequence[str]
    ) -> list[Path]:
        """Run report.run on a machine, fetch its files with these suffixes, and return their paths."""
        directory, name = self.site.output / layout.REPORT_DIR, machine.target.name
        fetch = [Fetch(f"{HOST_DIR}/{name}{suffix}", directory / f"{name}{suffix}") for suffix in suffixes]
        script, is_report = self.provide_report_script(), layout.REPORT_SUFFIX in suffixes
        run = self._prepare_run(machine, script, f"--host {name}", writes_back=True)
        if any(machine.target == (host.name, host.address) for host in self.site.cluster.all_hosts):
            run = run._replace(arguments="")
        copy, trust = [], self.site.cluster.trust
        if is_report and machine.report is None and trust is not None and not machine.is_blank:
            if run.proof == "signature":
                # The machine may have been reinstalled since its last receipt.
                run = run._replace(command=bundle_commands.format_command_with_fallback(script.name, f"--host {name}"))
                copy.append(self._provide_fallback_runner(trust))
            run = run._replace(proof="either")
        purpose: Purpose = "report" if is_report else "other"
        self._add_run(machine, run, description, expected, copy=copy, fetch=fetch, purpose=purpose)
        if machine.is_blank and not machine.enrolled_verifier and self._script_trust is not None:
            machine.enrolled_verifier = compute_verifier_checksum(self._script_trust)
        return [item.destination for item in fetch]

    def install(
        self, machine: Machine, change: Change, description: str, *options: str, copy: Sequence[Path] = ()
    ) -> None:
        """Run the machine's bundle of ``change``, after rolling back an interrupted run of any other bundle."""
        self.move_foreign_certificates_aside(machine)
        self.require_untried(machine, "install", change)
        self.roll_back_other_run(machine, change)
        if any(missed.operation == "upgrade" for missed in self.list_missed_changes(machine)):
            machine.has_payload = False
        self.run_changing_bundle(
            machine,
            change,
            options,
            description=description,
            expected="Exit status 0.",
            copy=[*copy, *self.list_payload_files(machine, change)],
        )
        machine.change_number, machine.open_change, machine.has_foreign_history = change.number, "", False
        machine.has_new_install, machine.is_blank, machine.enrolled_verifier = True, False, ""
        self.mark_changed(machine)
        predates_trust = change.built_at is not None and change.signed_for is None
        machine.has_payload, machine.has_verifier = True, self.site.cluster.trust is not None and not predates_trust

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

    def run_changing_bundle(
        self,
        machine: Machine,
        change: Change,
        words: Sequence[str],
        *,
        description: str,
        expected: str,
        copy: Sequence[Path],
    ) -> None:
        """Run a bundle that changes the machine, and let it pass the checks that its report shows it would fail."""
        if machine.has_edited_files:
            words = [*words, "--ignore", "edits"]
            description += " Any file that was edited by hand is saved and replaced."
        if machine.has_foreign_history:
            words = [*words, "--ignore", "history"]
        self.run_bundle(machine, change, shlex.join(words), description=description, expected=expected, copy=copy)

    def run_bundle(
        self,
        machine: Machine,
        change: Change,
        arguments: str,
        *,
        description: str,
        expected: str,
        copy: Sequence[Path] = (),
        fetch: Sequence[Fetch] = (),
    ) -> None:
        """Run the machine's bundle of ``change`` with a verb or options."""
        self.move_foreign_certificates_aside(machine)
        host = machine.target.name
        file = self.site.output / change.name / layout.bundle_name(host)
        # bundlegen-apply takes a lower change number for a replay, and requires the address.
        is_accepted = not machine.has_foreign_history and change.members.get(host) in (None, machine.target.address)
        if is_accepted:
            self._establish_signer(machine, change)
        verb = "install" if arguments[:1] in ("", "-") else arguments.partition(" ")[0]
        writes_back = verb in WRITE_BACK_VERBS
        run = self._prepare_run(
            machine, file, arguments, signed_for=change.signed_for, is_accepted=is_accepted, writes_back=writes_back
        )
        self._add_run(machine, run._replace(leaves_receipt=True), description, expected, copy=copy, fetch=fetch)
        self._track_secrets(machine, change, verb)

    def _track_secrets(self, machine: Machine, change: Change, verb: str) -> None:
        """Note whether a run asks for an unlock code, and whether it takes the CA key off the machine."""
        host, bundle = machine.target.name, change.bundles[machine.target.name]
        if verb == "uninstall" or (machine.is_blank and machine in self.given_up):
            machine.known_codes.clear()
        if verb in ("install", "prepare") and bundle.code is not None and bundle.code not in machine.known_codes:
            self.asking_hosts.setdefault(change.name, {})[host] = None
            if bundle.remembers_code:
                machine.known_codes.add(bundle.code)
        installed = machine.report and machine.report.installed
        if verb == "install" and installed and installed.has_ca_key and change.ca_key_host != host:
            self.ca_key_removal = self.ca_key_removal or (host, change.name)

    def _establish_signer(self, machine: Machine, change: Change) -> None:
        """Let report.run give a new machine bundlegen-apply, so that nobody has to type a public key there."""
        trust = self._script_trust if self._has_report_script else self.forecast.spec.trust
        is_useful = self.site.cluster.trust is not None and trust is not None and change.signed_for in (None, trust)
        if is_useful and machine.is_blank and not machine.enrolled_verifier:
            description = "Let the machine verify the signature of its bundle."
            self.run_report_script(machine, description, "Exit status 0.", [])

    def move_foreign_certificates_aside(self, machine: Machine) -> None:
        """Add a step that moves the machine's foreign certificates and keys aside, if it has any."""
        if machine.foreign_certificates:
            paths, suffix = machine.foreign_certificates, f".bundlegen-{self.site.now:%Y%m%dT%H%M%SZ}"
            # The host confirms the edits first, because someone may have repaired them since the report.
            filters = """grep -oE '"editedPaths": [^]]*'""" + "".join(f" | grep -F {path}" for path in paths)
            description = "Move the modified certificates and keys aside, because no bundle overwrites them."
            command = " && ".join(f"mv {path} {path}{suffix}" for path in paths)
            self.add_guarded_step(machine, description, f"--json | {filters}", command)
            machine.foreign_certificates = ()
            self.mark_attended(machine)

    def add_guarded_step(self, machine: Machine, description: str, health_test: str, command: str) -> None:
        """Add a command that may run only if the health check confirms its reason.

        Args:
            machine: The machine.
            description: The purpose of the command.
            health_test: The options of the health check, and the pipeline that succeeds if its output has the reason.
            command: The command.
        """
        if machine.has_current_installer:
            command = f"{layout.HEALTH_COMMAND} {health_test} && {command}"
        else:
            self.run_file(
                machine,
                self.provide_report_script(),
                f"health {health_test}",
                description="Check that the reason for the next step still holds. Do not continue otherwise.",
                expected="It prints a line.",
            )
        self.add_host_step(machine, description, command, "Exit status 0.")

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
        leaves_receipt: bool = False,
    ) -> None:
        """Copy report.run to a machine, and run one of its verbs, whose receipt the store may need."""
        run = self._prepare_run(machine, file, arguments)
        # A person may verify a local copy of the script, which would write back to the wrong place.
        run = run._replace(leaves_receipt=leaves_receipt, writes_back=leaves_receipt and run.proof != "checksum")
        self._add_run(machine, run, description, expected, copy=copy, fetch=fetch)

    def _prepare_run(
        self,
        machine: Machine,
        file: Path,
        arguments: str,
        *,
        signed_for: Trust | None = None,
        is_accepted: bool = True,
        writes_back: bool = False,
    ) -> FileRun:
        """Choose how a machine verifies a self-extracting file, and add the step that names the keys if it needs that.

        Args:
            machine: The machine.
            file: The bundle, or report.run.
            arguments: The verb and its options.
            signed_for: The keys of which one has signed the file, if not those of the specification.
            is_accepted: Whether bundlegen-apply would run the file if it trusts the key.
            writes_back: See :class:`~bundlegen.recovery.result.FileRun`.
        """
        trust = self.site.cluster.trust and (signed_for or self.site.cluster.trust)
        proof: Proof = "none"
        if trust is not None:
            proof = "signature" if is_accepted and self._can_verify(machine, trust) else "checksum"
        signer = "" if trust is None else trust.signer
        command = format_bundle_command(file.name, arguments, signer=signer, has_verifier=proof == "signature")
        run = FileRun(file, command, arguments, proof, writes_back)
        if trust is not None and proof == "checksum":
            self._name_signers(machine, trust, "verify-script" if run.is_script else "other")
        return run

    def _name_signers(self, machine: Machine, trust: Trust, purpose: Purpose) -> None:
        """Add the step that names the trusted keys, unless the last one on the machine does so for everyone."""
        command = format_signers_command(trust)
        if machine.signers_step not in ((command, purpose), (command, "other")):
            machine.signers_step = command, purpose
            self.add_host_step(machine, "Name the trusted signing keys.", command, "No output.", purpose=purpose)

    def _can_verify(self, machine: Machine, signed_for: Trust) -> bool:
        """Return whether the machine has a bundlegen-apply that trusts these keys."""
        if not machine.has_verifier:
            return machine.enrolled_verifier == compute_verifier_checksum(signed_for)
        # The host trusts the keys that its next change was signed for.
        next_trust = next((missed.signed_for for missed in self.list_missed_changes(machine)), None)
        installed_trust = next_trust or self.site.cluster.trust or signed_for
        return format_signers_command(signed_for) == format_signers_command(installed_trust)

    def _add_run(
        self,
        machine: Machine,
        run: FileRun,
        description: str,
        expected: str,
        *,
        copy: Sequence[Path] = (),
        fetch: Sequence[Fetch] = (),
        purpose: Purpose = "other",
    ) -> None:
        if run.leaves_receipt:
            self.receipt_holders[machine.target] = None
        files = [run.file, *copy]
        if run.proof != "none":
            files += [run.file.with_name(layout.CHECKSUMS_FILE), run.file.with_name(layout.SIGNATURE_FILE)]
        self.add_host_step(
            machine, description, run.command, expected, copy=files, fetch=fetch, run=run, purpose=purpose
        )

    def list_payload_files(self, machine: Machine, change: Change) -> list[Path]:
        """Return the file with the payload of ``change`` if the machine needs it, and add the steps that write it."""
        if not self.site.has_payload or machine.has_payload:
            return []
        file = self.site.output / layout.PAYLOAD_FILE
        if self._payload_id != change.payload_id:
            self.require_downloads()
            step = "Write the binaries and images to one file.", Command("payload", SPEC, "--change", change.name)
            if self._payload_id is None:
                self._prepare_on_workstation(*step, f"{file} exists.")
            else:
                self.add_workstation_step(*step, f"{file} exists.")
            self._payload_id = change.payload_id
            for other in self._machines.values():
                other.files.pop(file.name, None)
        return [file]

    def require_downloads(self) -> None:
        """Add the step that downloads the binaries and images again, if the workstation has lost them."""
        command = f"{Command('downloads', SPEC)} > download.sh && sh download.sh"
        if not self.site.can_write_payload and not any(step.command == command for step in self.steps):
            self._prepare_on_workstation(
                "Download the binaries and images again, because the workstation lacks them. The script needs internet "
                "access. If the workstation has none, run it elsewhere and copy the directory that it writes.",
                command,
                "The files that the specification names exist again.",
            )

    def _prepare_on_workstation(
        self, description: str, command: Command | str, expected: str, *, purpose: Purpose = "other"
    ) -> None:
        """Add a step to the last stay at the workstation, before the operator goes to the hosts."""
        host_steps = []
        while self.steps and self.steps[-1].place != "workstation":
            host_steps.append(self.steps.pop())
        self.add_workstation_step(description, command, expected, purpose=purpose)
        self.steps += reversed(host_steps)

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
            self.forecast.withdraw(change.number)
            self.add_workstation_step(
                f"Withdraw {change.name}, so that the next change starts from what the hosts have. "
                f"No report shows {change.describe_proof_of_start()}.",
                Command("withdraw", SPEC, "--change", change.name),
                "Exit status 0.",
            )
        fields = [*(name for change in unstarted for name in change.edited_fields), *self.site.unbuilt_edits]
        if fields and not self.survey.timeline.needs_adoption:
            self.forecast.undo_edits()
            remark = " trust.signers is what the allowed signers file contains." if "trust.signers" in fields else ""
            self.add_workstation_step(
                f"In {self.site.spec}, undo the edits since {self.survey.timeline.current.name}: "
                f"{', '.join(dict.fromkeys(fields))}.{remark} After the recovery, repeat those that you still want.",
                None,
                "These fields have their previous values.",
            )
