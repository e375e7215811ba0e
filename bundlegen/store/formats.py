"""The format number of the history, and the recognition of data that a newer bundlegen wrote."""

from __future__ import annotations

import re
from typing import Final

from bundlegen import __version__

HISTORY_FORMAT: Final = 12
"""The format of every line that this version writes. Each format is a superset of the earlier ones.

Every release raises it, even if it adds no field, so that the earlier ones refuse the store: a bundle can leave files
on a host that an earlier installer cannot handle.
"""
_VERSION: Final = re.compile(r"([0-9]{1,6})\.([0-9]{1,6})\.([0-9]{1,6})")


def is_newer_version(version: object) -> bool:
    """Return whether ``version`` names a later release of bundlegen than this one."""
    return parse_release(version) > parse_release(__version__)


def parse_release(version: object) -> tuple[int, ...]:
    """Return the numbers in a version of bundlegen, or nothing if it is not one."""
    match = _VERSION.match(version) if isinstance(version, str) else None
    return tuple(map(int, match.groups())) if match else ()
