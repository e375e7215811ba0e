"""The sealed copy of the snapshot in the directory of a restore or a restore test.

The bundles do not depend on that copy, and SHA256SUMS does not list it. So a change can be rebuilt without the
snapshot, and a host can be given the plain file instead. The change record has its checksum.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import IO, NamedTuple

from bundlegen import layout
from bundlegen.change.settings import BuildSettings
from bundlegen.errors import UsageError
from bundlegen.output.directory import StagingDirectory
from bundlegen.plan.model import Plan
from bundlegen.plan.request import DIGEST_PREFIX
from bundlegen.snapshot.sealed_file import PlainSnapshot, read_plain_snapshot, seal_snapshot, unseal_snapshot
from bundlegen.store import unlock_codes
from bundlegen.store.history import History
from bundlegen.store.snapshots import SealedSnapshot
from bundlegen.system.files import file_sha256
from bundlegen.system.invocation import SPEC, Command


class _Source(NamedTuple):
    """A file with the snapshot of a change, and the function that reads it."""

    path: Path
    read: Callable[[IO[bytes]], PlainSnapshot]


def decide_snapshot_sealing(plan: Plan, history: History, settings: BuildSettings) -> Plan:
    """Return ``plan`` with whether its snapshot travels sealed. A rebuild keeps the recorded answer."""
    if not plan.request.snapshot:
        return plan
    was_sealed = plan.existing_entry is not None and plan.existing_entry.sealed_snapshot is not None
    if not plan.outcome.may_issue:
        return replace(plan, seals_snapshot=was_sealed)
    is_wanted = plan.request.seal or plan.cluster.pki.seal is not False
    return replace(plan, seals_snapshot=is_wanted and _find_source(plan, history, settings) is not None)


def write_sealed_snapshot(
    staging: StagingDirectory, plan: Plan, codes: Mapping[str, str], history: History, settings: BuildSettings
) -> Plan:
    """Write the sealed snapshot if the change has one and the build has the data, and return the plan with it.

    Raises:
        UsageError: The snapshot has changed since it was checked.
        OutputError: The file could not be written.
    """
    if not plan.seals_snapshot:
        return plan
    source = _find_source(plan, history, settings)
    if source is None:
        return replace(plan, sealed_snapshot=plan.existing_entry.sealed_snapshot if plan.existing_entry else None)
    with source.path.open("rb") as stream:
        snapshot = source.read(stream)
        snapshot = snapshot._replace(blocks=require_checksum(snapshot.blocks, plan.request.snapshot, source.path))
        blocks = seal_snapshot(snapshot, plan.request.snapshot, {host: codes[host] for host in plan.member_names})
        size, checksum = staging.write(layout.SEALED_SNAPSHOT_FILE, blocks)
    del staging.checksums[layout.SEALED_SNAPSHOT_FILE]
    return replace(plan, sealed_snapshot=SealedSnapshot(file=layout.SEALED_SNAPSHOT_FILE, size=size, sha256=checksum))


def require_checksum(blocks: Iterable[bytes], checksum: str, path: Path) -> Iterator[bytes]:
    """Yield the blocks of the snapshot ``path``, and then raise UsageError unless they have ``checksum``."""
    digest = sha256()
    for block in blocks:
        digest.update(block)
        yield block
    if digest.hexdigest() != checksum:
        raise UsageError(f"{path} changed while it was being read", hint="wait until it is complete, and try again")


def warn_about_missing_file(plan: Plan, directory: Path) -> Iterator[str]:
    """Yield a warning if the record of a rebuilt change names a sealed snapshot that its directory lacks."""
    if plan.sealed_snapshot is not None and not (directory / plan.sealed_snapshot.file).exists():
        yield (
            f"{plan.sealed_snapshot.file} was not written, because this command was not given the snapshot; put the "
            "plain snapshot next to the bundles, with a name that ends in .db, or, while this is the latest change, "
            f"run: {Command('restore', SPEC, '--snapshot', 'FILE')}"
        )


def _find_source(plan: Plan, history: History, settings: BuildSettings) -> _Source | None:
    """Return the file that ``--snapshot`` names, or else an intact sealed copy that an earlier build has written."""
    if settings.snapshot is not None and not settings.snapshot.startswith(DIGEST_PREFIX):
        return _Source(Path(settings.snapshot), read_plain_snapshot)
    for build in reversed(history.builds):
        if build.request.snapshot != plan.request.snapshot or build.sealed_snapshot is None:
            continue
        path = settings.output / plan.cluster.name / build.name / layout.SEALED_SNAPSHOT_FILE
        numbers = {member.name: build.codes[member.name] for member in build.members}
        codes = unlock_codes.read_unlock_codes(settings.pki / plan.cluster.name, numbers)
        if codes and file_sha256(path) == build.sealed_snapshot.sha256:
            host = min(codes)
            return _Source(path, partial(unseal_snapshot, host=host, code=codes[host]))
    return None
