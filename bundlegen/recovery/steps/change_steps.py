"""The procedure of the last change that a recovery builds, as steps of the recovery.

The order and the commands come from :mod:`bundlegen.procedure`. The reports only add what a change record cannot know:
which hosts need a step, and the options and files that their bundles need.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TypeAlias

from bundlegen.plan.procedure import plan_procedure
from bundlegen.record import procedure
from bundlegen.record.step_kinds import STEP_KINDS
from bundlegen.recovery.assessment.members import Condition
from bundlegen.recovery.result import HOST_DIR
from bundlegen.recovery.steps import bundle_runs, control_planes, host_steps
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import Fetch, OperatorStep, Target
from bundlegen.system.invocation import quote_path

MemberHandler: TypeAlias = Callable[[Machine, procedure.Step], None]
"""A function that adds the steps in which a member runs its bundle or is uninstalled."""


class Follower:
    """Adds the steps of the last change in two parts, between which a recovery can add steps of its own."""

    def __init__(self, runbook: Runbook) -> None:
        self._runbook = runbook
        self._change = runbook.changes[-1]
        plan = runbook.plans.get(self._change.name)
        self._procedure = procedure.Procedure() if plan is None else plan_procedure(plan)
        # The steps of a recovery copy and verify their own files, and each bundle runs its own checks.
        preparation = [step for step in self._procedure.preparation if step.kind == "other"]
        steps, members = [*preparation, *self._procedure.implementation], self._change.members
        ends = (index + 1 for index, step in enumerate(steps) if step.kind == "bundle" and step.hosts[0] in members)
        end = max(ends, default=0)
        self._member_steps, self._other_steps = steps[:end], steps[end:]

    def follow_member_steps(self, handle: MemberHandler) -> None:
        """Add the steps up to the last one in which a member runs its bundle."""
        for step in self._member_steps:
            if STEP_KINDS[step.kind].recovery == "bundle":
                for action in step.actions:
                    handle(self._find_machine(action), step)
            else:
                self._follow([step])

    def follow_remaining_steps(self) -> None:
        """Add the other steps, those that the control planes need in addition, and the checks."""
        runbook = self._runbook
        was_serving = all(member.condition is Condition.SERVING for member in runbook.survey.members if member.report)
        is_checked_first = any(step.kind == "wait-for-members" for step in self._other_steps)
        if not self._procedure.steps:
            self._check_cluster()
        elif runbook.control_planes and not was_serving and not is_checked_first:
            # The bundle of a control plane needs a cluster that answers.
            host_steps.wait_for_quorum(runbook, runbook.get_final_member())
        self._follow(self._other_steps)
        control_planes.complete_control_planes(runbook)
        self._follow(self._procedure.verification)

    def _check_cluster(self, *, is_optional: bool = False) -> None:
        """Add the check of all members. One host is enough, because it asks the others.

        As in the change's own procedure, it can be optional if it directly follows the host's bundle.
        """
        steps, machine = self._runbook.steps, self._runbook.get_final_member()
        follows_bundle = any(step.target == machine.target and step.run and step.run.writes_back for step in steps[-1:])
        host_steps.wait_for_health(self._runbook, machine, "Check the cluster.")
        if is_optional and follows_bundle:
            steps[-1] = replace(steps[-1], purpose="optional-check")

    def _follow(self, steps: Sequence[procedure.Step]) -> None:
        for step in steps:
            if step.kind == "wait-for-members":
                self._check_cluster(is_optional=step.optional)
            elif step.place == "host":
                self._follow_on_hosts(step)
            elif self._applies_to_unlisted_machines(step):
                self._follow_elsewhere(step)

    def _follow_on_hosts(self, step: procedure.Step) -> None:
        runbook, treatment = self._runbook, STEP_KINDS[step.kind].recovery
        for action in step.actions:
            machine = self._find_machine(action)
            if step.kind == "start-api-server":
                control_planes.install_files(runbook, machine)
                control_planes.prepare_start(runbook, machine)
            if treatment == "bundle":
                control_planes.install_files(runbook, machine)
            elif treatment == "command" or (treatment == "api-server" and control_planes.accept_step(machine, step)):
                self._add_action(machine, step, action)
                if step.kind == "stop-api-server":
                    control_planes.end_unmanaged_api_server(runbook, machine)

    def _add_action(self, machine: Machine, step: procedure.Step, action: procedure.Action) -> None:
        runbook, description, expected = self._runbook, _describe(step), step.expected_result
        copy = [runbook.site.output / self._change.name / name for name in action.copy_files]
        fetch = [Fetch(f"{HOST_DIR}/{name}", runbook.site.output / name) for name in action.fetch_files]
        if step.bundle_verb:
            arguments = shlex.join([step.bundle_verb, *step.bundle_options])
            bundle_runs.run_bundle(
                runbook,
                machine,
                self._change,
                arguments,
                description=description,
                expected=expected,
                copy=copy,
                fetch=fetch,
            )
        else:
            runbook.add_host_step(
                machine, description, action.command, expected, copy=copy, fetch=fetch, exit_codes=step.exit_codes
            )

    def _applies_to_unlisted_machines(self, step: procedure.Step) -> bool:
        """Leave out what needs the names of the control planes, and endpoints that end up as they were."""
        if step.kind == "set-endpoints" or (step.kind == "upload-config" and self._change.operation != "restore"):
            return set(self._change.members.values()) != set(self._runbook.survey.timeline.current.members.values())
        return step.kind not in ("copy-credentials", "restart-api-server")

    def _follow_elsewhere(self, step: procedure.Step) -> None:
        command = step.actions[0].command
        if step.place == "workstation" and command is not None:
            command = f"(cd {quote_path(self._runbook.site.output / self._change.name)} && {command})"
        self._runbook.steps.append(
            OperatorStep(
                place="control-planes" if step.place == "old-etcd" else step.place,
                description=_describe(step),
                command=command,
                expected=step.expected_result,
                exit_codes=step.exit_codes,
            )
        )

    def _find_machine(self, action: procedure.Action) -> Machine:
        """Return the machine of a host. A member that leaves may no longer have the address that the change knows."""
        survey = self._runbook.survey
        member = next((member for member in survey.members if member.name == action.host), None)
        if member is not None:
            return self._runbook.get_member_machine(member)
        return self._runbook.get_machine(Target(action.host, action.address), survey.find_report(action.address))


def _describe(step: procedure.Step) -> str:
    return f"{step.description} {step.note}".strip().replace("`", "")
