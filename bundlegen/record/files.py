"""Records and receipts from disk, and the text file for node-exporter to disk."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from bundlegen import layout
from bundlegen.errors import OutputError, UsageError, VerificationError
from bundlegen.record.schema import ChangeRecord
from bundlegen.system.files import open_regular_file

MAX_RECORD_BYTES: Final = 512 << 20
"""Above that of a cluster with as many hosts as are possible: each member is listed with the names of all."""
_READABLE: Final = 0o644


def load_change_record(path: Path) -> ChangeRecord:
    """The record at ``path``: ``change.json``, or the folder it is in. Raises UsageError and VerificationError."""
    file = path / layout.RECORD_JSON if path.is_dir() else path
    try:
        with open_regular_file(file) as stream:
            content = stream.read(min(os.fstat(stream.fileno()).st_size, MAX_RECORD_BYTES) + 1)
    except OSError as error:
        raise UsageError(f"cannot read {file}: {error.strerror}", hint="name a change folder, or its record") from error
    try:
        if len(content) <= MAX_RECORD_BYTES:
            return ChangeRecord.model_validate_json(content)
    except ValidationError as error:
        first = error.errors()[0]
        where = ".".join(map(str, first["loc"]))
        raise VerificationError(f"{file} is not the record of a change: {where}: {first['msg']}") from error
    raise VerificationError(f"{file} is too large for the record of a change")


def read_receipt_files(paths: Iterable[Path], largest: int) -> Iterator[tuple[str, bytes]]:
    """The receipts at ``paths`` as (name, content): files, and folders with what is below them. Raises UsageError.

    Of one that is larger than ``largest`` there is one byte more than that.

    Of a folder every ``.json`` counts, but for hidden ones, which some systems put beside each file.
    """
    for path in paths:
        files = list(_below(path)) if path.is_dir() else [path]
        if not files:
            raise UsageError(f"no receipt in {path}, nor below it", hint="receipts end in .json")
        for file in files:
            yield str(file), _content(file, largest)


def _below(folder: Path) -> Iterator[Path]:
    """The receipts in the folder and all folders below it, in order; links to folders are not followed."""

    def refuse(error: OSError) -> None:
        raise _unreadable(Path(error.filename), error) from error

    for place, folders, files in os.walk(folder, onerror=refuse):
        folders.sort()
        yield from (Path(place) / name for name in sorted(files) if name.endswith(".json") and name[0] != ".")


def _content(file: Path, largest: int) -> bytes:
    try:
        with open_regular_file(file) as stream:
            return stream.read(largest + 1)
    except OSError as error:
        raise _unreadable(file, error) from error


def _unreadable(file: Path, error: OSError) -> UsageError:
    return UsageError(f"cannot read {file}: {error.strerror}", hint="name receipts, or their folder")


def write_metrics(path: Path, text: str) -> None:
    """Put ``text`` at ``path`` in one step, readable by node-exporter. Raises OutputError."""
    name = ""
    try:
        handle, name = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
        with os.fdopen(handle, "w", encoding="utf-8") as stream:
            stream.write(text)
            os.fchmod(stream.fileno(), _READABLE)
        Path(name).replace(path)
    except OSError as error:
        if name:
            with suppress(OSError):
                Path(name).unlink()
        raise OutputError(
            f"cannot write {path}: {error.strerror}", hint="choose another file with --metrics"
        ) from error
