"""The makeself wrapper: its stub, made by the real program once per build, and the few changes a bundle needs.

makeself itself would compress the same installer once per host, on disk, with whatever tar and gzip are installed.
Here it writes the stub for one small folder that holds no secret; :meth:`Stub.header` then fills in each bundle's own
sizes and sums. What follows the header is written by :mod:`bundlegen.bundle.pieces`, so ``--check``, ``--list`` and
``--noexec --target`` work as makeself documents them. Where the installer is run, the stub unpacks the first piece
alone, and tells it where the images lie in the file.
"""

from __future__ import annotations

import hashlib
import re
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.errors import ToolError
from bundlegen.system import process, resources

PROGRAM: Final = "makeself"
KNOWN_STUBS: Final = {
    "bb5dd02d2e9782986c9d7dc35894f3675b5198ce56ac7a89e134f17dbd4905e1": "2.4.5",
    "fe501526702bf8cde90272ef8de417d9c7863a965142b487968bee993341c255": "2.5.0",
    "2bd8c03adddcbc023b1c02dad570cbe08c4df5b776d7d772c335a62836c3e8a8": "2.4.5",
    "b652ea75b23f06206378a509898e1e8954523b038f6fc53a5d01a4c9f09a2c03": "2.5.0",
    "5fe7c368eb35a150dcfc31bbab5e8212ef3e1ee65daeaec23650d08c7c7bceaa": "2.5.0",  # as 2.6.0 calls itself
    "b1df2537424a7198c83360963922a5fa4d2a0098c7ebdc14219a3ea129912b9d": "2.7.0",
    "081b2605ed9b98fb915baade62b349a6bc112ee9b1d98555e4ba9b46bc7a8526": "2.7.1",
}
"""Makeself's version by the SHA-256 of the template that :func:`adapt` makes of its stub.

A change to what is changed in the stub adds lines; those of a release stay, for the bundles that are out there.
"""
STARTUP: Final = ("/bin/bash", "-p", "./install.sh")
"""-p: bash ignores BASH_ENV and functions in the environment; named as an argument, the script need not be executable,
so that a noexec file system does not matter."""

_FIRST: Final = "stub/first.sh"
_DIALECT: Final = "# shellcheck shell=sh\n"
_START: Final = "\nORIG_UMASK=`umask`\n"
_HINT: Final = "as root: apt-get install makeself"
_HEADER: Final = "makeself-header.sh"
_FOLDER: Final = "bundle"
_OUTPUT: Final = "bundle.run"
_LABEL: Final = "bundlegen bundle"
_DATE: Final = "not recorded, so that the same inputs give the same bytes"

_WHOLE: Final = ("WHOLE", r'(?<=^  MS_whole=")\d+(?="$)')
_VARIABLES: Final = (
    ("LABEL", r'^label="[^"\n]*"$'),
    ("CRC", r'^CRCsum="[0 ]+"$'),
    ("MD5", r'^MD5="[0 ]+"$'),
    ("SHA", r'^SHA="[0-9a-f ]+"$'),
    ("FILESIZES", r'^filesizes="[0-9 ]+"$'),
    ("TOTALSIZE", r'^totalsize="\d+"$'),
)
_NUMBERS: Final = (
    ("ALL", r"(?<=^\techo Uncompressed size: )\d+(?= KB$)"),
    ("ALL", r"(?<=; MS_kb=)\d+(?=; case )"),
    ("KB", r"(?<=; MS_kb=)\d+(?=; fi$)"),
    ("NEED", r'(?<=`" -gt )\d+(?=; then)'),
)
_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,253}", re.ASCII)


