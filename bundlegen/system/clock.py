"""Access to the system clock.

No other module reads the clock. They take the time as an argument, so that the same inputs produce the same bytes.
"""

from __future__ import annotations

import os
import time
from datetime import UTC, datetime

from bundlegen import RELEASE_DATE, __version__
from bundlegen.errors import UsageError
from bundlegen.system.text import format_timestamp

_MAX_EPOCH = 253402300799  # 9999-12-31T23:59:59Z, the latest time that a certificate can express.
_MAX_SKEW_SECONDS = 86400


def now() -> datetime:
    """Return the current system time in UTC, in whole seconds. Expiry is always checked against this time."""
    return datetime.fromtimestamp(int(time.time()), UTC)


def issuing_time(*, allow_skew: bool = False) -> datetime:
    """Return the timestamp for new certificates and changes: ``SOURCE_DATE_EPOCH`` if set, else the current time.

    Args:
        allow_skew: Accept a ``SOURCE_DATE_EPOCH`` that is more than a day from the current time. This is off by
            default because build tools set the variable for every command that they run.

    Raises:
        UsageError: ``SOURCE_DATE_EPOCH`` is invalid or too far from the current time, or the system clock shows a date
            before the release of this version.
    """
    epoch = os.environ.get("SOURCE_DATE_EPOCH", "")
    current_time = now()
    if current_time < datetime.fromisoformat(RELEASE_DATE).replace(tzinfo=UTC):
        raise UsageError(
            f"the system clock shows {format_timestamp(current_time)}, which is before the release of bundlegen "
            f"{__version__}; no certificates were issued, because their dates would be wrong",
            hint="set the clock as root: date --utc --set 'YYYY-MM-DD HH:MM'",
        )
    if not epoch:
        return current_time
    is_number = epoch.isascii() and epoch.isdigit() and len(epoch) <= len(str(_MAX_EPOCH))
    if not is_number or int(epoch) > _MAX_EPOCH:
        raise UsageError(
            f"SOURCE_DATE_EPOCH is not a number of seconds since 1970: {epoch[:40]!r}",
            hint="set it to an integer such as 1763840000, or run: unset SOURCE_DATE_EPOCH",
        )
    source_date = datetime.fromtimestamp(int(epoch), UTC)
    if not allow_skew and abs(source_date - current_time).total_seconds() > _MAX_SKEW_SECONDS:
        raise UsageError(
            f"SOURCE_DATE_EPOCH is {format_timestamp(source_date)}, but the system clock shows "
            f"{format_timestamp(current_time)}: certificate dates would be off by more than a day",
            hint="add --source-date if you intend this; otherwise run: unset SOURCE_DATE_EPOCH",
        )
    return source_date
