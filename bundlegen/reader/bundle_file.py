"""Parsing of a bundle file, without executing it or extracting it to disk.

The file is treated as untrusted input. Its size bounds the time and memory that parsing can take.
"""

from __future__ import annotations

import hashlib
import os
import re
import stat
import sys
from collections.abc import Callable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from itertools import accumulate
from pathlib import Path
from typing import IO, Final, NamedTuple

from bundlegen import layout
from bundlegen.bundle.conf import apply_legacy_defaults, find_missing_keys
from bundlegen.bundle.items import PayloadItem, parse_items
from bundlegen.bundle.pieces import PayloadPiece, render_binary_index
from bundlegen.errors import VerificationError
from bundlegen.reader import image_index
from bundlegen.reader.image_index import ImageIndexEntry
from bundlegen.reader.line_ends import CONVERTED_LINE_ENDS, HEAD_BYTES, has_converted_line_ends
from bundlegen.reader.piece_scan import PieceChecksumError, read_piece, require_piece_checksum, scan_items
from bundlegen.reader.unpack import ImageFileOpener, ImageScanResult, PayloadContents, PayloadError
from bundlegen.spec.canonical import read_executables
from bundlegen.spec.types import Executable
from bundlegen.store.formats import is_newer_version
from bundlegen.system.files import open_regular_file
from bundlegen.system.prose import mark_command

_MAX_STUB_BYTES: Final = 256 * 1024
_MANIFEST_LINE: Final = re.compile(r"(0[0-7]{3}) ([a-z_][a-z0-9_-]*:[a-z_][a-z0-9_-]*) ([0-9a-f]{64}) (\S+)", re.ASCII)
_SPLIT_PART_SUFFIX: Final = re.compile(r"\.run\.[0-9]{3}(\.[A-Za-z0-9]+)?$", re.ASCII)
_CONF_LINE: Final = re.compile(r"([A-Z][A-Z0-9_]*)='([^'\\\x00-\x1f\x7f]*)'")


class UnsupportedFormatError(VerificationError):
    """The bundle has a format that only a newer version of bundlegen can read."""


class EnrollScriptError(VerificationError):
    """The file is a script that is the same for all hosts, not a bundle.

    Attributes:
        script: The name under which bundlegen writes it.
        cluster: The cluster that it names.
        has_private_key: Whether a PEM private key was added to it.
    """

    def __init__(self, path: Path, script: str, cluster: str, *, has_private_key: bool) -> None:
        super().__init__(
            f"{path} is not a bundle, but the script {script}, which is the same for all hosts",
            hint="to unpack it, run: " + mark_command(f"sh {script} --noexec --target DIR"),
        )
        self.script = script
        self.cluster = cluster
        self.has_private_key = has_private_key


class ManifestLine(NamedTuple):
    """One line of MANIFEST."""

    mode: int
    owner: str
    sha256: str
    destination: str


