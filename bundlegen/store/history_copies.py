"""The copies of a history's lines, from which a store notices that its history has lost some.

Each append to ``changes.jsonl`` is also saved in a file of its own, ``history-copies/SEQUENCE-DIGEST.jsonl``. A merge
that keeps only one side of the history, or a backup that is unpacked over the store, leaves those files in place. A
copy appears only after its lines are in the history, so no crash leaves a copy that the history lacks.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Hashable
from pathlib import Path
from typing import Final

from bundlegen.errors import NewerStoreError, StoreError
from bundlegen.store.entries import HistoryEntry, HistoryLine, HistoryNote, ReceiptEntry
from bundlegen.store.history_lines import is_newer_line, parse_history_line
from bundlegen.store.ledger import split_json_lines
from bundlegen.store.private_files import StagedFiles, make_private_dir, read_private_file

COPIES_DIR: Final = "history-copies"
_NAME_PATTERN: Final = re.compile(r"[0-9]{6}-[0-9a-f]{8}\.jsonl")


def stage_copy(store: Path, lines: bytes, new_files: StagedFiles) -> None:
    """Stage the copy of ``lines``. The digest in its name keeps the copies of two workstations from conflicting."""
    sequence = max((int(path.name[:6]) for path in _list_copies(store)), default=0) + 1
    make_private_dir(store / COPIES_DIR)
    new_files.add_file(store / COPIES_DIR / f"{sequence:06}-{hashlib.sha256(lines).hexdigest()[:8]}.jsonl", lines)


def find_lost_lines(history: Path) -> dict[Path, list[HistoryLine | HistoryNote]]:
    """Return the entries that the file ``history`` has lost, by the copy that has them, in their original order.

    Raises:
        StoreError: A copy is damaged, or is from a newer bundlegen.
    """
    # The copies are listed first, so that a build that runs at the same time cannot make the history look outdated.
    paths = _list_copies(history.parent)
    present = set(_read_lines(history)) if paths and history.exists() else set()
    missing = {
        path: [_parse_copied_line(path, line) for line in lines]
        for path, lines in zip(paths, map(_read_lines, paths), strict=True)
        if not present.issuperset(lines)
    }
    known = {_identify(entry) for entry in map(parse_history_line, present) if entry} if missing else set()
    lost = {path: [entry for entry in entries if _identify(entry) not in known] for path, entries in missing.items()}
    return {path: entries for path, entries in lost.items() if entries}


def _list_copies(store: Path) -> list[Path]:
    paths = (path for path in (store / COPIES_DIR).glob("*") if _NAME_PATTERN.fullmatch(path.name))
    return sorted(paths, key=lambda path: path.name)


def _read_lines(path: Path) -> list[bytes]:
    return [line for line in split_json_lines(read_private_file(path)) if line.strip()]


def _parse_copied_line(path: Path, line: bytes) -> HistoryLine | HistoryNote:
    if entry := parse_history_line(line):
        return entry
    if is_newer_line(line):
        raise NewerStoreError(str(path))
    raise StoreError(f"{path} is damaged", hint="restore it from a backup, or delete it, because it is only a copy")


def _identify(entry: HistoryLine | HistoryNote) -> Hashable:
    """Return what is the same if two workstations have each recorded the same build, receipt or other event."""
    if isinstance(entry, HistoryEntry):
        return entry.id, entry.checksums_digest
    if isinstance(entry, ReceiptEntry):
        return entry.receipt_digest
    return entry.model_dump_json(exclude={"time", "format"})
