"""The inventory of private keys across bundles, used by ``bundlegen audit`` and ``bundlegen verify``."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Literal, NamedTuple

from typing_extensions import TypedDict

from bundlegen import __version__, layout
from bundlegen.errors import VerificationError
from bundlegen.system.text import format_table, pluralize, sanitize_line
from bundlegen.verify import certs, check_bundle
from bundlegen.verify.reader import Bundle, EnrollScriptError, read_bundle

_MAX_BUNDLE_COLUMNS: Final = 8


@dataclass
class AuditedKey:
    """A private key, its destination, and the bundles that contain it."""

    fingerprint: str
    path: str
    bundles: list[Bundle] = field(default_factory=list)


def index_private_keys(bundles: Sequence[Bundle]) -> dict[str, AuditedKey]:
    """Return all private keys in the bundles, indexed by the fingerprint of the public key.

    A key that cannot be parsed is indexed by the checksum of its file.
    """
    keys: dict[str, AuditedKey] = {}
    for bundle in bundles:
        for line in bundle.manifest:
            if not (line.destination.startswith("/") and line.destination.endswith(".key")):
                continue
            fingerprint = _get_key_fingerprint(bundle, line.destination) or f"file:{line.sha256}"
            key = keys.setdefault(fingerprint, AuditedKey(fingerprint, line.destination))
            if all(bundle is not other for other in key.bundles):
                key.bundles.append(bundle)
    return keys


def find_shared_keys(keys: Mapping[str, AuditedKey]) -> Iterator[str]:
    """Yield a message for each private key that appears in the bundles of more than one host."""
    for key in keys.values():
        hosts = {(bundle.conf["CLUSTER"], bundle.conf["HOST"]) for bundle in key.bundles}
        if len(hosts) > 1:
            names = " and ".join(sorted({bundle.path.name for bundle in key.bundles}))
            yield f"the key {key.fingerprint[:32]} ({key.path}) is in more than one bundle: {names}"


def _get_key_fingerprint(bundle: Bundle, path: str) -> str:
    """Return a key's fingerprint, or an empty string if it is invalid. For a sealed key, use its certificate."""
    try:
        if path in bundle.sealed:
            return certs.parse_certificate(bundle.content(f"{path.removesuffix('.key')}.crt") or b"").key_fingerprint
        return certs.fingerprint_private_key(bundle.content(path) or b"")
    except ValueError:
        return ""


class KeyAudit(NamedTuple):
    """The result of an audit.

    Attributes:
        bundles: The bundles by relative path.
        keys: The private keys by fingerprint.
        faults: A message for each shared key, and for each problem in a bundle that must not contain a secret.
        without_secrets: The bundles that are proven to contain no secret.
    """

    bundles: Mapping[str, Bundle]
    keys: Mapping[str, AuditedKey]
    faults: tuple[str, ...]
    without_secrets: tuple[str, ...] = ()


class _Key(TypedDict):
    fingerprint: str
    path: str
    bundles: list[str]


class AuditOutput(TypedDict):
    """The bundles that contain each private key. A key is identified by the SHA-256 of its public key.

    ``withoutSecrets`` lists the bundles that are proven to contain no secret.
    """

    format: Literal[1]
    good: bool
    bundles: list[str]
    keys: list[_Key]
    faults: list[str]
    withoutSecrets: list[str]


def audit_keys(directory: Path) -> KeyAudit:
    """Audit the private keys of all bundles in a directory tree.

    Raises:
        VerificationError: A bundle cannot be read, or there are no bundles.
    """
    bundles, faults = {}, []
    for parent, subdirectories, names in os.walk(directory):
        subdirectories.sort()
        for name in sorted(names):
            path = Path(parent) / name
            if name.endswith(layout.BUNDLE_SUFFIX) and not path.is_symlink():
                relative_path = path.relative_to(directory).as_posix()
                try:
                    bundles[relative_path] = read_bundle(path)
                except EnrollScriptError as error:
                    if error.has_private_key:
                        faults.append(f"{relative_path} contains an unexpected private key")
    if not bundles:
        raise VerificationError(
            f"{directory} contains no bundles", hint="specify a change directory or the output directory"
        )
    keys = index_private_keys(list(bundles.values()))
    without_secrets = []
    for name, bundle in bundles.items():
        if bundle.has_host_keys or bundle.is_base:
            # Finding no key file is no proof. A file that can be regenerated from the specification cannot hide a key.
            result = check_bundle.check_bundle_contents(bundle)
            if bundle.has_host_keys:
                faults += (f"{name} may contain a secret: {fault}" for fault in result.faults)
            if not result.faults and not result.unproven:
                without_secrets.append(name)
    return KeyAudit(bundles, keys, (*find_shared_keys(keys), *faults), tuple(without_secrets))


def audit_to_json(audit: KeyAudit) -> AuditOutput:
    """Return the output of ``bundlegen audit --json``."""
    return {
        "format": 1,
        "good": not audit.faults,
        "bundles": list(audit.bundles),
        "keys": [
            {"fingerprint": key.fingerprint, "path": key.path, "bundles": _list_bundles_with_key(audit, key)}
            for key in audit.keys.values()
        ],
        "faults": list(audit.faults),
        "withoutSecrets": list(audit.without_secrets),
    }


def format_audit(audit: KeyAudit) -> str:
    """Return the text output of ``bundlegen audit``: a table of keys and their bundles, then a summary."""
    has_host_keys = any(bundle.has_host_keys for bundle in audit.bundles.values())
    if has_host_keys and not audit.keys:
        return "\n".join([*map(sanitize_line, audit.faults), *_describe_proof(audit)])
    use_columns = len(audit.bundles) <= _MAX_BUNDLE_COLUMNS
    header = ("KEY", "PATH", *audit.bundles) if use_columns else ("KEY", "PATH", "BUNDLES")
    rows = []
    for key in audit.keys.values():
        names = _list_bundles_with_key(audit, key)
        cells = tuple("x" if name in names else "-" for name in audit.bundles) if use_columns else (" ".join(names),)
        rows.append((key.fingerprint, key.path, *cells))
    lines = [format_table(header, rows), ""]
    keys, bundles = pluralize(len(audit.keys), "private key"), pluralize(len(audit.bundles), "bundle")
    lines += [sanitize_line(fault) for fault in audit.faults] or [
        f"{keys} in {bundles}; no key is shared between hosts"
    ]
    return "\n".join([*lines, *_describe_proof(audit)] if has_host_keys else lines)


def _describe_proof(audit: KeyAudit) -> Iterator[str]:
    """Yield the lines that tell which bundles are proven to contain no secret, and which cannot be."""
    if audit.without_secrets:
        yield (
            f"No secrets in {len(audit.without_secrets)} of {pluralize(len(audit.bundles), 'bundle')}: apart from "
            "certificates, container images and binaries,\n"
            "every file was regenerated from the specification and matches."
        )
    for name, bundle in audit.bundles.items():
        version = bundle.conf["BUNDLEGEN_VERSION"]
        if bundle.has_host_keys and version != __version__:
            yield sanitize_line(f"{name} was searched for private keys, but only bundlegen {version} can regenerate it")


def _list_bundles_with_key(audit: KeyAudit, key: AuditedKey) -> list[str]:
    """Return the relative paths of the bundles that contain ``key``."""
    return [name for name, bundle in audit.bundles.items() if any(bundle is other for other in key.bundles)]
