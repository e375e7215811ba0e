"""Lookup and validation of the files that a specification refers to: CAs, signers, binaries and images."""

from __future__ import annotations

import errno
import glob
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from bundlegen.addresses import InvalidValueError, escape_for_message, quote_for_message
from bundlegen.layout import is_safe_path
from bundlegen.spec import signers
from bundlegen.spec.finding import FieldPath, SpecFinding
from bundlegen.spec.model import Cluster
from bundlegen.spec.sections import CaFiles
from bundlegen.spec.spec_file import explain_read_error
from bundlegen.spec.validate import ValidationResult
from bundlegen.system import clock
from bundlegen.system.file_types import detect_compression, diagnose_non_text
from bundlegen.system.files import MAX_KEY_FILE_BYTES, FileTooLargeError, open_regular_file, read_small_file
from bundlegen.system.invocation import SPEC, Command

_MAX_IMAGES: Final = 100
_PEM_HEADER: Final = re.compile(rb"-----BEGIN (?:[A-Z]+ )?(PRIVATE KEY|CERTIFICATE)-----")
_NOT_FOUND_HINT: Final = "check the path, which is relative to the specification"
_NOT_FOUND_ERRNOS: Final = (errno.ENOENT, errno.ENOTDIR)


def resolve_ca_files(result: ValidationResult, directory: Path) -> tuple[Cluster, tuple[SpecFinding, ...]]:
    """Check the files of external CAs and make their paths absolute.

    Args:
        result: The validated specification.
        directory: The directory that contains the specification.

    Returns:
        The updated cluster and the problems with the files.
    """
    cluster = result.cluster
    ca = cluster.pki.ca
    if ca is None or not cluster.pki.all_ca_files:
        return cluster, ()
    problems: list[SpecFinding] = []

    def resolve(path: FieldPath, files: CaFiles) -> dict[str, str]:
        """Return the absolute paths of one CA's files, and add their problems to ``problems``."""
        paths = {part: directory / name for part, name in files.model_dump(exclude_none=True).items()}
        findings = []
        for part, file in paths.items():
            if diagnosis := _diagnose_file(file):
                findings.append(SpecFinding((*path, part), *diagnosis))
        if not findings and files.key is None and _is_pem_without_key(paths["certificate"]):
            findings = [SpecFinding((*path, "key"), "is missing", "add key: ca.key")]
        elif not findings and files.key is not None and _are_swapped(**paths):
            hint = f"use certificate: {files.key} and key: {files.certificate}"
            findings = [SpecFinding(path, "the certificate and key files are swapped", hint)]
        problems.extend(findings)
        return {part: str(file) for part, file in paths.items()}

    if cluster.pki.ca_files is not None:
        ca = ca.model_copy(update=resolve(("pki", "ca"), cluster.pki.ca_files))
    if ca.previous is not None:
        previous_paths = resolve(("pki", "ca", "previous"), ca.previous)
        ca = ca.model_copy(update={"previous": ca.previous.model_copy(update=previous_paths)})
    pki = cluster.pki.model_copy(update={"ca": ca})
    return cluster.model_copy(update={"pki": pki}), tuple(problems)


def _is_pem_without_key(path: Path) -> bool:
    """Return whether a file contains PEM certificates but no private key."""
    return set(_list_pem_labels(path)) == {b"CERTIFICATE"}


def _are_swapped(certificate: Path, key: Path) -> bool:
    """Return whether the certificate file contains a private key and the key file contains a certificate."""
    return [_list_pem_labels(file)[:1] for file in (certificate, key)] == [[b"PRIVATE KEY"], [b"CERTIFICATE"]]


def _list_pem_labels(path: Path) -> list[bytes]:
    """Return the kinds of the PEM blocks in a file. Its size and its archive format are checked when it is loaded."""
    try:
        content = read_small_file(path, MAX_KEY_FILE_BYTES)
    except OSError:
        return []
    return [] if detect_compression(content) else _PEM_HEADER.findall(content)


def resolve_allowed_signers(cluster: Cluster, directory: Path) -> tuple[Cluster, tuple[SpecFinding, ...]]:
    """Replace ``trust.allowedSigners`` with the lines of that file, and check that the signer can sign.

    Returns:
        The updated cluster and the problems with the allowed signers.
    """
    trust = cluster.trust
    if trust is None:
        return cluster, ()
    field: FieldPath = ("trust", "signers")
    if trust.allowed_signers is not None:
        field = ("trust", "allowedSigners")
        try:
            lines = read_allowed_signers(directory / trust.allowed_signers, trust.signer)
        except InvalidValueError as error:
            return cluster, (SpecFinding(field, error.message, error.hint),)
        trust = trust.model_copy(update={"allowed_signers": None, "signers": lines})
        cluster = cluster.model_copy(update={"trust": trust})
    reason = signers.explain_unusable_signer(trust.signers, trust.signer, clock.now())
    message = f"the allowed signers entry for {trust.signer} cannot verify any signature: {reason}"
    depends_on: tuple[FieldPath, ...] = (("trust", "signers"), ("trust", "signer"))
    finding = SpecFinding(
        field,
        message,
        "correct the entry, or add another one for this signer",
        depends_on,
        blocks_only_new_clusters=True,
    )
    return cluster, (finding,) if reason else ()


