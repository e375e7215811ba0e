"""Validation findings, field paths and spelling suggestions."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from difflib import get_close_matches
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster


FieldPath = tuple[str | int, ...]
LineColumn = tuple[int, int]

_PLAIN_KEY: Final = re.compile(r"[A-Za-z0-9_-]{1,64}", re.ASCII)


class SpecFinding(NamedTuple):
    """An error or warning about a field of the specification.

    Attributes:
        path: The field that the finding is about.
        message: The problem.
        hint: How to correct it.
        depends_on: Other fields that the finding relies on. It is dropped if one of them is invalid.
        is_warning: Whether this is a warning rather than an error.
        position: The line and column to report instead of the field's own.
        blocks_only_new_clusters: Whether this is only a warning for a cluster that already uses the value.
        is_missing_field: Whether the problem is that a required field is absent.
        intended_field: For an unknown field, the field of the same section that was probably meant.
    """

    path: FieldPath
    message: str
    hint: str = ""
    depends_on: tuple[FieldPath, ...] = ()
    is_warning: bool = False
    position: LineColumn | None = None
    blocks_only_new_clusters: bool = False
    is_missing_field: bool = False
    intended_field: str = ""

    @property
    def field(self) -> str:
        """The field path formatted for display."""
        return format_field_path(self.path)


def format_field_path(path: FieldPath) -> str:
    """Format a field path for display, such as ``hosts[1].address``. The document root is ""."""
    text = ""
    for part in path:
        if isinstance(part, int):
            text += f"[{part}]"
        elif _PLAIN_KEY.fullmatch(part):
            text += f".{part}" if text else part
        else:
            key = part if len(part) <= 40 else part[:39] + "…"
            text += f"[{ascii(key) if not key.isprintable() else repr(key)}]"
    return text


def find_closest_match(word: str, candidates: Iterable[str]) -> str:
    """Return the candidate that is most similar to ``word``, or "" if none is close."""
    by_normalized_name = {_normalize(candidate): candidate for candidate in candidates}
    if _normalize(word) in by_normalized_name:
        return by_normalized_name[_normalize(word)]
    matches = get_close_matches(_normalize(word[:64]), by_normalized_name, n=1, cutoff=0.75)
    return by_normalized_name[matches[0]] if matches else ""


def did_you_mean(word: str, candidates: Iterable[str], fallback: str) -> str:
    """Return a "did you mean" hint with the candidate closest to ``word``, or ``fallback`` if none is close."""
    suggestion = find_closest_match(word, candidates)
    return f"did you mean {suggestion}?" if suggestion else fallback


def _normalize(word: str) -> str:
    """Convert to lowercase and remove dashes and underscores."""
    return word.lower().replace("_", "").replace("-", "")


Rule = Callable[["Cluster"], Iterator[SpecFinding]]
