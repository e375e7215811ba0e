"""Access to the files that a change directory lists in SHA256SUMS, and the type that reports problems with them."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.reader.line_ends import CONVERTED_LINE_ENDS, HEAD_BYTES, has_converted_line_ends
from bundlegen.record.files import MAX_RECORD_BYTES
from bundlegen.record.schema import RecordPart
from bundlegen.system.files import FileTooLargeError, file_sha256, open_regular_file, read_small_file

_CHECKSUM_LINE: Final = re.compile(r"([0-9a-f]{64})  ((?:[a-z][a-z-]*/)?[A-Za-z0-9_+@][A-Za-z0-9._+@-]*)", re.ASCII)
_PART_SUFFIX: Final = r"(\.[0-9]{3})?(\.[A-Za-z0-9]{1,16})?"
_BLOCK_SIZE: Final = 1 << 20
_SHARED_FIELDS: Final = (
    "signingKeys",
    "cluster",
    "signed",
    "sealed",
    "keyOrigin",
    "snapshot",
    "payload",
    "sealedSnapshot",
)
_LARGE_FILES: Final = (*layout.OPTIONAL_FILES, layout.SHARED_IMAGES_FILE, layout.TESTED_SNAPSHOT_FILE)
_MAX_BYTES: Final = {
    layout.CHECKSUMS_FILE: 16 << 20,
    layout.SIGNATURE_FILE: 1 << 20,
    layout.STORE_SIGNATURE_FILE: 1 << 16,
    layout.BUNDLES_NOT_ATTACHED: 0,
}
FILES_WITHOUT_CHECKSUM: Final = (*layout.CHECKSUM_FILES, *layout.OPTIONAL_FILES)


class VerifyFinding(NamedTuple):
    """A fault or a warning from verification.

    Attributes:
        where: The name of the affected bundle, file or directory.
        sentence: The message.
        kind: A ``fault`` fails the check, and a ``warning`` does not. The others mean that something was not checked.
            What is ``unproven`` needs a voucher. An ``unconfirmed`` statement is settled by one, and a ``skipped`` file
            is absent. Those two fail only a check that must be complete. An ``unprovable`` statement, which no version
            could check, both needs a voucher and is settled by one.
    """

    where: str
    sentence: str
    kind: Literal["fault", "warning", "unproven", "unprovable", "unconfirmed", "skipped"] = "fault"

    @property
    def fatal(self) -> bool:
        """Whether the check fails."""
        return self.kind == "fault"

    @property
    def is_partial(self) -> bool:
        """Whether some content was not checked."""
        return self.kind not in ("fault", "warning")

    def __str__(self) -> str:
        return f"{self.where}: {self.sentence}"


class UnreadableFileError(VerificationError):
    """A file in a change directory cannot be read.

    Attributes:
        problem: The message without the file name, for use in a finding.
    """

    def __init__(self, path: Path, problem: str) -> None:
        super().__init__(f"{path.name} {problem}")
        self.problem = problem


@dataclass
class ChangeFiles:
    """A change directory and its SHA256SUMS file.

    SHA256SUMS is read only once, so the checksums in use are exactly those whose signature is verified.

    Attributes:
        directory: The change directory.
        content: The raw content of SHA256SUMS.
        checksums: The parsed content of SHA256SUMS, by file name.
        just_written: Whether the caller has just written the files and computed their checksums. If so, large files
            are not read again and no signature is expected yet.
        joined: The temporary file for each listed file that has come only as its parts.
        actual_checksums: The checksum of each file that has been read so far, or what else was found under its name.
    """

    directory: Path
    content: bytes
    checksums: Mapping[str, str]
    just_written: bool = False
    joined: dict[str, Path] = field(default_factory=dict)
    actual_checksums: dict[str, str] = field(default_factory=dict)

    @cached_property
    def record(self) -> Mapping[str, Any]:
        """The fields of change.json that the records of all versions share. Empty if it is not a JSON object."""
        with suppress(VerificationError, ValueError, RecursionError, AttributeError):
            data = json.loads(self.read(layout.RECORD_JSON))
            return {key: data.get(key) for key in _SHARED_FIELDS} | {"sizes": dict(_list_recorded_sizes(data))}
        return {}

    @cached_property
    def optional_files(self) -> Mapping[str, Mapping[str, Any]]:
        """The entry in the record for each large file that SHA256SUMS does not list, by name."""
        entries = zip(layout.OPTIONAL_FILES, map(self.record.get, ("payload", "sealedSnapshot")), strict=True)
        return {name: entry for name, entry in entries if isinstance(entry, dict)}

    @cached_property
    def is_record_only(self) -> bool:
        """Whether the directory is from the archive of a change whose bundles have readable keys."""
        has_readable_keys = self.record.get("sealed") is False and self.record.get("keyOrigin") != "host"
        with suppress(VerificationError):
            has_bundles = any(self.directory.glob(f"*{layout.BUNDLE_SUFFIX}*"))
            return has_readable_keys and not has_bundles and self.read(layout.BUNDLES_NOT_ATTACHED) == b""
        return False

    def locate(self, name: str) -> Path:
        """Return the path of a file."""
        return self.joined.get(name, self.directory / name)

    def is_too_large(self, name: str) -> bool:
        """Return whether a file is larger than the record says, or than any file of its kind."""
        limit = self.record.get("sizes", {}).get(name) if name != layout.RECORD_JSON else None
        is_unbounded = layout.BUNDLE_SUFFIX in name or name.startswith(_LARGE_FILES)
        with suppress(OSError):
            size = self.locate(name).stat().st_size
            return size > MAX_RECORD_BYTES and (size > limit if isinstance(limit, int) else not is_unbounded)
        return False

    def has_valid_checksum(self, name: str) -> bool:
        """Return whether a file matches SHA256SUMS, or the record if it is an optional one."""
        if self.just_written:
            return True
        if name not in self.actual_checksums:
            self.actual_checksums[name] = "too large" if self.is_too_large(name) else file_sha256(self.locate(name))
        return self.actual_checksums[name] == self.checksums.get(name, self.optional_files.get(name, {}).get("sha256"))

    def describe_mismatch(self, name: str) -> str:
        """Return the finding for a file that does not match its checksum."""
        if name not in self.checksums:
            return f"is not listed in {layout.CHECKSUMS_FILE}"
        with suppress(OSError), open_regular_file(self.locate(name)) as stream:
            if has_converted_line_ends(stream.read(HEAD_BYTES)):
                return f"is damaged: {CONVERTED_LINE_ENDS}"
        return (
            f"is incomplete or was modified: it does not match its checksum in {layout.CHECKSUMS_FILE}; "
            "copy or download it again"
        )

    def read(self, name: str) -> bytes:
        """Return the content of a file in the directory. Raise UnreadableFileError if it cannot be read safely."""
        return _read_bounded_file(self.directory / name)

    def verify_split_parts(self, original_name: str, checksum: str) -> tuple[RecordPart, ...]:
        """Return the parts of a split file after checking that they concatenate to the expected checksum.

        The result is empty if the file was not split.

        Raises:
            ValueError: A part cannot be read, or the checksum differs. The message is phrased as a finding about the
                change record.
        """
        names = sorted(name for name in self.checksums if name != original_name and is_split_part(name, original_name))
        parts, digest = [], sha256()
        for name in names:
            if self.is_too_large(name):
                raise ValueError(f"refers to {name}, which is too large")
            try:
                with open_regular_file(self.directory / name) as stream:
                    parts.append(
                        RecordPart(name=name, size=os.fstat(stream.fileno()).st_size, sha256=self.checksums[name])
                    )
                    while not self.just_written and (block := stream.read(_BLOCK_SIZE)):
                        digest.update(block)
            except OSError as error:
                raise ValueError(f"refers to {name}, which cannot be read: {error.strerror}") from error
        if names and not self.just_written and digest.hexdigest() != checksum:
            raise ValueError(f"refers to parts that do not match {original_name} when concatenated")
        return tuple(parts)


def load_change_files(directory: Path, *, just_written: bool = False) -> ChangeFiles:
    """Read and parse the SHA256SUMS file of a change directory.

    Raises:
        VerificationError: SHA256SUMS is unreadable, or contains an invalid line or an unsafe file name.
    """
    content = _read_bounded_file(directory / layout.CHECKSUMS_FILE)
    if has_converted_line_ends(content):
        raise VerificationError(f"{layout.CHECKSUMS_FILE} is damaged: {CONVERTED_LINE_ENDS}")
    checksums: dict[str, str] = {}
    for line in content.decode("utf-8", "replace").removesuffix("\n").split("\n"):
        match = _CHECKSUM_LINE.fullmatch(line)
        if match is None or match[2] in checksums or match[2] in FILES_WITHOUT_CHECKSUM:
            raise VerificationError(f"{layout.CHECKSUMS_FILE} contains an invalid line (expected: SHA-256, file name)")
        checksums[match[2]] = match[1]
    return ChangeFiles(directory, content, checksums, just_written)


def is_change_directory(directory: Path) -> bool:
    """Return whether a directory is a change, or what is left of one."""
    has_record = any(os.path.lexists(directory / name) for name in layout.RECORD_FILES)
    with suppress(VerificationError):
        return layout.RECORD_JSON in load_change_files(directory).checksums or has_record
    return has_record and (
        os.path.lexists(directory / layout.CHECKSUMS_FILE) or any(directory.glob(f"*{layout.BUNDLE_SUFFIX}*"))
    )


def _list_recorded_sizes(record: Any) -> Iterator[tuple[str, Any]]:
    """Yield the name and the size of the large files in the JSON data of a record, as far as that is well-formed."""
    with suppress(LookupError, TypeError, AttributeError):
        for name, key in zip(layout.OPTIONAL_FILES, ("payload", "sealedSnapshot"), strict=True):
            yield name, (record.get(key) or {}).get("size")
        for bundle in filter(None, (*record["hosts"], record.get("base"))):
            yield str(bundle["bundle"]), bundle["size"]
            yield from ((str(part["name"]), part["size"]) for part in bundle["parts"])


def is_split_part(name: str, original_name: str) -> bool:
    """Return whether ``name`` is ``original_name`` itself, or that name with a part number or extension appended."""
    return (
        name.startswith(original_name)
        and re.fullmatch(_PART_SUFFIX, name.removeprefix(original_name), re.ASCII) is not None
    )


def _read_bounded_file(path: Path) -> bytes:
    """Return the content of a regular file that is not too large for its kind.

    Raises:
        UnreadableFileError: The file is missing, unreadable, too large, a symbolic link, or not a regular file.
    """
    try:
        if path.is_symlink():
            raise UnreadableFileError(path, "is a symbolic link")
        return read_small_file(path, _MAX_BYTES.get(path.name, MAX_RECORD_BYTES))
    except FileTooLargeError as error:
        raise UnreadableFileError(path, "is too large") from error
    except FileNotFoundError as error:
        raise UnreadableFileError(path, "is missing") from error
    except OSError as error:
        raise UnreadableFileError(path, f"cannot be read: {error.strerror or error}") from error
