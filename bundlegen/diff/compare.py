"""Two bundles or two change folders side by side: what changes on which host."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Literal, NamedTuple

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.bundle import restart_effects
from bundlegen.diff.bundles import diff_bundles, is_payload_only
from bundlegen.errors import UsageError, VerificationError
from bundlegen.record import files
from bundlegen.record.comparison import ComparedHost, HostDifference, RecordComparison
from bundlegen.record.schema import ChangeRecord
from bundlegen.system.files import file_sha256
from bundlegen.system.text import sanitize_line
from bundlegen.verify.reader import Bundle, read_bundle


class DiffResult(NamedTuple):
    """Hosts that only one side has, and what changes on each of the others."""

    gone: tuple[str, ...]
    added: tuple[str, ...]
    hosts: tuple[ComparedHost, ...]

    @property
    def changed(self) -> bool:
        return bool(self.gone or self.added or any(host.changes for host in self.hosts))

    @property
    def common(self) -> tuple[HostDifference, ...]:
        """What changes on every host in the same way."""
        if len(self.hosts) < 2:
            return ()
        return tuple(each for each in self.hosts[0].changes if all(each in host.changes for host in self.hosts))


class DiffOutput(TypedDict):
    """What changes on which host."""

    format: Literal[1]
    changed: bool
    hostsGone: list[str]
    hostsAdded: list[str]
    hosts: list[ComparedHost]


def compare_paths(old: Path, new: Path) -> DiffResult:
    """Compare two bundles, or two change folders host by host.

    Raises UsageError for one of each, VerificationError if something cannot be read.
    """
    if old.is_dir() != new.is_dir():
        raise UsageError("one is a bundle and the other a folder", hint="name two bundles or two change folders")
    if not old.is_dir():
        return DiffResult((), (), (diff_bundles(read_bundle(old), read_bundle(new)),))
    before, after = _folder(old), _folder(new)
    return DiffResult(
        gone=tuple(host for host in before if host not in after),
        added=tuple(host for host in after if host not in before),
        hosts=tuple(diff_bundles(before[host], after[host]) for host in after if host in before),
    )


def _folder(folder: Path) -> dict[str, Bundle]:
    paths = sorted(path for path in folder.iterdir() if path.name.endswith(layout.BUNDLE_SUFFIX))
    if not paths:
        raise VerificationError(f"there is no bundle in {folder}", hint="name the folder of a change")
    bundles = {}
    for path in paths:
        bundle = read_bundle(path)
        if bundle.owner in bundles:
            raise VerificationError(f"{folder} has two bundles for {bundle.owner}")
        bundles[bundle.owner] = bundle
    return bundles


def compare_with_previous_change(before: Path, after: Path) -> RecordComparison:
    """The comparison of the change folder ``after`` with ``before``, as a record has it. Raises as :func:`compare`."""
    name = files.load_change_record(before).change
    return to_record_comparison(
        compare_paths(before, after), change=name, sha256=file_sha256(before / layout.CHECKSUMS_FILE) or None
    )


def to_record_comparison(
    found: DiffResult, *, change: str | None = None, sha256: str | None = None
) -> RecordComparison:
    """As a record has it: without what bundles only carry.

    ``change``: the name of the older one; ``sha256``: of its SHA256SUMS.
    """
    hosts = tuple(
        host.model_copy(update={"changes": tuple(each for each in host.changes if not is_payload_only(each))})
        for host in found.hosts
    )
    return RecordComparison(change=change, sha256=sha256, hosts_gone=found.gone, hosts_added=found.added, hosts=hosts)


def build_record_comparison(
    record: ChangeRecord, hosts: Sequence[ComparedHost], *, before: str | None, sha256: str | None
) -> RecordComparison:
    """What ``record`` is to say of the change ``before``: who left, who came, and what differs on the ``hosts``."""
    new = (host.name for host in record.control_plane_hosts if host.after is None)
    found = DiffResult(record.removed_members, (*record.added_members, *new), tuple(hosts))
    return to_record_comparison(found, change=before, sha256=sha256)


def diff_to_json(found: DiffResult) -> DiffOutput:
    """For machines."""
    return {
        "format": 1,
        "changed": found.changed,
        "hostsGone": list(found.gone),
        "hostsAdded": list(found.added),
        "hosts": [host.to_json_data() for host in found.hosts],
    }


def format_diff(found: DiffResult) -> str:
    """For people."""
    if not found.changed:
        return "Nothing changes."
    lines = [sanitize_line(f"{host}: no longer has a bundle") for host in found.gone]
    lines += [sanitize_line(f"{host}: has a bundle now") for host in found.added]
    common = found.common
    if common:
        lines += _block(f"all {len(found.hosts)} hosts", common)
    for host in found.hosts:
        own = [each for each in host.changes if each not in common]
        if own:
            lines += _block(host.name, own)
    if len(found.hosts) > 1 and len({(host.restarts, host.files) for host in found.hosts}) == 1:
        return "\n".join([*lines, *_costs(f"all {len(found.hosts)} hosts", found.hosts[0])])
    for host in found.hosts:
        lines += _costs(host.name, host)
    return "\n".join(lines)


def _block(title: str, changes: Sequence[HostDifference]) -> list[str]:
    return [f"{title}:", *(f"  {sanitize_line(str(each))}" for each in changes)]


def _costs(where: str, host: ComparedHost) -> Iterator[str]:
    """What has to be restarted there, and what each file costs."""
    yield f"Restarts on {where}: {' and '.join(host.restarts) or 'none'}"
    for file in host.files:
        yield sanitize_line(f"  {file.path}: {restart_effects.EFFECT_DESCRIPTIONS[file.effect]} ({file.why})")
