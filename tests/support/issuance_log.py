"""Reader for the PKI store's certificate issuance log."""

from __future__ import annotations

import json
from pathlib import Path


def read_ledger_entries(root: Path) -> list[dict[str, object]]:
    text = (root / "prod" / "issued.jsonl").read_text(encoding="utf-8")
    return [json.loads(line) for line in text.splitlines()]
