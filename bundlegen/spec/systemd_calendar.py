"""A time of systemd's calendar (CALENDAR EVENTS in systemd.time(7)), judged without systemd. Pure."""

from __future__ import annotations

import re
from typing import Final

from bundlegen.addresses import invalid_value_error, quote_for_message

PATTERN: Final = "[A-Za-z0-9*][A-Za-z0-9*:/.,~+_ -]{0,99}"
_DAYS: Final = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
_LONG_DAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_SHORT: Final = re.compile(r"minutely|hourly|daily|weekly|monthly|yearly|annually|quarterly|(semi|bi)-?annually")
_ZONE: Final = re.compile(r"[A-Z][A-Za-z_-]+/[A-Za-z0-9_+/-]+|[A-Z]{3,5}([0-9][A-Z]{3})?")
_PART: Final = re.compile(r"([0-9]+(?:\.[0-9]{1,6})?)(?:\.\.([0-9]+(?:\.[0-9]{1,6})?))?(?:/([0-9]+(?:\.[0-9]{1,6})?))?")
_CRON_WORDS: Final = {"@midnight": "daily"}
_CRON_STARTS: Final = (0, 0, 1, 1, -1)
"""With which value the steps of each of cron's fields begin; -1: systemd has none there."""
_HOURS: Final = 24


def validate_calendar_characters(text: str) -> str:
    """``text`` if it can stand in the unit file of a timer; :func:`correction` says whether systemd understands it.
    Raises RejectedError."""
    if not re.fullmatch(PATTERN, text, re.ASCII):
        raise invalid_value_error(text, "is no time of systemd's calendar", _hint(text))
    return text


def suggest_calendar_fix(text: str) -> str:
    """What to write in place of ``text``, if systemd does not understand it; empty if it does."""
    return "" if _is_known(text) else _hint(text)


def _is_known(text: str) -> bool:
    words = text.split()
    if len(words) > 1 and _ZONE.fullmatch(words[-1]) and not _is_weekdays(words[-1]):
        words.pop()
    if len(words) == 1 and _SHORT.fullmatch(words[0].lower()):
        return True
    if words and _is_weekdays(words[0]):
        words = words[1:] or ["0:0"]
    if words and _is_date(words[0]):
        words = words[1:] or ["0:0"]
    return len(words) == 1 and _is_time(words[0]) and text == text.strip()


def _is_weekdays(word: str) -> bool:
    """One or several, or spans: ``Mon,Wed..Fri``."""
    for part in word.removesuffix(",").split(","):
        ends = [_day(each) for each in re.split(r"\.\.|-", part, maxsplit=1)]
        if None in ends or ends != sorted(ends, key=lambda day: day or 0):
            return False
    return True


def _day(name: str) -> int | None:
    return next((number for number, day in enumerate(_LONG_DAYS) if name.lower() in (day, day[:3])), None)


def _is_date(word: str) -> bool:
    """``YEAR-MONTH-DAY`` or ``MONTH-DAY``; with ``~`` before the day, that is counted from the end of the month."""
    parts = re.fullmatch(r"(?:([^-~]+)-)?([^-~]+)([-~])([^-~]+)", word)
    if parts is None:
        return False
    year = parts[1] or "*"
    is_year = _fits(year, 1970, 2199) or _fits(year, 0, 99)
    return is_year and _fits(parts[2], 1, 12) and _fits(parts[4], 1, 28 if parts[3] == "~" else 31)


def _is_time(word: str) -> bool:
    parts = word.split(":")
    limits = (23, 59, 59.999999)
    return len(parts) in (2, 3) and all(
        _fits(part, 0, limit, whole=limit != limits[2]) for part, limit in zip(parts, limits, strict=False)
    )


def _fits(component: str, low: int, high: float, *, whole: bool = True) -> bool:
    """``*``, or values, spans and steps, separated by commas: ``1,5..9/2``."""
    if component == "*":
        return True
    for part in component.split(","):
        found = _PART.fullmatch(part)
        if found is None or (whole and "." in part.replace("..", "")):
            return False
        start, end = float(found[1]), float(found[2] or found[1])
        step = float(found[3]) if found[3] else None
        if not low <= start <= end <= high or (step is not None and (step == 0 or start + step > high)):
            return False
    return True


def _hint(text: str) -> str:
    meant = _from_cron(text.split()) or _from_clock(text)
    return f"write {quote_for_message(meant)}" if meant and _is_known(meant) else "such as *-*-* 02:00:00, or daily"


def _from_cron(fields: list[str]) -> str:
    """What five fields of cron (minute, hour, day, month, weekday), or one of its words, mean to systemd."""
    if len(fields) == 1 and fields[0].startswith("@"):
        return _CRON_WORDS.get(fields[0].lower(), fields[0][1:].lower())
    if len(fields) != len(_CRON_STARTS):
        return ""
    minute, hour, day, month, weekday = map(_from_cron_field, fields, _CRON_STARTS)
    if weekday != "*" and day != "*":
        return ""  # cron takes either, systemd both
    weekdays = "" if weekday in ("*", "0..6") else re.sub("[0-7]", lambda day: _DAYS[int(day[0]) - 1], weekday) + " "
    return f"{weekdays}*-{month}-{day} {hour}:{minute}"


def _from_cron_field(field: str, first: int) -> str:
    field = re.sub(r"^\*/", f"{first}/", field).replace("-", "..")
    return f"{int(field):02}" if field.isdecimal() and first == 0 else field


def _from_clock(text: str) -> str:
    """What a time of day means that is written as people do: ``2am``, ``14h``, ``24:00``."""
    found = re.fullmatch(r"([0-9]{1,2})(?:[:.h]([0-9]{2}))? ?(am|pm|h|)", text.strip().lower())
    if found is None or int(found[1]) > _HOURS:
        return ""
    hour = int(found[1]) % (12 if found[3] in ("am", "pm") else _HOURS) + (12 if found[3] == "pm" else 0)
    return f"{hour:02}:{found[2] or '00'}"
