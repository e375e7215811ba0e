"""What the change that protects a cluster's keys says about the keys in earlier bundles."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

import pytest

from tests.support.builds import make_environment, make_spec_data, write_spec
from tests.support.builds import run_cli_in_process as run

WARNING = "Earlier bundles still hold valid keys"
EXPOSED = {"seal": False, "caKeyHost": "infra0"}


def build(directory: Path, command: str, *options: str, days_later: int = 0, **pki: Any) -> str:
    """Run a command with these fields in ``pki``, and return its output."""
    write_spec(directory, make_spec_data(2, pki=make_spec_data()["pki"] | pki))
    environment = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + days_later * 86400))
    result = run(directory, command, "cluster.yaml", "--source-date", *options, env=environment)
    assert result.returncode == 0, result.stderr
    return result.stdout + result.stderr


def read_record(directory: Path, change: str) -> tuple[dict[str, Any], str]:
    path = directory / "out/prod" / change
    return json.loads((path / "change.json").read_text()), (path / "change.txt").read_text()


def test_first_protected_change_backs_up_first_and_names_the_valid_keys_until_a_rotation(tmp_path: Path) -> None:
    build(tmp_path, "build", **EXPOSED)
    output = build(tmp_path, "renew")
    record, summary = read_record(tmp_path, "2-renew")
    assert record["earlierSecrets"] == {"readableKeys": ["create"], "caKey": ["create"]}
    assert record["procedure"]["preparation"][0]["kind"] == "back-up-store"
    assert "\n1. Back up the store" in output
    assert "a rollback does not put it back" in summary
    for text in (output, summary):
        assert [words for words in (WARNING, "bundlegen rotate-ca", "pki.seal: false") if words not in text] == []

    assert WARNING not in build(tmp_path, "rotate-ca", "--now")
    assert "back-up-store" not in str(read_record(tmp_path, "3-rotate-ca")[0]["procedure"]["preparation"])
    assert WARNING not in build(tmp_path, "build", "--change", "2-renew")


@pytest.mark.parametrize(
    ("key_host", "expected"), [("none", None), ("infra0", {"readableKeys": [], "caKey": ["create"]})]
)
def test_expired_keys_are_not_called_valid(tmp_path: Path, key_host: str, expected: object) -> None:
    build(tmp_path, "build", seal=False, caKeyHost=key_host)
    build(tmp_path, "renew", days_later=400)
    assert read_record(tmp_path, "2-renew")[0]["earlierSecrets"] == expected


def test_keys_of_a_replaced_ca_are_not_called_valid(tmp_path: Path) -> None:
    build(tmp_path, "build", **EXPOSED)
    build(tmp_path, "rotate-ca", "--now", seal=False)
    build(tmp_path, "renew")
    assert read_record(tmp_path, "3-renew")[0]["earlierSecrets"] == {"readableKeys": ["2-rotate-ca"], "caKey": []}


def test_amendment_that_would_keep_an_exposed_ca_is_neither_offered_nor_built(tmp_path: Path) -> None:
    build(tmp_path, "build", **EXPOSED)
    write_spec(tmp_path, make_spec_data(2))
    refused = run(tmp_path, "build", "--amend", "create")
    assert (refused.returncode, "needs another CA" in refused.stderr) == (4, True)
    assert "it and build again" not in build(tmp_path, "build")


def test_readable_build_that_was_replaced_is_listed_and_the_record_stays_reproducible(tmp_path: Path) -> None:
    build(tmp_path, "build", seal=False)
    build(tmp_path, "renew", seal=False)
    assert "(create, an earlier build of 2-renew)" in build(tmp_path, "build", "--seal", "--replace", seal=False)
    assert read_record(tmp_path, "2-renew")[0]["earlierSecrets"]["readableKeys"] == ["create", "2-renew"]
    assert "nothing was written" in build(tmp_path, "build", "--change", "2-renew", seal=False)
    assert run(tmp_path, "verify", "cluster.yaml").returncode == 0
