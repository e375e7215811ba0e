"""Helpers for successive builds: specification edits, history entries and fake receipts."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

from tests.support import records
from tests.support.builds import make_environment, make_spec_data, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run

HEARTBEAT_200 = {"etcd": {"extraArgs": {"heartbeat-interval": "200"}}}
HEARTBEAT_150 = {"etcd": {"extraArgs": {"heartbeat-interval": "150"}}}


def edit_spec(directory: Path, **fields: Any) -> None:
    write_spec(directory, {**make_spec_data(), **fields})


def read_stable_files(directory: Path) -> dict[str, bytes]:
    """Return the content of every file except lock files and unlock codes."""
    files = read_tree(directory).items()
    return {name: content for name, content in files if not name.endswith(".lock") and "/unlock/" not in name}


def hosts_with_extra_san(host: int, name: str) -> dict[str, Any]:
    """Return the default ``hosts`` field, with an extra SAN for the host at index ``host``."""
    hosts = make_spec_data()["hosts"]
    hosts[host]["extraSANs"] = [name]
    return {"hosts": hosts}


def read_history_entries(directory: Path, kind: str = "change") -> list[dict[str, Any]]:
    text = (directory / "pki/prod/changes.jsonl").read_text()
    return [entry for entry in map(json.loads, text.splitlines()) if entry["entry"] == kind]


def import_fake_receipts(directory: Path, change: str, *hosts: int, **fields: Any) -> None:
    """Import a receipt of ``change`` for each host index. ``fields`` override the receipt's values."""
    record = json.loads((directory / "out/prod" / change / "change.json").read_text())
    fields = {"startedAt": "2099-01-01T00:00:00Z", "endedAt": "2099-01-01T00:01:00Z", **fields}
    for host in hosts:
        (directory / f"{host}.json").write_bytes(records.make_receipt_json(record, host, **fields))
        result = run(directory, "reconcile", f"out/prod/{change}", f"{host}.json", "--pki", "pki")
        assert result.returncode in (0, 6), result.stderr
        assert "imported 1 new receipt" in result.stderr


def run_renew(directory: Path, *args: str, later: int = 0) -> str:
    """Run renew as if ``later`` hours had passed, require success, and return stdout and stderr."""
    date_options = [] if not later else ["--source-date"]
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600 * later)) if later else None
    result = run(directory, "renew", "cluster.yaml", *args, *date_options, env=env)
    assert result.returncode == 0, result.stderr
    return result.stdout + result.stderr
