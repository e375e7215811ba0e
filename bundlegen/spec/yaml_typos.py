"""The common typos that explain a YAML syntax error."""

from __future__ import annotations

import re
from typing import Final

from bundlegen.spec.finding import SpecFinding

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


def diagnose_yaml_typo(text: str, line: int) -> list[SpecFinding]:
    """Return a finding for the first common typo that may explain a syntax error on ``line``, or an empty list."""
    for pattern, search_all_lines, message, remedy in _COMMON_TYPOS:
        lines = text.split("\n")[: None if search_all_lines else line]
        if line_numbers := [number for number, content in enumerate(lines, 1) if pattern.match(content)]:
            suffix = f" (the first of {len(line_numbers)} such lines)" if len(line_numbers) > 1 else ""
            return [SpecFinding((), f"{message}{suffix}", remedy, position=(line_numbers[0], 1))]
    return []
