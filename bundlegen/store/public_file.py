"""``store.pub``, with which an approver recognizes the changes of a store.

It has only the current signing key, because an earlier one may have been stolen, and a thief can give a change any date
and any number. The changes from before that key are listed by their checksums instead. The lists follow the PEM block,
where OpenSSL ignores them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from textwrap import fill
from typing import Final, NamedTuple

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePublicKey

from bundlegen import layout
from bundlegen.errors import UsageError
from bundlegen.pki.signatures import KEY_PATTERN, encode_public_key
from bundlegen.store.history import History
from bundlegen.store.lineage import list_current_builds, list_regenerations
from bundlegen.system.file_types import decode_text
from bundlegen.system.files import read_small_file

_MAX_BYTES: Final = 4 << 20
_EARLIER_CHANGE: Final = re.compile(r"^Earlier change: (\S+) ([0-9a-f]{64}) *$", re.MULTILINE)
_RETIRED_KEY: Final = re.compile(rf"^Retired key: ({KEY_PATTERN}) *$", re.MULTILINE)


class PublicFile(NamedTuple):
    """The content of ``store.pub``.

    Attributes:
        key: The current signing key.
        earlier_changes: The name of each current change that has another key or none, by the checksum of its
            SHA256SUMS file.
        retired_keys: The keys of those changes. They vouch for nothing, and only identify an outdated copy.
    """

    key: str
    earlier_changes: Mapping[str, str]
    retired_keys: tuple[str, ...]

    def render(self) -> bytes:
        """Return the file."""
        lines = (
            "-----BEGIN PUBLIC KEY-----",
            fill(self.key, 64),
            "-----END PUBLIC KEY-----",
            *(f"Earlier change: {name} {checksum}" for checksum, name in self.earlier_changes.items()),
            *(f"Retired key: {key}" for key in self.retired_keys),
        )
        return "".join(f"{line}\n" for line in lines).encode()


def derive_public_file(history: History, key: str) -> PublicFile:
    """Return the public file of a store whose current signing key is ``key``."""
    builds = list_current_builds(history)
    with_key = {build.checksums_digest for build in builds if build.signing_key == key}
    earlier_changes = {
        build.checksums_digest: entry.name
        for entry in builds
        for build in list_regenerations(entry)
        if build.checksums_digest and build.checksums_digest not in with_key
    }
    retired_keys = dict.fromkeys(build.signing_key for build in builds if build.signing_key not in ("", key))
    return PublicFile(key, earlier_changes, tuple(retired_keys))


def load_public_file(path: Path) -> PublicFile:
    """Read a copy of a store's public file. Raise UsageError unless it has exactly one key."""
    hint = f"name a copy of pki/CLUSTER/{layout.STORE_PUBLIC_KEY} that did not come with the change"
    try:
        text = decode_text(read_small_file(path, _MAX_BYTES))
        key = serialization.load_pem_public_key(text.encode())
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror}", hint=hint) from error
    except (ValueError, UnsupportedAlgorithm):
        key = None
    if not isinstance(key, EllipticCurvePublicKey):
        raise UsageError(f"{path} is not the public key of a store", hint=hint)
    if text.count("-----BEGIN PUBLIC KEY-----") > 1:
        raise UsageError(f"{path} has several keys, but only the store's current key may vouch", hint=hint)
    earlier_changes = {checksum: name for name, checksum in _EARLIER_CHANGE.findall(text)}
    return PublicFile(encode_public_key(key), earlier_changes, tuple(_RETIRED_KEY.findall(text)))
