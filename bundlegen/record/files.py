"""Reading of change records."""

from __future__ import annotations

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pydantic import ValidationError

from bundlegen import layout
from bundlegen.errors import UsageError, VerificationError
from bundlegen.store.formats import is_newer_version
from bundlegen.system.files import open_regular_file
from bundlegen.system.invocation import DEFAULT_OUTPUT, SPEC, Command

if TYPE_CHECKING:
    from bundlegen.record.schema import ChangeRecord

MAX_RECORD_BYTES: Final = 512 << 20
"""Enough for the largest allowed cluster. The size grows quadratically, as each member lists all the others."""


def load_change_record(path: Path) -> ChangeRecord:
    """Load a change record from ``change.json`` or from the change directory that contains it.

    Raises:
        UsageError: The file cannot be read.
        VerificationError: The file is not a valid change record.
    """
    from bundlegen.record.schema import ChangeRecord  # status usually reads no record, and its models are many.

    file = path / layout.RECORD_JSON if path.is_dir() else path
    try:
        with open_regular_file(file) as stream:
            content = stream.read(min(os.fstat(stream.fileno()).st_size, MAX_RECORD_BYTES) + 1)
    except OSError as error:
        hint = f"specify a change directory or its {layout.RECORD_JSON}"
        if layout.parse_change_number(path.name) is not None and not os.path.lexists(path):
            output_words = () if path.parent.parent == DEFAULT_OUTPUT else ("--output", path.parent.parent)
            command = Command("build", SPEC, "--change", path.name, *output_words)
            hint += f"; if it was deleted, write it again with: {command}"
        raise UsageError(f"cannot read {file}: {error.strerror}", hint=hint) from error
    try:
        if len(content) <= MAX_RECORD_BYTES:
            return ChangeRecord.model_validate_json(content)
    except ValidationError as error:
        raise VerificationError(f"{file} {describe_invalid_record(content, error)}") from error
    raise VerificationError(f"{file} is too large to be a change record")


def describe_invalid_record(content: bytes, error: ValidationError) -> str:
    """Return why ``content`` cannot be read as a change record, worded to follow the name of the file."""
    with suppress(ValueError, RecursionError, LookupError, TypeError):
        if is_newer_version(json.loads(content)["versions"]["bundlegen"]):
            return "was written by a newer bundlegen, and this version cannot read it (upgrade bundlegen)"
    first_error = error.errors()[0]
    location = ".".join(map(str, first_error["loc"])) or "top level"
    return f"is not a valid change record: {location}: {first_error['msg']}"
