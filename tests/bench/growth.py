"""Benchmarks of how the cost grows with ten times the hosts and ten times the changes."""

from __future__ import annotations

import os
import statistics
from collections.abc import Sequence
from pathlib import Path

from bundlegen import layout
from bundlegen.store import history_file
from bundlegen.store.entries import NamedAddress, ReceiptEntry
from bundlegen.store.lineage import compute_change_id
from tests.bench.timing import run
from tests.support.builds import BUNDLEGEN_ARGV, make_spec_data, write_spec

SIZES = (100, 1000)
HISTORY_HOSTS = (30, 300)
RUNS = 3
GOAL = 12


def main(work: Path) -> None:
    """Print one row for each measurement, with the ratio between the large and the small case."""
    sizes = []
    for count in HISTORY_HOSTS:
        directory = prepare_spec(work / f"growth-history-{count}", count)
        run([*BUNDLEGEN_ARGV, "build", "cluster.yaml", "--quiet"], directory)
        sizes.append((directory / "pki/prod" / history_file.HISTORY_FILE).stat().st_size / 1000)
    print_row("changes.jsonl", "hosts", HISTORY_HOSTS, sizes, "kB")

    directories = [prepare_spec(work / f"growth-hosts-{count}", count) for count in (1, *SIZES)]
    compare_cpu_time(["plan", "cluster.yaml"], "hosts", directories)
    directories = [prepare_history(work / f"growth-changes-{count}", count) for count in (1, *SIZES)]
    compare_cpu_time(["status"], "changes", directories)
    compare_cpu_time(["plan", "cluster.yaml"], "changes", directories)


def prepare_spec(directory: Path, count: int) -> Path:
    """Create a directory with a specification of ``count`` hosts, and return it."""
    directory.mkdir()
    hosts = [{"name": f"h{index:03}", "address": f"10.1.{index // 200}.{index % 200 + 1}"} for index in range(count)]
    write_spec(directory, make_spec_data() | {"hosts": hosts, "pki": {"encryptionAlgorithm": "ECDSA-P256"}})
    return directory


def prepare_history(directory: Path, count: int) -> Path:
    """Create a store of three hosts with ``count`` changes. All but the first are copies, with a receipt per host."""
    run([*BUNDLEGEN_ARGV, "build", "cluster.yaml", "--quiet"], prepare_spec(directory, 3))
    store = directory / "pki/prod"
    (first,) = history_file.load_history(store).changes
    members = tuple(NamedAddress(name=member.name, address=member.address) for member in first.members)
    entries, parent = [], first.id
    for number in range(2, count + 1):
        name = layout.change_name(number, "configure")
        update = {"number": number, "name": name, "operation": "configure", "members_before": members}
        change_id = compute_change_id(parent, name, None)
        entries.append(first.model_copy(update=update | {"id": change_id, "parent": parent}))
        parent = change_id
        entries += [
            ReceiptEntry(
                number=number,
                host=host,
                payload_digest=bundle.payload_digest,
                verb="install",
                outcome="installed",
                exit_code=0,
                ended_at=first.time,
                receipt_digest=f"{number:032x}{index:032x}",
            )
            for index, (host, bundle) in enumerate(first.hosts.items())
        ]
    history_file.append_history(store, entries)
    return directory


def compare_cpu_time(arguments: Sequence[str], noun: str, directories: Sequence[Path]) -> None:
    """Print the CPU time of a command in the last two directories. The first one shows the cost of starting up."""
    rounds = [[measure_cpu_time(arguments, directory) for directory in directories] for _ in range(RUNS)]
    startup, *seconds = map(statistics.median, zip(*rounds, strict=True))
    print_row(f"CPU time of {arguments[0]} (startup {startup:.2f} s)", noun, SIZES, seconds, "s")


def measure_cpu_time(arguments: Sequence[str], directory: Path) -> float:
    """Return the CPU time of one bundlegen command in seconds."""
    before = os.times()
    run([*BUNDLEGEN_ARGV, *arguments], directory)
    after = os.times()
    return after.children_user + after.children_system - before.children_user - before.children_system


def print_row(label: str, noun: str, counts: Sequence[int], values: Sequence[float], unit: str) -> None:
    """Print the values for the small and the large case, and their ratio."""
    cases = ", ".join(f"{value:.2f} {unit} for {count} {noun}" for count, value in zip(counts, values, strict=True))
    print(f"{label}: {cases}; ratio {values[1] / values[0]:.1f} (goal {GOAL})", flush=True)
