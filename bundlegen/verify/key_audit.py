"""The inventory of private keys across bundles, used by ``bundlegen audit`` and ``bundlegen verify``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from bundlegen.reader import certs
from bundlegen.reader.bundle_file import Bundle


class BundleKeys(NamedTuple):
    """The facts about a bundle that an audit keeps.

    Attributes:
        name: The name of the bundle in reports.
        owner: The cluster and the host that the bundle is for.
        paths: The destination of each private key, by its fingerprint.
    """

    name: str
    owner: tuple[str, str]
    paths: Mapping[str, str]


@dataclass
class AuditedKey:
    """A private key, its destination, and the bundles that contain it."""

    fingerprint: str
    path: str
    bundles: list[BundleKeys] = field(default_factory=list)


def list_bundle_keys(bundle: Bundle, name: str = "") -> BundleKeys:
    """Return the private keys in a bundle. A key that cannot be parsed is identified by the checksum of its file."""
    paths: dict[str, str] = {}
    for line in bundle.manifest:
        if line.destination.startswith("/") and line.destination.endswith(".key"):
            paths.setdefault(_get_key_fingerprint(bundle, line.destination) or f"file:{line.sha256}", line.destination)
    return BundleKeys(name or bundle.path.name, (bundle.conf["CLUSTER"], bundle.conf["HOST"]), paths)


def index_private_keys(bundles: Iterable[BundleKeys]) -> dict[str, AuditedKey]:
    """Return all private keys in the bundles, indexed by the fingerprint of the public key."""
    keys: dict[str, AuditedKey] = {}
    for bundle in bundles:
        for fingerprint, path in bundle.paths.items():
            keys.setdefault(fingerprint, AuditedKey(fingerprint, path)).bundles.append(bundle)
    return keys


def find_shared_keys(keys: Mapping[str, AuditedKey]) -> Iterator[str]:
    """Yield a message for each private key that appears in the bundles of more than one host."""
    for key in keys.values():
        if len({bundle.owner for bundle in key.bundles}) > 1:
            names = " and ".join(sorted({bundle.name.rpartition("/")[2] for bundle in key.bundles}))
            yield f"the key {key.fingerprint[:32]} ({key.path}) is in more than one bundle: {names}"


def _get_key_fingerprint(bundle: Bundle, path: str) -> str:
    """Return a key's fingerprint, or an empty string if it is invalid. For a sealed key, use its certificate."""
    try:
        if path in bundle.sealed:
            return certs.parse_certificate(bundle.content(f"{path.removesuffix('.key')}.crt") or b"").key_fingerprint
        return certs.fingerprint_private_key(bundle.content(path) or b"")
    except ValueError:
        return ""
