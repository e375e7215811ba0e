"""``changes.jsonl``: the history of a cluster on disk, beside its keys."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from bundlegen.errors import StoreError
from bundlegen.store import key_pairs, ledger, store_json
from bundlegen.store.entries import (
    HISTORY_FORMAT,
    HistoryHeader,
    HistoryLine,
    parse_history_line,
    serialize_history_line,
)
from bundlegen.store.history import History
from bundlegen.store.private_files import STORE_JSON, read_private_file, sync_filesystem, translate_os_errors

HISTORY_FILE: Final = "changes.jsonl"
_BACKUP: Final = "restore it from a backup"


def load_history(store: Path) -> History:
    """The history in the store at this path, without an unfinished last line, which a crash leaves.

    Raises StoreError if it is damaged or lost: a cluster that exists must not be created again.
    """
    path = store / HISTORY_FILE
    try:
        content = read_private_file(path)
    except FileNotFoundError:
        about = store_json.load_store_info(store / STORE_JSON, store.name)
        if about is not None and about.has_history:
            raise StoreError(f"{path} is missing, though the cluster has had changes", hint=_BACKUP) from None
        return History(is_legacy_store=key_pairs.has_leaf_certificates(store))
    lines = content.split(b"\n")[:-1]
    if not lines and (key_pairs.has_leaf_certificates(store) or os.path.lexists(store / STORE_JSON)):
        raise StoreError(f"{path} holds no change, though the cluster has had some", hint=_BACKUP)
    entries = []
    for number, line in enumerate(lines, start=1):
        entry = parse_history_line(line)
        if entry is None:
            if _is_newer(line):
                raise StoreError(f"{path}:{number} was written by a newer bundlegen", hint="use that one")
            raise StoreError(f"{path}:{number} is damaged", hint=_BACKUP)
        if not isinstance(entry, HistoryHeader):
            entries.append(entry)
    return History(tuple(entries))


def begin_history(store: Path) -> None:
    """Let the history begin, unless it has begun; only before anything is issued. Raises as :func:`append`."""
    with suppress(FileNotFoundError):
        if b"\n" in read_private_file(store / HISTORY_FILE):
            return
    append_history(store, [HistoryHeader()])


def is_empty_history(path: Path) -> bool:
    """Whether the file at ``path`` says no more than that a history begins."""
    return all(isinstance(parse_history_line(line), HistoryHeader) for line in path.read_bytes().split(b"\n")[:-1])


def append_history(store: Path, entries: Iterable[HistoryLine | HistoryHeader]) -> None:
    """Add entries, all or none, and make them durable. Needs the store's lock. Raises OutputError if there is no space,
    else StoreError."""
    path = store / HISTORY_FILE
    ledger.append_json_lines(path, (serialize_history_line(entry) for entry in entries))
    with translate_os_errors("write", path):
        sync_filesystem(store)


def _is_newer(line: bytes) -> bool:
    try:
        found = json.loads(line)
    except ValueError:
        return False
    number = found.get("format") if isinstance(found, dict) else None
    return isinstance(number, int) and number > HISTORY_FORMAT
