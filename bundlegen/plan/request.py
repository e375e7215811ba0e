"""Requests for a change that was built before, and their form on the command line.

A request has two kinds of field. The selection fields decide which change is built. The others are output options,
which shape its files.
"""

from __future__ import annotations

import shlex
from typing import Any, Final

from bundlegen.errors import UsageError
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.system.invocation import get_invocation

DIGEST_PREFIX: Final = "sha256:"
"""What precedes the checksum when ``--snapshot`` names a snapshot that is already on the hosts."""
_SELECTION_FIELDS: Final = ("operation", "hosts", "within", "by", "now", "snapshot")
_PLACEMENT_FIELDS: Final = ("thin", "embed_payload")
"""The options that decide where the binaries and images go. They exclude each other."""
_BASE_OPERATIONS: Final = ("", "restore")
"""The values of ``Request.operation`` whose commands accept ``--base`` and ``--require-signer``."""


def merge_with_recorded_request(request: Request, recorded: Request) -> Request:
    """Return ``request`` with the selection fields of ``recorded``, and with any ticket fields that it omits."""
    ticket = recorded.ticket.model_copy(update={name: text for name, text in request.ticket if text})
    return request.model_copy(update={**_get_selection(recorded), "ticket": ticket})


def inherit_options(request: Request, recorded: Request) -> Request:
    """Return ``request`` with the snapshot and the output options of ``recorded`` that it omits."""
    names = ["snapshot", "base", "split", "extension"]
    if not any(getattr(request, name) for name in _PLACEMENT_FIELDS):
        names += _PLACEMENT_FIELDS
    options = {name: getattr(request, name) or getattr(recorded, name) for name in names}
    return request.model_copy(update={**options, "ticket": merge_with_recorded_request(request, recorded).ticket})


def reuse_recorded_request(request: Request, change: HistoryEntry) -> Request:
    """Return the request that ``change`` was built from, for a rebuild with ``--change``.

    Raises:
        UsageError: ``request`` has options of its own, or differs in whether the change is signed.
    """
    recorded = change.request
    if options := format_options(request.model_copy(update={"signed": False})):
        raise UsageError(
            f"--change {change.name} rebuilds the change with its original options", hint=f"remove {options}"
        )
    if recorded.signed and not request.signed:
        raise UsageError(f"--change {change.name}: the change was signed", hint="add --sign-key KEY")
    if request.signed and lacks_required_signature(change):
        return recorded.model_copy(update={"signed": True})
    if request.signed and not recorded.signed:
        raise UsageError(
            f"--change {change.name}: the change was not signed", hint="remove --sign-key, or unset BUNDLEGEN_SIGN_KEY"
        )
    return recorded


def lacks_required_signature(change: HistoryEntry) -> bool:
    """Return whether ``change`` is unsigned, although its hosts or its golden images require a signature."""
    return not change.request.signed and bool(change.spec.get("trust") or change.request.signer)


def strip_change_selection(request: Request) -> Request:
    """Return ``request`` with its selection fields reset to their defaults."""
    return request.model_copy(update=_get_selection(Request()))


def _get_selection(request: Request) -> dict[str, Any]:
    return {name: getattr(request, name) for name in _SELECTION_FIELDS}


def restrict_to_operation(request: Request, operation: str) -> Request:
    """Return ``request`` without the options that the command of ``operation`` does not accept.

    A recorded request can have them, because ``build`` can add a base bundle to the latest change of any operation.
    """
    if operation in _BASE_OPERATIONS:
        return request
    return request.model_copy(update={"base": False, "signer": "", "signers": ()})


def format_options(request: Request, *, is_typed: bool = False) -> str:
    """Return the command-line options that correspond to ``request``. ``--sign-key`` appears without its value.

    Args:
        request: The options.
        is_typed: Whether the request is that of the running command. Its snapshot then keeps the name that the user
            has typed, because a build cannot describe or judge a snapshot from its checksum.
    """
    snapshot = (is_typed and get_invocation().snapshot) or f"{DIGEST_PREFIX}{request.snapshot}"
    options = [f"--{'ticket' if name == 'id' else name} {shlex.quote(text)}" for name, text in request.ticket if text]
    values: dict[str, bool | int | str | None] = {
        "--seal": request.seal,
        "--base": request.base,
        "--require-signer": request.signer,
        "--thin": request.thin,
        "--embed-payload": request.embed_payload,
        "--split": request.split,
        "--extension": request.extension,
        "--by": request.by,
        "--now": request.now,
        "--snapshot": request.snapshot and shlex.quote(snapshot),
        "--sign-key": request.signed,
    }
    options += [name if value is True else f"{name} {value}" for name, value in values.items() if value]
    return " ".join(options)
