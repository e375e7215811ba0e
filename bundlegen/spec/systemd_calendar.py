"""Validation of systemd calendar expressions without running systemd (CALENDAR EVENTS in systemd.time(7))."""

from __future__ import annotations

import re
from typing import Final

from bundlegen.addresses import invalid_value_error, quote_for_message

PATTERN: Final = "[A-Za-z0-9*][A-Za-z0-9*:/.,~+_ -]{0,99}"
_DAYS: Final = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
_LONG_DAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_SHORTHAND: Final = re.compile(r"minutely|hourly|daily|weekly|monthly|yearly|annually|quarterly|(semi|bi)-?annually")
_ZONE: Final = re.compile(r"[A-Z][A-Za-z_-]+/[A-Za-z0-9_+/-]+|[A-Z]{3,5}([0-9][A-Z]{3})?")
_RANGE_WITH_STEP: Final = re.compile(
    r"([0-9]+(?:\.[0-9]{1,6})?)(?:\.\.([0-9]+(?:\.[0-9]{1,6})?))?(?:/([0-9]+(?:\.[0-9]{1,6})?))?"
)
_CRON_SHORTHANDS: Final = {"@midnight": "daily"}
_CRON_STARTS: Final = (0, 0, 1, 1, -1)
"""The value at which ``*/N`` starts in each cron field. -1 marks the weekday, for which systemd has no steps."""
_HOURS_PER_DAY: Final = 24


def validate_calendar_characters(text: str) -> str:
    """Return ``text`` if its characters are safe in a timer unit. Otherwise raise InvalidValueError.

    This does not check the syntax; :func:`suggest_calendar_fix` does.
    """
    if not re.fullmatch(PATTERN, text, re.ASCII):
        raise invalid_value_error(text, "is not a valid systemd calendar expression", _build_hint(text))
    return text


def suggest_calendar_fix(text: str) -> str:
    """Return a hint if ``text`` is not a valid calendar expression, or "" if it is."""
    return "" if _is_valid_expression(text) else _build_hint(text)


def _is_valid_expression(text: str) -> bool:
    """Return whether ``text`` is a shorthand or ``[WEEKDAYS] [DATE] [TIME]``, with an optional time zone."""
    words = text.split()
    if len(words) > 1 and _ZONE.fullmatch(words[-1]) and not _is_weekdays(words[-1]):
        words.pop()
    if len(words) == 1 and _SHORTHAND.fullmatch(words[0].lower()):
        return True
    if words and _is_weekdays(words[0]):
        words = words[1:] or ["0:0"]
    if words and _is_date(words[0]):
        words = words[1:] or ["0:0"]
    return len(words) == 1 and _is_time(words[0]) and text == text.strip()


def _is_weekdays(word: str) -> bool:
    """Return whether ``word`` is a list of weekdays and weekday ranges, such as ``Mon,Wed..Fri``."""
    for part in word.removesuffix(",").split(","):
        ends = [_parse_weekday(name) for name in re.split(r"\.\.|-", part, maxsplit=1)]
        if None in ends or ends != sorted(ends, key=lambda day: day or 0):
            return False
    return True


def _parse_weekday(name: str) -> int | None:
    """Return the number of a full or abbreviated weekday name (Monday is 0), or None if it is not one."""
    return next((number for number, day in enumerate(_LONG_DAYS) if name.lower() in (day, day[:3])), None)


def _is_date(word: str) -> bool:
    """Return whether ``word`` is ``[YEAR-]MONTH-DAY``. A ``~`` before the day counts from the end of the month."""
    parts = re.fullmatch(r"(?:([^-~]+)-)?([^-~]+)([-~])([^-~]+)", word)
    if parts is None:
        return False
    year = parts[1] or "*"
    is_year = _is_valid_component(year, 1970, 2199) or _is_valid_component(year, 0, 99)
    return (
        is_year
        and _is_valid_component(parts[2], 1, 12)
        and _is_valid_component(parts[4], 1, 28 if parts[3] == "~" else 31)
    )


def _is_time(word: str) -> bool:
    """Return whether ``word`` is ``HOUR:MINUTE[:SECOND]``."""
    parts = word.split(":")
    limits = (23, 59, 59.999999)
    return len(parts) in (2, 3) and all(
        _is_valid_component(part, 0, limit, integers_only=limit != limits[2])
        for part, limit in zip(parts, limits, strict=False)
    )


def _is_valid_component(component: str, low: int, high: float, *, integers_only: bool = True) -> bool:
    """Return whether ``component`` is ``*`` or a list of values, ranges and steps (``1,5..9/2``) within the limits."""
    if component == "*":
        return True
    for part in component.split(","):
        match = _RANGE_WITH_STEP.fullmatch(part)
        if match is None or (integers_only and "." in part.replace("..", "")):
            return False
        start, end = float(match[1]), float(match[2] or match[1])
        step = float(match[3]) if match[3] else None
        if not low <= start <= end <= high or (step is not None and (step == 0 or start + step > high)):
            return False
    return True


def _build_hint(text: str) -> str:
    """Return a hint for an invalid expression, translating cron syntax or a time of day where possible."""
    translated = _translate_cron(text.split()) or _translate_time_of_day(text)
    return (
        f"use {quote_for_message(translated)}"
        if translated and _is_valid_expression(translated)
        else "examples: *-*-* 02:00:00, daily"
    )


def _translate_cron(fields: list[str]) -> str:
    """Translate five cron fields, or a shorthand such as ``@daily``, to systemd's syntax. Return "" on failure."""
    if len(fields) == 1 and fields[0].startswith("@"):
        return _CRON_SHORTHANDS.get(fields[0].lower(), fields[0][1:].lower())
    if len(fields) != len(_CRON_STARTS):
        return ""
    minute, hour, day, month, weekday = map(_translate_cron_field, fields, _CRON_STARTS)
    if weekday != "*" and day != "*":
        return ""  # cron runs if either field matches, but systemd requires both.
    weekdays = "" if weekday in ("*", "0..6") else re.sub("[0-7]", lambda day: _DAYS[int(day[0]) - 1], weekday) + " "
    return f"{weekdays}*-{month}-{day} {hour}:{minute}"


def _translate_cron_field(field: str, first: int) -> str:
    """Translate one cron field to systemd's syntax. ``first`` is the value at which ``*/N`` starts."""
    field = re.sub(r"^\*/", f"{first}/", field).replace("-", "..")
    return f"{int(field):02}" if field.isdecimal() and first == 0 else field


def _translate_time_of_day(text: str) -> str:
    """Translate an informal time such as ``2am``, ``14h`` or ``24:00`` to ``HH:MM``. Return "" on failure."""
    match = re.fullmatch(r"([0-9]{1,2})(?:[:.h]([0-9]{2}))? ?(am|pm|h|)", text.strip().lower())
    if match is None or int(match[1]) > _HOURS_PER_DAY:
        return ""
    hour = int(match[1]) % (12 if match[3] in ("am", "pm") else _HOURS_PER_DAY) + (12 if match[3] == "pm" else 0)
    return f"{hour:02}:{match[2] or '00'}"
