"""Extraction of a bundle into a new private directory, without executing any of it."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path
from typing import IO, Final

from bundlegen import layout
from bundlegen.errors import ConflictError
from bundlegen.reader.bundle_file import Bundle, read_bundle
from bundlegen.system.files import translate_write_errors

_DESTINATION_HINT: Final = "as DIR"
_CREATE_FLAGS: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC


def extract_bundle(path: Path, directory: Path) -> Bundle:
    """Extract the bundle at ``path`` into the new directory ``directory`` and return the parsed bundle.

    Files get mode 0600 and directories 0700, regardless of MANIFEST. The directory is created atomically.

    Raises:
        VerificationError: The bundle is unreadable or damaged.
        ConflictError: The directory already exists.
        OutputError: The files cannot be written.
    """
    if os.path.lexists(directory):
        raise ConflictError(f"{directory} already exists", hint="specify a directory that does not exist yet")
    with translate_write_errors(directory, _DESTINATION_HINT):
        staging = Path(tempfile.mkdtemp(prefix=".unfinished-extract-", dir=directory.absolute().parent))
    try:
        # The bundle cannot write outside the staging directory: it is new, and the reader validates every name.
        bundle = read_bundle(path, save=lambda name: _create_file(staging, directory, name))
        for name, content in sorted({**bundle.files, layout.MANIFEST: bundle.manifest_text}.items()):
            with (
                _create_file(staging, directory, name) as stream,
                translate_write_errors(directory / name, _DESTINATION_HINT),
            ):
                stream.write(content)
        with translate_write_errors(directory, _DESTINATION_HINT):
            staging.rename(directory)
    finally:
        shutil.rmtree(staging, ignore_errors=True)
    return bundle


def _create_file(staging: Path, directory: Path, name: str) -> IO[bytes]:
    """Create and open the private file ``name`` below ``staging``. Errors refer to its final path in ``directory``."""
    target = staging / name
    with translate_write_errors(directory / name, _DESTINATION_HINT):
        missing = [parent for parent in target.relative_to(staging).parents if not (staging / parent).exists()]
        for parent in reversed(missing):
            (staging / parent).mkdir(mode=layout.MODE_PRIVATE_DIR, exist_ok=True)  # Several threads extract.
        return os.fdopen(os.open(target, _CREATE_FLAGS, layout.MODE_SECRET), "wb")
