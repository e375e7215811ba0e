"""An operator who recovers the model by the output of diagnose alone, and the promises that hold meanwhile."""

from __future__ import annotations

import random
import re
from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta

from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.planner import plan_recovery
from bundlegen.recovery.result import NoLoss, Recovery
from tests.support.recovery.faults import ALL_FAULTS
from tests.support.recovery.model import Machine, Model
from tests.support.recovery.observations import describe_site, write_report
from tests.support.recovery.operator import HiddenFaultError, StepError, carry_out, has_hidden_fault

# Hidden damage shows only when a step fails, so each of five members can cost a start and two snapshots.
MAX_DIAGNOSES = 20
SURPRISES = ("hosts_return", "members_started_by_someone_else", "member_stopped", "wal_damaged", "data_deleted")


class Rehearsal:
    """A site, and the directory into which its operator copies reports without ever deleting one.

    Attributes:
        is_current: Whether every machine has reported since the last fault.
        surprise: Something that happens between a diagnosis and one of its steps.
        transcript: What has happened, for the message of a failed test.
    """

    def __init__(self, model: Model, seed: int = 0) -> None:
        self.model, self.random = model, random.Random(seed)
        self.reports: list[Report] = []
        self.is_current = False
        self.surprise: Callable[[], None] | None = None
        self.transcript = [str(model.choices)]
        self.diagnoses: list[Recovery] = []
        self._requested_at = model.now
        self._has_failed_step = False

    def strike(self, fault: str, host: str = "") -> None:
        """Let a fault happen while a client writes."""
        host = host or self.random.choice(list(self.model.spec))
        self.transcript.append(f"fault: {fault} {host}")
        self.model.now += timedelta(minutes=self.random.choice((1, 5, 300)))
        ALL_FAULTS[fault](self.model, host)
        self.model.replicate()
        self.model.write(2)
        self.is_current = False

    def collect_reports(self, machines: list[Machine] | None = None) -> None:
        """Build report.run, and run it on these machines, or on all."""
        model = self.model
        model.now += timedelta(minutes=1)
        requested_at = model.now
        self.is_current = machines is None
        self._requested_at = requested_at if machines is None else self._requested_at
        machines = list(model.machines if machines is None else machines)
        self.random.shuffle(machines)
        for machine in machines:
            self.reports.append(write_report(model, machine, requested_at))
            model.write(1)
        self.transcript.append(f"reports: {[machine.address for machine in machines]}")

    def diagnose(self) -> Recovery:
        recovery = plan_recovery(describe_site(self.model), self.reports, frozenset(self.model.lost))
        self.diagnoses.append(recovery)
        self.transcript.append(f"diagnosis: {recovery.outcome} {recovery.strategy} {sorted(self.model.lost)}")
        self.transcript += [f"  {item}"[:260] for item in (*recovery.findings, *recovery.unused_files, recovery.loss)]
        return recovery

    def recover(self) -> str:
        """Diagnose and follow the steps until the end, which is ``healthy``, ``no-data`` or ``no-plan``."""
        try:
            for _ in range(MAX_DIAGNOSES):
                if end := self._act(self.diagnose()):
                    return end
        except Exception as error:
            error.add_note("\n".join(self.transcript))
            raise
        raise AssertionError("\n".join(["the recovery does not end", *self.transcript]))

    def _act(self, recovery: Recovery) -> str:
        kinds = {finding.kind for finding in recovery.findings}
        is_end = recovery.outcome in ("healthy", "no-data") or "no-plan" in kinds
        if recovery.as_of is not None and recovery.as_of < self._requested_at and self.is_current:
            # The output shows that it rests on an old report, which is that of a machine that is gone.
            self.is_current = False
            if is_end or self._has_failed_step:
                self._give_up_missing_machines()
                self._has_failed_step = False
                return ""
        if is_end and self.is_current:
            end = "no-plan" if "no-plan" in kinds else recovery.outcome
            self._check_end(end)
            return end
        if recovery.outcome == "recoverable":
            self._follow(recovery)
        elif "disputed-data" in kinds:
            assert not recovery.steps
            self._choose_data(recovery)
            return ""
        elif not is_end:
            assert recovery.steps
            self._answer(recovery)
            return ""
        self.collect_reports()
        return ""

    def _give_up_missing_machines(self) -> None:
        model = self.model
        model.lost |= {machine.host for machine in model.absent}
        self.reports = [report for report in self.reports if model.find_machine(*report.machine.addresses)]
        self.collect_reports()

    def _check_end(self, end: str) -> None:
        model = self.model
        if end == "healthy":
            notes = str(self.diagnoses[-1].notes)
            assert [fault for fault in model.list_faults() if f"{fault.split()[0]} shows no API" not in notes] == []
            return
        available = [machine for machine in model.machines if machine.host not in model.lost]
        if end == "no-data":
            is_named = "so it was not examined" in str(self.diagnoses[-1].loss)
            assert not any(
                m.data and not (m.data.absence == "deleted" or (m.unmounted and is_named)) for m in model.machines
            )
            assert not any(machine.other_data and machine.other_data.damage != "no-wal" for machine in available)
            assert not any(snapshot.is_intact for machine in available for snapshot in machine.snapshots.values())
            return
        # Only a fault that no rung can repair may leave the operator without a plan.
        has_usable_data = any(m.data and not m.data.damage and not m.data.is_diverged for m in available)
        has_unknown_cause = any(m.obstacle or (m.data and m.data.damage == "unknown") for m in model.machines)
        has_unknown_cause |= any(run["exit_code"] == 11 for m in model.machines for run in m.failed_runs)
        assert has_unknown_cause or not has_usable_data or model.has_reverted_disk

    def _choose_data(self, recovery: Recovery) -> None:
        model = self.model
        options = re.findall(r"(?:--lost db\d ?)+", recovery.findings[-1].message)
        if "--accept-loss" in recovery.findings[-1].message and (not options or self.random.random() < 0.5):
            model.accepts_loss = True
            return
        diverged = [m.host for m in (*model.machines, *model.absent) if m.data and m.data.is_diverged]
        if "different clusters" in recovery.findings[-1].message:
            diverged = [m.host for m in model.machines if m.data and m.data.cluster_id != model.cluster_id]
        names = set(re.findall(r"db\d", self.random.choice(options)) if options else diverged) - model.lost
        if not names:
            assert not self.is_current, "there is no dispute"
            self.collect_reports()
        model.lost |= names

    def _answer(self, recovery: Recovery) -> None:
        """Follow steps that lead to another diagnosis. A machine that cannot be found is given up."""
        model, machines = self.model, []
        for step in recovery.steps[:-1]:
            if step.description.startswith("Write a report"):
                machine = model.find_machine(step.target.address)
                machine = machine or next((other for other in model.machines if other.host == step.target.name), None)
                # Nothing ties an uninstalled machine at another address to its former member.
                if machine is None or (machine.address != step.target.address and not machine.installed):
                    model.lost.add(step.target.name)
                else:
                    machines.append(machine)
            elif step.description.startswith("Name the trusted"):
                with suppress(StepError):
                    carry_out(model, step)
            elif not self._try(step, is_excused=True):
                self.collect_reports()
                return
        was_current = self.is_current
        self.collect_reports(machines)
        reporting = ("Write a report", "Write the script", "Name the trusted")
        self.is_current = was_current and all(step.description.startswith(reporting) for step in recovery.steps[:-1])

    def _follow(self, recovery: Recovery) -> None:
        model, is_excused = self.model, not self.is_current
        has_clone = any("member_cloned" in line for line in self.transcript)
        earlier_records = {machine.record for machine in (*model.machines, *model.absent)}
        had_quorum = bool(model.list_serving())
        assert recovery.strategy != "restore" or not had_quorum or is_excused
        if not is_excused and len({machine.data.is_diverged for machine in model.list_serving()}) > 1:
            assert model.has_authentication or not isinstance(recovery.loss, NoLoss), "either side may have writes"
        earlier_writes, model.moved_aside = set(model.acknowledged), set()
        available = self._list_available_writes()
        surprise_at = self.random.randrange(len(recovery.steps))
        is_complete = True
        for number, step in enumerate(recovery.steps):
            if self.surprise and number == surprise_at:
                self.surprise()
                self.surprise, is_excused = None, True
            if not self._try(step, is_excused=is_excused):
                is_complete = False
                break
            model.write(1)
        assert is_excused or model.moved_aside <= {item.target.address for item in recovery.given_up}
        is_assumption_broken = model.has_reverted_disk or (has_clone and "not copies" in str(recovery.loss))
        if serving := model.list_serving():
            missing = model.acknowledged - serving[0].data.writes
            if is_complete and not is_excused and not model.accepts_loss:
                kept = earlier_writes - missing
                assert not any(writes > kept for writes in available), "more complete data was given up unasked"
            if missing and not is_assumption_broken:
                assert not isinstance(recovery.loss, NoLoss), f"{len(missing)} writes are lost"
                assert missing <= earlier_writes, "writes since the diagnosis were abandoned"
        if not isinstance(recovery.loss, NoLoss) or is_assumption_broken:
            # The operator has been told, and has gone ahead.
            kept = [m.data.writes for m in model.machines if m.data and m.data.cluster_id == model.cluster_id]
            model.acknowledged &= set().union(*kept)
        if is_complete:
            model.lost.clear()
        else:
            model.lost -= {m.host for m in model.machines if m.data and m.record and m.record not in earlier_records}

    def _list_available_writes(self) -> list[frozenset[int]]:
        """Return the acknowledged writes in each intact copy of the data that the operator has not given up."""
        model, copies = self.model, []
        for machine in model.machines:
            if machine.host not in model.lost and machine.address not in map(model.spec.get, model.lost):
                copies += [machine.data, machine.other_data, machine.hidden_data]
                copies += [snapshot.data for snapshot in machine.snapshots.values() if snapshot.is_intact]
        return [data.writes & model.acknowledged for data in copies if data and not (data.damage or data.is_diverged)]

    def _try(self, step, *, is_excused: bool) -> bool:
        """Carry out a step. It may fail only if the reports were outdated or could not show the cause."""
        self.transcript.append(f"  {step.target or step.place}: {(step.command or step.description)[-110:]}")
        try:
            carry_out(self.model, step)
        except StepError as error:
            self.transcript.append(f"  failed: {error}")
            self._has_failed_step = True
            if step.target and step.target.name and self.model.find_machine(step.target.address) is None:
                self.model.lost.add(step.target.name)
            for report in self.reports:
                is_named = any(f"delete {report.file}" in note for note in self.diagnoses[-1].notes)
                if is_named and self.model.find_machine(*report.machine.addresses) is None:
                    self.reports = [other for other in self.reports if other.machine != report.machine]
            is_hidden = isinstance(error, HiddenFaultError) or any(map(has_hidden_fault, self.model.machines))
            # Only a member that serves can show that authentication is enabled.
            is_hidden |= self.model.has_authentication and "authentication is enabled" not in str(
                self.diagnoses[-1].notes
            )
            if not is_excused and not is_hidden:
                raise
            return False
        return True
