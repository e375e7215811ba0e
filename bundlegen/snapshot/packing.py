"""Compressed, archived and encrypted files, which are recognized by their content and not by their name."""

from __future__ import annotations

import zlib
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, NamedTuple

from bundlegen.snapshot.sealed_file import FORMAT_LINE
from bundlegen.system import file_types
from bundlegen.system.invocation import quote_path

UNKNOWN_FORMAT_HINT: Final = "if it is compressed or encrypted in another way, unpack it first"
_HEAD_SIZE: Final = 4096
_DECRYPT_COMMANDS: Final = {
    "age": "age --decrypt --identity KEY_FILE --output {output} {file}",
    "GnuPG": "gpg --output {output} --decrypt {file}",
    "OpenSSL": "openssl enc -d CIPHER_OPTIONS -in {file} -out {output}",
    "Ansible Vault": "ansible-vault decrypt --output {output} {file}",
    "git-crypt": "git-crypt smudge < {file} > {output}",
    "SOPS": "sops --decrypt --output {output} {file}",
}
_ENCRYPTED_SUFFIXES: Final = (".age", ".asc", ".enc", ".gpg", ".pgp", ".vault")
_SUFFIX_BY_FILTER: Final = {"gunzip": ".gz", "unzstd": ".zst", "unxz": ".xz", "bunzip2": ".bz2", "unlz4": ".lz4"}
"""These commands derive the name of their result from the suffix, and most refuse a file that lacks it."""


class Packing(NamedTuple):
    """A file's packaging, worded to follow "is", and the hint with the command that unpacks it."""

    description: str
    hint: str


def detect_packing(path: Path, stream: IO[bytes]) -> Packing | None:
    """Return how the file at ``path`` is compressed, archived or encrypted, or None if no such format is recognized."""
    stream.seek(0)
    head, file = stream.read(_HEAD_SIZE), quote_path(path)
    unpacked = quote_path(f"{path}.unpacked")
    if head.startswith(FORMAT_LINE):
        return Packing(
            "a sealed snapshot",
            "use the plain snapshot; only restore opens a sealed one, with the store that has its unlock codes",
        )
    if tool := file_types.detect_encryption(head):
        output = quote_path(path.with_suffix("")) if path.suffix in _ENCRYPTED_SUFFIXES else unpacked
        command = _keep_private(_DECRYPT_COMMANDS[tool].format(file=file, output=output))
        return Packing(f"encrypted with {tool}", f"decrypt it first: {command}")
    compression = file_types.detect_compression(head)
    if compression is None:
        return None
    description, command = compression
    if command == "gunzip" and _is_gzipped_tar_archive(head):
        description, command = f"a tar archive, {description}", "tar xzf"
    if path.suffix != _SUFFIX_BY_FILTER.get(command, path.suffix):
        return Packing(description, f"decompress it first: {_keep_private(f'{command} -c < {file} > {unpacked}')}")
    return Packing(description, f"decompress it first: {command} {file}")


def _is_gzipped_tar_archive(head: bytes) -> bool:
    with suppress(zlib.error):
        content = zlib.decompressobj(zlib.MAX_WBITS | 16).decompress(head, _HEAD_SIZE)
        return file_types.detect_compression(content) == ("a tar archive", "tar xf")
    return False


def _keep_private(command: str) -> str:
    """Return ``command`` so that only the user can read its result, because a snapshot has all Kubernetes Secrets."""
    return f"(umask 077; {command})"
