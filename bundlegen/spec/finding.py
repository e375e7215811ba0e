"""What a check finds in a specification, before a file and a line are known."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster


FieldPath = tuple[str | int, ...]
LineColumn = tuple[int, int]

_PLAIN_KEY: Final = re.compile(r"[A-Za-z0-9_-]{1,64}", re.ASCII)


class SpecFinding(NamedTuple):
    """One problem or warning at ``path``. ``depends_on``: fields that it rests on; if one is wrong, it is dropped.

    ``place``: line and column, if not those of the field. ``only_new_clusters``: a cluster that runs with this value is
    only warned.
    """

    path: FieldPath
    message: str
    hint: str = ""
    depends_on: tuple[FieldPath, ...] = ()
    is_warning: bool = False
    position: LineColumn | None = None
    blocks_only_new_clusters: bool = False

    @property
    def field(self) -> str:
        return format_field_path(self.path)


def format_field_path(path: FieldPath) -> str:
    """``path`` as users read it: ``hosts[1].address``. Empty for the whole document."""
    text = ""
    for part in path:
        if isinstance(part, int):
            text += f"[{part}]"
        elif _PLAIN_KEY.fullmatch(part):
            text += f".{part}" if text else part
        else:
            shown = part if len(part) <= 40 else part[:39] + "…"
            text += f"[{ascii(shown) if not shown.isprintable() else repr(shown)}]"
    return text


def find_closest_match(word: str, candidates: Iterable[str]) -> str:
    """The candidate that ``word`` was probably meant to be; empty if none is near."""
    known = {_folded(candidate): candidate for candidate in candidates}
    if _folded(word) in known:
        return known[_folded(word)]
    from difflib import get_close_matches  # only mistakes need it

    near = get_close_matches(_folded(word[:64]), known, n=1, cutoff=0.75)
    return known[near[0]] if near else ""


def did_you_mean(word: str, known: Iterable[str], otherwise: str) -> str:
    """The hint that names what ``word`` was probably meant to be; ``otherwise`` if nothing known is near."""
    near = find_closest_match(word, known)
    return f"did you mean {near}?" if near else otherwise


def _folded(word: str) -> str:
    return word.lower().replace("_", "").replace("-", "")


Rule = Callable[["Cluster"], Iterator[SpecFinding]]
