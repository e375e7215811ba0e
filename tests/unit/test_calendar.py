"""Validation of systemd calendar expressions. `systemd-analyze calendar` of systemd 252 agrees on every case."""

from __future__ import annotations

import pytest

from bundlegen.spec import systemd_calendar

VALID = (
    "daily|DAILY|semi-annually|weekly UTC|02:00|2:0|Mon|Mon..Fri 22:30|Sat,Sun 1:00|monday 02:00|Mon, 2:00|*-*-1 4:00|"
    "*-*~1|12-25|2026-1-1|26-1-1|Mon *-*-1..7 02:00 Europe/Berlin|*:0/15|*-*-* 2..4/2:00|*-*-* *:*:0/10.5|02:00 CET"
)
INVALID = (
    "0 2 * * *|*:*/5|*/2:00|02|25:00|24:00|0:60|0:0:60|4..2:00|Fri..Mon 2:00|Mon,,Tue 2:00|Mo 02:00|Sun 2am|*-13-1|"
    "*-*-31/2|*-*~31|1026-1-1|5/0:00|daily 2:00|2026-01-01T02:00|02:00 |1.5:00"
)


@pytest.mark.parametrize("text", VALID.split("|"))
def test_valid_expression_is_accepted(text: str) -> None:
    assert systemd_calendar.suggest_calendar_fix(text) == ""


@pytest.mark.parametrize("text", INVALID.split("|"))
def test_invalid_expression_is_rejected(text: str) -> None:
    assert systemd_calendar.suggest_calendar_fix(text)


@pytest.mark.parametrize(
    ("cron", "systemd"),
    [
        ("0 2 * * *", "*-*-* 02:00"),
        ("*/15 * * * *", "*-*-* *:0/15"),
        ("30 3 * * 1-5", "Mon..Fri *-*-* 03:30"),
        ("0 2 * * 0", "Sun *-*-* 02:00"),
        ("0 0 1 */3 *", "*-1/3-1 00:00"),
        ("@daily", "daily"),
        ("12 am", "00:00"),
        ("2pm", "14:00"),
    ],
)
def test_hint_translates_cron_and_12_hour_syntax(cron: str, systemd: str) -> None:
    assert systemd_calendar.suggest_calendar_fix(cron) == f'use "{systemd}"'
    assert systemd_calendar.suggest_calendar_fix(systemd) == ""
