"""The restore tests that were built, which no history records.

They are kept beside the test's unlock code, so that a receipt can be checked after its test has left the output
directory. Each test has a directory that is named after the payload digest of its bundle.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from bundlegen import layout
from bundlegen.errors import StoreError
from bundlegen.store.entries import ID_LENGTH, EarlierBuild
from bundlegen.store.private_files import StagedFiles, make_private_dir, read_private_file

_TESTS_DIR: Final = "tests"
_BUILD_FILE: Final = "build.json"


def locate_test_record(store: Path, payload_digest: str) -> Path:
    """Return the path of the change record of a test, which need not exist."""
    return store / _TESTS_DIR / payload_digest[:ID_LENGTH] / layout.RECORD_JSON


def save_test(store: Path, build: EarlierBuild, record: bytes) -> None:
    """Keep the checksums and the change record of a test in a locked directory, unless it has them already."""
    [bundle] = build.hosts.values()
    directory = locate_test_record(store, bundle.payload_digest).parent
    if not os.path.lexists(directory):
        make_private_dir(directory.parent)
        files = {layout.RECORD_JSON: record, _BUILD_FILE: f"{build.model_dump_json(by_alias=True)}\n".encode()}
        with StagedFiles(store) as staged:
            staged.add_directory(directory, files)
            staged.commit()


def load_test_builds(store: Path) -> list[EarlierBuild]:
    """Return the checksums of every test. A damaged entry is left out, so that its files are never deleted."""
    builds = []
    for path in sorted(store.glob(f"{_TESTS_DIR}/*/{_BUILD_FILE}")):
        with suppress(OSError, StoreError, ValidationError):
            builds.append(EarlierBuild.model_validate_json(read_private_file(path)))
    return builds
