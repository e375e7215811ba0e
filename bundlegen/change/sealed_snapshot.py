"""The sealed copy of the snapshot in the directory of a restore or a restore test.

The bundles do not depend on that copy, and SHA256SUMS does not list it. So a change can be rebuilt without the
snapshot, and a host can be given the plain file instead. The change record has its checksum.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.change.inputs import Inputs
from bundlegen.errors import UsageError
from bundlegen.output.directory import StagingDirectory
from bundlegen.plan.model import Plan
from bundlegen.plan.request import DIGEST_PREFIX
from bundlegen.snapshot.sealed_file import can_unseal, open_unsealed, read_plain_snapshot, seal_snapshot
from bundlegen.store.history import History
from bundlegen.store.snapshots import SealedSnapshot
from bundlegen.system.files import file_sha256
from bundlegen.system.invocation import SPEC, Command


class SnapshotSource(NamedTuple):
    """A file with the snapshot of a change, and the store whose unlock codes open it if it is sealed."""

    path: Path
    store: Path


def find_snapshot_source(plan: Plan, history: History, inputs: Inputs) -> SnapshotSource | None:
    """Return the file that ``--snapshot`` names, or else an intact sealed copy that an earlier build has written."""
    argument = inputs.settings.snapshot
    if argument is not None and not argument.startswith(DIGEST_PREFIX):
        return SnapshotSource(Path(argument), inputs.real_store)
    for build in reversed(history.builds):
        if build.request.snapshot != plan.request.snapshot or build.sealed_snapshot is None:
            continue
        path = inputs.cluster_output / build.name / layout.SEALED_SNAPSHOT_FILE
        if file_sha256(path) == build.sealed_snapshot.sha256 and can_unseal(path, inputs.store):
            return SnapshotSource(path, inputs.store)
    return None


def seals_snapshot(plan: Plan, source: SnapshotSource | None) -> bool:
    """Return whether the snapshot of a restore travels sealed. A rebuild keeps the recorded answer."""
    if not plan.outcome.may_issue:
        return plan.existing_entry is not None and plan.existing_entry.sealed_snapshot is not None
    if source is None or not plan.request.snapshot:
        return False
    # The user may have no plain copy of a snapshot that is sealed.
    return plan.request.seal or plan.cluster.pki.seal is not False or can_unseal(*source)


def write_sealed_snapshot(
    staging: StagingDirectory, plan: Plan, source: SnapshotSource | None, codes: Mapping[str, str]
) -> SealedSnapshot | None:
    """Write the sealed snapshot if the change has one and the build has the data, and return it for the record.

    Raises:
        UsageError: The snapshot has changed since it was checked.
        OutputError: The file could not be written.
    """
    if not plan.seals_snapshot:
        return None
    if source is None:
        return plan.existing_entry.sealed_snapshot if plan.existing_entry else None
    with open_unsealed(*source) as stream:
        snapshot = read_plain_snapshot(stream)
        snapshot = snapshot._replace(blocks=require_checksum(snapshot.blocks, plan.request.snapshot, source.path))
        blocks = seal_snapshot(snapshot, plan.request.snapshot, {host: codes[host] for host in plan.member_names})
        size, checksum = staging.write(layout.SEALED_SNAPSHOT_FILE, blocks)
    del staging.checksums[layout.SEALED_SNAPSHOT_FILE]
    return SealedSnapshot(file=layout.SEALED_SNAPSHOT_FILE, size=size, sha256=checksum)


def write_plain_snapshot(staging: StagingDirectory, plan: Plan, source: SnapshotSource) -> None:
    """Put the plain snapshot where a restore test finds it. Raise UsageError if it has changed since it was checked."""
    with source.path.open("rb") as stream:
        blocks = require_checksum(read_plain_snapshot(stream).blocks, plan.request.snapshot, source.path)
        staging.write(layout.TESTED_SNAPSHOT_FILE, blocks, layout.MODE_SECRET)


def require_checksum(blocks: Iterable[bytes], checksum: str, path: Path) -> Iterator[bytes]:
    """Yield the blocks of the snapshot ``path``, and then raise UsageError unless they have ``checksum``."""
    digest = sha256()
    for block in blocks:
        digest.update(block)
        yield block
    if digest.hexdigest() != checksum:
        raise UsageError(f"{path} changed while it was being read", hint="wait until it is complete, and try again")


def warn_about_missing_file(file: SealedSnapshot | None, directory: Path) -> Iterator[str]:
    """Yield a warning if the record of a rebuilt change names a sealed snapshot that its directory lacks."""
    if file is not None and not (directory / file.file).exists():
        yield (
            f"{file.file} was not written, because this command was not given the snapshot; put the "
            "plain snapshot next to the bundles, with a name that ends in .db, or, while this is the latest change, "
            f"run: {Command('restore', SPEC, '--snapshot', 'FILE')}"
        )
