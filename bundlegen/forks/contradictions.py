"""The evidence that a store's history is not that of its cluster, and the ways out.

The hosts decide which side of a fork is real, so bundlegen merges nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen.errors import StoreError
from bundlegen.forks.last_runs import UNKNOWN_RECEIPTS_DIR, Run, UnknownReceipt, find_last_runs, load_unknown_receipts
from bundlegen.forks.output_evidence import find_unknown_directories
from bundlegen.forks.store_evidence import list_unexplained_directories
from bundlegen.plan.hints import make_withdraw_command
from bundlegen.store import generated_ca, history_copies, history_file, ways_out
from bundlegen.store.entries import HistoryEntry, HistoryLine, HistoryNote, ReceiptEntry, Request, WithdrawalEntry
from bundlegen.store.history import History
from bundlegen.store.lineage import ChangeGraph, ObservedChange, Relation, TracedChange, list_payload_digests
from bundlegen.store.migration import migrate_entries
from bundlegen.system.console import UrgentWarning
from bundlegen.system.invocation import DEFAULT_OUTPUT, DEFAULT_PKI, SPEC, Command, get_invocation, quote_path
from bundlegen.system.prose import mark_command
from bundlegen.system.text import format_timestamp, truncate_list

_LOSS_CAUSES: Final = (
    "Git has probably discarded uncommitted lines or one side of a merge, or an old backup was unpacked over the store."
)
_CLOCK_TOLERANCE: Final = timedelta(hours=1)
"""The clocks of offline workstations drift, and so small a difference does no harm to a certificate."""


class Contradiction(NamedTuple):
    """A conflict between a history and the evidence.

    Attributes:
        message: Both sides, and which hosts are known to have run them.
        ways: The ways out that need no new store, the cheapest first.
        command: The command that sets the evidence aside, if it consists of files.
        last_way: What is left if none of ``ways`` applies. By default, the rebuild of the store.
    """

    message: str
    ways: Sequence[str]
    command: str = ""
    last_way: str = ""

    def to_error(self) -> StoreError:
        """Return the error with which a command refuses to go on."""
        return StoreError("\n".join([self.message, *self.ways, self.last_way or ways_out.format_last_resort()]))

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
    lost = history_copies.find_lost_lines(store / history_file.HISTORY_FILE)
    # Receipts alone can be imported again, and nothing that is built without them is wrong.
    if any(not isinstance(entry, ReceiptEntry) for entries in lost.values() for entry in entries):
        return _describe_lost_lines(store, graph, lost)
    for entry in history.entries:
        if isinstance(entry, ReceiptEntry) and graph.find_change_of(entry) is None:
            return _describe_dropped_change(store, graph, entry)
    for run in runs.values():
        if run.change is None and isinstance(run.receipt, UnknownReceipt):
            return _describe_unknown_run(store, graph, run.receipt.observed_change, runs)
    copies = {
        path: observed
        for path, build in history_file.read_conflict_copies(store)
        if graph.compare(observed := ObservedChange(build.name, build.id, list_payload_digests(build))).is_contrary
    }
    if copies:
        return _describe_unknown_files(store, graph, copies, store.parent)
    directories = list_unexplained_directories(store, history)
    return _describe_unexplained_directories(store, directories) if directories else None


def find_output_contradiction(
    store: Path, history: History, cluster_output: Path, ignored: Collection[str] = ()
) -> Contradiction | None:
    """Return the conflict if ``cluster_output`` has changes that the history lacks, other than the ``ignored`` ones."""
    graph = ChangeGraph(history)
    directories = find_unknown_directories(graph, cluster_output)
    unknown = {path: observed for path, observed in directories.items() if path.name not in ignored}
    return _describe_unknown_files(store, graph, unknown, cluster_output) if unknown else None


def find_withdrawn_run(store: Path, history: History, request: Request | None = None) -> Contradiction | None:
    """Return the conflict if a host still has a withdrawn change, unless ``request`` does away with its member."""
    graph = ChangeGraph(history)
    runs = find_last_runs(graph, load_unknown_receipts(store))
    for host, (_, change) in runs.items():
        if change is None or graph.is_active(change):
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
    ways = ways_out.list_ways_out(
        store,
        can_pull=False,
        wanted_copy="the copy whose change the hosts have run, or either one if they have run neither (in Git, a "
        "parent of the merge)",
        roll_back="If a host has run the other change",
    )
    return Contradiction(message, [ways_out.format_host_query(store), *ways])


def _describe_lost_lines(
    store: Path, graph: ChangeGraph, lost: Mapping[Path, Sequence[HistoryLine | HistoryNote]]
) -> Contradiction:
    entries = [entry for copied in lost.values() for entry in copied]
    subjects = dict.fromkeys(_name_entry(entry) for entry in entries if not isinstance(entry, ReceiptEntry))
    lines = (entry for entry in entries if isinstance(entry, HistoryLine))
    fork = ChangeGraph(History(migrate_entries((*graph.history.entries, *lines)))).find_fork()
    state = "is out of date" if fork is None else "has forked"
    message = f"{store} {state}: its history has lost {_format_names(subjects)}. {_LOSS_CAUSES}"
    if fork is None:
        command = _format_restoration(store, lost)
        restoration = (
            f"To restore the lost lines, take the specification that goes with them, and run: {mark_command(command)}"
        )
        trial = _describe_way_to_drop(store, graph, lost)
        return Contradiction(message, [restoration, *ways_out.list_ways_out(store, can_pull=False, set_aside=trial)])
    message += f" One copy of the store built {fork[0]}, and another built {fork[1]}."
    return _offer_to_set_aside(store, message, "If no host has run a lost change, and none will", lost, store.parent)


def _format_restoration(store: Path, copies: Iterable[Path]) -> str:
    return f"cat {' '.join(map(quote_path, copies))} >> {quote_path(store / history_file.HISTORY_FILE)}"


def _describe_way_to_drop(
    store: Path, graph: ChangeGraph, lost: Mapping[Path, Sequence[HistoryLine | HistoryNote]]
) -> str:
    """Return how to set aside all that the lost builds have left, or "" if there are none or a host has run one.

    The other lost lines, such as receipts and enrollments, return to the history.
    """
    entries = [*graph.history.entries, *(entry for copied in lost.values() for entry in copied)]
    builds = [entry for copied in lost.values() for entry in copied if isinstance(entry, HistoryEntry)]
    digests = {digest for build in builds for digest in list_payload_digests(build)}
    if not builds or any(isinstance(entry, ReceiptEntry) and entry.payload_digest in digests for entry in entries):
        return ""
    # A withdrawal belongs to the trial too, as with --amend.
    dropped = [
        path
        for path, copied in lost.items()
        if any(isinstance(entry, HistoryEntry | WithdrawalEntry) for entry in copied)
    ]
    kept = [path for path in lost if path not in dropped]
    commands = [_format_restoration(store, kept)] if kept else []
    commands.append(ways_out.format_move([*dropped, *list_unexplained_directories(store, graph.history)], store.parent))
    cluster_output = _guess_output_dir(store)
    names = {build.name for build in builds}
    if directories := [path for path in find_unknown_directories(graph, cluster_output) if path.name in names]:
        commands.append(ways_out.format_move(directories, cluster_output))
    return (
        f"{ways_out.format_host_query(store)}\nIf that build was only a trial, and no host has run it or will, run: "
        + mark_command(" && ".join(commands))
    )


def _guess_output_dir(store: Path) -> Path:
    """Return the cluster's output directory. Without ``--output``, only the default layout shows where it is."""
    output = get_invocation().output
    if output == DEFAULT_OUTPUT and store.parent.name == DEFAULT_PKI.name:
        output = store.parents[1] / DEFAULT_OUTPUT
    return output / store.name


