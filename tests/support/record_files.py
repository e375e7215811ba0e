"""Reading and rewriting of the change record in a change directory."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from bundlegen import layout
from tests.support.bundle_verification import rewrite_checksums


def read_record_json(directory: Path) -> Any:
    return json.loads((directory / layout.RECORD_JSON).read_bytes())


def write_record_json(directory: Path, record: Any) -> None:
    (directory / layout.RECORD_JSON).write_bytes((json.dumps(record, indent=2, ensure_ascii=False) + "\n").encode())
    rewrite_checksums(directory)
