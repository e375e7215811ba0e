"""The order of an installer's parts, and its table of contents."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable, Sequence
from typing import Final

LAYERS: Final = (
    "golden",
    "verbs",
    "operations",
    "steps",
    "effects",
    "health",
    "checks",
    "scratch",
    "facts",
    "bundle",
    "core",
)
"""The directories in ``templates/install``, ``templates/shared`` and ``templates/control-plane``, from the top down."""

_LEADING_PARTS: Final = ("header.sh", "main.sh", "allowed-effects", "core/patterns.sh", "keys", "effects", "gates")
"""The entry point, what each task may do, and then the constants from which those of any later part may be built."""
_FIRST_IN_LAYER: Final = ("golden/header.sh", "verbs/install.sh", "operations/tasks.sh", "checks/table.sh")
_LINE_WIDTH: Final = 120


def sort_parts(names: Iterable[str]) -> list[str]:
    """Return the parts in reading order: the leading parts, and then each layer, which starts with its overview."""

    def rank(name: str) -> tuple[int, int, str]:
        if name in _LEADING_PARTS:
            return -1, _LEADING_PARTS.index(name), name
        return LAYERS.index(name.partition("/")[0]), name not in _FIRST_IN_LAYER, name

    return sorted(names, key=rank)


def join_with_contents(header: str, parts: Sequence[str]) -> str:
    """Join a script, with a table that gives the first line, the name and the subject of each part.

    Args:
        header: The text that precedes the table.
        parts: The text of each part, which starts with the comment ``# NAME: SUBJECT``.
    """
    contents = f"{header}\n# Contents, by line number:\n#\n"
    line_number = contents.count("\n") + len(parts) + 2
    for part in parts:
        name, _, text = part.removeprefix("# ").partition(": ")
        first_sentence = re.split(r"\.\s|\n", text.replace("\n# ", " "), maxsplit=1)[0]
        row = f"# {line_number:6}  {name:30} "
        contents += row + textwrap.shorten(first_sentence, _LINE_WIDTH - len(row), placeholder=" ...") + "\n"
        line_number += part.count("\n") + 1
    return "\n".join([contents, *parts])
