"""The files in the output directory that a build has written. No other file is ever deleted or replaced.

A name or a place proves nothing, because operators keep snapshots, receipts and approvals next to the bundles. A file
is bundlegen's only while it has the checksum that was recorded for it: the history has those of the bundles and of
SHA256SUMS, which has those of the other files.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from bundlegen import layout
from bundlegen.errors import ConflictError, UsageError, VerificationError
from bundlegen.pki.signatures import list_signers
from bundlegen.record.files import MAX_RECORD_BYTES, load_change_record
from bundlegen.store.entries import EarlierBuild, HistoryEntry
from bundlegen.store.history import History
from bundlegen.system.files import MAX_KEY_FILE_BYTES, file_sha256, read_small_file
from bundlegen.system.text import truncate_list

Build: TypeAlias = HistoryEntry | EarlierBuild

_SIGNATURE_HEADER: Final = b"-----BEGIN SSH SIGNATURE-----"


class Inventory(NamedTuple):
    """The contents of a directory, by relative name.

    Attributes:
        written: The checksum of each file that a build has written, and that nobody has modified.
        foreign: All other entries. A directory stands for its contents, unless a build has written into it.
    """

    written: Mapping[str, str]
    foreign: tuple[str, ...]


def take_inventory(directory: Path, builds: Sequence[Build] | None = None) -> Inventory:
    """Sort the contents of ``directory``, which need not exist.

    Args:
        directory: A directory whose files are listed in its SHA256SUMS.
        builds: Every recorded build of the change. None for a directory that no history describes, such as that of
            ``report.run``, whose SHA256SUMS is then the only record.
    """
    if directory.is_symlink() or not directory.is_dir():
        return Inventory({}, ())
    recorded = set(_list_recorded_files(directory, builds))
    present = {name: file_sha256(directory / name) for name in {name for name, _ in recorded}}
    subdirectories = {name.partition("/")[0] for name in present if "/" in name}
    names = sorted(_list_names(directory, subdirectories))
    written = {name: present[name] for name in names if present.get(name) and (name, present[name]) in recorded}
    return Inventory(written, tuple(name for name in names if name not in written))


def parse_checksums(content: bytes) -> dict[str, str]:
    """Return the checksums in a SHA256SUMS that a build has written, by file name."""
    lines = (line.partition("  ") for line in content.decode(errors="replace").splitlines())
    return {name: checksum for checksum, _, name in lines if layout.is_safe_path(name) and not name.startswith("/")}


def list_builds(history: History, name: str) -> list[Build]:
    """Return every recorded build of the change ``name``, including those that were replaced or withdrawn."""
    entries = [entry for entry in history.builds if entry.name == name]
    return [*entries, *(build for entry in entries for build in entry.earlier_builds)]


def has_bundles(directory: Path, build: Build) -> bool:
    """Return whether ``directory`` has every host bundle of ``build``, unmodified."""
    return not directory.is_symlink() and all(
        file_sha256(directory / layout.bundle_name(host)) == bundle.sha256 for host, bundle in build.hosts.items()
    )


def make_obstacle_error(paths: Sequence[Path]) -> ConflictError:
    """Return the error for files that are in the way of a build."""
    names = ", ".join(truncate_list([str(path) for path in paths]))
    return ConflictError(
        f"refusing to overwrite files that were modified, or that no build wrote: {names}",
        hint=f"move {'it' if len(paths) == 1 else 'them'} elsewhere",
    )


def warn_about_foreign_files(directory: Path, names: Sequence[str]) -> Iterator[str]:
    """Yield a warning if a change directory has files that do not belong to the change."""
    if names:
        yield (
            f"kept the files in {directory} that were modified, or that no build wrote: "
            f"{', '.join(truncate_list(names))}"
        )


def _list_recorded_files(directory: Path, builds: Sequence[Build] | None) -> Iterator[tuple[str, str]]:
    """Yield the name and the checksum of each file that a build may have left in ``directory``."""
    for build in builds or ():
        yield from ((layout.bundle_name(host), bundle.sha256) for host, bundle in build.hosts.items())
    checksums_file = directory / layout.CHECKSUMS_FILE
    digest = file_sha256(checksums_file)
    # The earliest releases did not record the checksum of SHA256SUMS.
    is_recorded = builds is None or any(
        build.checksums_digest == digest if build.checksums_digest else has_bundles(directory, build)
        for build in builds
    )
    if not digest or not is_recorded:
        return
    content = read_small_file(checksums_file, MAX_RECORD_BYTES)
    listed = parse_checksums(content)
    if not listed:
        return
    yield from (*listed.items(), (layout.CHECKSUMS_FILE, digest))
    # SHA256SUMS lists neither its signature nor the optional files, but the change record does.
    is_signed = True
    if layout.RECORD_JSON in listed:
        is_signed = False
        with suppress(UsageError, VerificationError):
            record = load_change_record(directory)
            is_signed = record.signed
            yield from ((file.file, file.sha256 or "") for file in (record.payload, record.sealed_snapshot) if file)
    with suppress(OSError):
        signature = directory / layout.STORE_SIGNATURE_FILE
        if list_signers(content, read_small_file(signature, MAX_KEY_FILE_BYTES)):
            yield signature.name, file_sha256(signature)
    with suppress(OSError):
        signature = directory / layout.SIGNATURE_FILE
        if is_signed and read_small_file(signature, MAX_KEY_FILE_BYTES).startswith(_SIGNATURE_HEADER):
            yield layout.SIGNATURE_FILE, file_sha256(signature)


def _list_names(directory: Path, subdirectories: set[str]) -> Iterator[str]:
    for path in directory.iterdir():
        if path.name in subdirectories and path.is_dir() and not path.is_symlink():
            yield from (f"{path.name}/{child.name}" for child in path.iterdir())
        else:
            yield path.name
