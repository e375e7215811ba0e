"""Reading of a JSON object from lines that may have been indented, quoted, wrapped or followed by other text."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Final, NamedTuple

from bundlegen.host_files.pasted_text import remove_prefix

LINE_BREAK: Final = "\n"
_TOKEN: Final = re.compile(
    r'\s*+(?:(?P<string>"(?:[^"\\]|\\.)*+")|(?P<open_string>".*)|(?P<word>[\w.+-]+)|(?P<sign>[][{}:,])|(?P<other>.))'
)
_DEPTH_CHANGES: Final = {"{": 1, "[": 1, "}": -1, "]": -1}


class PastedObject(NamedTuple):
    """A JSON object, or as much of one as could be read.

    Attributes:
        tokens: Its strings, numbers, literals and punctuation, with ``LINE_BREAK`` between lines.
        end: The index of its last line, and the text that follows it on that line.
        is_complete: Whether the closing brace was reached.
        was_wrapped: Whether a string spans lines. The white space at such a break can only be estimated.
    """

    tokens: list[str]
    end: tuple[int, str]
    is_complete: bool
    was_wrapped: bool

    @property
    def text(self) -> str:
        """The object without any white space between the tokens."""
        return "".join(token for token in self.tokens if token != LINE_BREAK)


def read_object(lines: Sequence[str], start: int, first_line: str, prefix: re.Pattern[str]) -> PastedObject:
    """Read up to the closing brace, or up to the first character that cannot be JSON.

    Args:
        lines: The lines of the file, without trailing white space.
        start: The index of the line with the opening brace.
        first_line: The rest of that line, from the brace.
        prefix: What to remove from the following lines.
    """
    tokens: list[str] = []
    wrapped: dict[int, list[tuple[str, int]]] = {}  # The pieces of a string and their line lengths, by token index.
    pieces: list[tuple[str, int]] = []
    depth = width = 0
    carry, index = "", start

    def finish(rest: str, *, is_complete: bool) -> PastedObject:
        is_fixed_width = all(length >= width - 1 for string in wrapped.values() for _, length in string[:-1])
        for position, string in wrapped.items():
            tokens[position] = "".join(_join_pieces(string, width, is_fixed_width=is_fixed_width))
        return PastedObject(tokens, (index, rest), is_complete, bool(wrapped))

    following = ((number, remove_prefix(lines[number], prefix)) for number in range(start + 1, len(lines)))
    for index, line in chain([(start, first_line)], following):
        if not line:
            continue
        length = len(lines[index])
        width = max(width, length)
        if tokens and not carry:
            tokens.append(LINE_BREAK)
        text, carry = carry + line, ""
        for match in _TOKEN.finditer(text):
            kind = str(match.lastgroup)
            token = match[kind]
            if kind == "other":
                return finish(text[match.end() :], is_complete=False)
            if kind == "open_string":
                # The next line is read as a string of its own. An escape sequence that was split moves there.
                has_open_escape = (len(token) - len(token.rstrip("\\"))) % 2
                carry = '"\\' if has_open_escape else '"'
                pieces.append((token[bool(pieces) : len(token) - has_open_escape], length))
            elif pieces:
                wrapped[len(tokens)], pieces = [*pieces, (token[1:], length)], []
                tokens.append("")
            else:
                tokens.append(token)
                depth += _DEPTH_CHANGES.get(token, 0)
                if depth == 0:
                    return finish(text[match.end() :], is_complete=True)
    return finish("", is_complete=False)


def _join_pieces(pieces: Sequence[tuple[str, int]], width: int, *, is_fixed_width: bool) -> Iterator[str]:
    """Yield the parts of a wrapped string, with the spaces that the line breaks replaced.

    A terminal breaks every line at the same width. A mail client breaks at a space or after a hyphen, and splits a word
    only if it is longer than a line.
    """
    has_spaces = any(" " in piece.strip() for piece, _ in pieces)
    for piece, length in pieces[:-1]:
        if is_fixed_width:
            yield piece + " " * (width - length)
        else:
            is_inside_word = not has_spaces or re.search(r"\w-$", piece)
            yield piece.lstrip() + ("" if is_inside_word else " ")
    yield pieces[-1][0] if is_fixed_width else pieces[-1][0].lstrip()
