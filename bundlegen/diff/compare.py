"""Comparison of two bundle files or two change directories, and its text and JSON output."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import starmap
from pathlib import Path
from typing import Literal, NamedTuple, NotRequired

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.bundle import restart_effects
from bundlegen.diff.bundles import diff_bundles, is_payload_only
from bundlegen.diff.installer import InstallerPair, pair_extracted_installers, pair_installers
from bundlegen.diff.installer_report import InstallerDiffOutput, format_installer_diff, installer_diff_to_json
from bundlegen.diff.remainder import diff_bundles_completely, diff_bundles_exactly
from bundlegen.errors import UsageError, VerificationError
from bundlegen.reader.bundle_file import Bundle, read_bundle
from bundlegen.record import files
from bundlegen.record.comparison import ComparedHost, HostDifference, RecordComparison
from bundlegen.record.difference_subject import describe_difference
from bundlegen.record.schema import ChangeRecord
from bundlegen.system.files import file_sha256
from bundlegen.system.text import sanitize_line


class DiffResult(NamedTuple):
    """The result of a comparison.

    Attributes:
        gone: The hosts that have a bundle on the old side only.
        added: The hosts that have a bundle on the new side only.
        hosts: The differences for each host that has a bundle on both sides.
        installers: The installers that differ.
    """

    gone: tuple[str, ...]
    added: tuple[str, ...]
    hosts: tuple[ComparedHost, ...]
    installers: tuple[InstallerPair, ...] = ()

    @property
    def changed(self) -> bool:
        """Whether the two sides differ at all."""
        return bool(self.gone or self.added or self.installers or any(host.changes for host in self.hosts))

    @property
    def common_differences(self) -> tuple[HostDifference, ...]:
        """The differences that are identical on all hosts. Empty if fewer than two hosts were compared."""
        if len(self.hosts) < 2:
            return ()
        candidates = self.hosts[0].changes
        return tuple(difference for difference in candidates if all(difference in host.changes for host in self.hosts))


class DiffOutput(TypedDict):
    """The differences between two bundles or two change directories, by host, and between their installers."""

    format: Literal[1]
    changed: bool
    hostsGone: list[str]
    hostsAdded: list[str]
    hosts: list[ComparedHost]
    installers: NotRequired[list[InstallerDiffOutput]]


def compare_paths(old: Path, new: Path, *, is_complete: bool = False) -> DiffResult:
    """Compare two bundles, two extracted installers, or two change directories host by host.

    With ``is_complete``, the result is empty only if the stubs and all files are the same. Otherwise, it has what a
    change record shows.

    Raises:
        UsageError: Only one of the paths is a directory.
        VerificationError: A bundle cannot be read, or a directory has no bundles or two for one host.
    """
    if old.is_dir() != new.is_dir():
        raise UsageError(
            "cannot compare a bundle with a directory", hint="specify two bundles or two change directories"
        )
    if old.is_dir():
        old_bundles, new_bundles = _read_bundles_by_host(old), _read_bundles_by_host(new)
    elif pair := pair_extracted_installers(old, new):
        return DiffResult((), (), (), (pair,) if pair.old_scripts != pair.new_scripts else ())
    else:
        old_bundles, new_bundles = {"": read_bundle(old)}, {"": read_bundle(new)}
    pairs = [(old_bundles[host], new_bundles[host]) for host in new_bundles if host in old_bundles]
    result = DiffResult(
        gone=tuple(host for host in old_bundles if host not in new_bundles),
        added=tuple(host for host in new_bundles if host not in old_bundles),
        hosts=tuple(starmap(diff_bundles_completely if is_complete else diff_bundles, pairs)),
        installers=pair_installers([*old_bundles.values()], [*new_bundles.values()]),
    )
    if is_complete and not result.changed:
        return result._replace(hosts=tuple(starmap(diff_bundles_exactly, pairs)))
    return result


def _read_bundles_by_host(directory: Path) -> dict[str, Bundle]:
    """Read all bundles in a change directory. Raise VerificationError if there are none, or two for one host."""
    paths = sorted(path for path in directory.iterdir() if path.name.endswith(layout.BUNDLE_SUFFIX))
    if not paths:
        raise VerificationError(f"{directory} contains no bundles", hint="specify a change directory")
    bundles = {}
    for path in paths:
        bundle = read_bundle(path)
        if bundle.owner in bundles:
            raise VerificationError(f"{directory} contains two bundles for {bundle.owner}")
        bundles[bundle.owner] = bundle
    return bundles


def compare_with_previous_change(previous: Path, current: Path) -> RecordComparison:
    """Compare two change directories and return the comparison section for the change record of ``current``.

    Raises:
        UsageError: The change record in ``previous`` cannot be read, or ``previous`` is not a directory.
        VerificationError: That change record or one of the bundles is invalid.
    """
    previous_name = files.load_change_record(previous).change
    result = compare_paths(previous, current)
    checksum = file_sha256(previous / layout.CHECKSUMS_FILE) or None
    return to_record_comparison(result, change=previous_name, sha256=checksum)


def recompute_record_comparison(
    record: ChangeRecord, recorded: RecordComparison, previous: Path, current: Path
) -> RecordComparison:
    """Recompute the comparison section of a change record from the bundles, so that it can be verified.

    A host without a bundle in the previous change was compared with an even earlier change. Its entry is copied from
    ``recorded``.

    Args:
        record: The change record of ``current``.
        recorded: The comparison section that ``record`` contains.
        previous: The change directory that ``recorded`` refers to.
        current: The change directory that is being verified.

    Raises:
        UsageError: The change record in ``previous`` cannot be read.
        VerificationError: That change record or one of the bundles is invalid.
    """
    previous_record = files.load_change_record(previous)
    recomputed = {host.name: host for host in compare_paths(previous, current).hosts}
    hosts = [recomputed.get(host.name, host) for host in recorded.hosts]
    previous_name = None if recorded.change is None else previous_record.change
    return build_record_comparison(record, hosts, before=previous_name, sha256=recorded.sha256)


def to_record_comparison(
    result: DiffResult, *, change: str | None = None, sha256: str | None = None
) -> RecordComparison:
    """Convert a result to the comparison section of a change record, omitting payload-only differences.

    Args:
        result: The result of the comparison.
        change: The name of the older change.
        sha256: The checksum of the older change's SHA256SUMS file.
    """
    hosts = []
    for host in result.hosts:
        changes = tuple(difference for difference in host.changes if not is_payload_only(difference))
        hosts.append(host.model_copy(update={"changes": changes}))
    return RecordComparison(
        change=change, sha256=sha256, hosts_gone=result.gone, hosts_added=result.added, hosts=tuple(hosts)
    )


def build_record_comparison(
    record: ChangeRecord, hosts: Sequence[ComparedHost], *, before: str | None, sha256: str | None
) -> RecordComparison:
    """Build the comparison section of a change record from per-host differences.

    Args:
        record: The change record, which determines the added and removed hosts.
        hosts: The differences on the hosts that are part of both changes.
        before: The name of the previous change.
        sha256: The checksum of the previous change's SHA256SUMS file.
    """
    new_control_planes = (host.name for host in record.control_plane_hosts if host.after is None)
    result = DiffResult(record.removed_members, (*record.added_members, *new_control_planes), tuple(hosts))
    return to_record_comparison(result, change=before, sha256=sha256)


def diff_to_json(result: DiffResult, *, with_lines: bool = False) -> DiffOutput:
    """Return the output of ``bundlegen diff --json``."""
    return {
        "format": 1,
        "changed": result.changed,
        "hostsGone": list(result.gone),
        "hostsAdded": list(result.added),
        "hosts": [host.to_json_data() for host in result.hosts],
        "installers": [installer_diff_to_json(pair, with_lines=with_lines) for pair in result.installers],
    }


def format_diff(result: DiffResult, *, with_lines: bool = False) -> str:
    """Return the text output of ``bundlegen diff``. Whatever is identical on all hosts appears once."""
    if not result.changed:
        return "Nothing changes."
    lines = [sanitize_line(f"{host}: bundle removed") for host in result.gone]
    lines += [sanitize_line(f"{host}: bundle added") for host in result.added]
    all_hosts = f"all {len(result.hosts)} hosts"
    common = result.common_differences
    lines += _format_differences(all_hosts, common)
    for host in result.hosts:
        host_specific = [difference for difference in host.changes if difference not in common]
        lines += _format_differences(host.name, host_specific)
    distinct_restarts = {(host.restarts, host.files) for host in result.hosts}
    if len(result.hosts) > 1 and len(distinct_restarts) == 1:
        lines += _format_restarts(all_hosts, result.hosts[0])
    else:
        for host in result.hosts:
            lines += _format_restarts(host.name, host)
    installers = (format_installer_diff(pair, with_lines=with_lines) for pair in result.installers)
    return "\n\n".join(filter(None, ("\n".join(lines), *installers)))


def _format_differences(title: str, differences: Sequence[HostDifference]) -> Iterator[str]:
    """Yield a heading and one line per difference, or nothing if there are no differences."""
    if differences:
        yield f"{title}:"
    for label, old, new in map(describe_difference, differences):
        yield "  " + sanitize_line(f"{label}: {old or '(none)'} -> {new or '(none)'}")


def _format_restarts(title: str, host: ComparedHost) -> Iterator[str]:
    """Yield a line with the services that restart, then one line with the restart effect of each replaced file."""
    yield f"Restarts on {title}: {' and '.join(host.restarts) or 'none'}"
    for file in host.files:
        yield sanitize_line(f"  {file.path}: {restart_effects.EFFECT_DESCRIPTIONS[file.effect]} ({file.why})")
