"""SOURCE_DATE_EPOCH values that are far from the system clock."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import pytest

from tests.support.builds import call_main, make_spec_data, read_tree, write_spec
from tests.support.parametrization import LONG

DAY = 86400


def set_source_date(monkeypatch: pytest.MonkeyPatch, seconds: int) -> None:
    monkeypatch.setenv("SOURCE_DATE_EPOCH", str(seconds))


@pytest.mark.parametrize(
    "seconds",
    [315532800, int(time.time()) - 2 * DAY, int(time.time()) + 2 * DAY, int(time.time()) + 400 * DAY],
    ids=["1980", "two days ago", "in two days", "in 400 days"],
)
@pytest.mark.parametrize("command", ["build", "plan"])
def test_source_date_far_from_the_clock_is_refused_without_writing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], seconds: int, command: str
) -> None:
    write_spec(tmp_path, make_spec_data())
    monkeypatch.chdir(tmp_path)
    set_source_date(monkeypatch, seconds)
    before = read_tree(tmp_path)
    assert call_main([command, "cluster.yaml"]) == 2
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
    ids=["1980", "three days ago, valid for two days", "half a day ago, valid for two hours"],
)
@pytest.mark.parametrize("command", ["build", pytest.param("plan", marks=LONG)])
def test_source_date_option_refuses_to_issue_expired_certificates(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    seconds: int,
    fields: dict[str, Any],
    command: str,
) -> None:
    write_spec(tmp_path, make_spec_data(**fields))
    monkeypatch.chdir(tmp_path)
    set_source_date(monkeypatch, seconds)
    assert call_main([command, "cluster.yaml", "--source-date"]) == 2
    assert not list(tmp_path.rglob("*.key"))
    monkeypatch.delenv("SOURCE_DATE_EPOCH")
    assert call_main(["build", "cluster.yaml"]) == 0


def test_verify_ignores_source_date_epoch(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    write_spec(tmp_path, make_spec_data())
    monkeypatch.chdir(tmp_path)
    assert call_main(["build", "cluster.yaml"]) == 0
    set_source_date(monkeypatch, 315532800)
    assert call_main(["verify", "out/prod/create"]) == 0
    assert call_main(["verify", "out/prod/create", "--at", "1980-01-01"]) == 6
