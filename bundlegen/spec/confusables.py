"""Detection of invisible characters, ASCII look-alikes and common YAML typos.

Text copied from a web page, a chat or a word processor often contains such characters. YAML treats them as ordinary
text and then reports an unrelated error further down.
"""

from __future__ import annotations

import re
import unicodedata
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from bundlegen.spec.finding import FieldPath, SpecFinding
from bundlegen.system.text import pluralize

_NON_ASCII: Final = re.compile(r"[^\x00-\x7e]")
_DASHES: Final = frozenset("\u00b7\u2022\u2023\u2043\u2212\u2219\u25aa\u25cf\u25e6\u2f0d")
_DOUBLE_QUOTES: Final = frozenset("\u00ab\u00bb\u02ba\u201c\u201d\u201e\u201f\u2033\u2036\u301d\u301e\u301f")
_SINGLE_QUOTES: Final = frozenset("\u00b4\u02b9\u02bb\u02bc\u2018\u2019\u201a\u201b\u2032\u2035\u2039\u203a")
_INVISIBLE: Final = frozenset("\u034f\u115f\u1160\u17b4\u17b5\u2800\u3164\uffa0")
_LINE_ENDS: Final = frozenset("\u0085\u2028\u2029")
_NEXT_LINE: Final = "\u0085"
_MAX_FINDINGS: Final = 20
_TABLE_ROW: Final = re.compile(r'[-|\s"]*[\w.-]+[|\s",;=]+\d+([.]\d+){3}\b')
_COMMON_TYPOS: Final = (
    (
        re.compile(r"\s*(```|~~~)"),
        True,
        "this line is Markdown, not YAML",
        "remove the code fence and any text around it",
    ),
    (re.compile(r" *\t"), False, "this line is indented with a tab", "indent with spaces"),
    (re.compile(r"> "), False, "this line starts with '>', as in a quoted email", "remove the '>'"),
    (re.compile(r" *(- )?[A-Za-z]{2,} *= "), False, "this line uses '=' instead of ':'", "example: name: value"),
    (re.compile(r" *(- )?[A-Za-z]{2,}:[^\s/]"), False, "a space is missing after the colon", "example: name: value"),
    (re.compile(r" *-[A-Za-z]{2,}: "), False, "a space is missing after the dash", "example: - name: value"),
    (_TABLE_ROW, True, "this line is a table row, not YAML", "example: - {name: infra0, address: 10.0.0.6}"),
)
"""Common typos: the pattern, whether to search past the line of the syntax error, the message, and the hint."""
_COMMENT_OR_QUOTED: Final = re.compile(r"""(?:^|[ \t])#.*|"[^"\n]*"|'[^'\n]*'""", re.MULTILINE)

ScalarSpan = tuple[int, int, FieldPath, bool]
"""A scalar's start offset, end offset and field path, and whether the scalar is a key."""


class MisleadingCharacter(NamedTuple):
    """An invisible or look-alike character in a text.

    Attributes:
        offset: Its index in the text.
        line: Its line number, starting at 1.
        column: Its column number, starting at 1.
        character: The character itself.
        remedy: How to correct it.
    """

    offset: int
    line: int
    column: int
    character: str
    remedy: str

    @property
    def name(self) -> str:
        """The Unicode name and code point, such as ``no-break space (U+00A0)``."""
        unicode_name = (
            "next line" if self.character == _NEXT_LINE else unicodedata.name(self.character, "character").lower()
        )
        return f"{unicode_name} (U+{ord(self.character):04X})"


def find_confusables(text: str) -> Iterator[MisleadingCharacter]:
    """Yield every invisible or look-alike character in ``text``, including those in comments."""
    starts = [0, *(match.end() for match in re.finditer("\n", text))]
    for match in _NON_ASCII.finditer(text):
        if remedy := _suggest_remedy(match[0]):
            line = bisect_right(starts, match.start())
            yield MisleadingCharacter(match.start(), line, match.start() - starts[line - 1] + 1, match[0], remedy)


def _suggest_remedy(character: str) -> str:
    """Return how to correct an invisible or look-alike character, or "" if the character is harmless."""
    if character.isascii():
        return ""
    category = unicodedata.category(character)
    if character in _LINE_ENDS:
        return "replace it with a regular line break"
    if category == "Zs":
        return "replace it with a regular space"
    if category == "Cf" or character in _INVISIBLE or unicodedata.name(character, "").startswith("VARIATION SELECTOR"):
        return "delete this invisible character"
    if ascii_character := _get_ascii_lookalike(character):
        return f"replace it with {ascii_character}"
    return ""


