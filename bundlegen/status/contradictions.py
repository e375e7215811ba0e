"""The evidence that a store's history is not that of its cluster, and the ways out.

The hosts decide which side of a fork is real, so bundlegen merges nothing. No way out deletes a file.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.errors import StoreError, UsageError, VerificationError
from bundlegen.output.directory import list_changes_since
from bundlegen.plan.hints import make_withdraw_command
from bundlegen.record import files
from bundlegen.record.schema import ChangeRecord
from bundlegen.store import generated_ca, history_file
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, ReceiptEntry, Request
from bundlegen.store.history import History
from bundlegen.store.lineage import ChangeGraph, Relation, TracedChange, Witness, list_payload_digests
from bundlegen.store.runs import UNKNOWN_RECEIPTS_DIR, Run, UnknownReceipt, find_last_runs, load_unknown_receipts
from bundlegen.system.console import UrgentWarning
from bundlegen.system.files import file_sha256
from bundlegen.system.invocation import SPEC, Command, quote_path
from bundlegen.system.text import format_timestamp, truncate_list

_CLOCK_TOLERANCE: Final = timedelta(hours=1)
"""The clocks of offline workstations drift, and so small a difference does no harm to a certificate."""


class Contradiction(NamedTuple):
    """A conflict between a history and the evidence.

    Attributes:
        message: Both sides, and which hosts are known to have run them.
        hint: The ways out, one per line.
        command: The command that sets the evidence aside, if it consists of files.
    """

    message: str
    hint: str
    command: str = ""

    def to_error(self) -> StoreError:
        """Return the error with which a command refuses to go on."""
        return StoreError(f"{self.message}\n{self.hint}")

    def __str__(self) -> str:
        return self.to_error().message


def find_store_contradiction(store: Path, history: History) -> Contradiction | None:
    """Return the first conflict between ``history`` and the evidence inside its store."""
    return find_divergence(store, history) or find_withdrawn_run(store, history)


def find_divergence(store: Path, history: History) -> Contradiction | None:
    """Return the conflict if the store has evidence of changes from another copy of it."""
    graph = ChangeGraph(history)
    runs = find_last_runs(graph, load_unknown_receipts(store))
    if fork := graph.find_fork():
        return _describe_merged_fork(store, graph, fork, runs)
    for entry in history.entries:
        if isinstance(entry, ReceiptEntry) and graph.find_change_of(entry) is None:
            return _describe_dropped_change(store, graph, entry)
    for run in runs.values():
        if run.change is None and isinstance(run.receipt, UnknownReceipt):
            return _describe_unknown_run(store, graph, run.receipt.witness, runs)
    copies = {
        path: witness
        for path, build in history_file.read_conflict_copies(store)
        if graph.compare(witness := Witness(build.name, build.id, list_payload_digests(build))).is_contrary
    }
    return _describe_unknown_files(store, graph, copies, _format_move(copies, store.parent)) if copies else None


def find_output_contradiction(
    store: Path, history: History, cluster_output: Path, ignored: Collection[str] = ()
) -> Contradiction | None:
    """Return the conflict if ``cluster_output`` has changes that the history lacks, other than the ``ignored`` ones."""
    graph = ChangeGraph(history)
    unknown = {
        path: witness
        for path, witness in _read_output_witnesses(history, cluster_output)
        if path.name not in ignored and graph.compare(witness).is_contrary
    }
    return _describe_unknown_files(store, graph, unknown, _format_move(unknown, cluster_output)) if unknown else None


def find_withdrawn_run(store: Path, history: History, request: Request | None = None) -> Contradiction | None:
    """Return the conflict if a host still has a withdrawn change, unless ``request`` does away with its member."""
    graph = ChangeGraph(history)
    runs = find_last_runs(graph, load_unknown_receipts(store))
    for host, (_, change) in runs.items():
        if change is None or change in graph.active:
            continue
        requests = [entry.request for entry in history.changes if entry.number > change.entry.number]
        if not any(_discards_member(other, host) for other in (*requests, request or Request())):
            return _describe_withdrawn_run(store, graph, change, runs)
    return None


def list_clock_warnings(history: History, now: datetime) -> Iterator[UrgentWarning]:
    """Yield a warning if the clock is behind the history. Nothing shows which of the two is wrong."""
    change = max(history.changes, key=lambda entry: entry.time, default=None)
    if change is not None and now < change.time - _CLOCK_TOLERANCE:
        yield UrgentWarning(
            f"the clock shows {format_timestamp(now)}, but {change.name} was built later, at "
            f"{format_timestamp(change.time)}. If the clock is behind, new certificates expire too early: set it as "
            "root with date --utc --set 'YYYY-MM-DD HH:MM', and withdraw any change that you have just built"
        )


def list_generated_cas(store: Path) -> dict[str, Path | None]:
    """Return the directory of each intact CA whose key is in the store, by fingerprint, whatever the history has."""
    directories: dict[str, Path | None] = {}
    for directory in generated_ca.list_ca_dirs(store):
        with suppress(StoreError):
            if ca := generated_ca.load_generated_ca(directory):
                directories[ca.fingerprint] = directory
    return directories


def make_record_witness(record: ChangeRecord) -> Witness:
    """Return the change that a change record shows."""
    digests = {digest for host in record.hosts for digest in (host.payload_digest, *host.earlier_payload_digests)}
    return Witness(record.change, record.change_id, digests)


def _read_output_witnesses(history: History, cluster_output: Path) -> Iterator[tuple[Path, Witness]]:
    """Yield the change directories with their changes, except for those whose checksums the history has."""
    known_checksums = {build.sums for build in history.builds if build.sums}
    # An adoption may leave the first change of the lost store in place.
    is_adopted = any(build.operation == "adopt" for build in history.builds)
    for name in list_changes_since(cluster_output, FIRST_CHANGE_NUMBER + 1 if is_adopted else FIRST_CHANGE_NUMBER):
        directory = cluster_output / name
        try:
            if file_sha256(directory / layout.CHECKSUMS_FILE) not in known_checksums:
                yield directory, make_record_witness(files.load_change_record(directory))
        except (OSError, UsageError, VerificationError):
            yield directory, Witness(name)


def _discards_member(request: Request, host: str) -> bool:
    """Return whether a change can be the remedy for the loss of ``host``, which then writes no further receipt."""
    is_replaced = request.operation == "replace" and host in request.hosts
    return is_replaced or request.operation == "restore" or request.by not in ("", host)


def _describe_merged_fork(
    store: Path, graph: ChangeGraph, fork: tuple[TracedChange, TracedChange], runs: Mapping[str, Run]
) -> Contradiction:
    first, second = fork
    second_side = graph.list_descendants(second)
    first_side = [change for change in graph.list_descendants(first) if change not in second_side]
    conflict = f"one copy of the store built {first}, and another built {second} without it"
    if second.parent == first.id:
        conflict = f"one copy of the store withdrew {first}, and another built {second} on it"
    message = (
        f"{store} has forked: according to its history, {conflict}. "
        f"{_state_runs(first_side, runs, 'the first')} {_state_runs(second_side, runs, 'the second')}"
    )
    ways = [
        _format_host_query(store),
        (
            f"Go back to the copy whose change the hosts have run, or to either if they have run neither. In Git, "
            f"it is a parent of the merge. {_format_switch(store)}"
        ),
        f"If a host has run the other change, {_format_rollback(store)}",
        _format_rebuild(),
    ]
    return Contradiction(message, "\n".join(ways))


def _describe_dropped_change(store: Path, graph: ChangeGraph, receipt: ReceiptEntry) -> Contradiction:
    rivals = "".join(f", and has {change} in its place" for change in graph.list_by_number(receipt.number))
    return Contradiction(
        f"the history of {store} has a receipt from {receipt.host} for a change {receipt.number} that it lacks"
        f"{rivals}. A merge may have dropped that change.",
        f"Use the copy of the store that imported the receipt. {_format_switch(store)}\n{_format_rebuild()}",
    )


def _describe_unknown_run(store: Path, graph: ChangeGraph, witness: Witness, runs: Mapping[str, Run]) -> Contradiction:
    hosts = [
        host
        for host, (receipt, change) in runs.items()
        if change is None and isinstance(receipt, UnknownReceipt) and receipt.witness[:2] == witness[:2]
    ]
    command = _format_move([store / UNKNOWN_RECEIPTS_DIR], store.parent)
    ways = [
        f"Use the copy of the store that built {witness}. {_format_switch(store)}",
        _format_rebuild(),
        f"To discard that change instead, {_format_rollback(store)}",
        f"If those receipts are from another cluster, or from machines that no longer exist, run: {command}",
    ]
    evidence = f"receipts show that {_format_names(hosts)} ran {witness}"
    return Contradiction(_state_sides(store, graph, witness, evidence, runs), "\n".join(ways), command)


def _describe_unknown_files(
    store: Path, graph: ChangeGraph, witnesses: Mapping[Path, Witness], command: str
) -> Contradiction:
    path, witness = next(iter(witnesses.items()))
    message = _state_sides(store, graph, witness, f"{path} contains {witness}", find_last_runs(graph))
    if others := [str(other) for other in witnesses if other != path]:
        message += f" The history also lacks {_format_names(others)}."
    ways = [
        _format_host_query(store),
        f"If a host has run a missing change, use the copy of the store that built it. {_format_switch(store)}",
        _format_rebuild(),
        f"If no host has run one, and none will, run: {command}",
    ]
    return Contradiction(message, "\n".join(ways), command)


def _describe_withdrawn_run(
    store: Path, graph: ChangeGraph, change: TracedChange, runs: Mapping[str, Run]
) -> Contradiction:
    name, hosts = change.entry.name, [host for host, run in runs.items() if run.change is change]
    rivals = [other for other in graph.active if change not in graph.list_descendants(other)]
    message = f"{_format_names(hosts)} ran {name}, which was withdrawn"
    if rivals:
        rival = rivals[0].entry.name
        message += f", and {rival} was built without it. {_state_runs(rivals, runs, rival)}"
    ways = [f"To discard {name}, {_format_rollback(store)}"]
    if not any(graph.history.hosts_that_ran(other.entry) for other in rivals):
        commands = [*(make_withdraw_command(other.entry.name) for other in reversed(rivals)), _make_import_command()]
        condition = f" if no host has run {_format_names(other.entry.name for other in rivals)}" if rivals else ""
        ways.append(
            f"To keep {name}{condition}, return to its specification, copy its receipts to receipts/ and run: "
            + " && ".join(map(str, commands))
        )
    ways.append(
        f"If a host has run a later bundle since, import that receipt. If it is lost, run: {Command('diagnose', SPEC)}"
    )
    return Contradiction(message, "\n".join(ways))


def _state_sides(store: Path, graph: ChangeGraph, witness: Witness, evidence: str, runs: Mapping[str, Run]) -> str:
    rivals = graph.list_by_number(witness.number)
    if graph.compare(witness) is Relation.AHEAD or not rivals:
        end = f"ends with {graph.changes[-1]}" if graph.changes else "is empty"
        return f"{store} is out of date: {evidence}, but the store's history {end}."
    return (
        f"{store} has forked from another copy of the store: {evidence}, but the history has {rivals[0]} in its place. "
        + _state_runs(graph.list_descendants(rivals[0]), runs, "the store's change")
    )


def _state_runs(side: Collection[TracedChange], runs: Mapping[str, Run], label: str) -> str:
    if hosts := [host for host, run in runs.items() if run.change in side]:
        return f"Receipts show that {_format_names(hosts)} ran {label}."
    return f"No receipt shows that a host ran {label}."


def _format_host_query(store: Path) -> str:
    conf = f"{layout.state_dir(store.name)}/bundle/{layout.BUNDLE_CONF}"
    return f"To see which change a host has, run there as root: grep '^CHANGE' {conf}"


def _format_switch(store: Path) -> str:
    path = quote_path(store)
    return (
        "Take its specification too, and afterward repeat any reconcile, enroll or encrypt-ca-key that it lacks.\n"
        "With that copy in the directory COPY, run: "
        f"ls COPY/store.json && {_format_move([store], store.parent)} && cp -R COPY {path} && chmod -R go-rwx {path}"
    )


def _format_rebuild() -> str:
    return f"If that copy is lost, get the steps that rebuild the store from the hosts: {Command('diagnose', SPEC)}"


def _format_rollback(store: Path) -> str:
    return (
        f"roll it back on each host that ran it (bash {layout.installed_script_path(store.name)} rollback), copy the "
        f"new receipts to receipts/ and run: {_make_import_command()}"
    )


def _make_import_command() -> Command:
    return Command("reconcile", SPEC, "receipts")


def _format_move(paths: Iterable[Path], parent: Path) -> str:
    """Return the command that moves files to a new directory in ``parent``, so that they stay as well protected."""
    return f'mv {" ".join(map(quote_path, paths))} "$(mktemp -d {quote_path(parent / "set-aside.XXXXXX")})"'


def _format_names(names: Iterable[str]) -> str:
    return ", ".join(truncate_list(list(names)))
