"""An index of every public key that a store has seen, so that no key is certified for two purposes."""

from __future__ import annotations

from contextlib import suppress
from functools import cached_property
from pathlib import Path

from bundlegen.pki import host_keys
from bundlegen.pki.catalog import KeySet
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.private_files import read_private_file, translate_os_errors


class KnownKeys:
    """The public keys in the history and in the certificates of a store."""

    def __init__(self, store: Path, history: History) -> None:
        self._store = store
        self._owners: dict[str, str] = {}
        for change in history.entries:
            if isinstance(change, HistoryEntry):
                for host, keys in change.public_keys.items():
                    self.add(host, keys)
        for offer in history.key_offers:
            self.add(offer.host, offer.public_keys)

    def add(self, host: str, keys: KeySet) -> None:
        """Record that ``keys`` belong to ``host``."""
        self._owners |= dict.fromkeys(keys.values(), host)

    def require_unused(self, keys: KeySet) -> None:
        """Raise OfferError if one of ``keys`` was seen before."""
        for name, key in keys.items():
            if key in self._owners:
                raise host_keys.OfferError(f"offers a key for {name} that was seen before, from {self._owners[key]}")
            if path := self._certificate_paths.get(key):
                raise host_keys.OfferError(f"offers a key for {name} that was seen before, in {path}")

    @cached_property
    def _certificate_paths(self) -> dict[str, Path]:
        """The certificate file of each key in the store. This covers the CAs and keys from the workstation."""
        paths = {}
        with translate_os_errors("read", self._store):
            for path in sorted(self._store.rglob("*.crt")):
                # A damaged certificate is reported by the commands that need it.
                with suppress(ValueError):
                    paths[host_keys.extract_public_key(read_private_file(path))] = path
        return paths
