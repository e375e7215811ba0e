"""Identification of a Linux executable from its content, which is treated as untrusted input and never run. No I/O."""

from __future__ import annotations

import hashlib
import re
import struct
from collections.abc import Iterable
from typing import Final

from bundlegen.addresses import InvalidValueError, escape_for_message
from bundlegen.spec.types import Executable
from bundlegen.system.file_types import detect_compression
from bundlegen.system.invocation import SPEC, Command

MAX_BINARY_BYTES: Final = 1 << 30


_ELF_MAGIC: Final = b"\x7fELF"
_ELF_CLASS_64: Final = 2
_LINUX_ABIS: Final = (0, 3)
_EXECUTABLE_TYPES: Final = (2, 3)  # ET_EXEC, and ET_DYN for a position-independent executable.
_ARCHITECTURES: Final = {("<", 62): "x86_64", ("<", 183): "aarch64", ("<", 21): "ppc64le", (">", 22): "s390x"}
"""The output of ``uname -m``, by byte order and e_machine. Kubernetes releases exist for these four."""
_HEAD_BYTES: Final = 1 << 16
_OVERLAP_BYTES: Final = 256
_MAX_VERSIONS: Final = 2
_FOREIGN_FORMATS: Final = (
    (b"MZ", "a Windows executable"),
    (b"\xcf\xfa\xed\xfe", "a macOS executable"),
    (b"\xca\xfe\xba\xbe", "a macOS executable"),
    (b"!<arch>\ndebian", "a Debian package"),
    (b"\xed\xab\xee\xdb", "an RPM package"),
    (b"version https://git-lfs", "a Git LFS pointer"),
    (b"#!", "a script"),
)

# These projects set their version with the Go linker's -X option, which stores the value as a separate string that
# ends in NUL. Names such as "crypto/internal/entropy/v1.0.0" end in NUL too, so the version must not follow text. From
# 1.3.0, runc sets only its commit in this way. That starts with the tag in upstream's builds, as in v1.3.4-0-gd6d73eb8.
# Other builds of runc have an unknown version, and get no warnings about it.
# The pattern starts at the first dot, because a leading literal makes the search fast.
_LINKED_VERSION: Final = re.compile(
    rb"\.(?:(?<=[^!-~]v[12]\.)|(?<=[^!-~][12]\.))\d{1,2}\.\d{1,3}(?=(?:[-+~][\w.+~-]{1,60})?\0)"
    # Without that option, containerd keeps the default from its version/version.go.
    rb"|\.(?<=[12]\.)\d{1,2}\.\d{1,3}(?=\+unknown)"
)
# The import path of the main package follows this marker (Go's cmd/go/internal/modload/build.go, infoStart).
_MAIN_PACKAGE: Final = re.compile(
    re.escape(bytes.fromhex("3077af0c9274080241e1c107e6d618e6")) + rb"path\t[\w./-]{1,120}/([\w.-]{1,60})\n"
)


def identify_executable(name: str, blocks: Iterable[bytes]) -> Executable:
    """Read the binary that will be installed as ``name``, and return its version, architecture and checksum.

    The version is empty unless the file reveals exactly one.

    Raises:
        InvalidValueError: The content is not a complete Linux executable, or is a different program. The message is
            worded to follow the file name.
    """
    digest, size = hashlib.sha256(), 0
    head = tail = program = b""
    versions: set[bytes] = set()
    for block in blocks:
        head += block[: _HEAD_BYTES - len(head)]
        if not _ELF_MAGIC.startswith(head[: len(_ELF_MAGIC)]):
            raise InvalidValueError(f"is {describe_content(head)}, not a Linux executable", format_download_hint())
        digest.update(block)
        size += len(block)
        require_binary_size(size)
        window = tail + block
        tail = window[-_OVERLAP_BYTES:]
        if len(versions) < _MAX_VERSIONS:
            versions.update(window[match.start() - 1 : match.end()] for match in _LINKED_VERSION.finditer(window))
        if not program and (match := _MAIN_PACKAGE.search(window)):
            program = match[1]
    architecture = _check_headers(head, size)
    if program and program.decode() != name:
        raise InvalidValueError(f"is {program.decode()}, not {name}", "correct the path")
    version = f"v{versions.pop().decode()}" if len(versions) == 1 else ""
    return Executable(name, version, architecture, size, digest.hexdigest())


def require_binary_size(size: int) -> None:
    """Raise InvalidValueError if no binary, and no release archive, has ``size`` bytes."""
    if size > MAX_BINARY_BYTES:
        raise InvalidValueError(f"is larger than {MAX_BINARY_BYTES >> 30} GiB", format_download_hint())


def format_download_hint() -> str:
    """Return the remedy for a release file that is unusable."""
    return f"download it again with the script that this command prints: {Command('downloads', SPEC)}"


def describe_content(head: bytes) -> str:
    """Describe a file that has the wrong format, given its first bytes, as in "an HTML page"."""
    if head.startswith(_ELF_MAGIC):
        return "an executable"
    if compression := detect_compression(head):
        return "an archive" if compression[0].startswith("compressed") else compression[0]
    for magic, description in _FOREIGN_FORMATS:
        if head.startswith(magic):
            return description
    text = head.removeprefix(b"\xef\xbb\xbf").lstrip()
    if text.lower().startswith(b"<?xml"):
        return "an XML document (probably a server's error page)"
    if text.startswith(b"<"):
        return "an HTML page (probably a server's error page)"
    first_line = text.partition(b"\n")[0].strip().decode("ascii", "replace")
    if first_line and first_line.isascii() and first_line.isprintable():
        return f'text ("{escape_for_message(first_line, 40)}")'
    return "in an unknown format"


def _check_headers(head: bytes, size: int) -> str:
    """Check the ELF headers in ``head`` against the ``size`` of the file, and return the architecture.

    Raises:
        InvalidValueError: The file is truncated, or is not a 64-bit Linux executable for a supported architecture.
    """
    order = ">" if head[5:6] == b"\2" else "<"
    try:
        bits, abi, file_type, machine, segments_at, sections_at = struct.unpack_from(f"{order}4xB2xB8xHH12xQQ", head)
        architecture = _ARCHITECTURES.get((order, machine))
        if bits != _ELF_CLASS_64 or architecture is None:
            raise InvalidValueError(
                "is for an unsupported architecture", "download the file for amd64, arm64, ppc64le or s390x"
            )
        if abi not in _LINUX_ABIS or file_type not in _EXECUTABLE_TYPES:
            raise InvalidValueError("is an ELF file, but not a Linux executable", format_download_hint())
        segment_size, segment_count, section_size, section_count = struct.unpack_from(f"{order}4H", head, 54)
        segments = [
            struct.unpack_from(f"{order}8xQ16xQ", head, segments_at + number * segment_size)
            for number in range(segment_count)
        ]
        ends = [offset + length for offset, length in segments]
        # The sections themselves are ignored, as the kernel ignores them. patchelf can leave invalid ones behind.
        ends.append(sections_at + section_size * section_count)
    except (struct.error, OverflowError) as error:
        raise InvalidValueError(
            "is truncated or damaged: its ELF headers are incomplete", format_download_hint()
        ) from error
    if max(ends) > size:
        raise InvalidValueError(f"is truncated: it has {size} of at least {max(ends)} bytes", format_download_hint())
    return architecture
