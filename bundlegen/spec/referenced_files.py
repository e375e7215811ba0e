"""The files that a specification names: a CA of one's own, who may sign, and images. Reads them; writes nothing."""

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
from bundlegen.spec.validate import ValidationResult
from bundlegen.system import clock
from bundlegen.system.file_types import diagnose_non_text
from bundlegen.system.files import open_regular_file

_MAX_IMAGES: Final = 100
_PEM: Final = re.compile(rb"-----BEGIN (?:[A-Z]+ )?(PRIVATE KEY|CERTIFICATE)-----")
_PEM_WITHIN: Final = 65536
_IS_MISSING: Final = "does not exist"


def resolve_ca_files(checked: ValidationResult, folder: Path) -> tuple[Cluster, tuple[SpecFinding, ...]]:
    """The cluster with absolute paths of its own CA's files, and what is wrong with those files."""
    cluster = checked.cluster
    ca = cluster.pki.ca
    if ca is None or not cluster.pki.all_ca_files:
        return cluster, ()
    problems: list[SpecFinding] = []

    def resolved(path: FieldPath, files: CaFiles) -> dict[str, str]:
        found = {part: folder / name for part, name in files.model_dump().items()}
        unusable = [SpecFinding((*path, part), *wrong) for part, file in found.items() if (wrong := _unusable(file))]
        if not unusable and _are_swapped(**found):
            hint = f"write certificate: {files.key} and key: {files.certificate}"
            unusable = [SpecFinding(path, "certificate names a private key, and key a certificate", hint)]
        problems.extend(unusable)
        return {part: str(file) for part, file in found.items()}

    if cluster.pki.ca_files is not None:
        ca = ca.model_copy(update=resolved(("pki", "ca"), cluster.pki.ca_files))
    if ca.previous is not None:
        before = resolved(("pki", "ca", "previous"), ca.previous)
        ca = ca.model_copy(update={"previous": ca.previous.model_copy(update=before)})
    pki = cluster.pki.model_copy(update={"ca": ca})
    return cluster.model_copy(update={"pki": pki}), tuple(problems)


def _are_swapped(certificate: Path, key: Path) -> bool:
    """Whether each of the two files holds what the other should."""
    found = [_PEM.search(file.read_bytes()[:_PEM_WITHIN]) for file in (certificate, key)]
    return [each and each[1] for each in found] == [b"PRIVATE KEY", b"CERTIFICATE"]


def resolve_allowed_signers(cluster: Cluster, folder: Path) -> tuple[Cluster, tuple[SpecFinding, ...]]:
    """The cluster with the lines of its list of allowed signers, and what is wrong with that list."""
    trust = cluster.trust
    if trust is None:
        return cluster, ()
    field: FieldPath = ("trust", "signers")
    if trust.allowed_signers is not None:
        field = ("trust", "allowedSigners")
        try:
            lines = read_allowed_signers(folder / trust.allowed_signers, trust.signer)
        except InvalidValueError as error:
            return cluster, (SpecFinding(field, error.message, error.hint),)
        trust = trust.model_copy(update={"allowed_signers": None, "signers": lines})
        cluster = cluster.model_copy(update={"trust": trust})
    reason = signers.explain_unusable_signer(trust.signers, trust.signer, clock.now())
    message = f"no signature of {trust.signer} can be good by its line: {reason}"
    involves: tuple[FieldPath, ...] = (("trust", "signers"), ("trust", "signer"))
    found = SpecFinding(
        field, message, "correct that line, or add another one of that name", involves, blocks_only_new_clusters=True
    )
    return cluster, (found,) if reason else ()