@dataclass(frozen=True)
class Bundle:
    """A bundle that has been read and found to be intact and internally consistent.

    Attributes:
        path: The bundle file.
        size: The size of the file in bytes.
        mode: The permission bits of the file.
        sha256: The checksum of the entire file.
        stub: The shell script that precedes the pieces.
        pieces: The sizes and checksums of the compressed pieces.
        images: The locations of the image archives, either in this bundle or in the shared image file.
        images_by_archive: The scan result for each embedded image archive. Empty unless a scan was requested.
        items: The binaries and image archives that the bundle names. Empty before 0.5.
        binaries: The piece of each binary that the bundle carries, by name.
        scanned_binaries: The identity of each of them, or an error message. Empty unless a scan was requested.
        conf: The values of bundle.conf.
        manifest: The lines of MANIFEST.
        digest: The checksum of MANIFEST.
        files: The content of every file except image archives and binaries, by payload path.
        sizes: The size of every file, by payload path.
        sealed: The destinations of the files that are included only in encrypted form.
    """

    path: Path
    size: int
    mode: int
    sha256: str
    stub: bytes = field(repr=False)
    pieces: tuple[PayloadPiece, ...]
    images: tuple[ImageIndexEntry, ...]
    images_by_archive: Mapping[str, ImageScanResult]
    items: tuple[PayloadItem, ...]
    binaries: Mapping[str, PayloadPiece]
    scanned_binaries: Mapping[str, Executable | str]
    conf: Mapping[str, str]
    manifest: tuple[ManifestLine, ...]
    digest: str
    files: Mapping[str, bytes] = field(repr=False)
    sizes: Mapping[str, int] = field(repr=False)
    sealed: frozenset[str]

    @property
    def is_base(self) -> bool:
        """Whether this is a base bundle, which prepares golden images and belongs to no host."""
        return self.conf["KIND"] == layout.KIND_BASE

    @property
    def is_control_plane(self) -> bool:
        """Whether this is the bundle of a control plane."""
        return self.conf["KIND"] == layout.ROLE_CONTROL_PLANE

    @property
    def has_host_keys(self) -> bool:
        """Whether the bundle declares that its host generates its own keys, so that it should contain none."""
        return bool(self.conf.get("HOST_KEYS"))

    @property
    def images_file(self) -> str:
        """The file next to a bundle of 0.10 or earlier that has its image archives, or an empty string."""
        return self.conf.get("IMAGES_FILE", "")

    @property
    def is_thin(self) -> bool:
        """Whether the bundle expects an item in the shared payload file."""
        return not self.images_file and any(item.place == "file" for item in self.items)

    @property
    def owner(self) -> str:
        """The name of the host that the bundle is for, or ``layout.BASE_BUNDLE_NAME`` for a base bundle."""
        return layout.BASE_BUNDLE_NAME if self.is_base else self.conf["HOST"]

    @property
    def manifest_text(self) -> bytes:
        """The exact content of MANIFEST."""
        lines = (f"{line.mode:04o} {line.owner} {line.sha256} {line.destination}\n" for line in self.manifest)
        return "".join(lines).encode()

    @property
    def destinations(self) -> frozenset[str]:
        """The destinations that MANIFEST lists."""
        return frozenset(line.destination for line in self.manifest)

    def content(self, destination: str) -> bytes | None:
        """Return the content of a file, or None if the file is absent, sealed, a binary or an image archive."""
        return self.files.get(layout.payload_path(destination))


def list_declared_binaries(
    destinations: AbstractSet[str], read_content: Callable[[str], bytes | None]
) -> tuple[Executable, ...]:
    """Return the binaries that a bundle installs, carried or not, as its embedded specification describes them."""
    if layout.binary_path("kubelet") not in destinations:
        return ()
    files = read_executables(read_content(layout.SPEC_FILE) or b"")
    return tuple(file for file in files if layout.binary_path(file.name) in destinations)


def read_bundle(
    path: Path, *, known_sha256: str = "", save: ImageFileOpener | None = None, look_into_images: bool = False
) -> Bundle:
    """Read a bundle and verify all checksums inside it.

    Args:
        path: The bundle file.
        known_sha256: The checksum of the file, if the caller has just written it. Image archives are then skipped.
        save: If given, opens the files to which image archives are written. They are written before they are verified.
        look_into_images: Whether to parse the image archives and fill ``Bundle.images_by_archive``.

    Raises:
        VerificationError: The file is unreadable, is not a bundle, is damaged, or is inconsistent.
    """
    try:
        with open_regular_file(path) as stream:
            try:
                return _parse_bundle(path, stream, known_sha256, save, look_into_images=look_into_images)
            except VerificationError:
                _reject_converted_bundle(path, stream)
                raise
    except OSError as error:
        raise VerificationError(
            f"cannot read {path}: {error.strerror or error}", hint="specify a bundle, such as infra0.run"
        ) from error
    except PayloadError as error:
        raise _damaged_error(path, f"its payload {error}") from error


