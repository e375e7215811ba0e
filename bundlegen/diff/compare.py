"""Comparison of two bundle files or two change directories, and its text and JSON output."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import starmap
from typing import Literal, NamedTuple, NotRequired

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.bundle import restart_effects
from bundlegen.diff.bundles import diff_bundles, is_payload_only
from bundlegen.diff.installer import InstallerPair, pair_installers
from bundlegen.diff.installer_report import InstallerDiffOutput, format_installer_diff, installer_diff_to_json
from bundlegen.diff.remainder import diff_bundles_completely, diff_bundles_exactly
from bundlegen.errors import VerificationError
from bundlegen.reader.bundle_file import Bundle
from bundlegen.reader.change_files import ChangeFiles
from bundlegen.record.comparison import ComparedHost, HostDifference, RecordComparison
from bundlegen.record.difference_subject import describe_difference
from bundlegen.system.text import sanitize_line


class DiffResult(NamedTuple):
    """The result of a comparison.

    Attributes:
        gone: The hosts that have a bundle on the old side only.
        added: The hosts that have a bundle on the new side only.
        hosts: The differences for each host that has a bundle on both sides.
        installers: The installers that differ.
        files: The other files of two changes that differ, if their bundles do not.
    """

    gone: tuple[str, ...]
    added: tuple[str, ...]
    hosts: tuple[ComparedHost, ...]
    installers: tuple[InstallerPair, ...] = ()
    files: tuple[str, ...] = ()

    @property
    def changed(self) -> bool:
        """Whether the two sides differ at all."""
        return bool(
            self.gone or self.added or self.installers or self.files or any(host.changes for host in self.hosts)
        )

    @property
    def common_differences(self) -> tuple[HostDifference, ...]:
        """The differences that are identical on all hosts. Empty if fewer than two hosts were compared."""
        if len(self.hosts) < 2:
            return ()
        candidates = self.hosts[0].changes
        return tuple(difference for difference in candidates if all(difference in host.changes for host in self.hosts))


class DiffOutput(TypedDict):
    """The differences between two bundles or two change directories, by host, and between their installers.

    If the bundles of two changes have none, ``files`` lists the other files that differ.
    """

    format: Literal[1]
    changed: bool
    hostsGone: list[str]
    hostsAdded: list[str]
    hosts: list[ComparedHost]
    installers: NotRequired[list[InstallerDiffOutput]]
    files: NotRequired[list[str]]


def compare_bundles(
    old: Sequence[Bundle], new: Sequence[Bundle], *, is_change: bool = True, is_complete: bool = True
) -> DiffResult:
    """Compare the bundles of two changes host by host, or two single bundles whatever their hosts are.

    With ``is_complete``, the result is empty only if the stubs and all files are the same. Otherwise, it has what a
    change record shows.

    Raises:
        VerificationError: A file in a bundle cannot be parsed, or one side has two bundles for one host.
    """
    old_bundles, new_bundles = (_index_by_host(side) if is_change else {"": side[0]} for side in (old, new))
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


def _index_by_host(bundles: Sequence[Bundle]) -> dict[str, Bundle]:
    by_host: dict[str, Bundle] = {}
    for bundle in bundles:
        if by_host.setdefault(bundle.owner, bundle) is not bundle:
            raise VerificationError(f"{bundle.path.parent} contains two bundles for {bundle.owner}")
    return by_host


def list_differing_files(old: ChangeFiles | None, new: ChangeFiles | None) -> tuple[str, ...]:
    """Return the files that differ between two changes that were checked. None stands for an unreadable SHA256SUMS."""
    if old is None or new is None:
        return () if old is new else (layout.CHECKSUMS_FILE,)
    # A ZIP file never has the optional files, so one differs only if it is not the one that its record names.
    found = [
        {layout.CHECKSUMS_FILE: str(side.content)}
        | {
            name: value
            for name, value in side.actual_checksums.items()
            if value != side.optional_files.get(name, {}).get("sha256")
        }
        for side in (old, new)
    ]
    return tuple(sorted({name for name, _ in found[0].items() ^ found[1].items()}))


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


def diff_to_json(result: DiffResult, *, with_lines: bool = False) -> DiffOutput:
    """Return the output of ``bundlegen diff --json``."""
    return {
        "format": 1,
        "changed": result.changed,
        "hostsGone": list(result.gone),
        "hostsAdded": list(result.added),
        "hosts": [host.to_json_data() for host in result.hosts],
        "installers": [installer_diff_to_json(pair, with_lines=with_lines) for pair in result.installers],
        "files": list(result.files),
    }


def format_diff(result: DiffResult, *, with_lines: bool = False) -> str:
    """Return the text output of ``bundlegen diff``. Whatever is identical on all hosts appears once."""
    if not result.changed:
        return "Nothing changes."
    if result.files:
        return "\n".join(
            (
                "The bundles are the same, but these files differ:",
                *(f"  {sanitize_line(name)}" for name in result.files),
            )
        )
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