def read_allowed_signers(file: Path, signer: str) -> tuple[str, ...]:
    """The lines of a list of allowed signers. Raises RejectedError for one that cannot be read, or lacks ``signer``."""
    if wrong := _unusable(file):
        raise InvalidValueError(*wrong)
    shown = escape_for_message(str(file), 200)
    with file.open("rb") as stream:
        content = stream.read(signers.MAX_BYTES + 1)
    if len(content) > signers.MAX_BYTES:
        raise InvalidValueError(
            f"{shown} is larger than {signers.MAX_BYTES >> 10} KiB", "name a list of allowed signers"
        )
    if other := diagnose_non_text(content):
        raise InvalidValueError(f"{shown} {other[0]}", other[1])
    lines = signers.parse_allowed_signers(content.decode("utf-8-sig", "replace"))
    if not signers.has_signer(lines, signer):
        raise InvalidValueError(f"no line of {shown} is about {signer}", "add its line, or correct the name")
    return lines


def _unusable(file: Path) -> tuple[str, str] | None:
    """What keeps ``file`` from being used, and what to do; None if it is a readable file with something in it."""
    shown = escape_for_message(str(file), 200)
    try:
        with open_regular_file(file) as stream:
            is_empty = os.fstat(stream.fileno()).st_size == 0
    except (OSError, ValueError) as error:
        message, hint = explain_read_error(error)
        return f"{shown} {message}", "paths are relative to the specification" if message == _IS_MISSING else hint
    return (f"{shown} is empty", "replace it") if is_empty else None


def resolve_image_archives(checked: ValidationResult, folder: Path) -> tuple[tuple[Path, ...], tuple[SpecFinding, ...]]:
    """The archives that ``images`` names, each once, sorted by name, and what is wrong with them."""
    found: dict[str, Path] = {}
    problems: list[SpecFinding] = []
    for index, pattern in enumerate(checked.cluster.images):
        where = ("images", index)
        if not checked.is_valid(where):
            continue
        matches = list(_matches(pattern, folder))
        if not matches:
            hint = "paths are relative to the specification: save the image there, or correct the name"
            problems.append(SpecFinding(where, f"nothing matches {quote_for_message(pattern)}", hint))
        for file in matches:
            if wrong := _no_image(file):
                problems.append(SpecFinding(where, *wrong))
            elif (other := found.setdefault(file.name, file)) != file:
                message = f"two files are named {file.name}: {other} and {file}"
                problems.append(SpecFinding(where, message, "rename one"))
    if len(found) > _MAX_IMAGES:
        message = f"{len(found)} files match, at most {_MAX_IMAGES} are possible"
        problems.append(SpecFinding(("images",), message, "narrow the patterns"))
    return tuple(found[name] for name in sorted(found)), tuple(problems)


def _no_image(file: Path) -> tuple[str, str] | None:
    """What keeps ``file`` from being carried as an image, and what to do; None if it may be one."""
    # os.path, as Path raises where a folder may not be searched
    if os.path.isdir(file):  # noqa: PTH112
        if not os.path.isfile(file / "oci-layout"):  # noqa: PTH113
            hint = "name an archive, or the folder that holds oci-layout and index.json"
            return f"{escape_for_message(str(file), 200)} is a folder and no OCI layout", hint
    elif wrong := _unusable(file):
        return wrong
    if not is_safe_path(file.name):
        return (
            f"{quote_for_message(file.name)} holds characters no bundle carries",
            "rename it: letters, digits and . _ + @ -",
        )
    return None


def _matches(pattern: str, folder: Path) -> Iterator[Path]:
    """The files that ``pattern`` means: a name that exists is taken as it is, whatever characters it holds."""
    if os.path.lexists(folder / pattern):
        yield folder / pattern
        return
    for name in sorted(glob.glob(pattern, root_dir=folder)):  # noqa: PTH207 - Path.glob takes no absolute pattern
        yield folder / name


def explain_read_error(error: OSError | ValueError) -> tuple[str, str]:
    match getattr(error, "errno", None):
        case errno.ENOENT | errno.ENOTDIR:
            return _IS_MISSING, "bundlegen init NAME=ADDRESS... writes one to start from"
        case errno.EACCES | errno.EPERM:
            return "may not be read", "check its permissions and those of its folder"
        case errno.EISDIR:
            return "is not a file", "name a file"
        case _:
            return f"cannot be read: {getattr(error, 'strerror', None) or error}", "check the path"
