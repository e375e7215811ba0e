"""The limits on the values in a report, which is untrusted input, and their quoting in commands."""

from __future__ import annotations

import re
import shlex
from ipaddress import ip_address
from typing import Annotated, Final, TypeAlias

from pydantic import AfterValidator, Field

from bundlegen.system.text import sanitize_line

MAX_ITEMS: Final = 2000


def _decode_path(path: str) -> str:
    r"""Undo the host's escapes of the form \xHH, unless the path has a backslash or cannot be printed."""
    raw = re.sub(rb"\\x([0-9a-f]{2})", lambda match: bytes([int(match[1], 16)]), path.encode())
    decoded = raw.decode(errors="backslashreplace")
    return decoded if decoded.isprintable() and "\\" not in decoded else sanitize_line(path)


def quote_host_word(word: str) -> str:
    """Quote a word for Bash, which undoes the escapes that are left in a path from a report."""
    return "$'" + re.sub(r"'|\\(?!x)", r"\\\g<0>", word) + "'" if "\\" in word else shlex.quote(word)


Name: TypeAlias = Annotated[str, Field(pattern=r"^([a-z0-9][a-z0-9.-]{0,252})?$")]
Address: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-fA-F.:]+$"), AfterValidator(lambda a: str(ip_address(a)))]
Hex: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{0,64}$")]
Count: TypeAlias = Annotated[int, Field(ge=0, lt=2**64)]
Seconds: TypeAlias = Annotated[int, Field(ge=0, lt=2**34)]
Version: TypeAlias = Annotated[str, Field(pattern=r"^([0-9]{1,4}\.[0-9]{1,4}[0-9A-Za-z.+-]{0,40})?$")]
PlainPath: TypeAlias = Annotated[str, Field(pattern=r"^(/[A-Za-z0-9._@+/-]{0,1000})?$")]
AnyPath: TypeAlias = Annotated[str, Field(max_length=16384), AfterValidator(_decode_path)]
"""A path that someone else has chosen, such as /lost+found/#1234. Commands must use :func:`quote_host_word`."""
FoundPath: TypeAlias = Annotated[
    str, Field(pattern=r"^/[A-Za-z0-9._@+/#:=, \\-]+$", max_length=16384), AfterValidator(_decode_path)
]
Text: TypeAlias = Annotated[str, AfterValidator(lambda text: sanitize_line(text[:1000]))]
