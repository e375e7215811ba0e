"""Reading and rewriting of the change record in a change directory."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from bundlegen import layout
from tests.support.bundle_verification import sum_up


def record(folder: Path) -> Any:
    return json.loads((folder / layout.RECORD).read_bytes())


def rewrite(folder: Path, found: Any) -> None:
    (folder / layout.RECORD).write_bytes((json.dumps(found, indent=2, ensure_ascii=False) + "\n").encode())
    sum_up(folder)
