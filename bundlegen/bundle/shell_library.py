"""A script that takes from shared texts only the functions and variables that it needs. Pure.

The texts are in the format of shfmt: what stands at the top begins in the first column, and ends before the next one.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

_FUNCTION: Final = re.compile(r"([a-z0-9_-]+)\(\) \{")
_VARIABLES: Final = re.compile(r"(?:readonly |declare )?(?:-\w+ )?[A-Z][A-Z0-9_]*=")
_VARIABLE: Final = re.compile(r"(?:^|(?<= ))([A-Z][A-Z0-9_]*)(?==)")
_COMMENT: Final = re.compile(r"(?:^|(?<=\s))#.*$", re.MULTILINE)
_WORD: Final = re.compile(r"\b[A-Za-z]\w*\b")
_CALLED: Final = re.compile(r"(?:^|[|&;({])\s*(?:(?:!|if|then|elif|else|while|until|do)\s+)*([a-z]\w*)", re.MULTILINE)


class Definition(NamedTuple):
    """A function or a line of variables, with the comment above it. ``names``: what it defines."""

    names: frozenset[str]
    text: str

    @property
    def uses(self) -> set[str]:
        """Words that may name others: with an underscore or in capitals anywhere, others where commands stand."""
        code = _COMMENT.sub("", self.text)
        return {word for word in _WORD.findall(code) if "_" in word or word.isupper()} | set(_CALLED.findall(code))


def definitions(text: str) -> Iterator[Definition]:
    """What a text defines, in its order."""
    comment, lines = "", text.splitlines(keepends=True)
    while lines:
        line = lines.pop(0)
        if line.startswith("#"):
            comment += line
            continue
        function = _FUNCTION.match(line)
        if function or _VARIABLES.match(line):
            names = [function[1]] if function else _VARIABLE.findall(_COMMENT.sub("", line).partition("'")[0])
            while lines and lines[0][0] not in "#\n" and not (_FUNCTION.match(lines[0]) or _VARIABLES.match(lines[0])):
                line += lines.pop(0)
            # comments beside variables stand below each other, and some of these may go
            yield Definition(
                frozenset(names), comment + (re.sub(" +# ", " # ", line) if line.count("\n") == 1 else line)
            )
        comment = ""


def extract_needed_definitions(own: str, library: Iterable[str]) -> str:
    """Of the texts of ``library`` what ``own`` needs, directly or not, in their order. What ``own`` defines counts."""
    found = [each for text in library for each in definitions(text)]
    by_name: Mapping[str, Definition] = {name: each for each in found for name in each.names}
    known = {name for each in definitions(own) for name in each.names}
    taken: set[Definition] = set()
    open_names = Definition(frozenset(), own).uses
    while wanted := {by_name[name] for name in open_names - known if name in by_name} - taken:
        taken |= wanted
        open_names = {name for each in wanted for name in each.uses}
    return "\n".join(each.text for each in found if each in taken)
