"""The files of a change folder, as its SHA256SUMS names them, and what is found wrong with them."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.record.files import MAX_RECORD_BYTES
from bundlegen.record.schema import RecordPart
from bundlegen.system.files import file_sha256, open_regular_file

_SUM_LINE: Final = re.compile(r"([0-9a-f]{64})  ((?:[a-z][a-z-]*/)?[A-Za-z0-9_+@][A-Za-z0-9._+@-]*)", re.ASCII)
_PART: Final = r"(\.[0-9]{3})?(\.[A-Za-z0-9]{1,16})?"
_BLOCK: Final = 1 << 20
FILES_WITHOUT_CHECKSUM: Final = (layout.CHECKSUMS_FILE, layout.SIGNATURE_FILE)


class VerifyFinding(NamedTuple):
    """``where`` is the bundle's or file's name. ``fatal``: verification fails; otherwise only worth knowing."""

    where: str
    sentence: str
    fatal: bool = True

    def __str__(self) -> str:
        return f"{self.where}: {self.sentence}"


class ChangeFiles(NamedTuple):
    """``content``: the bytes of SHA256SUMS, and ``sums`` what it says by name: what was signed is what is used.

    ``just_written``: by the caller, who knows their sums; large files are not read again, and nothing is signed yet.
    """

    directory: Path
    content: bytes
    checksums: Mapping[str, str]
    just_written: bool = False

    def has_valid_checksum(self, name: str) -> bool:
        """Whether the file has the sum that is listed."""
        return self.just_written or file_sha256(self.directory / name) == self.checksums.get(name)

    def read(self, name: str) -> bytes:
        """The bytes of a small file. Raises VerificationError if it is missing, no file, or large."""
        return read_small(self.directory / name)

    def verify_split_parts(self, whole: str, digest: str) -> tuple[RecordPart, ...]:
        """The parts of a file that are listed, which are it when they are joined. Raises ValueError, in words."""
        names = sorted(name for name in self.checksums if name != whole and is_split_part(name, whole))
        found, joined = [], sha256()
        for name in names:
            try:
                with open_regular_file(self.directory / name) as stream:
                    found.append(
                        RecordPart(name=name, size=os.fstat(stream.fileno()).st_size, sha256=self.checksums[name])
                    )
                    while not self.just_written and (block := stream.read(_BLOCK)):
                        joined.update(block)
            except OSError as error:
                raise ValueError(f"speaks of {name}, which cannot be read: {error.strerror}") from error
        if names and not self.just_written and joined.hexdigest() != digest:
            raise ValueError(f"speaks of parts of {whole} that are not what it is made of")
        return tuple(found)


def load_change_files(folder: Path, *, just_written: bool = False) -> ChangeFiles:
    """Raises VerificationError if SHA256SUMS is missing, or holds anything but sums and plain names."""
    content = read_small(folder / layout.CHECKSUMS_FILE)
    sums: dict[str, str] = {}
    for line in content.decode("utf-8", "replace").removesuffix("\n").split("\n"):
        match = _SUM_LINE.fullmatch(line)
        if match is None or match[2] in sums or match[2] in FILES_WITHOUT_CHECKSUM:
            raise VerificationError(f"{layout.CHECKSUMS_FILE} holds a line that is not a SHA-256 and a file's name")
        sums[match[2]] = match[1]
    return ChangeFiles(folder, content, sums, just_written)


def is_split_part(name: str, whole: str) -> bool:
    """Whether a file called ``name`` may be one of the parts of ``whole``, or that file itself."""
    return name.startswith(whole) and re.fullmatch(_PART, name.removeprefix(whole), re.ASCII) is not None


def read_small(path: Path) -> bytes:
    """The bytes of a small file. Raises VerificationError if it is missing, no file, or large."""
    try:
        if path.is_symlink():
            raise VerificationError(f"{path.name} is a symbolic link")
        with open_regular_file(path) as stream:
            # Python makes room for all that is asked for before it reads.
            content = stream.read(min(os.fstat(stream.fileno()).st_size, MAX_RECORD_BYTES) + 1)
    except FileNotFoundError as error:
        raise VerificationError(f"{path.name} is missing") from error
    except OSError as error:
        raise VerificationError(f"{path.name} cannot be read: {error.strerror or error}") from error
    if len(content) > MAX_RECORD_BYTES:
        raise VerificationError(f"{path.name} is far too large")
    return content
