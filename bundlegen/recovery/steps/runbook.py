"""The list of steps, and the state in which they leave the workstation and the machines."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.plan.model import Plan
from bundlegen.recovery.assessment import problems
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.members import Member
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import CaState, Change
from bundlegen.recovery.steps.forecast import Forecast
from bundlegen.recovery.steps.machine_state import Machine, describe_machine
from bundlegen.recovery.steps.spec_edits import SpecEditor
from bundlegen.spec.sections import Trust
from bundlegen.steps import Fetch, FileRun, OperatorStep, Purpose, Target
from bundlegen.system.invocation import Command

EXIT_UNHEALTHY: Final = 14
_WRAPPED_VERBS: Final = {
    layout.HEALTH_COMMAND: "health",
    layout.ETCDCTL_COMMAND: "etcdctl",
    layout.MAINTAIN_COMMAND: "maintain",
}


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
        editor: The specification file after the steps.
        changed: The machines that a step has changed.
        attended: Those on which a step has removed a problem.
        is_history_ready: Whether the steps have withdrawn the changes that no host has started.
        has_report_script: Whether a step writes report.run.
        script_trust: The signer and the keys that this report.run gives to a new machine.
        payload_id: That of the change whose payload a step has written last.
    """

    def __init__(self, survey: Survey, *, is_restore: bool = False) -> None:
        self.survey = survey
        self.site = survey.site
        self.steps: list[OperatorStep] = []
        self.changes = [] if survey.timeline.needs_adoption else list(survey.timeline.started)
        self.forecast = Forecast(self.site.cluster, self.site.history, self.site.now, self.site.lost_codes)
        self.plans: dict[str, Plan] = {}
        self.given_up: list[Machine] = []
        self.receipt_holders: dict[Target, None] = {}
        self.asking_hosts: dict[str, dict[str, None]] = {}
        self.ca_key_removal: tuple[str, str] | None = None
        self.is_restore = is_restore
        self.editor = SpecEditor(self.site)
        self.machines_by_target: dict[Target, Machine] = {}
        self.changed: set[Target] = set()
        self.attended: set[Target] = set()
        self.is_history_ready = False
        self.has_report_script = False
        self.script_trust: Trust | None = None
        self.payload_id: str | None = None

    def get_machine(self, target: Target, report: Report | None) -> Machine:
        """Return the machine at ``target``."""
        if target not in self.machines_by_target:
            self.machines_by_target[target] = describe_machine(self.survey, target, report, is_restore=self.is_restore)
        return self.machines_by_target[target]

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
        return self.site.ca_state if timeline.needs_adoption else timeline.current.details.ca_state

    @property
    def lock_options(self) -> list[str]:
        """The options that a stop needs if etcd's authentication denies the lock. The steps run one at a time."""
        return ["--ignore", "lock"] if any(report.find_problem("requests") for report in self.survey.reports) else []

    def get_final_member(self) -> Machine:
        """Return a machine that is a member after the steps so far, preferably the last one that a step is on."""
        members = set(self.changes[-1].members.items())
        visited = (step.target for step in reversed(self.steps) if step.target in members)
        target = next(visited, None) or Target(*next(iter(self.changes[-1].members.items())))
        return self.get_machine(target, None)

    def list_missed_changes(self, machine: Machine) -> list[Change]:
        """Return the changes that have a bundle for the machine's host, and that it has yet to run."""
        name = machine.target.name
        missed = [change for change in self.changes if name in change.hosts and change.number > machine.change_number]
        return [*(old for old, new in pairwise(missed) if not _is_superseded(old, new)), *missed[-1:]]

    def get_newest_change(self, machine: Machine) -> Change:
        """Return the newest change that has a bundle for a host of the cluster."""
        return next(change for change in reversed(self.changes) if machine.target.name in change.hosts)

    def find_newest_change(self, host: str) -> Change | None:
        """Return the newest change that has a bundle for ``host``."""
        return next((change for change in reversed(self.changes) if host in change.hosts), None)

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
            OperatorStep(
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
            OperatorStep(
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
        self.attended.add(machine.target)
        self.mark_changed(machine)

    def mark_changed(self, machine: Machine) -> None:
        """Note that a step has changed a machine, so that a step that has failed on another one may work now."""
        self.changed.add(machine.target)

    def give_up_data(self, machine: Machine) -> None:
        """Note that a step has checked the machine's data and moved it aside."""
        if machine not in self.given_up:
            self.given_up.append(machine)
        machine.expected_data = ""
        self.mark_attended(machine)

    def prepare_on_workstation(
        self, description: str, command: Command | str, expected: str, *, purpose: Purpose = "other"
    ) -> None:
        """Add a step to the last stay at the workstation, before the operator goes to the hosts."""
        host_steps = []
        while self.steps and self.steps[-1].place != "workstation":
            host_steps.append(self.steps.pop())
        self.add_workstation_step(description, command, expected, purpose=purpose)
        self.steps += reversed(host_steps)


def _is_superseded(change: Change, successor: Change) -> bool:
    """Return whether a host gains nothing from ``change``, which may not even run, if the next change follows."""
    if change.operation == "add":
        return successor.operation == "remove" and not change.joining.issubset(successor.members)
    return change.operation == successor.operation == "renew"