def _name_entry(entry: HistoryLine | HistoryNote) -> str:
    if isinstance(entry, HistoryEntry):
        return str(ObservedChange(entry.name, entry.id))
    if isinstance(entry, WithdrawalEntry):
        return f"the withdrawal of change {entry.number}"
    return "entries about keys"


def _describe_unexplained_directories(store: Path, directories: Sequence[Path]) -> Contradiction:
    names = _format_names(str(directory.relative_to(store)) for directory in directories)
    message = f"{store} is out of date: it contains {names}, which its history does not explain. {_LOSS_CAUSES}"
    condition = "If no host has run a change that the history lacks, and none will"
    return _offer_to_set_aside(store, message, condition, directories, store.parent)


def _describe_dropped_change(store: Path, graph: ChangeGraph, receipt: ReceiptEntry) -> Contradiction:
    rivals = "".join(f", and has {change} in its place" for change in graph.list_by_number(receipt.number))
    return Contradiction(
        f"the history of {store} has a receipt from {receipt.host} for a change {receipt.number} that it lacks"
        f"{rivals}. A merge may have dropped that change.",
        ways_out.list_ways_out(store, wanted_copy="the copy of the store that imported the receipt"),
    )


def _describe_unknown_run(
    store: Path, graph: ChangeGraph, observed: ObservedChange, runs: Mapping[str, Run]
) -> Contradiction:
    hosts = [
        host
        for host, (receipt, change) in runs.items()
        if change is None and isinstance(receipt, UnknownReceipt) and receipt.observed_change[:2] == observed[:2]
    ]
    command = ways_out.format_move([store / UNKNOWN_RECEIPTS_DIR], store.parent)
    ways = ways_out.list_ways_out(
        store,
        set_aside="If those receipts are from another cluster, or from machines that no longer exist, run: "
        + mark_command(command),
        wanted_copy=f"the copy of the store that built {observed}",
        roll_back="To discard that change instead",
    )
    evidence = f"receipts show that {_format_names(hosts)} ran {observed}"
    return Contradiction(_state_sides(store, graph, observed, evidence, runs), ways, command)


