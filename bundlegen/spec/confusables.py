"""Invisible characters and ASCII look-alikes.

Text copied from a web page, a chat or a word processor often contains such characters. YAML treats them as ordinary
text and then reports an unrelated error further down.
"""

from __future__ import annotations

import re
import unicodedata
from typing import Final

from bundlegen.spec.finding import FieldPath, SpecFinding

_NON_ASCII: Final = re.compile(r"[^\x00-\x7f]")
_INVISIBLE: Final = re.compile(r"[\u034f\u115f\u1160\u2800\u3164\ufe00-\ufe0f]")
_LOOKALIKE: Final = re.compile(r"[\xb4\xb7\u201a\u201e\u2022\u2032\u2033\u2212\uff01-\uff5e]")
_COMMENT_OR_QUOTED: Final = re.compile(r"""(?:^|[ \t])#.*|"[^"\n]*"|'[^'\n]*\'""", re.MULTILINE)


def find_confusable(text: str, start: int, end: int, path: FieldPath = ()) -> SpecFinding | None:
    """Return a finding for the first invisible or look-alike character in ``text[start:end]``, if there is one."""
    for match in _NON_ASCII.finditer(text, start, end):
        character, offset = match[0], match.start()
        if remedy := _suggest_remedy(character):
            line, column = text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset)
            name = f"{unicodedata.name(character, 'character').lower()} (U+{ord(character):04X})"
            return SpecFinding(path, f"{name} in column {column}", remedy, position=(line, column))
    return None


def find_confusable_up_to_line(text: str, line: int) -> SpecFinding | None:
    """Return the first such character that may have caused a syntax error on ``line``."""
    syntax = _COMMENT_OR_QUOTED.sub(lambda match: " " * len(match[0]), "\n".join(text.split("\n")[:line]))
    return find_confusable(syntax, 0, len(syntax))


def _suggest_remedy(character: str) -> str:
    """Return how to correct an invisible or look-alike character, or "" if the character is harmless."""
    category = unicodedata.category(character)
    if character.isspace():
        return "replace it with a regular space or line break"
    if category == "Cf" or _INVISIBLE.match(character):
        return "delete this invisible character"
    if category in ("Pd", "Pi", "Pf") or _LOOKALIKE.match(character):
        return "replace it, and any others like it, with the ASCII character"
    return ""