def _get_ascii_lookalike(character: str) -> str:
    """Return the ASCII character that ``character`` resembles, or "" if there is none."""
    for ascii_character, lookalikes in (("-", _DASHES), ('"', _DOUBLE_QUOTES), ("'", _SINGLE_QUOTES)):
        if character in lookalikes:
            return ascii_character
    if unicodedata.category(character) == "Pd":
        return "-"
    return unicodedata.normalize("NFKC", character) if "\uff01" <= character <= "\uff5e" else ""


def normalize_confusables(text: str) -> str:
    """Remove invisible characters and surrounding quotes, and replace look-alikes with ASCII."""
    return "".join(_get_ascii_lookalike(c) if _suggest_remedy(c) else c for c in text).strip("\"'")


def find_confusables_outside_comments(
    text: str, scalars: Iterable[ScalarSpan]
) -> tuple[list[SpecFinding], list[SpecFinding]]:
    """Report invisible and look-alike characters in a parsed YAML document, ignoring comments.

    Returns:
        The findings in keys and between scalars, and the findings in values.
    """
    spans = sorted(scalars)
    starts = [span[0] for span in spans]
    in_structure: list[tuple[FieldPath, MisleadingCharacter]] = []
    in_values: list[tuple[FieldPath, MisleadingCharacter]] = []
    for confusable in find_confusables(text):
        index = bisect_right(starts, confusable.offset) - 1
        _, end, path, is_key = spans[index] if index >= 0 else (0, 0, (), False)
        if confusable.offset < end:
            (in_structure if is_key else in_values).append((path, confusable))
        elif "#" not in text[max(end, confusable.offset - confusable.column + 1) : confusable.offset]:
            in_structure.append(((), confusable))
    return _group_into_findings(in_structure), _group_into_findings(in_values)


def find_confusables_up_to_line(text: str, line: int) -> list[SpecFinding]:
    """Report invisible and look-alike characters that may have caused a syntax error on ``line``.

    Comments, quoted strings and later lines are ignored.
    """
    ignored_spans = [(match.start(), match.end()) for match in _COMMENT_OR_QUOTED.finditer(text)]
    occurrences = []
    for confusable in find_confusables(text):
        index = bisect_right(ignored_spans, (confusable.offset, len(text))) - 1
        if confusable.line <= line and not (index >= 0 and confusable.offset < ignored_spans[index][1]):
            occurrences.append(confusable)
    return _group_into_findings(((), confusable) for confusable in occurrences)


def diagnose_yaml_typo(text: str, line: int) -> list[SpecFinding]:
    """Return a finding for the first common typo that may explain a syntax error on ``line``, or an empty list."""
    for pattern, search_all_lines, message, remedy in _COMMON_TYPOS:
        lines = text.split("\n")[: None if search_all_lines else line]
        if line_numbers := [number for number, content in enumerate(lines, 1) if pattern.match(content)]:
            suffix = _format_repeat_count(len(line_numbers), "such lines")
            return [SpecFinding((), f"{message}{suffix}", remedy, position=(line_numbers[0], 1))]
    return []


def _format_repeat_count(count: int, noun: str) -> str:
    """Return a suffix such as " (the first of 3 such lines)", or "" if there is only one occurrence."""
    return f" (the first of {count} {noun})" if count > 1 else ""


def _group_into_findings(occurrences: Iterable[tuple[FieldPath, MisleadingCharacter]]) -> list[SpecFinding]:
    """Return one finding for each combination of field, line and character."""
    groups: dict[tuple[FieldPath, int, str], list[MisleadingCharacter]] = {}
    for path, confusable in occurrences:
        groups.setdefault((path, confusable.line, confusable.character), []).append(confusable)
    findings = []
    for (path, line, _), group in groups.items():
        message = f"{group[0].name} in column {group[0].column}{_format_repeat_count(len(group), 'on this line')}"
        findings.append(SpecFinding(path, message, group[0].remedy, position=(line, group[0].column)))
    return findings


def truncate_findings(findings: Sequence[SpecFinding]) -> Sequence[SpecFinding]:
    """Limit the number of findings about misleading characters, and append one that counts the rest."""
    if len(findings) <= _MAX_FINDINGS:
        return findings
    message = f"misleading characters occur in {pluralize(len(findings) - _MAX_FINDINGS, 'more place')}"
    return [
        *findings[:_MAX_FINDINGS],
        SpecFinding(
            (), message, "check the rest of the file for similar characters", position=findings[_MAX_FINDINGS].position
        ),
    ]