class MakeselfStub(NamedTuple):
    """makeself's stub, its variable fields left open as ``@NAME@`` in ``template``. ``version`` is makeself's."""

    version: str
    template: str

    def render_header(self, label: str, pieces: Sequence[PayloadPiece]) -> bytes:
        """The stub of one bundle: ``label`` is shown by ``--info``; sizes and sums are those of ``pieces``. An
        installer run unpacks the first piece alone; the others are images."""
        everything, own = (-(-sum(piece.unpacked_size for piece in some) // 1024) + 64 for some in (pieces, pieces[:1]))
        values = {
            "LABEL": f'label="{label}"',
            "CRC": f'CRCsum="{" ".join("0" * 10 for _ in pieces)}"',
            "MD5": f'MD5="{" ".join("0" * 32 for _ in pieces)}"',
            "SHA": f'SHA="{" ".join(piece.sha256 for piece in pieces)}"',
            "FILESIZES": f'filesizes="{" ".join(str(piece.size) for piece in pieces)}"',
            "TOTALSIZE": f'totalsize="{sum(piece.size for piece in pieces)}"',
            "ALL": str(everything),
            "KB": str(own),
            "NEED": str(own + 4096),
        }
        text = re.sub("@((?!WHOLE)[A-Z0-9]+)@", lambda match: values[match[1]], self.template)
        return _with_whole_size(text, sum(piece.size for piece in pieces)).encode("ascii")


def _with_whole_size(text: str, follows: int) -> str:
    """``text`` with the size of the whole file in it, of which the digits of that size are a part."""
    bare = len(text) - len("@WHOLE@") + follows
    size = bare
    while size != bare + len(str(size)):
        size = bare + len(str(size))
    return text.replace("@WHOLE@", str(size))


def format_bundle_label(cluster: str, change: str, host: str) -> str:
    """What ``--info`` and makeself's messages call a bundle; ``host`` empty: the one for images. Raises ValueError for
    a name that could mean something to the shell, as the label is in its text."""
    for name in (cluster, change, host or "-"):
        if not _NAME.fullmatch(name):
            raise ValueError(f"a bundle's label cannot hold {name!r}")
    return f"etcd {cluster}, {change}: {host or 'every host'}"


def arguments() -> tuple[str, ...]:
    """What makeself is called with. Relative names only: it records its command line in every archive."""
    return (
        *("--quiet", "--nomd5", "--nocrc", "--nox11", "--nowait", "--gzip", "--tar-quietly"),
        *("--complevel", "9n", "--packaging-date", _DATE),
        *(_FOLDER, _OUTPUT, _LABEL, *STARTUP),
    )


def make_stub() -> MakeselfStub:
    """The stub, by running makeself on a folder that holds one empty file. Raises ToolError if makeself is missing,
    fails, or writes a stub that bundlegen does not know."""
    with tempfile.TemporaryDirectory(prefix="bundlegen-stub.") as name:
        work = Path(name)
        (work / _FOLDER).mkdir()
        (work / _FOLDER / "install.sh").touch()
        process.run((*_program(work), *arguments()), cwd=work, hint=_HINT)
        stub = adapt_makeself_stub((work / _OUTPUT).read_bytes())
    if not detect_makeself_version(stub.template):
        raise _unknown(f"it calls itself {stub.version}")
    return stub


def detect_makeself_version(template: str) -> str:
    """The version of the makeself that ``template`` is of; empty if it is of none that is known."""
    return KNOWN_STUBS.get(hashlib.sha256(template.encode()).hexdigest(), "")


def _program(work: Path) -> tuple[str, ...]:
    """How makeself is started: the installed one, or the one carried in the one-file program, copied to ``work``."""
    carried = resources.find_bundled_tool_dir(PROGRAM)
    if carried is None:
        return (process.find_executable(PROGRAM, hint=_HINT),)
    # Its own path to its header is where its package puts that.
    text, changed = re.subn(r"^HEADER=.*$", f"HEADER=./{_HEADER}", (carried / PROGRAM).read_text(), flags=re.MULTILINE)
    if changed != 1:
        raise _unknown(f"it names its header {changed} times")
    (work / PROGRAM).write_text(text)
    (work / _HEADER).write_bytes((carried / _HEADER).read_bytes())
    return ("/bin/sh", f"./{PROGRAM}")


def adapt_makeself_stub(archive: bytes) -> MakeselfStub:
    """The stub of an archive that makeself wrote with :func:`arguments`. Raises ToolError for an unknown kind."""
    lines = archive.split(b"\n", 2000)
    found = re.search(rb'\nskip="(\d+)"\n', archive)
    if found is None or int(found[1]) >= len(lines):
        raise _unknown("its stub says no length")
    text = b"\n".join(lines[: int(found[1])]).decode("ascii", "replace") + "\n"
    version = re.search(r"generated using Makeself (\S+)", text)
    if version is None:
        raise _unknown("its stub names no version")
    if "@" in re.sub(r'\$@|"\$@"', "", text):
        raise _unknown("its stub holds an @")
    # The program's own path, which differs between machines, is part of the recorded command line.
    text = re.sub(r'^(\s*echo Build command was: )"[^"\s]*makeself ', r'\1"makeself ', text, flags=re.MULTILINE)
    for why, pattern, replacement in _edits():
        text = _replaced(text, pattern, replacement, why)
    for variable, pattern in _VARIABLES:
        text = _replaced(text, pattern, f"@{variable}@", variable)
    if text.count(_START) != 1:
        raise _unknown("bundlegen's own lines have no place")
    text = text.replace(_START, resources.read_template(_FIRST).removeprefix(_DIALECT) + _START)
    # How many lines the stub has is how it finds what follows it.
    text = _replaced(text, r'^skip="\d+"$', f'skip="{text.count(chr(10))}"', "its length")
    return MakeselfStub(version[1], text)


def recover_stub_template(stub: bytes) -> str:
    """The template that ``stub`` was filled in from. It proves something only if it is known, and filled in gives
    ``stub``."""
    text = stub.decode("ascii", "replace")
    for variable, pattern in (_WHOLE, *_VARIABLES):
        text = re.sub(pattern, f"@{variable}@", text, count=1, flags=re.MULTILINE)
    for number, pattern in _NUMBERS:
        text = re.sub(pattern, f"@{number}@", text, count=1, flags=re.MULTILINE)
    return text


def _edits() -> Iterator[tuple[str, str, str]]:
    """Why a bundle's stub differs from makeself's, what must stand there just once, and what takes its place."""
    for edit in resources.read_template("stub/edits.txt").split("\n\n")[1:]:
        lines = edit.splitlines()
        why, pattern, replacement = (" ".join(each[2:] for each in lines if each[0] == sign) for sign in "#-+")
        yield why, pattern, replacement


def _replaced(text: str, pattern: str, replacement: str, what: str) -> str:
    result, changed = re.subn(pattern, replacement.replace("\\1", r"\g<1>"), text, flags=re.MULTILINE)
    if changed != 1:
        raise _unknown(f"{what}: found {changed} times")
    return result


def _unknown(what: str) -> ToolError:
    known = ", ".join(sorted({*KNOWN_STUBS.values()}))
    message = f"bundlegen does not know the stub that this makeself writes ({what})"
    return ToolError(message, hint=f"install another version of makeself: {known}")