def read_allowed_signers(file: Path, signer: str) -> tuple[str, ...]:
    """Return the entries of an allowed signers file.

    Raises:
        InvalidValueError: The file is unreadable or invalid, or has no entry for ``signer``.
    """
    hint = f"{_NOT_FOUND_HINT}; to create it, write a line with {signer}, a space, and the signer's public SSH key"
    if diagnosis := _diagnose_file(file, hint):
        raise InvalidValueError(*diagnosis)
    escaped_path = escape_for_message(str(file), 200)
    lines = signers.parse_allowed_signers(read_allowed_signers_content(file), signer)
    if not signers.has_signer(lines, signer):
        raise InvalidValueError(
            f"{escaped_path} has no entry for {signer}", "add an entry or correct the signer's name"
        )
    if len(lines) > signers.MAX_ENTRIES:
        raise InvalidValueError(
            f"{escaped_path} has more than {signers.MAX_ENTRIES} entries for {signer}", "remove the unused keys"
        )
    return lines


def read_allowed_signers_content(file: Path) -> bytes:
    """Return the content of an allowed signers file. Every command reads such files with this function.

    Raises:
        InvalidValueError: The file is too large or is not plain text.
        OSError: The file cannot be read.
    """
    escaped_path = escape_for_message(str(file), 200)
    try:
        content = read_small_file(file, signers.MAX_FILE_BYTES)
    except FileTooLargeError as error:
        raise InvalidValueError(
            f"{escaped_path} is larger than {signers.MAX_FILE_BYTES >> 20} MiB",
            "check that this is an allowed signers file",
        ) from error
    if diagnosis := diagnose_non_text(content):
        raise InvalidValueError(f"{escaped_path} {diagnosis[0]}", diagnosis[1])
    return content


def _diagnose_file(file: Path, not_found_hint: str = _NOT_FOUND_HINT) -> tuple[str, str] | None:
    """Return a message and hint if ``file`` is not a readable, nonempty regular file. Otherwise return None."""
    escaped_path = escape_for_message(str(file), 200)
    try:
        with open_regular_file(file) as stream:
            is_empty = os.fstat(stream.fileno()).st_size == 0
    except (OSError, ValueError) as error:
        message, hint = explain_read_error(error)
        if getattr(error, "errno", None) in _NOT_FOUND_ERRNOS:
            hint = not_found_hint
        return f"{escaped_path} {message}", hint
    return (f"{escaped_path} is empty", "replace it with a valid file") if is_empty else None


def resolve_binaries(
    result: ValidationResult, cluster: Cluster, directory: Path
) -> tuple[Cluster, tuple[SpecFinding, ...]]:
    """Check that the needed files of the ``binaries`` section exist, and make their paths absolute.

    Returns:
        The updated cluster and the problems with the files.
    """
    binaries = cluster.binaries
    if binaries is None:
        return cluster, ()
    binaries = binaries.with_downloaded_paths(cluster.kubernetes_version)
    paths = {field: directory / name for field, name in binaries.select_paths(cluster.binary_names).items()}
    not_found_hint = f"{_NOT_FOUND_HINT}; to download the file, run the script from: {Command('downloads', SPEC)}"
    problems = [
        SpecFinding(("binaries", field), *diagnosis)
        for field, file in paths.items()
        if result.is_valid(("binaries", field)) and (diagnosis := _diagnose_file(file, not_found_hint))
    ]
    if binaries.executables:
        problems.append(SpecFinding(("binaries", "executables"), "unknown field", "remove it"))
    binaries = binaries.model_copy(update={field: str(file) for field, file in paths.items()})
    return cluster.model_copy(update={"binaries": binaries}), tuple(problems)


def resolve_image_archives(
    result: ValidationResult, directory: Path
) -> tuple[tuple[Path, ...], tuple[SpecFinding, ...]]:
    """Expand the ``images`` patterns relative to ``directory``.

    Returns:
        The matching archives, sorted by name and without duplicates, and the problems with them.
    """
    archives: dict[str, Path] = {}
    problems: list[SpecFinding] = []
    for index, pattern in enumerate(result.cluster.images):
        path = ("images", index)
        if not result.is_valid(path):
            continue
        matches = list(_expand_pattern(pattern, directory))
        if not matches:
            hint = "save the image there, or correct the path, which is relative to the specification"
            problems.append(SpecFinding(path, f"no file matches {quote_for_message(pattern)}", hint))
        for file in matches:
            if diagnosis := _diagnose_image(file):
                problems.append(SpecFinding(path, *diagnosis))
            elif (other := archives.setdefault(file.name, file)) != file:
                message = f"two files are named {file.name}: {other} and {file}"
                problems.append(SpecFinding(path, message, "rename one of the two files"))
    if len(archives) > _MAX_IMAGES:
        message = f"{len(archives)} files match; the limit is {_MAX_IMAGES}"
        problems.append(SpecFinding(("images",), message, "use more specific patterns"))
    return tuple(archives[name] for name in sorted(archives)), tuple(problems)


def _diagnose_image(file: Path) -> tuple[str, str] | None:
    """Return a message and hint if ``file`` cannot be bundled as an image archive or OCI layout, otherwise None."""
    # Use os.path because Path raises an exception if the directory is not searchable.
    if os.path.isdir(file):  # noqa: PTH112
        if not os.path.isfile(file / "oci-layout"):  # noqa: PTH113
            hint = "specify an archive, or a directory that contains oci-layout and index.json"
            return f"{escape_for_message(str(file), 200)} is a directory but not an OCI layout", hint
    elif diagnosis := _diagnose_file(file):
        return diagnosis
    if not is_safe_path(file.name):
        return (
            f"{quote_for_message(file.name)} contains characters that are not allowed in a bundle",
            "rename it using only letters, digits and . _ + @ -",
        )
    return None


def _expand_pattern(pattern: str, directory: Path) -> Iterator[Path]:
    """Yield the files that match a glob pattern. If a file has exactly that name, yield only that file."""
    if os.path.lexists(directory / pattern):
        yield directory / pattern
        return
    for name in sorted(glob.glob(pattern, root_dir=directory)):  # noqa: PTH207 - Path.glob takes no absolute pattern
        yield directory / name
