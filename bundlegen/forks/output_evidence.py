"""The change directories in a cluster's output directory that its history lacks."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from bundlegen import layout
from bundlegen.errors import UsageError, VerificationError
from bundlegen.output.directory import list_changes_since
from bundlegen.record import files
from bundlegen.store.entries import FIRST_CHANGE_NUMBER
from bundlegen.store.history import History
from bundlegen.store.lineage import ChangeGraph, ObservedChange
from bundlegen.system.files import file_sha256

if TYPE_CHECKING:
    from bundlegen.record.schema import ChangeRecord


def observe_change_record(record: ChangeRecord) -> ObservedChange:
    """Return the change that a change record shows."""
    digests = {digest for host in record.hosts for digest in (host.payload_digest, *host.earlier_payload_digests)}
    return ObservedChange(record.change, record.change_id, digests)


def find_unknown_directories(graph: ChangeGraph, cluster_output: Path) -> dict[Path, ObservedChange]:
    """Return the change of each directory that is neither in the history nor superseded by it."""
    return {
        directory: observed
        for directory, observed in _observe_directories(graph.history, cluster_output)
        if graph.compare(observed).is_contrary and not _is_of_replaced_store(graph.history, directory)
    }


def _observe_directories(history: History, cluster_output: Path) -> Iterator[tuple[Path, ObservedChange]]:
    """Yield the change directories with their changes, except for those whose checksums the history has."""
    known_checksums = {build.checksums_digest for build in history.builds if build.checksums_digest}
    # An adoption may leave the first change of the lost store in place.
    is_adopted = any(build.operation == "adopt" for build in history.builds)
    for name in list_changes_since(cluster_output, FIRST_CHANGE_NUMBER + 1 if is_adopted else FIRST_CHANGE_NUMBER):
        directory = cluster_output / name
        try:
            if file_sha256(directory / layout.CHECKSUMS_FILE) not in known_checksums:
                yield directory, observe_change_record(files.load_change_record(directory))
        except (OSError, UsageError, VerificationError):
            yield directory, ObservedChange(name)


def _is_of_replaced_store(history: History, directory: Path) -> bool:
    """Return whether another store has built the change, and the hosts have since moved on to this, rebuilt one.

    This covers the changes that the rebuild could not know, because no host had run them.
    """
    is_rebuilt = history.superseded_number or history.may_have_unrecorded_predecessor
    if not is_rebuilt or not any(map(history.hosts_that_completed, history.changes)):
        return False
    # Only a rebuilt store needs the reader, so status does not load it otherwise.
    from bundlegen.bundle.conf import parse_lineage
    from bundlegen.reader.bundle_file import read_bundle

    try:
        host = files.load_change_record(directory).hosts[0]
        lineage = parse_lineage(read_bundle(directory / host.bundle).conf)
    except (UsageError, VerificationError, KeyError, ValueError):
        return False
    if lineage.superseded_number is not None and lineage.superseded_number != history.superseded_number:
        # A store that supersedes more than this one is its successor.
        return lineage.superseded_number < history.superseded_number
    # The start of a history serves as its name here. It is not compared with any clock.
    return lineage.started_at != history.started_at
