"""Removal of what terminals, e-mail and ticket systems add to a text.

Hosts write only printable ASCII, so any other character was added or substituted on the way.
"""

from __future__ import annotations

import html
import quopri
import re
from typing import Final

from bundlegen.system.file_types import decode_text

_TERMINAL_SEQUENCE: Final = re.compile(r"\x1b(\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(\x07|\x1b\\)|[()][0-9A-Z]|[=>])")
_SUBSTITUTIONS: Final = str.maketrans(
    dict.fromkeys("\xa0\u2002\u2003\u2007\u202f", " ")
    | dict.fromkeys("\u201c\u201d\u201e", '"')
    | dict.fromkeys("\u2018\u2019", "'")
    | dict.fromkeys("\x85\u2028\u2029", "\n")
    | dict.fromkeys("\xad\u200b\u200e\u200f\u2060\ufeff", "")
)
_HTML_START: Final = re.compile(r"\s*<(!doctype|html|head|body|meta|pre|div|p|span|code)[\s>]", re.IGNORECASE)
_HTML_LINE_END: Final = re.compile(r"<(br|/p|/div|/tr|/?pre)\b[^<>]*>", re.IGNORECASE)
_HTML_TAG: Final = re.compile(r"<[a-z/!][^<>]*>", re.IGNORECASE)
_UNESCAPED_EQUALS_SIGN: Final = re.compile(r"=(?![0-9A-F]{2}|\n)")
_MAX_PREFIX_LENGTH: Final = 200


def clean_text(content: bytes) -> str:
    """Decode a file, and undo colors, HTML, quoted-printable encoding and typographic characters."""
    text = decode_text(content)
    if ("=\n" in text or "=3D" in text) and not _UNESCAPED_EQUALS_SIGN.search(text):
        text = quopri.decodestring(text.encode()).decode(errors="replace")
    if _HTML_START.match(text) or ("&quot;format&quot;" in text and '"format"' not in text):
        text = html.unescape(_HTML_TAG.sub("", _HTML_LINE_END.sub("\n", text)))
    text = _TERMINAL_SEQUENCE.sub("", text)
    return text if text.isascii() else text.translate(_SUBSTITUTIONS)


def compile_prefix(prefix: str) -> re.Pattern[str]:
    """Return a pattern for the start of each line, given what precedes a document on its first line.

    That may be indentation, the ``>`` of a reply, the host name from pdsh, a line number, or the time in a CI log.
    Numbers and alignment can differ from line to line.
    """
    words = prefix.split() if len(prefix) <= _MAX_PREFIX_LENGTH else []
    trailing_count = len(prefix) - len(prefix.rstrip())
    if not words:
        return re.compile(rf"\s{{0,{trailing_count}}}")
    marker = r"\s+".join(re.sub(r"\d+", r"\\d++", re.escape(word)) for word in words)
    return re.compile(rf"\s*{marker}" + (rf"(\s{{1,{trailing_count}}}|$)" if trailing_count else ""))


def remove_prefix(line: str, prefix: re.Pattern[str]) -> str:
    """Return a line without ``prefix``, if it has it."""
    match = prefix.match(line)
    return line[match.end() :] if match else line