def _parse_bundle(
    path: Path, stream: IO[bytes], known_sha256: str, save: ImageFileOpener | None, *, look_into_images: bool
) -> Bundle:
    """Parse an open bundle file. See ``read_bundle`` for the arguments."""
    status = os.fstat(stream.fileno())
    head = stream.read(_MAX_STUB_BYTES)
    stub_length = _find_stub_length(path, head)
    stub = head[:stub_length]
    sizes, checksums = _parse_piece_list(path, stub)
    expected_size = stub_length + sum(sizes)
    if status.st_size < expected_size:
        _reject_split_part(path)
    if status.st_size != expected_size:
        raise _damaged_error(path, f"its size is {status.st_size} bytes, expected {expected_size}")
    contents = PayloadContents(status.st_size, look_into_images)
    offsets = accumulate(sizes, initial=stub_length)
    declared = [
        PayloadPiece(*fields, 0, path=path, offset=next(offsets)) for fields in zip(sizes, checksums, strict=True)
    ]
    file_digest = hashlib.sha256(stub)
    stream.seek(stub_length)
    try:
        if not known_sha256:
            require_piece_checksum(stream, declared[0], file_digest)
        file_sizes = [dict(read_piece(declared[0], contents).sizes)]
        if known_sha256:
            scans = [read_piece(piece, PayloadContents(piece.size), headers_only=True) for piece in declared[1:]]
            for scan in scans:
                contents.add(scan)
        else:
            scans = scan_items(stream, declared[1:], contents, file_digest, save)
    except PieceChecksumError as error:
        number = declared.index(error.piece) + 1
        raise _damaged_error(path, f"payload section {number} does not match its checksum") from error
    pieces, archives, binaries = _identify_pieces(path, declared, [*file_sizes, *(scan.sizes for scan in scans)])
    parents = {name.rpartition("/")[0] for name in (*contents.sizes, *contents.directories)}
    if empty := min(contents.directories - parents - _list_binary_directories(), default=""):
        raise _damaged_error(path, f"its payload contains the empty directory {empty[:200]}")
    for label, script in ((layout.ENROLL_LABEL, layout.ENROLL_SCRIPT), (layout.REPORT_LABEL, layout.REPORT_SCRIPT)):
        match = re.search(f'\nlabel="{label} ([a-z0-9.-]*)'.encode(), stub)
        if match and layout.MANIFEST not in contents.files:
            has_private_key = any(b"PRIVATE KEY-----" in data for data in contents.files.values())
            raise EnrollScriptError(path, script, match[1].decode(), has_private_key=has_private_key)
    manifest_text = contents.files.pop(layout.MANIFEST, b"")
    digest = contents.checksums.pop(layout.MANIFEST, "")
    contents.sizes.pop(layout.MANIFEST, None)
    conf = _load_conf(path, contents.files.get(layout.BUNDLE_CONF, b""))
    manifest = _parse_manifest(path, manifest_text)
    sealed = _find_sealed_files(conf, manifest)
    _require_manifest_matches(path, manifest, sealed, contents)
    try:
        images = image_index.parse_image_index(contents.files, conf, archives)
        items = parse_items(contents.files.get(layout.ITEMS, b""))
    except ValueError as error:
        raise _damaged_error(path, str(error)) from error
    binary_index = render_binary_index(binaries.items(), sum(piece.size for _, piece in archives))
    if contents.files.get(layout.BINARY_PIECES) != (binary_index or None):
        raise _damaged_error(path, f"{layout.BINARY_PIECES} does not match the embedded binaries")
    return Bundle(
        path=path,
        size=status.st_size,
        mode=stat.S_IMODE(status.st_mode),
        sha256=known_sha256 or file_digest.hexdigest(),
        stub=stub,
        pieces=tuple(pieces),
        images=images,
        images_by_archive={
            name.removeprefix(f"{layout.IMAGES_DIR}/"): result for name, result in contents.images.items()
        },
        items=items,
        binaries=binaries,
        scanned_binaries=contents.binaries,
        conf=conf,
        manifest=manifest,
        digest=digest,
        files=contents.files,
        sizes=contents.sizes,
        sealed=sealed,
    )


def _list_binary_directories() -> set[str]:
    """Return the directories that a bundle has for the binaries and images, even if it does not carry them."""
    path = Path(layout.payload_path(layout.BINARIES_DIR))
    return {layout.IMAGES_DIR, str(path), *map(str, path.parents)}


