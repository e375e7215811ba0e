"""Durations in the format of Kubernetes and Go's time.ParseDuration: ``8760h0m0s``, ``5m``, ``1h30m``."""

from __future__ import annotations

import re
from datetime import timedelta
from typing import Final

from bundlegen.addresses import invalid_value_error

PATTERN: Final = r"^(0|([0-9]{1,12}(\.[0-9]{1,9})?(h|m|s|ms|us|ns)){1,7})$"
"""The pattern published in the JSON Schema. :func:`parse_duration` does the actual validation."""

_COMPONENT: Final = re.compile(r"([0-9]{1,12})(?:\.([0-9]{1,9}))?(h|ms|m|s|us|ns)")
_NANOSECONDS: Final = {"h": 3600 * 10**9, "m": 60 * 10**9, "s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_DECIMAL_SCALE: Final = 10**9
"""Amounts are multiplied by this, so that up to nine decimal places can be added exactly as integers."""
_HOURS_PER_UNSUPPORTED_UNIT: Final = {"d": 24, "w": 168, "y": 8760}
"""Hours per day, week and year. Go does not support these units."""
_MAX_SECONDS: Final = 10**11


def parse_duration(text: str) -> timedelta:
    """Parse a Go duration.

    Raises:
        InvalidValueError: It is malformed, negative, too long, or not a whole number of seconds.
    """
    if text == "0":
        return timedelta(0)
    if text.startswith("-"):
        raise invalid_value_error(text, "is negative", "use a positive duration such as 5m")
    position = total = 0
    while match := _COMPONENT.match(text, position):
        total += int(match[1] + (match[2] or "").ljust(9, "0")) * _NANOSECONDS[match[3]]
        position = match.end()
    if position != len(text) or not text:
        raise invalid_value_error(text, "is not a valid duration", _suggest_duration_fix(text))
    seconds, remainder = divmod(total, _DECIMAL_SCALE * _NANOSECONDS["s"])
    if remainder:
        raise invalid_value_error(text, "is not a whole number of seconds", "round it to whole seconds")
    if seconds > _MAX_SECONDS:
        raise invalid_value_error(text, "is too long for a certificate", "use at most 876000h, which is 100 years")
    return timedelta(seconds=seconds)


def format_duration(duration: timedelta) -> str:
    """Format a duration as Go does: ``8760h0m0s``, ``5m0s``, ``45s``, ``0s``."""
    seconds = int(duration.total_seconds())
    hours, minutes = seconds // 3600, seconds // 60 % 60
    if hours:
        return f"{hours}h{minutes}m{seconds % 60}s"
    return f"{minutes}m{seconds % 60}s" if minutes else f"{seconds}s"


def _suggest_duration_fix(text: str) -> str:
    """Return a hint for a string that is not a valid duration."""
    if match := re.fullmatch(r"([0-9]{1,6}) ?([dwy])(ay|eek|ear)?s?", text.strip().lower(), re.ASCII):
        return f"the largest supported unit is hours; use {int(match[1]) * _HOURS_PER_UNSUPPORTED_UNIT[match[2]]}h"
    if re.fullmatch(r"[0-9]{1,12}", text, re.ASCII):
        return f"add a unit: {text}s, {text}m or {text}h"
    return "use the units h, m and s, as in 8760h or 1h30m"
