"""The keys with which a store signs, in ``signing/``, and the public half of the current one.

Each CA gets a new key, so a rotation replaces a stolen one. A host knows only the key of its installed change, so
every key signs. The keys have no passphrase, because ``report.run`` must be signed in an outage too.
"""

from __future__ import annotations

from hashlib import sha256
from pathlib import Path
from typing import Final, TypeAlias

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey

from bundlegen import layout
from bundlegen.errors import StoreError
from bundlegen.pki import entropy
from bundlegen.pki.issuance import key_pem
from bundlegen.pki.signatures import encode_public_key
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.history_file import load_history
from bundlegen.store.private_files import StagedFiles, make_private_dir, read_private_file, replace_private_file
from bundlegen.store.public_file import derive_public_file
from bundlegen.store.storage_states import normalize_text
from bundlegen.store.ways_out import format_missing_files_hint, make_reissue_command
from bundlegen.system import git

SigningKeys: TypeAlias = dict[str, EllipticCurvePrivateKey]
"""Private keys by their encoded public keys."""
KEYS_DIR: Final = "signing"
_NAME_DIGITS: Final = 8
_IGNORE_ALL_BUT_PUBLIC_KEY: Final = git.IGNORE_EVERYTHING + f"!/{layout.STORE_PUBLIC_KEY}\n".encode()


def load_keys(store: Path, ca: str = "") -> SigningKeys:
    """Return the keys that can be read, or those for one CA. A new change replaces a lost one, so none is an error."""
    keys = {}
    for path in sorted((store / KEYS_DIR).glob(f"{ca[:_NAME_DIGITS]}*.key")):
        try:
            key = serialization.load_pem_private_key(read_private_file(path), None)
        except (OSError, StoreError, TypeError, ValueError, UnsupportedAlgorithm):
            continue
        if isinstance(key, EllipticCurvePrivateKey):
            keys[encode_public_key(key.public_key())] = key
    return keys


def obtain_keys(store: Path, history: History, number: int, ca: str) -> SigningKeys:
    """Return the keys that sign a change. The last one is that which its hosts keep, and is created if necessary.

    Args:
        store: The locked store.
        history: Its history.
        number: The number of the change.
        ca: The fingerprint of the CA that issues its certificates.

    Raises:
        StoreError: The change was built before, with a key that is lost.
    """
    stored = load_keys(store)
    builds = [build for build in history.builds if build.number <= number and build.signing_keys]
    if same := [build for build in builds if (build.number, build.cas[-1]) == (number, ca)]:
        if not stored.keys() >= set(same[-1].signing_keys):
            raise StoreError(describe_lost_keys(store, same[-1]), hint=format_lost_keys_hint(store))
        return {name: stored[name] for name in same[-1].signing_keys}
    earlier = {build.signing_key: stored[build.signing_key] for build in builds if build.signing_key in stored}
    # A killed build may have left a key that no change has.
    own = load_keys(store, ca) or _create_key(store, ca)
    current = next((name for name in reversed(earlier) if name in own), min(own))
    return {name: key for name, key in earlier.items() if name != current} | {current: own[current]}


def _create_key(store: Path, ca: str) -> SigningKeys:
    key = entropy.generate_signing_key()
    public_key = encode_public_key(key.public_key())
    # The second part keeps the keys of two workstations from conflicting in a merge.
    name = f"{ca[:_NAME_DIGITS]}-{sha256(public_key.encode()).hexdigest()[:_NAME_DIGITS]}.key"
    make_private_dir(store / KEYS_DIR)
    with StagedFiles(store) as new_files:
        new_files.add_file(store / KEYS_DIR / name, key_pem(key))
        new_files.commit()
    return {public_key: key}


def describe_lost_keys(store: Path, change: HistoryEntry) -> str:
    """Return the message for a change that the store can no longer sign as it did."""
    return f"{store / KEYS_DIR} lacks a key that has signed {change.name}"


def format_lost_keys_hint(store: Path) -> str:
    """Return the remedies for that."""
    return f"{format_missing_files_hint(store)}\nOtherwise, build a change with a new key: {make_reissue_command(())}"


def publish_public_key(store: Path, public_key: str) -> None:
    """Write ``store.pub`` for the current key of a locked store. It is the one file that Git does not ignore."""
    path, ignore_file = store / layout.STORE_PUBLIC_KEY, store / git.IGNORE_FILE
    content = derive_public_file(load_history(store), public_key).render()
    if not path.is_file() or normalize_text(path.read_bytes()).strip() != content.strip():
        if ignore_file.is_file() and ignore_file.read_bytes() == git.IGNORE_EVERYTHING:
            replace_private_file(ignore_file, _IGNORE_ALL_BUT_PUBLIC_KEY)
        replace_private_file(path, content)
