"""Characters that look like nothing, or like an ASCII character that they are not. Pure.

A web page, a chat or a word processor puts them into what is copied from it: YAML takes them for text, and complains
about something else, further down.
"""

from __future__ import annotations

import re
import unicodedata
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from bundlegen.spec.finding import FieldPath, SpecFinding
from bundlegen.system.text import pluralize

_OTHER_THAN_ASCII: Final = re.compile(r"[^\x00-\x7e]")
_DASHES: Final = frozenset("\u00b7\u2022\u2023\u2043\u2212\u2219\u25aa\u25cf\u25e6\u2f0d")
_DOUBLE: Final = frozenset("\u00ab\u00bb\u02ba\u201c\u201d\u201e\u201f\u2033\u2036\u301d\u301e\u301f")
_SINGLE: Final = frozenset("\u00b4\u02b9\u02bb\u02bc\u2018\u2019\u201a\u201b\u2032\u2035\u2039\u203a")
_BLANK: Final = frozenset("\u034f\u115f\u1160\u17b4\u17b5\u2800\u3164\uffa0")
_LINE_ENDS: Final = frozenset("\u0085\u2028\u2029")
_NEXT_LINE: Final = "\u0085"
_MOST: Final = 20
_ROW: Final = re.compile(r'[-|\s"]*[\w.-]+[|\s",;=]+\d+([.]\d+){3}\b')
_MISTYPED: Final = (
    (re.compile(r"\s*(```|~~~)"), True, "this line is Markdown, not YAML", "delete what is not part of the file"),
    (re.compile(r" *\t"), False, "a tab indents this line", "indent with spaces"),
    (re.compile(r"> "), False, "'>' begins this line, as in a quoted mail", "delete it"),
    (re.compile(r" *(- )?[A-Za-z]{2,} *= "), False, "'=' stands where YAML has ':'", "write it like name: value"),
    (re.compile(r" *(- )?[A-Za-z]{2,}:[^\s/]"), False, "no space follows the colon", "write it like name: value"),
    (re.compile(r" *-[A-Za-z]{2,}: "), False, "no space follows the dash", "write it like - name: value"),
    (_ROW, True, "this is a row of a table", "write it like - {name: infra0, address: 10.0.0.6}"),
)
"""Beginnings of lines, whether those after the error count too, what is wrong, and what to do."""
_APART: Final = re.compile(r"""(?:^|[ \t])#.*|"[^"\n]*"|'[^'\n]*'""", re.MULTILINE)

ScalarSpan = tuple[int, int, FieldPath, bool]
"""Where a scalar begins and ends in the text, its field, and whether it is the name of that field."""


class MisleadingCharacter(NamedTuple):
    """One such character: its offset in the text, its line and column from 1, and what to do about it."""

    offset: int
    line: int
    column: int
    character: str
    remedy: str

    @property
    def name(self) -> str:
        """``no-break space (U+00A0)``."""
        given = "next line" if self.character == _NEXT_LINE else unicodedata.name(self.character, "character").lower()
        return f"{given} (U+{ord(self.character):04X})"


def find_confusables(text: str) -> Iterator[MisleadingCharacter]:
    """Every such character of ``text``, in order, wherever it stands."""
    starts = [0, *(match.end() for match in re.finditer("\n", text))]
    for match in _OTHER_THAN_ASCII.finditer(text):
        if remedy := _remedy(match[0]):
            line = bisect_right(starts, match.start())
            yield MisleadingCharacter(match.start(), line, match.start() - starts[line - 1] + 1, match[0], remedy)


def _remedy(character: str) -> str:
    if character.isascii():
        return ""
    category = unicodedata.category(character)
    if character in _LINE_ENDS:
        return "begin a new line instead"
    if category == "Zs":
        return "write a plain space instead"
    if category == "Cf" or character in _BLANK or unicodedata.name(character, "").startswith("VARIATION SELECTOR"):
        return "delete it: it cannot be seen"
    if meant := _looks_like(character):
        return f"write {meant} instead"
    return ""


def _looks_like(character: str) -> str:
    """The ASCII character that this one is easily taken for."""
    for meant, others in (("-", _DASHES), ('"', _DOUBLE), ("'", _SINGLE)):
        if character in others:
            return meant
    if unicodedata.category(character) == "Pd":
        return "-"
    return unicodedata.normalize("NFKC", character) if "\uff01" <= character <= "\uff5e" else ""


def normalize_confusables(text: str) -> str:
    """``text`` as it was probably meant: without what cannot be seen, and ASCII for what looks like it."""
    return "".join(_looks_like(c) if _remedy(c) else c for c in text).strip("\"'")


def find_confusables_outside_comments(
    text: str, scalars: Iterable[ScalarSpan]
) -> tuple[list[SpecFinding], list[SpecFinding]]:
    """Such characters outside of comments: in names of fields and between fields, then in values."""
    spans = sorted(scalars)
    begins = [span[0] for span in spans]
    structure: list[tuple[FieldPath, MisleadingCharacter]] = []
    values: list[tuple[FieldPath, MisleadingCharacter]] = []
    for each in find_confusables(text):
        before = bisect_right(begins, each.offset) - 1
        _, end, path, is_name = spans[before] if before >= 0 else (0, 0, (), False)
        if each.offset < end:
            (structure if is_name else values).append((path, each))
        elif "#" not in text[max(end, each.offset - each.column + 1) : each.offset]:
            structure.append(((), each))
    return _findings(structure), _findings(values)


def find_confusables_up_to_line(text: str, line: int) -> list[SpecFinding]:
    """Such characters that may be why ``line`` cannot be read: up to there, and not in a comment or in quotes."""
    apart = [(match.start(), match.end()) for match in _APART.finditer(text)]
    found = []
    for each in find_confusables(text):
        before = bisect_right(apart, (each.offset, len(text))) - 1
        if each.line <= line and not (before >= 0 and each.offset < apart[before][1]):
            found.append(each)
    return _findings(((), each) for each in found)


def diagnose_yaml_typo(text: str, line: int) -> list[SpecFinding]:
    """What people type or copy along, and is probably why ``text`` cannot be read in ``line``: the first kind found."""
    for pattern, everywhere, message, remedy in _MISTYPED:
        lines = text.split("\n")[: None if everywhere else line]
        if found := [number for number, each in enumerate(lines, 1) if pattern.match(each)]:
            more = _more(len(found), "such lines")
            return [SpecFinding((), f"{message}{more}", remedy, position=(found[0], 1))]
    return []


def _more(count: int, of: str) -> str:
    return f", the first of {count} {of}" if count > 1 else ""


def _findings(found: Iterable[tuple[FieldPath, MisleadingCharacter]]) -> list[SpecFinding]:
    """One finding for all of a kind in a line."""
    alike: dict[tuple[FieldPath, int, str], list[MisleadingCharacter]] = {}
    for path, each in found:
        alike.setdefault((path, each.line, each.character), []).append(each)
    findings = []
    for (path, line, _), group in alike.items():
        message = f"{group[0].name} in column {group[0].column}{_more(len(group), 'in this line')}"
        findings.append(SpecFinding(path, message, group[0].remedy, position=(line, group[0].column)))
    return findings


def truncate_findings(findings: Sequence[SpecFinding]) -> Sequence[SpecFinding]:
    """The first ones, and how many more there are: a whole page can be full of them."""
    if len(findings) <= _MOST:
        return findings
    message = f"such characters are in {pluralize(len(findings) - _MOST, 'more place')}"
    return [*findings[:_MOST], SpecFinding((), message, "mend them too", position=findings[_MOST].position)]