def _describe_unknown_files(
    store: Path, graph: ChangeGraph, observed_changes: Mapping[Path, ObservedChange], destination: Path
) -> Contradiction:
    path, observed = next(iter(observed_changes.items()))
    message = _state_sides(store, graph, observed, f"{path} contains {observed}", find_last_runs(graph))
    if others := [str(other) for other in observed_changes if other != path]:
        message += f" The history also lacks {_format_names(others)}."
    return _offer_to_set_aside(store, message, "If no host has run one, and none will", observed_changes, destination)


def _offer_to_set_aside(
    store: Path, message: str, condition: str, paths: Iterable[Path], destination: Path
) -> Contradiction:
    """Return the conflict with files that do not show whether a host has run their change."""
    command = ways_out.format_move(paths, destination)
    ways = ways_out.list_ways_out(
        store, set_aside=f"{ways_out.format_host_query(store)}\n{condition}, run: {mark_command(command)}"
    )
    return Contradiction(message, ways, command)


def _describe_withdrawn_run(
    store: Path, graph: ChangeGraph, change: TracedChange, runs: Mapping[str, Run]
) -> Contradiction:
    name, hosts = change.entry.name, [host for host, run in runs.items() if run.change is change]
    ancestors = graph.list_ancestors(change)
    rivals = [other for other in graph.active if other not in ancestors]
    message = f"{_format_names(hosts)} ran {name}, which was withdrawn"
    if rivals:
        rival = rivals[0].entry.name
        message += f", and {rival} was built without it. {_state_runs(rivals, runs, rival)}"
    ways = ["If a host has run a later bundle since, import that receipt."]
    if not any(graph.history.hosts_touched_by(other.entry) for other in rivals):
        commands = [
            *(make_withdraw_command(other.entry.name) for other in reversed(rivals)),
            ways_out.make_import_command(),
        ]
        condition = f" if no host has run {_format_names(other.entry.name for other in rivals)}" if rivals else ""
        ways.append(
            f"To keep {name}{condition}, return to its specification, copy its receipts to receipts/ and run: "
            + " && ".join(map(format, commands))
        )
    ways.append(f"To discard {name}, {ways_out.format_rollback(store)}")
    return Contradiction(message, ways, last_way=f"If such a host is lost, run: {Command('diagnose', SPEC)}")


def _state_sides(
    store: Path, graph: ChangeGraph, observed: ObservedChange, evidence: str, runs: Mapping[str, Run]
) -> str:
    rivals = graph.list_by_number(observed.number)
    if graph.compare(observed) is Relation.AHEAD or not rivals:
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


def _format_names(names: Iterable[str]) -> str:
    return ", ".join(truncate_list(list(names)))
