"""The result of ``bundlegen audit``: the keys in each bundle, and whether the files may be attached to a ticket."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Literal, TypeAlias

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.reader.attachments import Attachments, is_zip_archive, open_attachments
from bundlegen.reader.bundle_file import Bundle, EnrollScriptError, read_bundle
from bundlegen.reader.system_files import explain_system_file
from bundlegen.system.files import open_regular_file
from bundlegen.system.text import format_table, pluralize, sanitize_line, truncate_list
from bundlegen.verify import check_bundle, origin, secret_scan
from bundlegen.verify.key_audit import AuditedKey, BundleKeys, find_shared_keys, index_private_keys, list_bundle_keys

KeyState: TypeAlias = Literal["readable", "sealed", "absent"]
_MAX_BUNDLE_COLUMNS: Final = 8
_MAX_OBSTACLES: Final = 10


@dataclass
class Audit:
    """The result of an audit. Files are named by their relative paths.

    Attributes:
        bundles: The fingerprints of the keys in each bundle.
        key_states: Whether the keys in each bundle are readable, sealed or absent.
        keys: The private keys by fingerprint.
        faults: A message for each shared key, and for each bundle that fails its check.
        vouchers: What vouches for each bundle that was checked only in part.
        without_secrets: The bundles that are proven to contain no secret.
        obstacles: A message for each file that has a secret or could not be examined.
        expected_obstacles: Those of them that are readable secrets which a build has written.
        has_damaged_bundle: Whether a bundle could not be read.
    """

    bundles: dict[str, BundleKeys] = field(default_factory=dict)
    key_states: dict[str, KeyState] = field(default_factory=dict)
    keys: dict[str, AuditedKey] = field(default_factory=dict)
    faults: list[str] = field(default_factory=list)
    vouchers: dict[str, str] = field(default_factory=dict)
    without_secrets: list[str] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    expected_obstacles: set[str] = field(default_factory=set)
    has_damaged_bundle: bool = False

    @property
    def failures(self) -> list[str]:
        """The faults, and the obstacles that are a stray secret or a file that could not be searched."""
        return [*self.faults, *(item for item in self.obstacles if item not in self.expected_obstacles)]

    def add_obstacle(self, message: str, *, is_expected: bool = False) -> None:
        """Record why a file must not be attached."""
        self.obstacles.append(message)
        if is_expected:
            self.expected_obstacles.add(message)

    @property
    def is_attachable(self) -> bool:
        """Whether all files may be attached to a ticket."""
        return not (self.faults or self.obstacles)


class _Key(TypedDict):
    fingerprint: str
    path: str
    bundles: list[str]


class AuditOutput(TypedDict):
    """The bundles that contain each private key. A key is identified by the SHA-256 of its public key.

    ``withoutSecrets`` lists the bundles that are proven to contain no secret. ``vouchedBy`` has the bundles that were
    checked only in part. The files are ``attachable`` to a ticket if there are neither ``faults`` nor ``obstacles``.
    They are ``good`` if the only obstacles are readable secrets that a build has written.
    """

    format: Literal[1]
    good: bool
    bundles: list[str]
    keyStates: dict[str, KeyState]
    keys: list[_Key]
    faults: list[str]
    withoutSecrets: list[str]
    vouchedBy: dict[str, str]
    attachable: bool
    obstacles: list[str]


def audit_path(path: Path, origins: origin.OriginCheck, *, is_nested: bool = False) -> Audit:
    """Audit a directory tree, a ZIP archive or a bundle. ``is_nested`` is set for an archive within a directory.

    Raises:
        VerificationError: An archive cannot be read, or there is neither a bundle nor a change record.
    """
    with open_attachments(path) as attachments:
        audit = audit_attachments(attachments, origins, is_nested=is_nested)
        if not (audit.bundles or audit.has_damaged_bundle or (attachments.path / layout.RECORD_JSON).is_file()):
            raise VerificationError(
                f"{path} contains no bundles", hint="specify a change directory or the output directory"
            )
    audit.keys = index_private_keys(audit.bundles.values())
    audit.faults[:0] = find_shared_keys(audit.keys)
    return audit


def audit_attachments(
    attachments: Attachments, origins: origin.OriginCheck, *, is_nested: bool = False, is_verified: bool = False
) -> Audit:
    """Search every file for secrets. With ``is_verified``, the bundles of the change itself are not checked again."""
    audit = Audit()
    for name, file in _list_files(attachments.path, attachments.root, audit):
        if _is_bundle(file):
            _audit_bundle(name, file, None if is_verified and file.parent == attachments.path else origins, audit)
        elif is_zip_archive(file) and not is_nested:
            _audit_inner_archive(name, file, origins, audit)
        elif not _is_later_archive_part(file) and (problem := secret_scan.find_secret(file)):
            message = "; ".join(filter(None, (f"{name} {problem}", explain_system_file(name))))
            audit.add_obstacle(message, is_expected=secret_scan.is_secret_of_change(file, problem))
    return audit


def _list_files(path: Path, root: Path, audit: Audit) -> Iterator[tuple[str, Path]]:
    """Yield the name and the path of everything but directories. An unreadable directory becomes an obstacle."""
    if not path.is_dir():
        yield path.name, path
        return

    def report(error: OSError) -> None:
        audit.obstacles.append(f"{error.filename} cannot be read: {error.strerror}")

    for parent, subdirectories, names in os.walk(root, onerror=report):
        subdirectories.sort()
        links = [name for name in subdirectories if Path(parent, name).is_symlink()]
        for file in (Path(parent, name) for name in sorted((*names, *links))):
            yield file.relative_to(path if file.is_relative_to(path) else root).as_posix(), file


def _is_bundle(path: Path) -> bool:
    """Return whether a file is named like a bundle, or is a renamed one that is not a copy of a bundle next to it."""
    if path.is_symlink():
        return False
    if path.name.endswith(layout.BUNDLE_SUFFIX):
        return True
    if path.with_name(path.name.rpartition(layout.BUNDLE_SUFFIX)[0] + layout.BUNDLE_SUFFIX).is_file():
        return False
    with suppress(OSError, VerificationError), open_regular_file(path) as stream:
        return stream.read(2) == b"#!" and bool(read_bundle(path))
    return False


def _is_later_archive_part(path: Path) -> bool:
    """Return whether a file continues a split ZIP archive, which is audited from its first part."""
    stem, separator, rest = path.name.rpartition(f"{layout.TICKET_ARCHIVE_SUFFIX}.")
    number, dot, extension = rest.partition(".")
    first = path.with_name(f"{stem}{separator}001{dot}{extension}")
    return bool(separator) and number.isdecimal() and first != path and is_zip_archive(first)


def _audit_inner_archive(name: str, path: Path, origins: origin.OriginCheck, audit: Audit) -> None:
    """Add the obstacles in an archive. Its bundles are not listed, because they are usually next to it too."""
    try:
        inner = audit_path(path, origins, is_nested=True)
    except VerificationError:
        audit.add_obstacle(f"{name} is a ZIP archive without an intact change, so it was not searched for secrets")
        return
    for problem in (*inner.obstacles, *inner.faults):
        audit.add_obstacle(f"{name}/{problem}", is_expected=problem in inner.expected_obstacles)


def _audit_bundle(name: str, path: Path, origins: origin.OriginCheck | None, audit: Audit) -> None:
    """Add a bundle to the audit. ``origins`` is None if the caller has checked it, and its images need not be read."""
    try:
        bundle = read_bundle(path, known_sha256="" if origins else "unused")
    except EnrollScriptError as error:
        if error.has_private_key:
            audit.faults.append(f"{name} contains an unexpected private key")
        return
    except VerificationError as error:
        reason = error.lines()[0].replace(str(path), "it")
        audit.add_obstacle(f"{name} could not be searched for secrets: {reason}")
        audit.has_damaged_bundle = True
        return
    state = audit.key_states[name] = _classify_keys(bundle)
    if state == "readable":
        audit.add_obstacle(f"{name} contains readable private keys", is_expected=True)
    if origins is None:
        return
    # Finding no key file is no proof. A file that can be regenerated from the specification cannot hide a key.
    result = origin.judge_bundle(check_bundle.check_bundle_contents(bundle), origins)
    audit.faults += (f"{name} may contain a secret: {fault}" for fault in result.faults)
    if result.voucher and not result.faults:
        audit.vouchers[name] = result.voucher
    if state == "absent" and not result.faults:
        audit.without_secrets.append(name)
    audit.bundles[name] = list_bundle_keys(bundle, name)


def _classify_keys(bundle: Bundle) -> KeyState:
    keys = {path for path in bundle.destinations if path.startswith("/") and path.endswith(".key")}
    if keys - bundle.sealed or any(b"PRIVATE KEY-----" in content for content in bundle.files.values()):
        return "readable"
    return "sealed" if bundle.sealed else "absent"


def audit_to_json(audit: Audit) -> AuditOutput:
    """Return the output of ``bundlegen audit --json``."""
    return {
        "format": 1,
        "good": not audit.failures,
        "bundles": list(audit.bundles),
        "keyStates": audit.key_states,
        "keys": [
            {"fingerprint": key.fingerprint, "path": key.path, "bundles": [bundle.name for bundle in key.bundles]}
            for key in audit.keys.values()
        ],
        "faults": audit.faults,
        "withoutSecrets": audit.without_secrets,
        "vouchedBy": audit.vouchers,
        "attachable": audit.is_attachable,
        "obstacles": audit.obstacles,
    }


def format_audit(audit: Audit) -> str:
    """Return the text output of ``bundlegen audit``: the keys, the bundles, the faults and the verdict."""
    tables = [_format_keys(audit)] if audit.keys else []
    if audit.bundles:
        tables.append(format_table(("BUNDLE", "PRIVATE KEYS"), list(audit.key_states.items())))
    return "\n\n".join((*tables, "\n".join(map(sanitize_line, _summarize(audit)))))


def _format_keys(audit: Audit) -> str:
    use_columns = len(audit.bundles) <= _MAX_BUNDLE_COLUMNS
    header = ("PUBLIC KEY (SHA-256)", "PATH", *(audit.bundles if use_columns else ("BUNDLES",)))
    caption = "Each private key is identified by the checksum of its public key, which is not secret."
    if use_columns:
        caption += " An x marks the bundle that has it."
    rows = []
    for key in audit.keys.values():
        names = [bundle.name for bundle in key.bundles]
        cells = tuple("x" if name in names else "-" for name in audit.bundles) if use_columns else (" ".join(names),)
        rows.append((key.fingerprint, key.path, *cells))
    return f"{caption}\n\n{format_table(header, rows)}"


def _summarize(audit: Audit) -> Iterator[str]:
    bundles = pluralize(len(audit.bundles), "bundle")
    yield from audit.faults
    yield from (f"{name} {origin.describe_voucher(voucher)}" for name, voucher in audit.vouchers.items())
    if audit.keys and not audit.faults:
        yield f"{pluralize(len(audit.keys), 'private key')} in {bundles}; no key is shared between hosts"
    if audit.without_secrets:
        yield f"No secrets in {len(audit.without_secrets)} of {bundles}."
    yield from truncate_list(audit.obstacles, _MAX_OBSTACLES)
    yield (
        "These files may be attached to a ticket." if audit.is_attachable else "Do NOT attach these files to a ticket."
    )
