"""``bundlegen verify``: a bundle or a change folder against everything that is known of it. Executes nothing of it."""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.verify import check_bundle, check_directory, shared_images
from bundlegen.verify import signature as sign
from bundlegen.verify.change_files import ChangeFiles, VerifyFinding, load_change_files
from bundlegen.verify.reader import Bundle, UnsupportedFormatError, read_bundle
from bundlegen.verify.reconstruct import CA_KEY_PATH


def verify_path(path: Path, at: datetime, *, allowed: Path | None = None, signer: str = "") -> list[VerifyFinding]:
    """Everything that is wrong or worth knowing, at the moment ``at``. None of it fatal: it is what it should be.

    ``allowed`` and ``signer``: an allowed-signers file and the name in it that must have signed; a signature that is
    missing is then a failure. Raises UsageError, and ToolError if ssh-keygen is needed and missing.
    """
    sign.require_allowed_signers_file(allowed)
    try:
        return list((_folder if path.is_dir() else _bundle)(path, at, allowed, signer))
    except OSError as error:
        return [VerifyFinding(str(path), f"cannot be read: {error.strerror or error}")]


def _folder(folder: Path, at: datetime, allowed: Path | None, signer: str) -> Iterator[VerifyFinding]:
    try:
        files = load_change_files(folder)
    except VerificationError as error:
        yield VerifyFinding(str(folder), error.message)
        return
    yield from _signature(files, allowed, signer)
    yield from check_directory.check_change_directory(files, at)


def _bundle(path: Path, at: datetime, allowed: Path | None, signer: str) -> Iterator[VerifyFinding]:
    folder = path.absolute().parent
    try:
        if os.path.lexists(folder / layout.CHECKSUMS_FILE) or allowed is not None:
            files = load_change_files(folder)
            yield from _signature(files, allowed, signer)
            if path.name not in files.checksums:
                yield VerifyFinding(path.name, f"is not in the {layout.CHECKSUMS_FILE} beside it")
            elif not files.has_valid_checksum(path.name):
                yield VerifyFinding(path.name, f"was altered: it does not have the SHA-256 in {layout.CHECKSUMS_FILE}")
                return
        else:
            yield VerifyFinding(
                path.name, f"there is no {layout.CHECKSUMS_FILE} beside it: who made it is not known", fatal=False
            )
        bundle = read_bundle(path, look_into_images=True)
    except VerificationError as error:
        yield VerifyFinding(path.name, error.message, fatal=not isinstance(error, UnsupportedFormatError))
        return
    examined = check_bundle.check_bundle_contents(bundle)
    yield from check_directory.collect_bundle_findings(examined, at)
    yield from (VerifyFinding(path.name, sentence, fatal=False) for sentence in examined.unproven)
    if shared_images.select_bundles_with_shared_images([bundle]):
        yield from _images(folder / layout.SHARED_IMAGES_FILE, bundle)
    if CA_KEY_PATH in bundle.destinations:
        yield VerifyFinding(path.name, "holds the CA's private key", fatal=False)


def _images(beside: Path, bundle: Bundle) -> Iterator[VerifyFinding]:
    """Looked at where they are beside the bundle; they may well travel another way."""
    if os.path.lexists(beside):
        yield from shared_images.check_shared_images(beside, [bundle])
    else:
        sentence = f"its images travel in {beside.name}, which is not beside it here"
        yield VerifyFinding(bundle.path.name, sentence, fatal=False)


def _signature(files: ChangeFiles, allowed: Path | None, signer: str) -> Iterator[VerifyFinding]:
    signature = files.directory / layout.SIGNATURE_FILE
    if not os.path.lexists(signature):
        if allowed is not None:
            yield VerifyFinding(layout.SIGNATURE_FILE, f"is missing: {signer} has not signed this change")
        return
    try:
        files.read(layout.SIGNATURE_FILE)
    except VerificationError as error:
        yield VerifyFinding(layout.SIGNATURE_FILE, error.message.removeprefix(f"{layout.SIGNATURE_FILE} "))
        return
    if wrong := sign.check_signature(files.content, signature, allowed, signer):
        yield VerifyFinding(layout.SIGNATURE_FILE, wrong)
    elif allowed is None:
        yield VerifyFinding(
            layout.SIGNATURE_FILE,
            "is a good signature, but whose was not asked: give --allowed-signers and --signer",
            fatal=False,
        )
