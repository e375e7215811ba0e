"""Access to the files that a change directory lists in SHA256SUMS, and the type that reports problems with them."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.reader.line_ends import CONVERTED_LINE_ENDS, HEAD_BYTES, has_converted_line_ends
from bundlegen.record.files import MAX_RECORD_BYTES
from bundlegen.record.schema import RecordPart
from bundlegen.system.files import file_sha256, open_regular_file

_CHECKSUM_LINE: Final = re.compile(r"([0-9a-f]{64})  ((?:[a-z][a-z-]*/)?[A-Za-z0-9_+@][A-Za-z0-9._+@-]*)", re.ASCII)
_PART_SUFFIX: Final = r"(\.[0-9]{3})?(\.[A-Za-z0-9]{1,16})?"
_BLOCK_SIZE: Final = 1 << 20
FILES_WITHOUT_CHECKSUM: Final = (layout.CHECKSUMS_FILE, layout.SIGNATURE_FILE, *layout.OPTIONAL_FILES)


class VerifyFinding(NamedTuple):
    """An error or warning from verification.

    Attributes:
        where: The name of the affected bundle, file or directory.
        sentence: The message.
        fatal: True for an error, which fails verification. False for a warning.
        is_partial: Whether the warning means that some content was not checked.
    """

    where: str
    sentence: str
    fatal: bool = True
    is_partial: bool = False

    def __str__(self) -> str:
        return f"{self.where}: {self.sentence}"


def warn_about_partial_check(where: str, sentence: str) -> VerifyFinding:
    """Return a warning that some content was not checked."""
    return VerifyFinding(where, sentence, fatal=False, is_partial=True)


class UnreadableFileError(VerificationError):
    """A file in a change directory cannot be read.

    Attributes:
        problem: The message without the file name, for use in a finding.
    """

    def __init__(self, path: Path, problem: str) -> None:
        super().__init__(f"{path.name} {problem}")
        self.problem = problem


class ChangeFiles(NamedTuple):
    """A change directory and its SHA256SUMS file.

    SHA256SUMS is read only once, so the checksums in use are exactly those whose signature is verified.

    Attributes:
        directory: The change directory.
        content: The raw content of SHA256SUMS.
        checksums: The parsed content of SHA256SUMS, by file name.
        just_written: Whether the caller has just written the files and computed their checksums. If so, large files
            are not read again and no signature is expected yet.
        original: The archive or directory that ``directory`` is a temporary copy of.
    """

    directory: Path
    content: bytes
    checksums: Mapping[str, str]
    just_written: bool = False
    original: Path | None = None

    def has_valid_checksum(self, name: str) -> bool:
        """Return whether a file matches its checksum in SHA256SUMS. Always true if ``just_written`` is set."""
        return self.just_written or file_sha256(self.directory / name) == self.checksums.get(name)

    def describe_mismatch(self, name: str) -> str:
        """Return the finding for a file that does not match its checksum."""
        with suppress(OSError), open_regular_file(self.directory / name) as stream:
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


def is_split_part(name: str, original_name: str) -> bool:
    """Return whether ``name`` is ``original_name`` itself, or that name with a part number or extension appended."""
    return (
        name.startswith(original_name)
        and re.fullmatch(_PART_SUFFIX, name.removeprefix(original_name), re.ASCII) is not None
    )


def _read_bounded_file(path: Path) -> bytes:
    """Return the content of a regular file of at most ``MAX_RECORD_BYTES``.

    Raises:
        UnreadableFileError: The file is missing, unreadable, too large, a symbolic link, or not a regular file.
    """
    try:
        if path.is_symlink():
            raise UnreadableFileError(path, "is a symbolic link")
        with open_regular_file(path) as stream:
            # read() allocates the requested size up front, so request no more than the file contains.
            content = stream.read(min(os.fstat(stream.fileno()).st_size, MAX_RECORD_BYTES) + 1)
    except FileNotFoundError as error:
        raise UnreadableFileError(path, "is missing") from error
    except OSError as error:
        raise UnreadableFileError(path, f"cannot be read: {error.strerror or error}") from error
    if len(content) > MAX_RECORD_BYTES:
        raise UnreadableFileError(path, "is too large")
    return content
