"""Reading and rewriting of the change record in a change directory."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from bundlegen import layout
from tests.support.bundle_verification import rewrite_checksums


def read_record_json(folder: Path) -> Any:
    return json.loads((folder / layout.RECORD_JSON).read_bytes())


def write_record_json(folder: Path, found: Any) -> None:
    (folder / layout.RECORD_JSON).write_bytes((json.dumps(found, indent=2, ensure_ascii=False) + "\n").encode())
    rewrite_checksums(folder)
