"""The steps of a recovery for a person who carries a USB drive.

The planner states its steps for a program, which copies files to and from /root. Here they get the commands of an
ordinary change: the files of each round go to the drive first, run from there, and leave their results there.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.commands import drive
from bundlegen.record.bundle_commands import FALLBACK_RUNNER, format_bundle_command, format_directory_command
from bundlegen.record.visit import DRIVE_NOTE, TYPED_DIGITS, format_visit, name_drive_directory
from bundlegen.recovery.result import HOST_DIR
from bundlegen.steps import FileRun, OperatorStep, Target
from bundlegen.system.invocation import Command, quote_path
from bundlegen.system.prose import Remark

_WORKSTATION: Final = "the workstation"
_PLACES: Final = {"control-planes": "every Kubernetes control plane", "nodes": "every other Kubernetes node"}
_CHECKSUM: Final = "CHECKSUM"
_CHECKSUM_NOTE: Final = (
    f"{_CHECKSUM} stands for the first {TYPED_DIGITS} digits that sha256sum has printed for this file on the "
    "workstation. No output means that the file was altered."
)
_REPORT_DESCRIPTION: Final = (
    "Write a report. If a machine is gone, skip it, and add --lost HOST to the last command. If it has neither its "
    "address nor its installation, add --host HOST to the command on that machine."
)


def list_visits(cluster: str, steps: Sequence[OperatorStep]) -> list[OperatorStep]:
    """Return the steps with the commands for a drive and sudo, and with those that fill and empty the drive."""
    return list(_Drive(cluster).follow(steps))


class _Drive:
    """The contents of the drive, as the steps so far have left them."""

    def __init__(self, cluster: str) -> None:
        self._cluster = cluster
        self._loose_dir = name_drive_directory(cluster, "recovery")
        """The private directory for the files that belong to no output directory, such as a snapshot."""
        self._has_loose_dir = False
        self._snapshots: dict[str, None] = {}
        """The paths of the plain snapshots that lie next to bundles."""
        self._directories: set[Path] = set()
        self._outbound: dict[str, None] = {}
        """The commands that put the files of the current round on the drive."""
        self._fetched: set[Path] = set()
        self._inbound: list[Path] = []
        """The destinations of the files in the private directory that the workstation does not have yet."""
        self._results: dict[Path, Path] = {}
        """For each file that a program would fetch, the place on the drive where the workstation reads it instead."""
        self._receipt_dirs: dict[Target | None, str] = {}
        self._checked_machines: set[Target | None] = set()

    def follow(self, steps: Sequence[OperatorStep]) -> Iterator[OperatorStep]:
        """Yield the steps of each stay at the workstation, and of each round to the hosts."""
        rounds_left = sum(not is_at_workstation for is_at_workstation, _ in groupby(steps, key=_is_at_workstation))
        for is_at_workstation, group in groupby(steps, key=_is_at_workstation):
            if is_at_workstation:
                yield from (self._adapt_workstation_step(step) for step in group if step.purpose != "verify-script")
                continue
            rounds_left -= 1
            note = "" if self._directories or self._has_loose_dir else f" {DRIVE_NOTE}"
            visits = _merge_reports([visit for step in group for visit in self._adapt_host_step(step)])
            if self._outbound:
                yield OperatorStep(f"Prepare the USB drive.{note}", tuple(self._outbound), _WORKSTATION)
                self._outbound.clear()
            yield from visits
            yield from self._unload(is_last=not rounds_left)

    def _unload(self, *, is_last: bool) -> Iterator[OperatorStep]:
        commands = [f"(umask 077; cp {self._loose_dir}/{path.name} {quote_path(path)})" for path in self._inbound]
        self._inbound.clear()
        if commands:
            yield OperatorStep("Copy the hosts' files from the drive.", tuple(commands), _WORKSTATION)
        if is_last and (paths := [*[self._loose_dir] * self._has_loose_dir, *self._snapshots]):
            description = "Delete these files from the drive, because they may have secrets."
            yield OperatorStep(description, (f"rm -r {' '.join(paths)}",), _WORKSTATION)

    def _adapt_workstation_step(self, step: OperatorStep) -> OperatorStep:
        command = step.command
        if (original := step.bundlegen_command) is not None:
            words: list[str | Path] = []
            for word in original.words:
                adapted = self._results.get(word, word) if isinstance(word, Path) else word
                if isinstance(adapted, str) or adapted not in words:
                    words.append(adapted)
            command = str(Command(original.name, *words, without=original.without))
        return replace(step, lines=step.lines or ((command,) if command else ()), where=_WORKSTATION)

    def _adapt_host_step(self, step: OperatorStep) -> Iterator[OperatorStep]:
        """Yield the step as a person does it, unless only a program needs it."""
        if step.purpose == "pack-receipts" and step.target in self._receipt_dirs:
            self._results[step.fetch[0].destination] = Path(self._receipt_dirs[step.target])
            return
        if step.purpose == "verify-script":
            return
        lines = [*self._deliver_files(step), *self._format_command(step), *self._collect_files(step)]
        description, expected = step.description, step.expected
        if step.purpose == "report":
            description, expected = _REPORT_DESCRIPTION, "It names the report that it has written to the drive."
            if any(item.destination.name.endswith(layout.ENROLLMENT_SUFFIX) for item in step.fetch):
                description += " Write down the key fingerprint that it prints."
        elif step.purpose == "optional-check":
            description = f"Optional: {description}"
        where = _name_machine(step.target) if step.target else _PLACES[step.place]
        yield replace(step, description=description, lines=lines, where=where, expected=expected)

    def _name_directory(self, run: FileRun) -> str:
        return name_drive_directory(self._cluster, run.file.parent.name)

    def _require_loose_dir(self) -> None:
        if not self._has_loose_dir:
            self._has_loose_dir = True
            self._outbound[f"(umask 077; mkdir -p {self._loose_dir})"] = None

    def _deliver_files(self, step: OperatorStep) -> Iterator[str]:
        """Put the files of a step on the drive, and yield the commands that copy those which it expects in /root."""
        run = step.run
        if run is not None and run.file.parent not in self._directories:
            self._directories.add(run.file.parent)
            self._outbound[drive.format_copy_command(run.file.parent, self._name_directory(run))] = None
        for path in step.files:
            if path.name == FALLBACK_RUNNER:
                continue  # Trust must not come from the drive.
            if run is not None and path not in run.host_files:
                if path.parent != run.file.parent:
                    self._outbound[f"cp {quote_path(path)} {self._name_directory(run)}/"] = None
                    if path.suffix == ".db":
                        self._snapshots[quote_path(f"{self._name_directory(run)}/{path.name}")] = None
            elif path in step.copy:
                self._require_loose_dir()
                if path in self._inbound:
                    # The file goes straight from one host to the next.
                    self._inbound.remove(path)
                elif path not in self._fetched:
                    self._outbound[f"cp {quote_path(path)} {self._loose_dir}/"] = None
                yield format_visit(f"install -m 600 {self._loose_dir}/{path.name} {HOST_DIR}/")

    def _format_command(self, step: OperatorStep) -> Iterator[str]:
        if step.run is not None:
            for line in self._format_run(step, step.run):
                yield (
                    f"sudo {step.skip_test} || {{ {line}; }}"
                    if step.skip_test and not isinstance(line, Remark)
                    else line
                )
        elif step.full_command is not None:
            yield format_visit(step.full_command)

    def _format_run(self, step: OperatorStep, run: FileRun) -> Iterator[str]:
        """Yield the line that runs a file from the drive, or two of them if the state of the machine is unknown."""
        directory = self._name_directory(run)
        if run.leaves_receipt and run.writes_back:
            self._receipt_dirs[step.target] = directory
        elif run.leaves_receipt:
            self._receipt_dirs.pop(step.target, None)
        command = run.command
        if run.proof in ("store", "signature", "either"):
            command = format_directory_command(run.arguments)
        elif run.is_script:
            command = format_bundle_command(run.file.name, run.arguments)
        visit = format_visit(command, directory, writes_back=run.writes_back, checksum=_CHECKSUM)
        if run.proof == "typed" or (run.is_script and run.proof in ("checksum", "either")):
            self._outbound[f"sha256sum {quote_path(run.file)}"] = None
        if run.proof == "typed":
            yield from (visit, Remark(_CHECKSUM_NOTE))
            return
        if not run.is_script or run.proof in ("store", "signature"):
            yield visit
            return
        if run.proof == "either":
            yield from (drive.WITH_VERIFIER, visit, drive.WITHOUT_VERIFIER)
        # The local copy of the script finds nothing next to itself.
        words = [run.arguments, drive.MOUNT_POINT if run.writes_back else ""]
        words += [f"--payload {directory}/{path.name}" for path in step.files if path.name == layout.PAYLOAD_FILE]
        arguments = " ".join(filter(None, words))
        if step.target in self._checked_machines:
            yield drive.format_local_visit(run.file.name, arguments)
            return
        if run.proof == "checksum":
            self._checked_machines.add(step.target)
        yield from drive.list_checked_visits(run.file.name, directory, _CHECKSUM, arguments)
        yield Remark(_CHECKSUM_NOTE)

    def _collect_files(self, step: OperatorStep) -> Iterator[str]:
        """Yield the commands that put the results of a step on the drive, unless it leaves them there by itself."""
        for source, destination in step.fetch:
            if step.run is not None and step.run.writes_back:
                directory = Path(self._name_directory(step.run))
                self._results |= {destination: directory / destination.name, destination.parent: directory}
                continue
            self._require_loose_dir()
            self._fetched.add(destination)
            self._inbound.append(destination)
            # The directory protects the file, which the user of the workstation must be able to read.
            yield format_visit(f"umask 022; cat {source} > {self._loose_dir}/{destination.name}")


def _name_machine(target: Target) -> str:
    return f"{target.name} ({target.address})" if target.name else target.address


def _is_at_workstation(step: OperatorStep) -> bool:
    return step.place == "workstation"


def _merge_reports(visits: Sequence[OperatorStep]) -> list[OperatorStep]:
    """Make one step of the consecutive ones that write a report with the same commands."""
    merged: list[OperatorStep] = []
    for visit in visits:
        is_report = bool(merged) and merged[-1].purpose == visit.purpose == "report"
        if is_report and (merged[-1].description, merged[-1].lines) == (visit.description, visit.lines):
            merged[-1] = replace(visit, target=None, where=f"{merged[-1].where}, {visit.where}")
        else:
            merged.append(visit)
    return merged
