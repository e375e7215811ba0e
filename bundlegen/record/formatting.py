"""Words that the record is made of. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from bundlegen.system.text import strip_invisible_characters

_FORMULA: Final = re.compile(r"[=+@-](?![0-9.]*$)")


def join_with_and(names: Sequence[str]) -> str:
    """``infra0``, ``infra0 and infra1``, ``infra0, infra1 and infra2``."""
    return " and ".join([", ".join(names[:-1]), names[-1]] if len(names) > 1 else names)


def quorum_size(members: int) -> int:
    """How many of ``members`` must serve for the cluster to work."""
    return members // 2 + 1


def sanitize_text(text: str) -> str:
    """Text that was made elsewhere, in one line, and without what would be taken for code, or hides from the reader.

    Spreadsheets calculate what begins with these marks, unless it is quoted.
    """
    shown = strip_invisible_characters(text.replace("`", "'"))
    return f"'{shown}" if _FORMULA.match(shown) else shown
