"""What the user asks for in the words of the command line, and where and how a change is made."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from bundlegen.errors import UsageError
from bundlegen.store.entries import HistoryEntry, Request

_ASKED: Final = ("operation", "hosts", "within", "by", "now", "snapshot")
"""What decides which change it is. The rest shapes its files."""


@dataclass(frozen=True)
class BuildSettings:
    """Where and how to make a change.

    ``change``: which one to make again; None: the next. ``existing``: only with a store that is there already.
    ``previous``: with which folder the record of the first change compares it; later ones are compared with the change
    before. ``source_date``: however far SOURCE_DATE_EPOCH is.
    """

    output: Path
    pki: Path
    jobs: int | None = None
    replace: bool = False
    sign_key: Path | None = None
    previous: Path | None = None
    source_date: bool = False
    change: str | None = None
    existing: bool = False


def merge_with_recorded_request(request: Request, made: Request) -> Request:
    """``request`` for the change that ``made`` asked for: nobody has to say again which one that is, and for whom."""
    given = {name: text for name, text in request.ticket if text}
    return request.model_copy(update={**_asked(made), "ticket": made.ticket.model_copy(update=given)})


def reuse_recorded_request(request: Request, change: HistoryEntry) -> Request:
    """What ``change`` was made from. Raises UsageError where ``request`` asks for another shape."""
    made = change.request
    if words := format_options(request.model_copy(update={"signed": False})):
        raise UsageError(f"--change {change.name} makes it as it was made", hint=f"leave out {words}")
    if made.signed and not request.signed:
        raise UsageError(f"--change {change.name}: it was signed", hint="give --sign-key KEY")
    if request.signed and not made.signed:
        raise UsageError(f"--change {change.name}: it was not signed", hint="leave out --sign-key")
    return made


def strip_change_selection(request: Request) -> Request:
    """``request`` without what decides which change it is."""
    return request.model_copy(update=_asked(Request()))


def _asked(request: Request) -> dict[str, Any]:
    return {name: getattr(request, name) for name in _ASKED}


def warn_about_omitted_options(request: Request, before: HistoryEntry | None) -> tuple[str, ...]:
    """A sentence if the change ``before`` was given a shape that this one lacks, which is easily overlooked."""
    if before is None:
        return ()
    missing = {
        name: value
        for name, value in strip_change_selection(before.request)
        if name not in ("signers", "ticket") and value and not getattr(request, name)
    }
    if not missing:
        return ()
    words = format_options(Request(**missing)).replace("--sign-key", "--sign-key KEY")
    words += " --allowed-signers FILE" if "signer" in missing else ""
    said = f"{before.name} was built with {words}, and this change is not: if that is not meant, and no host has run it"
    return (f"{said}, give the same command again with --replace {words}",)


def format_options(request: Request) -> str:
    """The options as they are given on the command line; empty for none."""
    ticket = [f"--{'ticket' if name == 'id' else name} {shlex.quote(text)}" for name, text in request.ticket if text]
    values: dict[str, bool | int | str | None] = {
        "--seal": request.seal,
        "--base": request.base,
        "--require-signer": request.signer,
        "--shared-images": request.shared_images,
        "--split": request.split,
        "--extension": request.extension,
        "--by": request.by,
        "--now": request.now,
        "--snapshot": request.snapshot and f"sha256:{request.snapshot}",
        "--sign-key": request.signed,
    }
    return " ".join(
        (*ticket, *(name if value is True else f"{name} {value}" for name, value in values.items() if value))
    )
