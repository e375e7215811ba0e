"""The format of a sealed snapshot, which ``templates/install/facts/sealed_snapshot.sh`` reads on a host.

The file starts with lines of text: the name of the format, the two checksums of the plain snapshot and a salt, a line
for each member, and an empty line. The encrypted snapshot follows. A member's line holds the file's secret, encrypted
with that member's unlock code.

Both encryptions are those of ``openssl enc -aes-256-ctr -nosalt -md sha256``. That streams, takes its passphrase from a
file descriptor, and works with OpenSSL 1.1.1 and later. PBKDF2 would not: FIPS mode requires a 16-byte salt, which
``enc`` of OpenSSL 3.0 lacks. Nothing needs stretching, because each passphrase has at least 130 random bits. None
encrypts two texts, because a member's passphrase ends with the salt, which is derived from the secret. The host
authenticates the result with the checksum in its bundle.
"""

from __future__ import annotations

import hmac
import io
import os
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import IO, Final, NamedTuple, cast

from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext, algorithms, modes

from bundlegen.pki.sealed_keys import parse_unlock_code
from bundlegen.store import unlock_codes
from bundlegen.system.files import open_regular_file

FORMAT_LINE: Final = b"bundlegen sealed snapshot 1\n"
_BLOCK_SIZE: Final = 1 << 20
_TRAILER_SIZE: Final = 32
_AES_BLOCK_SIZE: Final = 16
_MAX_HEADER_SIZE: Final = 1 << 20


class PlainSnapshot(NamedTuple):
    """A snapshot that is being read.

    Attributes:
        trailer: Its last 32 bytes in hexadecimal, by which a host recognizes a plain copy without reading all of it.
        blocks: Its content.
    """

    trailer: str
    blocks: Iterable[bytes]


def read_plain_snapshot(stream: IO[bytes]) -> PlainSnapshot:
    """Read the plain content of a snapshot."""
    stream.seek(max(0, stream.seek(0, 2) - _TRAILER_SIZE))
    trailer = stream.read().hex()
    stream.seek(0)
    return PlainSnapshot(trailer, iter(partial(stream.read, _BLOCK_SIZE), b""))


def seal_snapshot(snapshot: PlainSnapshot, checksum: str, codes: Mapping[str, str]) -> Iterator[bytes]:
    """Yield the content of a sealed snapshot. The same arguments always give the same bytes.

    Args:
        snapshot: The snapshot. The caller must discard the result unless its content has ``checksum``.
        checksum: The SHA-256 of the snapshot.
        codes: The unlock code of each member.
    """
    all_codes = "".join(parse_unlock_code(codes[host]) for host in sorted(codes))
    secret = hmac.new(all_codes.encode(), f"bundlegen snapshot {checksum}".encode(), "sha256").hexdigest().encode()
    salt = _derive_salt(secret)
    yield FORMAT_LINE + f"{checksum} {snapshot.trailer} {salt}\n".encode()
    for host in sorted(codes):
        yield b"%b %b\n" % (host.encode(), b64encode(_make_member_cipher(codes[host], salt).update(secret)))
    yield b"\n"
    yield from map(_make_cipher(secret).update, snapshot.blocks)


class UnsealedSnapshot(io.RawIOBase):
    """The plain content of a sealed snapshot. It is decrypted as it is read, so it never reaches a disk."""

    def __init__(self, stream: IO[bytes], secret: bytes) -> None:
        """Wrap ``stream``, whose position is the end of the header."""
        self._descriptor, self._start, self._secret, self._position = stream.fileno(), stream.tell(), secret, 0

    def read_at(self, size: int, offset: int) -> bytes:
        """Read like ``os.pread``."""
        block, skipped = divmod(offset, _AES_BLOCK_SIZE)
        content = os.pread(self._descriptor, skipped + size, self._start + offset - skipped)
        return _make_cipher(self._secret, block).update(content)[skipped:]

    def read(self, size: int = -1, /) -> bytes:
        """Read up to ``size`` bytes, or all that are left."""
        content = self.read_at(max(0, self._measure() - self._position) if size < 0 else size, self._position)
        self._position += len(content)
        return content

    def seek(self, offset: int, whence: int = os.SEEK_SET, /) -> int:
        """Move to a position, and return it."""
        self._position = offset + (0, self._position, self._measure())[whence]
        return self._position

    def _measure(self) -> int:
        return os.fstat(self._descriptor).st_size - self._start


@contextmanager
def open_unsealed(path: Path, store: Path | None) -> Iterator[IO[bytes]]:
    """Open a file. If it is a snapshot that an unlock code in ``store`` has sealed, provide its plain content.

    Raises:
        OSError: The file cannot be read.
    """
    with open_regular_file(path) as stream:
        if store is not None and (secret := _find_secret(stream, store)):
            yield cast("IO[bytes]", UnsealedSnapshot(stream, secret))
        else:
            stream.seek(0)
            yield stream


def can_unseal(path: Path, store: Path) -> bool:
    """Return whether a readable file is a sealed snapshot, and ``store`` has a code that opens it."""
    with open_unsealed(path, store) as stream:
        return isinstance(stream, UnsealedSnapshot)


def _find_secret(stream: IO[bytes], store: Path) -> bytes:
    """Read the header of a sealed snapshot, and return the file's secret, or nothing if no code fits."""
    if stream.read(len(FORMAT_LINE)) != FORMAT_LINE:
        return b""
    header, _, _ = stream.read(_MAX_HEADER_SIZE).partition(b"\n\n")
    stream.seek(len(FORMAT_LINE) + len(header) + 2)
    try:
        (_, _, salt), *members = (line.split() for line in header.decode().splitlines())
        secrets = {host: b64decode(secret) for host, secret in members}
    except ValueError:
        return b""
    for host, number in unlock_codes.list_code_files(store):
        if host in secrets and (code := unlock_codes.read_unlock_codes(store, {host: number}).get(host)):
            secret = _make_member_cipher(code, salt).update(secrets[host])
            if _derive_salt(secret) == salt:
                return secret
    return b""


def _derive_salt(secret: bytes) -> str:
    return hmac.new(secret, b"bundlegen salt", "sha256").hexdigest()


def _make_member_cipher(code: str, salt: str) -> CipherContext:
    return _make_cipher(f"{parse_unlock_code(code)}{salt}".encode())


def _make_cipher(passphrase: bytes, first_block: int = 0) -> CipherContext:
    """Return the cipher that OpenSSL's EVP_BytesToKey derives. In counter mode, it both encrypts and decrypts."""
    key = sha256(passphrase).digest()
    counter = (int.from_bytes(sha256(key + passphrase).digest()[:_AES_BLOCK_SIZE]) + first_block) % (1 << 128)
    return Cipher(algorithms.AES256(key), modes.CTR(counter.to_bytes(_AES_BLOCK_SIZE))).encryptor()
