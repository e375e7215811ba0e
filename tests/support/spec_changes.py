"""What tests of builds one after the other share: edits of a specification, and what the store knows of it all."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

from tests.support import records
from tests.support.builds import make_environment, make_spec_data, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run

HEARTBEAT_200 = {"etcd": {"extraArgs": {"heartbeat-interval": "200"}}}
HEARTBEAT_300 = {"etcd": {"extraArgs": {"heartbeat-interval": "300"}}}


def edit_spec(folder: Path, **fields: Any) -> None:
    write_spec(folder, {**make_spec_data(), **fields})


def read_stable_files(folder: Path) -> dict[str, bytes]:
    """Every file; which process had the store, and codes that seal bundles, apart."""
    found = read_tree(folder).items()
    return {name: content for name, content in found if not name.endswith(".lock") and "/unlock/" not in name}


def hosts_with_extra_san(host: int, name: str) -> dict[str, Any]:
    """The guide's hosts, one of them certified for another name as well."""
    hosts = make_spec_data()["hosts"]
    hosts[host]["extraSANs"] = [name]
    return {"hosts": hosts}


def read_history_entries(folder: Path, kind: str = "change") -> list[dict[str, Any]]:
    text = (folder / "pki/prod/changes.jsonl").read_text()
    return [found for found in map(json.loads, text.splitlines()) if found["entry"] == kind]


def import_fake_receipts(folder: Path, change: str, *hosts: int, **said: Any) -> None:
    """The store takes in receipts of these hosts, by number, of their runs of ``change``."""
    made = json.loads((folder / "out/prod" / change / "change.json").read_text())
    said = {"startedAt": "2099-01-01T00:00:00Z", "endedAt": "2099-01-01T00:01:00Z", **said}
    for host in hosts:
        (folder / f"{host}.json").write_bytes(records.make_receipt_json(made, host, **said))
        done = run(folder, "reconcile", f"out/prod/{change}", f"{host}.json", "--pki", "pki")
        assert done.returncode in (0, 6), done.stderr
        assert "imported 1 new receipt" in done.stderr


def run_renew(folder: Path, *words: str, later: int = 0) -> str:
    """Renew in ``folder``, so many hours from now; what it says."""
    when = [] if not later else ["--source-date"]
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600 * later)) if later else None
    done = run(folder, "renew", "cluster.yaml", *words, *when, env=env)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr
