"""Text helpers for the change record."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from bundlegen.system.text import strip_invisible_characters

_SPREADSHEET_FORMULA: Final = re.compile(r"[=+@-](?![0-9.]*$)")


def join_with_and(names: Sequence[str]) -> str:
    """Join names into an English list, such as ``infra0, infra1 and infra2``."""
    return " and ".join([", ".join(names[:-1]), names[-1]] if len(names) > 1 else names)


def quorum_size(members: int) -> int:
    """Return the number of members that form a majority in a cluster of the given size."""
    return members // 2 + 1


def sanitize_text(text: str) -> str:
    """Make untrusted text safe to show in the record.

    The result is one line without backticks or invisible characters. Text that a spreadsheet would evaluate as a
    formula gets a leading quote.
    """
    sanitized = strip_invisible_characters(text.replace("`", "'"))
    return f"'{sanitized}" if _SPREADSHEET_FORMULA.match(sanitized) else sanitized
