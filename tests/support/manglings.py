"""The ways in which a text file changes between a host and the workstation."""

from __future__ import annotations

import base64
import bz2
import gzip
import html
import io
import json
import lzma
import quopri
import re
import tarfile
import textwrap
import zipfile
from collections.abc import Callable
from email.message import EmailMessage

Mangle = Callable[[str], str | bytes]


def make_zip(files: dict[str, str | bytes], method: int = zipfile.ZIP_DEFLATED) -> bytes:
    stream = io.BytesIO()
    with zipfile.ZipFile(stream, "w", method) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return stream.getvalue()


def make_tar(text: str) -> bytes:
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w:gz") as archive:
        entry = tarfile.TarInfo("./root/file")
        entry.size = len(text.encode())
        archive.addfile(entry, io.BytesIO(text.encode()))
    return stream.getvalue()


def make_mail(body: str) -> bytes:
    message = EmailMessage()
    message["Subject"] = "the file"
    message.set_content(body, cte="quoted-printable")
    message.add_alternative(f"<html><pre>{html.escape(body)}</pre></html>", subtype="html")
    return message.as_bytes()


def edit_lines(edit: Callable[[int, str], str]) -> Callable[[str], str]:
    return lambda text: "".join(f"{edit(number, line)}\n" for number, line in enumerate(text.splitlines(), start=1))


def wrap_like_terminal(width: int) -> Callable[[str], str]:
    return edit_lines(lambda _, line: "\n".join(line[at : at + width].rstrip() for at in range(0, len(line), width)))


def set_password_flag(archive: bytes) -> bytes:
    position = archive.index(b"PK\x01\x02") + 8
    return archive[:position] + b"\x01" + archive[position + 1 :]


READABLE: dict[str, Mangle] = {
    "CRLF": lambda text: text.replace("\n", "\r\n"),
    "CR": lambda text: text.replace("\n", "\r"),
    "byte order mark": lambda text: text.encode("utf-8-sig"),
    "PowerShell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "UTF-16 without a mark": lambda text: text.encode("utf-16-be"),
    "no final newline": str.rstrip,
    "ssh -t": lambda text: text.replace("\n", "\r\r\n") + "Connection to a closed.\r\n",
    "prompts": lambda text: f"root@a:~# cat {{a,b}}\n{text}root@a:~# ",
    "script": lambda text: f"\x1b]0;root\x07\x1b[01;32mroot@a\x1b[00m# cat x\r\n\x1b[?2004l\r{text}\x1b[?2004h",
    "Ansible": lambda text: f"a | CHANGED | rc=0 >>\n{text}",
    "Markdown": lambda text: f'Grüße, the 5" disk {{is}} "full".\n```text\n{text}```\n'.encode("cp1252"),
    "gzip": lambda text: gzip.compress(text.encode()),
    "bzip2": lambda text: bz2.compress(text.encode()),
    "xz": lambda text: lzma.compress(text.encode()),
    "tar": make_tar,
    "ZIP from macOS": lambda text: make_zip({"a/file.txt": text, "__MACOSX/a/._file.txt": b"\0\5\x16\7"}),
}
"""Changes after which the document is the same."""

NOT_AS_WRITTEN = "(altered|JSON is invalid on line).*; use the file that the host wrote"
UNREADABLE: dict[str, tuple[Mangle, str]] = {
    "empty": (lambda _: "", "is empty"),
    "only zeros": (lambda text: "\0" * len(text), "is empty"),
    "end missing": (lambda text: text[: text.index('"host"')], "ends before its closing brace"),
    "beginning missing": (lambda text: text[text.index('"host"') :], "is incomplete.* missing"),
    "pager": (lambda text: text.replace('"host"', '--More--(40%)\n"host"', 1), r"invalid on line \d+"),
    "part left out": (lambda text: text.replace('"host"', '...\n"host"', 1), "when text is missing"),
    "indented": (edit_lines(lambda _, line: f"    {line}"), NOT_AS_WRITTEN),
    "reply": (edit_lines(lambda _, line: f"> > {line}"), NOT_AS_WRITTEN),
    "line numbers": (edit_lines(lambda number, line: f"{number:6}\t{line}"), NOT_AS_WRITTEN),
    "pdsh": (edit_lines(lambda _, line: f"infra0: {line}"), NOT_AS_WRITTEN),
    "no-break spaces": (lambda text: text.replace('": ', '":\xa0'), NOT_AS_WRITTEN),
    "typographic quotes": (lambda text: re.sub(r'"([^"\n]*)"', "\u201c\\1\u201d", text), NOT_AS_WRITTEN),
    "colors": (lambda text: re.sub(r'"\w+":', "\x1b[34;1m\\g<0>\x1b[0m", text), NOT_AS_WRITTEN),
    "escaped": (lambda text: f'a | SUCCESS => {{"stdout": {json.dumps(text)}}}', NOT_AS_WRITTEN),
    "terminal of 80 columns": (wrap_like_terminal(80), NOT_AS_WRITTEN),
    "wrapped at spaces": (edit_lines(lambda _, line: textwrap.fill(line, 72)), NOT_AS_WRITTEN),
    "HTML": (lambda text: f"<pre>\n{html.escape(text, quote=False)}</pre>", "HTML"),
    "HTML fragment": (html.escape, NOT_AS_WRITTEN),
    "quoted-printable": (lambda text: quopri.encodestring(text.encode()), NOT_AS_WRITTEN),
    "e-mail": (make_mail, "e-mail"),
    "ZIP in a ZIP": (lambda text: make_zip({"inner.zip": make_zip({"file": text})}), "ZIP archive; unpack it"),
    "Word": (lambda text: make_zip({"[Content_Types].xml": "", "word/document.xml": text}), "office document"),
    "RTF": (lambda text: "{\\rtf1 " + text.replace("\n", "\\par\n"), "RTF document"),
    "PDF": (lambda text: f"%PDF-1.7\n{text}", "PDF"),
    "Base64": (lambda text: base64.encodebytes(text.encode()), "Base64"),
    "7z": (lambda _: b"7z\xbc\xaf\x27\x1c\0\4", "7z archive; unpack it"),
    "ZIP with a password": (lambda text: set_password_flag(make_zip({"file": text})), "password"),
    "ZIP cut off": (lambda text: make_zip({"file": text})[:-30], "damaged archive"),
    "gzip cut off": (lambda text: gzip.compress(text.encode())[:-30], "damaged archive"),
    "too large when unpacked": (lambda text: gzip.compress(text.encode().ljust(17 << 20), 1), "larger than 16"),
}
"""Changes that bundlegen does not undo, with a pattern for the cause that the message must name."""