def _reject_converted_bundle(path: Path, stream: IO[bytes]) -> None:
    """Raise VerificationError if a bundle cannot be parsed because it was transferred as text."""
    stream.seek(0)
    head = stream.read(HEAD_BYTES)
    if head.startswith(b"#!/bin/sh") and has_converted_line_ends(head):
        raise _damaged_error(path, CONVERTED_LINE_ENDS)


def _reject_split_part(path: Path) -> None:
    """Raise VerificationError if the file name shows that this is one part of a split bundle."""
    if _SPLIT_PART_SUFFIX.search(path.name):
        raise VerificationError(f"{path} is one part of a split bundle", hint="concatenate all parts in order with cat")


def _find_stub_length(path: Path, head: bytes) -> int:
    """Return the length of the stub in bytes, given the start of the file. Raise VerificationError if there is none."""
    match = re.search(rb'\nskip="(\d{1,5})"\n', head)
    if not head.startswith(b"#!/bin/sh\n") or match is None:
        raise VerificationError(f"{path} is not a bundle", hint="specify a bundle, a change directory or its ZIP file")
    lines = head.split(b"\n", int(match[1]))
    if len(lines) <= int(match[1]):
        _reject_split_part(path)
        raise _damaged_error(path, "its self-extraction script is truncated")
    return len(head) - len(lines[-1])


def _parse_piece_list(path: Path, stub: bytes) -> tuple[list[int], list[str]]:
    """Return the sizes and checksums of the pieces, as declared in the stub."""
    sizes = re.search(rb'\nfilesizes="(\d{1,13}(?: \d{1,13}){0,200})"\n', stub)
    checksums = re.search(rb'\nSHA="([0-9a-f]{64}(?: [0-9a-f]{64}){0,200})"\n', stub)
    if sizes is None or checksums is None or len(sizes[1].split()) != len(checksums[1].split()):
        raise _damaged_error(
            path, "its self-extraction script does not contain a valid list of payload sizes and checksums"
        )
    return [int(size) for size in sizes[1].split()], checksums[1].decode().split()


def _identify_pieces(
    path: Path, declared: Sequence[PayloadPiece], file_sizes: Sequence[Mapping[str, int]]
) -> tuple[list[PayloadPiece], list[tuple[str, PayloadPiece]], dict[str, PayloadPiece]]:
    """Return all pieces, those with an image archive, and those with a binary, given the files in each.

    Raises:
        VerificationError: A piece has other files than its position allows.
    """
    pieces: list[PayloadPiece] = []
    archives: list[tuple[str, PayloadPiece]] = []
    binaries: dict[str, PayloadPiece] = {}
    for number, (piece, sizes) in enumerate(zip(declared, file_sizes, strict=True), start=1):
        pieces.append(PayloadPiece(piece.size, piece.sha256, sum(sizes.values())))
        archive, binary = _identify_piece(path, number, sizes.keys())
        if binary:
            binaries[binary] = pieces[-1]
        elif archive and binaries:
            raise _damaged_error(path, "it has an image archive in the wrong place")
        elif archive:
            archives.append((archive, pieces[-1]))
    return pieces, archives, binaries


def _identify_piece(path: Path, number: int, names: AbstractSet[str]) -> tuple[str, str]:
    """Return the name of the image archive and that of the binary in a piece. At least one of them is empty.

    Raises:
        VerificationError: The first piece contains either, or a later piece is not exactly one of the two.
    """
    archives = sorted(name.removeprefix(f"{layout.IMAGES_DIR}/") for name in names if layout.is_image_archive(name))
    binaries = list(filter(None, map(layout.parse_binary_name, names)))
    if number == 1 and (archives or binaries):
        raise _damaged_error(path, f"it has {'an image archive' if archives else 'a binary'} in the wrong place")
    if number > 1 and not len(names) == len(archives) + len(binaries) == 1:
        raise _damaged_error(
            path, f"payload section {number} must contain one image archive or binary and nothing else"
        )
    return "".join(archives), "".join(binaries)


