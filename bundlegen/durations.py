"""Durations as Kubernetes writes them (Go's time.ParseDuration): ``8760h0m0s``, ``5m``, ``1h30m``."""

from __future__ import annotations

import re
from datetime import timedelta
from typing import Final

from bundlegen.addresses import invalid_value_error

PATTERN: Final = r"^(0|([0-9]{1,12}(\.[0-9]{1,9})?(h|m|s|ms|us|ns)){1,7})$"
"""For editors (JSON Schema); :func:`parse_duration` decides."""

_PART: Final = re.compile(r"([0-9]{1,12})(?:\.([0-9]{1,9}))?(h|ms|m|s|us|ns)")
_NANOSECONDS: Final = {"h": 3600 * 10**9, "m": 60 * 10**9, "s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_PARTS: Final = 10**9
"""Of a nanosecond, in which is counted: a number may have nine decimals."""
_OTHER_UNITS: Final = {"d": 24, "w": 168, "y": 8760}
"""Hours, by the first letter of day, week and year."""
_LONGEST: Final = 10**11


def parse_duration(text: str) -> timedelta:
    """``text`` as a duration of whole seconds. Raises :class:`RejectedError`."""
    if text == "0":
        return timedelta(0)
    if text.startswith("-"):
        raise invalid_value_error(text, "is negative", "write a duration such as 5m")
    position = total = 0
    while match := _PART.match(text, position):
        total += int(match[1] + (match[2] or "").ljust(9, "0")) * _NANOSECONDS[match[3]]
        position = match.end()
    if position != len(text) or not text:
        raise invalid_value_error(text, "is not a duration", _hint(text))
    seconds, rest = divmod(total, _PARTS * _NANOSECONDS["s"])
    if rest:
        raise invalid_value_error(text, "is not a whole number of seconds", "certificates count in seconds")
    if seconds > _LONGEST:
        raise invalid_value_error(text, "is longer than any certificate can be valid", "at most 876000h (100 years)")
    return timedelta(seconds=seconds)


def format_duration(duration: timedelta) -> str:
    """``duration`` as Go prints it: ``8760h0m0s``, ``5m0s``, ``45s``, ``0s``."""
    seconds = int(duration.total_seconds())
    hours, minutes = seconds // 3600, seconds // 60 % 60
    if hours:
        return f"{hours}h{minutes}m{seconds % 60}s"
    return f"{minutes}m{seconds % 60}s" if minutes else f"{seconds}s"


def _hint(text: str) -> str:
    if match := re.fullmatch(r"([0-9]{1,6}) ?([dwy])(ay|eek|ear)?s?", text.strip().lower(), re.ASCII):
        return f"hours are the largest unit: write {int(match[1]) * _OTHER_UNITS[match[2]]}h"
    if re.fullmatch(r"[0-9]{1,12}", text, re.ASCII):
        return f"give it a unit: {text}s, {text}m or {text}h"
    return "numbers with the units h, m and s, such as 8760h or 1h30m"
