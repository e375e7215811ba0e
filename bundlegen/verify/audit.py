"""The result of ``bundlegen audit``: the keys in each bundle, and whether the files may be attached to a ticket."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Literal

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.reader.attachments import Attachments, is_zip_archive, open_attachments
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.reader.change_files import is_change_directory
from bundlegen.reader.system_files import is_system_file
from bundlegen.system.files import open_regular_file
from bundlegen.system.text import format_table, pluralize, sanitize_line, truncate_list
from bundlegen.verify import check_payload, origin, secret_scan
from bundlegen.verify.check_bundle import KeyState
from bundlegen.verify.key_audit import AuditedKey, BundleKeys, find_shared_keys, index_private_keys, list_bundle_keys
from bundlegen.verify.origin import OriginCheck
from bundlegen.verify.result import CheckOptions, CheckResult
from bundlegen.verify.run import UNSIGNED_SCRIPT, check_attachments

_OPTIONS: Final = CheckOptions(regenerates="if-unknown")
_MAX_BUNDLE_COLUMNS: Final = 8
_MAX_OBSTACLES: Final = 10


@dataclass
class Audit:
    """The result of an audit. Files are named by their relative paths.

    Attributes:
        bundles: The fingerprints of the keys in each bundle.
        key_states: Whether the keys in each bundle are readable, sealed or absent.
        keys: The private keys by fingerprint.
        faults: A message for each shared key, and for each failed check.
        vouchers: What vouches for each bundle that was checked only in part.
        without_secrets: The bundles that are proven to contain no secret.
        obstacles: A message for each file that has a secret or could not be examined.
        expected_obstacles: Those of them that are readable secrets which a build has written.
        has_files: Whether there was any change or bundle to check.
    """

    bundles: dict[str, BundleKeys] = field(default_factory=dict)
    key_states: dict[str, KeyState] = field(default_factory=dict)
    keys: dict[str, AuditedKey] = field(default_factory=dict)
    faults: list[str] = field(default_factory=list)
    vouchers: dict[str, str] = field(default_factory=dict)
    without_secrets: list[str] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    expected_obstacles: set[str] = field(default_factory=set)
    has_files: bool = False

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


def audit_path(path: Path, origins: OriginCheck) -> Audit:
    """Audit a directory tree, a ZIP archive or a bundle.

    Raises:
        VerificationError: An archive cannot be read, or there is neither a bundle nor a change.
    """
    audit = Audit()
    with open_attachments(path) as attachments:
        if not attachments.path.is_dir() or is_change_directory(attachments.path):
            _add_check(audit, check_attachments(attachments, origins, _OPTIONS), "")
        else:
            _audit_tree(attachments, origins, audit)
    if not audit.has_files:
        raise VerificationError(
            f"{path} contains no bundles", hint="specify a change directory or the output directory"
        )
    audit.keys = index_private_keys(audit.bundles.values())
    audit.faults[:0] = find_shared_keys(audit.keys)
    return audit


def _audit_tree(attachments: Attachments, origins: OriginCheck, audit: Audit) -> None:
    """Check the changes and the bundles below a directory, and search all other files for secrets."""

    def report(error: OSError) -> None:
        audit.add_obstacle(f"{error.filename} cannot be read: {error.strerror}")

    def check(path: Path, directory: Path) -> None:
        known_as = attachments.source / path.relative_to(attachments.root)
        inner = attachments._replace(path=path, original=known_as, root=path, source=known_as)
        prefix = "".join(f"{part}/" for part in directory.relative_to(attachments.root).parts)
        _add_check(audit, check_attachments(inner, origins, _OPTIONS), prefix)

    for parent, subdirectories, names in os.walk(attachments.root, onerror=report):
        directory = Path(parent)
        subdirectories.sort()
        if is_change_directory(directory):
            check(directory, directory)
            subdirectories.clear()
            continue
        links = [name for name in subdirectories if (directory / name).is_symlink()]
        for file in (directory / name for name in sorted((*names, *links))):
            name = file.relative_to(attachments.root).as_posix()
            if _is_bundle(file):
                check(file, directory)
            elif is_zip_archive(file) and not attachments.is_archive:
                _audit_inner_archive(name, file, origins, audit)
            elif not _is_later_archive_part(file) and (problem := _find_secret(file, name)):
                audit.add_obstacle(f"{name} {problem}")


def _find_secret(path: Path, name: str) -> str:
    is_payload = path.name == layout.PAYLOAD_FILE and not any(check_payload.check_payload_file(path.parent, []))
    return "" if is_payload else secret_scan.find_secret(path, name)


def _is_bundle(path: Path) -> bool:
    """Return whether a file is named like a bundle, or is a renamed one."""
    if path.is_symlink() or is_system_file(path):
        return False
    with suppress(OSError, VerificationError), open_regular_file(path) as stream:
        return path.name.endswith(layout.BUNDLE_SUFFIX) or (stream.read(2) == b"#!" and bool(read_bundle(path)))
    return False


def _is_later_archive_part(path: Path) -> bool:
    """Return whether a file continues a split ZIP archive, which is audited from its first part."""
    stem, separator, rest = path.name.rpartition(f"{layout.TICKET_ARCHIVE_SUFFIX}.")
    number, dot, extension = rest.partition(".")
    if not (separator and re.fullmatch("[0-9]{3}", number) and int(number) > 1):
        return False
    earlier = [path.with_name(f"{stem}{separator}{index:03d}{dot}{extension}") for index in range(1, int(number))]
    return is_zip_archive(earlier[0]) and all(map(Path.is_file, earlier))


def _audit_inner_archive(name: str, path: Path, origins: OriginCheck, audit: Audit) -> None:
    """Add the obstacles in an archive. Its bundles are not listed, because they are usually next to it too."""
    try:
        inner = audit_path(path, origins)
    except VerificationError:
        audit.add_obstacle(f"{name} is a ZIP archive without an intact change, so it was not searched for secrets")
        return
    audit.has_files = True
    for problem in (*inner.obstacles, *inner.faults):
        audit.add_obstacle(f"{name}/{problem}", is_expected=problem in inner.expected_obstacles)


def _add_check(audit: Audit, result: CheckResult, prefix: str) -> None:
    """Add the check of a change or a bundle, whose files have ``prefix`` before their names."""
    path = result.attachments.path
    is_damaged_bundle = path.suffix == layout.BUNDLE_SUFFIX and path.is_file() and not result.is_script
    audit.has_files |= result.is_change or bool(result.bundles) or is_damaged_bundle
    # The audit looks for shared keys in all changes at once.
    # A script has no secret if its checks pass, although only a signature could vouch for it.
    failures = [item for item in result.failures if item.where != "private keys" and item.sentence != UNSIGNED_SCRIPT]
    for where, sentence, _ in failures:
        if result.obstacles.get(where) != sentence:
            is_whole = where == str(result.attachments.original)
            audit.faults.append(f"{where if is_whole else prefix + where}: {sentence}")
    obstacles, failed = dict(result.obstacles), {item.where for item in failures}
    for check in result.bundles:
        name = prefix + check.bundle.path.name
        audit.key_states[name] = check.key_state
        audit.bundles[name] = list_bundle_keys(check.bundle, name)
        if check.key_state == "readable":
            obstacles[check.bundle.path.name] = "contains readable private keys"
        if check.made_by and result.voucher:
            audit.vouchers[name] = result.voucher
        # Finding no key file is no proof. A bundle that has passed the check cannot hide a key.
        is_proven = check.bundle.path.name not in failed and (result.voucher or not check.made_by)
        if check.key_state == "absent" and is_proven and not check.faults:
            audit.without_secrets.append(name)
    for name, problem in obstacles.items():
        audit.add_obstacle(f"{prefix}{name} {problem}", is_expected=name not in failed)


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
