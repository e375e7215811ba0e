"""The backup file: a compressed tar archive, encrypted and authenticated under a passphrase.

The manual's page on backups defines the format for users. FIPS mode allows all of its algorithms.
"""

from __future__ import annotations

import io
import tarfile
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.pbkdf2 import PBKDF2HMAC

from bundlegen import layout
from bundlegen.errors import ConflictError, NewerStoreError, UsageError, VerificationError
from bundlegen.pki import entropy
from bundlegen.store.passphrases import MIN_LENGTH
from bundlegen.store.private_files import PRIVATE_FILE_MODE
from bundlegen.system.files import open_regular_file
from bundlegen.system.json_model import JsonModel
from bundlegen.system.text import format_size

MAX_BYTES: Final = 512 << 20
"""The size limit of a backup, and of the archive in it."""
INDEX_FILE: Final = "bundlegen-backup.json"
_MAGIC_PREFIX: Final = b"bundlegen backup "
_MAGIC: Final = _MAGIC_PREFIX + b"1\n"
_ITERATIONS: Final = 600_000
_NONCE_BYTES: Final = 12
_SALT_END: Final = len(_MAGIC) + 16
_HEADER_END: Final = _SALT_END + _NONCE_BYTES
_CHECKSUM_BYTES: Final = 32
_GZIP_WINDOW: Final = 16 + zlib.MAX_WBITS
_DAMAGE_HINT: Final = "use another copy of it, or an earlier backup"


class BackupIndex(JsonModel):
    """The description of a backup.

    Attributes:
        cluster: The name of the cluster.
        created: The time of the backup.
        bundlegen: The version that has written it.
        spec: The name of the specification in the archive.
        relocated: For each file that is not archived where the specification expects it, the path that it had.
        omitted: What the cluster also needs.
    """

    cluster: str
    created: str
    bundlegen: str
    spec: str
    relocated: dict[str, str]
    omitted: list[str]


@dataclass(frozen=True)
class Backup:
    """The contents of a backup.

    Attributes:
        index: Its description.
        store_files: The files of the store, by their paths in it.
        site_files: The specification and the files that it names, by their paths in the archive.
    """

    index: BackupIndex
    store_files: Mapping[str, bytes] = field(repr=False)
    site_files: Mapping[str, bytes] = field(repr=False)


def encrypt_backup(backup: Backup, passphrase: bytes) -> bytes:
    """Return the content of a backup file. Raise ConflictError if it would be too large to open."""
    files = {
        INDEX_FILE: f"{backup.index.model_dump_json(indent=2)}\n".encode(),
        **backup.site_files,
        **{f"pki/{backup.index.cluster}/{name}": content for name, content in backup.store_files.items()},
    }
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size, member.mode = len(content), PRIVATE_FILE_MODE
            archive.addfile(member, io.BytesIO(content))
    if buffer.tell() > MAX_BYTES:
        raise make_size_error(backup.index.cluster)
    salt, nonce = entropy.generate_nonce(), entropy.generate_nonce()[:_NONCE_BYTES]
    header = _MAGIC + salt + nonce
    compressed = zlib.compress(buffer.getbuffer(), wbits=_GZIP_WINDOW)
    content = header + _make_cipher(passphrase, salt).encrypt(nonce, compressed, header)
    return content + sha256(content).digest()


def make_size_error(store: Path | str) -> ConflictError:
    """Return the error for a store that exceeds ``MAX_BYTES``."""
    return ConflictError(
        f"the backup of {store} would be larger than {format_size(MAX_BYTES)}",
        hint="move the files that do not belong to the store out of it",
    )


def read_backup_file(path: Path) -> bytes:
    """Return the content of a backup file, after the checks that need no passphrase.

    Raises:
        UsageError: The file cannot be read.
        VerificationError: It is damaged, or is not a backup.
        NewerStoreError: It has a later format.
    """
    try:
        with open_regular_file(path) as stream:
            content = stream.read(len(_MAGIC))
            while content.startswith(_MAGIC_PREFIX) and len(content) <= MAX_BYTES:
                if not (block := stream.read(16 << 20)):
                    break
                content += block
    except OSError as error:
        raise UsageError(f"cannot read {path}: {str(error.strerror).lower()}", hint="check the path") from error
    if content.startswith((b"Salted__", b"\x1f\x8b")):
        hint = "if it is a backup of bundlegen 0.12 or earlier, see: bundlegen help backups"
        raise VerificationError(f"{path} was not written by bundlegen backup", hint=hint)
    if not content.startswith(_MAGIC_PREFIX):
        raise VerificationError(f"{path} is not a backup, or its beginning is damaged", hint="check the path")
    if sha256(content[:-_CHECKSUM_BYTES]).digest() != content[-_CHECKSUM_BYTES:] or len(content) < 2 * _HEADER_END:
        raise VerificationError(f"{path} is damaged or incomplete", hint=_DAMAGE_HINT)
    if not content.startswith(_MAGIC):
        raise NewerStoreError(str(path))
    return content


def decrypt_archive(content: bytes, passphrase: bytes) -> bytes | None:
    """Return the compressed archive in a backup file, or None if the passphrase is wrong or the file was altered."""
    # In FIPS mode, OpenSSL raises an error for a short passphrase. No backup has one.
    if len(passphrase) < MIN_LENGTH:
        return None
    header, ciphertext = content[:_HEADER_END], content[_HEADER_END:-_CHECKSUM_BYTES]
    try:
        return _make_cipher(passphrase, header[len(_MAGIC) : _SALT_END]).decrypt(header[_SALT_END:], ciphertext, header)
    except InvalidTag:
        return None


def unpack_archive(path: Path, compressed: bytes) -> Backup:
    """Return the contents of the archive from the backup ``path``. Raise VerificationError if it is invalid."""
    try:
        files = _read_members(compressed)
        index = BackupIndex.model_validate_json(files.pop(INDEX_FILE))
    except (KeyError, ValueError, tarfile.TarError, zlib.error):
        index = None
    if index is None or not layout.is_safe_path(index.cluster) or "/" in index.cluster:
        raise VerificationError(f"{path} does not contain a valid archive", hint=_DAMAGE_HINT)
    prefix = f"pki/{index.cluster}/"
    store_files = {name.removeprefix(prefix): content for name, content in files.items() if name.startswith(prefix)}
    return Backup(index, store_files, {name: content for name, content in files.items() if not name.startswith(prefix)})


def _read_members(compressed: bytes) -> dict[str, bytes]:
    """Return the files of an archive. Raise ValueError if it is too large, or has anything but files inside it."""
    decompressor = zlib.decompressobj(_GZIP_WINDOW)
    content = decompressor.decompress(compressed, MAX_BYTES + 1)
    if not decompressor.eof:
        raise ValueError("the archive is incomplete or too large")
    files = {}
    with tarfile.open(fileobj=io.BytesIO(content), mode="r:") as archive:
        for member in archive:
            is_outside = not {"", ".", ".."}.isdisjoint(member.name.split("/"))
            if is_outside or not member.isreg() or member.issparse() or not (stream := archive.extractfile(member)):
                raise ValueError("the archive has an unexpected member")
            files[member.name] = stream.read()
    return files


def _make_cipher(passphrase: bytes, salt: bytes) -> AESGCM:
    return AESGCM(PBKDF2HMAC(SHA256(), length=32, salt=salt, iterations=_ITERATIONS).derive(passphrase))
