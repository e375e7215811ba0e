"""The command line, typed: what every command is given."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import timedelta
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Any, Final, NamedTuple

from bundlegen.addresses import InvalidValueError
from bundlegen.commands.options import OPTIONS, PATH_METAVARS
from bundlegen.durations import parse_duration
from bundlegen.errors import UsageError
from bundlegen.system.text import strip_invisible_characters

SPEC_SUFFIXES: Final = (".yaml", ".yml")
"""What their names end in."""
LONGEST_FOR_RECORD: Final = 500


class Arguments(NamedTuple):
    """What is given on the command line: first the operands, then the options, each by its own name."""

    command: str
    specs: tuple[Path, ...]
    operation: str
    hosts: tuple[str, ...]
    clusters: tuple[str, ...]
    pki_given: bool
    host_addresses: tuple[str, ...] = ()
    paths: tuple[Path, ...] = ()
    receipts: tuple[Path, ...] = ()
    bundle: Path = Path()
    directory: Path = Path()
    old: Path = Path()
    new: Path = Path()
    change_dir: Path = Path()
    schema: str = ""
    shell: str = ""

    output: Path = Path("out")
    pki: Path = Path("pki")
    file: Path | None = None
    name: str | None = None
    change: str | None = None
    previous: Path | None = None
    existing: bool = False
    exit_code: bool = False
    within: timedelta | None = None
    by: str = ""
    now: bool = False
    snapshot: str | None = None
    jobs: int | None = None
    replace: bool = False
    sign_key: Path | None = None
    require_signer: str = ""
    allowed_signers: Path | None = None
    signer: str = ""
    at: str = ""
    seal: bool = False
    base: bool = False
    shared_images: bool = False
    split: str | None = None
    extension: str = ""
    source_date: bool = False
    metrics: Path | None = None
    ticket: str = ""
    reason: str = ""
    requester: str = ""
    window: str = ""
    json: bool = False
    quiet: bool = False
    verbose: bool = False

    @property
    def spec(self) -> Path:
        """The only specification, or the first of several."""
        return self.specs[0]


_OPERANDS: Final = {
    "NAME=ADDRESS": ("host_addresses", str),
    "PATH": ("paths", Path),
    "RECEIPT": ("receipts", Path),
    "BUNDLE": ("bundle", Path),
    "DIR": ("directory", Path),
    "OLD": ("old", Path),
    "NEW": ("new", Path),
    "CHANGE": ("change_dir", Path),
    "NAME": ("schema", str),
    "SHELL": ("shell", str),
}
"""The field and the type of each operand, but for those that may be told from others only by how they look."""


def build_arguments(found: Mapping[str, Any], command: str) -> Arguments:
    """What docopt found, of which ``command`` is the verb, typed. Raises UsageError."""
    given = {name: value for name, value in found.items() if value not in (None, False, [])}
    specs, rest = _specifications(_words(given.get("SPEC")), alone="HOST" not in found)
    asked = rest[:1] if "OPERATION" in found else ()
    fields = {name.removeprefix("--").replace("-", "_"): _read(name, given[name]) for name in OPTIONS if name in given}
    for name, (field, kind) in _OPERANDS.items():
        if name in given:
            fields[field] = tuple(map(kind, given[name])) if isinstance(given[name], list) else kind(given[name])
    return Arguments(
        command,
        specs,
        "".join(asked),
        (*rest[len(asked) :], *_words(given.get("HOST"))),
        tuple(map(_cluster, _words(given.get("CLUSTER")))),
        "--pki" in given,
        **fields,
    )


def _words(found: Any) -> tuple[str, ...]:
    """What docopt makes a list of where there may be several."""
    return (found,) if isinstance(found, str) else tuple(found or ())


def _specifications(words: tuple[str, ...], *, alone: bool) -> tuple[tuple[Path, ...], tuple[str, ...]]:
    """The specifications that ``words`` begin with, always the first word, and the rest. ``alone``: there can be
    nothing else."""
    count = len(words) if alone else 1 + len([*takewhile(is_specification, words[1:])])
    return tuple(map(Path, words[:count])), words[count:]


def is_specification(text: str) -> bool:
    """Whether it names a specification, and no host, operation or cluster."""
    return "/" in text or text.endswith(SPEC_SUFFIXES)


def _cluster(text: str) -> str:
    """Names the folder of its store. Its specification is what other commands take."""
    if text in ("", ".", "..") or is_specification(text):
        raise UsageError(f"{text!r} is not a cluster's name", hint="it is the name: of its cluster.yaml")
    return text


def _read(option: str, given: Any) -> Any:
    """The value of an option; of a switch, that it is there."""
    if given is True:
        return True
    return _READERS.get(option, Path if OPTIONS[option].metavar in PATH_METAVARS else str)(given)


def _for_record(option: str, text: str) -> str:
    """What the record is to say in the user's words, in one line. Raises UsageError where it is too long for that."""
    shown = strip_invisible_characters(text)
    if len(shown) > LONGEST_FOR_RECORD:
        raise UsageError(
            f"{option} has {len(shown)} characters, and the record's first page has room for {LONGEST_FOR_RECORD}",
            hint="say it in short there, and the rest in the ticket",
        )
    return shown


def _within(text: str) -> timedelta:
    days = re.fullmatch(r"([0-9]{1,5})d", text, re.ASCII)
    try:
        return timedelta(days=int(days[1])) if days else parse_duration(text)
    except InvalidValueError as error:
        raise UsageError(f"--within: {error.message}", hint="write a number of days such as 60d, or hours") from error


def _jobs(text: str) -> int:
    if not (text.isascii() and text.isdigit() and 1 <= int(text) <= 1024):
        raise UsageError(f"--jobs {text}: not a number from 1 to 1024", hint="leave it out to use every processor")
    return int(text)


_READERS: Final[dict[str, Callable[[str], Any]]] = {
    "--jobs": _jobs,
    "--within": _within,
    "--snapshot": str,  # or a sum
    **{name: partial(_for_record, name) for name in ("--ticket", "--reason", "--requester", "--window")},
}
