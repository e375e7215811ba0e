"""An environment variable is not the clock: SOURCE_DATE_EPOCH far off it is refused, and nothing expired is issued."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import pytest

from tests.support.builds import call_main, make_spec_data, read_tree, write_spec

DAY = 86400


def at(monkeypatch: pytest.MonkeyPatch, seconds: int) -> None:
    monkeypatch.setenv("SOURCE_DATE_EPOCH", str(seconds))


@pytest.mark.parametrize(
    "seconds",
    [315532800, int(time.time()) - 2 * DAY, int(time.time()) + 2 * DAY, int(time.time()) + 400 * DAY],
    ids=["1980", "two days ago", "in two days", "in 400 days"],
)
@pytest.mark.parametrize("verb", ["build", "plan"])
def test_a_date_that_is_far_off_is_refused_and_harms_no_store(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], seconds: int, verb: str
) -> None:
    write_spec(tmp_path, make_spec_data())
    monkeypatch.chdir(tmp_path)
    at(monkeypatch, seconds)
    before = read_tree(tmp_path)
    assert call_main([verb, "cluster.yaml"]) == 2
    assert "--source-date" in capsys.readouterr().err
    assert read_tree(tmp_path) == before
    monkeypatch.delenv("SOURCE_DATE_EPOCH")
    assert call_main(["build", "cluster.yaml"]) == 0
    assert call_main(["verify", "out/prod/create"]) == 0


@pytest.mark.parametrize(
    ("seconds", "fields"),
    [
        (315532800, {}),
        (int(time.time()) - 3 * DAY, {"pki": {"certificateValidityPeriod": "48h"}}),
        (int(time.time()) - DAY // 2, {"pki": {"certificateValidityPeriod": "2h"}}),
    ],
    ids=["1980", "three days ago, for two", "half a day ago, for two hours"],
)
@pytest.mark.parametrize("verb", ["build", "plan"])
def test_nothing_is_issued_that_has_expired(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    seconds: int,
    fields: dict[str, Any],
    verb: str,
) -> None:
    write_spec(tmp_path, make_spec_data(**fields))
    monkeypatch.chdir(tmp_path)
    at(monkeypatch, seconds)
    assert call_main([verb, "cluster.yaml", "--source-date"]) == 2
    assert not list(tmp_path.rglob("*.key"))
    monkeypatch.delenv("SOURCE_DATE_EPOCH")
    assert call_main(["build", "cluster.yaml"]) == 0


def test_what_reads_does_not_believe_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    write_spec(tmp_path, make_spec_data())
    monkeypatch.chdir(tmp_path)
    assert call_main(["build", "cluster.yaml"]) == 0
    at(monkeypatch, 315532800)
    assert call_main(["verify", "out/prod/create"]) == 0
    assert call_main(["verify", "out/prod/create", "--at", "1980-01-01"]) == 6
