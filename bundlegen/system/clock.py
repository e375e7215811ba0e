"""Access to the system clock.

No other module reads the clock. They take the time as an argument, so that the same inputs produce the same bytes.
"""

from __future__ import annotations

import os
import time
from datetime import UTC, datetime, timedelta

from bundlegen import RELEASE_DATE, __version__
from bundlegen.errors import UsageError
from bundlegen.system.prose import mark_command
from bundlegen.system.text import format_timestamp

_MAX_EPOCH = 253402300799  # 9999-12-31T23:59:59Z, the latest time that a certificate can express.
_MAX_SKEW_SECONDS = 86400
_RELEASE_TIME = datetime.fromisoformat(RELEASE_DATE).replace(tzinfo=UTC)
_MIN_REMAINING_VALIDITY = timedelta(days=30)
_SET_CLOCK_HINT = "set the clock as root: date --utc --set 'YYYY-MM-DD HH:MM'"


def now() -> datetime:
    """Return the current system time in UTC, in whole seconds. Expiry is always checked against this time."""
    return datetime.fromtimestamp(int(time.time()), UTC)


def list_clock_warnings() -> list[str]:
    """Return a warning if the system clock is certainly behind, because it is before the release of this version."""
    if now() >= _RELEASE_TIME:
        return []
    return [f"{_describe_slow_clock()}, so new certificates expire earlier than intended; {_SET_CLOCK_HINT}"]


def require_usable_clock(validity: timedelta, *, allow_skew: bool = False) -> None:
    """Refuse a system clock that is so far behind that new certificates would be expired or nearly expired.

    The true time is at least the release date of this version. On that date, a certificate must still have 30 days or
    half of its ``validity`` left. ``allow_skew`` is passed to :func:`issuing_time`.

    Raises:
        UsageError: The clock is too far behind.
    """
    if now() >= _RELEASE_TIME:
        return
    lag = _RELEASE_TIME - issuing_time(allow_skew=allow_skew)
    if validity - lag < min(_MIN_REMAINING_VALIDITY, validity / 2):
        raise UsageError(
            f"{_describe_slow_clock()}; no certificates were issued, because they would be expired or nearly expired",
            hint=_SET_CLOCK_HINT,
        )


def _describe_slow_clock() -> str:
    return f"the system clock shows {format_timestamp(now())}, which is before the release of bundlegen {__version__}"


def issuing_time(*, allow_skew: bool = False) -> datetime:
    """Return the timestamp for new certificates and changes: ``SOURCE_DATE_EPOCH`` if set, else the current time.

    Args:
        allow_skew: Accept a ``SOURCE_DATE_EPOCH`` that is more than a day from the current time. This is off by
            default because build tools set the variable for every command that they run.

    Raises:
        UsageError: ``SOURCE_DATE_EPOCH`` is invalid or too far from the current time.
    """
    epoch = os.environ.get("SOURCE_DATE_EPOCH", "")
    current_time = now()
    if not epoch:
        return current_time
    is_number = epoch.isascii() and epoch.isdigit() and len(epoch) <= len(str(_MAX_EPOCH))
    if not is_number or int(epoch) > _MAX_EPOCH:
        raise UsageError(
            f"SOURCE_DATE_EPOCH is not a number of seconds since 1970: {epoch[:40]!r}",
            hint="set it to an integer such as 1763840000, or run: " + mark_command("unset SOURCE_DATE_EPOCH"),
        )
    source_date = datetime.fromtimestamp(int(epoch), UTC)
    if not allow_skew and abs(source_date - current_time).total_seconds() > _MAX_SKEW_SECONDS:
        raise UsageError(
            f"SOURCE_DATE_EPOCH is {format_timestamp(source_date)}, but the system clock shows "
            f"{format_timestamp(current_time)}: certificate dates would be off by more than a day",
            hint="add --source-date if this is intentional; otherwise run: " + mark_command("unset SOURCE_DATE_EPOCH"),
        )
    return source_date