def _load_conf(path: Path, content: bytes) -> dict[str, str]:
    """Parse bundle.conf, require a supported format and all keys, and apply the defaults for older bundles."""
    try:
        values = parse_bundle_conf(content)
    except ValueError as error:
        raise _damaged_error(path, str(error)) from error
    if values.get("FORMAT") != layout.BUNDLE_FORMAT:
        bundle_format = values.get("FORMAT", "unknown")[:20]
        if not is_newer_version(values.get("BUNDLEGEN_VERSION")):
            raise _damaged_error(path, f"it declares format {bundle_format}, which no release of bundlegen has written")
        raise UnsupportedFormatError(
            f"{path} has format {bundle_format}, but this version of bundlegen reads format {layout.BUNDLE_FORMAT}",
            hint="use the version of bundlegen that built it",
        )
    values = apply_legacy_defaults(values)
    if missing_keys := find_missing_keys(values):
        raise _damaged_error(path, f"{layout.BUNDLE_CONF} is missing {', '.join(missing_keys)}")
    return values


def parse_bundle_conf(content: bytes) -> dict[str, str]:
    """Parse bundle.conf into a dict. Raise ValueError for a malformed line or a duplicate key."""
    values: dict[str, str] = {}
    for line in _split_lines(content):
        match = _CONF_LINE.fullmatch(line)
        if match is None or match[1] in values:
            raise ValueError(f"{layout.BUNDLE_CONF} contains a duplicate key or a line that is not KEY='value'")
        # Interning saves memory in a large change, where most values are the same in every bundle.
        values[match[1]] = sys.intern(match[2])
    return values


def _parse_manifest(path: Path, content: bytes) -> tuple[ManifestLine, ...]:
    """Parse MANIFEST. Raise VerificationError if it is malformed, empty or unsorted, or lists a file twice."""
    lines = []
    for text in _split_lines(content):
        match = _MANIFEST_LINE.fullmatch(text)
        if match is None or not layout.is_safe_path(match[4]):
            raise _damaged_error(
                path, f"{layout.MANIFEST} contains an invalid line (expected: mode, owner, SHA-256, path)"
            )
        lines.append(ManifestLine(int(match[1], 8), match[2], match[3], match[4]))
    names = [line.destination for line in lines]
    if not names or len({layout.payload_path(name) for name in names}) != len(names) or names != sorted(names):
        raise _damaged_error(path, f"{layout.MANIFEST} is empty, is not sorted, or lists a file twice")
    return tuple(lines)


def _split_lines(content: bytes) -> list[str]:
    """Split text at LF only, as the shell does.

    The shell would drop an unterminated last line. In that case an invalid line is appended, so that parsing fails.
    """
    text = content.decode("utf-8", "replace")
    return (
        text.removesuffix("\n").split("\n") if text.endswith("\n") else [*text.split("\n"), "(missing final newline)"]
    )


def _find_sealed_files(conf: Mapping[str, str], manifest: tuple[ManifestLine, ...]) -> frozenset[str]:
    """Return the destinations for which the bundle contains an encrypted file instead of the plain one."""
    if conf["SEALED"] != "yes":
        return frozenset()
    names = {line.destination for line in manifest}
    return frozenset(name for name in names if name.startswith("/") and layout.sealed_path(name) in names)


def _require_manifest_matches(
    path: Path, manifest: tuple[ManifestLine, ...], sealed: frozenset[str], contents: PayloadContents
) -> None:
    """Raise VerificationError unless MANIFEST and the payload have the same files with the same checksums."""
    listed = {layout.payload_path(line.destination): line.sha256 for line in manifest if line.destination not in sealed}
    for name in sorted(listed.keys() | contents.sizes.keys()):
        # MANIFEST lists the binaries even if the bundle does not carry them.
        if name not in contents.sizes and not layout.parse_binary_name(name):
            raise _damaged_error(path, f"{name} is listed in {layout.MANIFEST} but is missing from the payload")
        if name not in listed:
            raise _damaged_error(path, f"{name} is not listed in {layout.MANIFEST}")
        if contents.checksums.get(name, listed[name]) != listed[name]:
            raise _damaged_error(path, f"{name} does not match its checksum in {layout.MANIFEST}")


def _damaged_error(path: Path, problem: str) -> VerificationError:
    return VerificationError(
        f"{path} is damaged: {problem}",
        hint=f"copy it again from the workstation and check it against {layout.CHECKSUMS_FILE}",
    )
