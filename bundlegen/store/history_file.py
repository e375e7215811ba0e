"""Reading and writing of ``changes.jsonl``, the history file in a store."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, Literal, NamedTuple

from bundlegen import layout
from bundlegen.errors import NewerStoreError, StoreError
from bundlegen.store import history_copies, key_pairs, ledger, store_json
from bundlegen.store.consistency import find_inconsistency
from bundlegen.store.entries import (
    BOOTSTRAP_FILE,
    MAX_SUPERSEDED_NUMBER,
    SUPERSEDES_FILE,
    FeatureEntry,
    HistoryEntry,
    HistoryHeader,
    HistoryLine,
    HistoryNote,
    HostKeysEntry,
    StolenKeysEntry,
)
from bundlegen.store.history import History
from bundlegen.store.history_lines import is_newer_line, parse_history_line, serialize_history_line
from bundlegen.store.migration import migrate_entries
from bundlegen.store.private_files import (
    MAX_LOG_BYTES,
    STORE_JSON,
    StagedFiles,
    read_private_file,
)
from bundlegen.store.storage_states import normalize_text
from bundlegen.system import git
from bundlegen.system.files import FileTooLargeError, read_small_file
from bundlegen.system.invocation import SPEC, Command

HISTORY_FILE: Final = "changes.jsonl"
_IGNORE_RULES: Final = b"# The files that a killed bundlegen leaves behind.\n.lock\n.new/\n.*.new\n"
_RESTORE_HINT: Final = "restore it from a backup"


class UnmigratedStoreError(StoreError):
    """The store has certificates, but has never had a history. Only :mod:`bundlegen.change.legacy_store` adds it."""


class _ParsedHistory(NamedTuple):
    content: bytes
    line_count: int
    lines: Sequence[HistoryLine | HistoryNote]
    history: History


_NOTHING_PARSED: Final = _ParsedHistory(b"", 0, (), History())
_last_parsed = _NOTHING_PARSED


def load_history(store: Path) -> History:
    """Load a store's history, ignoring an incomplete last line left by a crash.

    Raises:
        StoreError: The history is newer, damaged, lost or yet to be added. Treating it as empty could bootstrap the
            cluster again.
    """
    path = store / HISTORY_FILE
    try:
        content = read_private_file(path)
    except FileNotFoundError:
        info = store_json.load_store_info(store / STORE_JSON, store.name)
        if info is not None and info.has_history:
            raise StoreError(
                f"{path} is missing, but changes have been built for this cluster", hint=_RESTORE_HINT
            ) from None
        if key_pairs.has_leaf_certificates(store):
            raise UnmigratedStoreError(
                f"{store} was created by bundlegen 0.1, which kept no history",
                hint="to add the history without changing any bundle, build once with the specification that created "
                f"the cluster: {Command('build', SPEC)}",
            ) from None
        return _add_predecessor(History(), store)
    lines, history = _parse_history(path, content)
    if not lines and (key_pairs.has_leaf_certificates(store) or os.path.lexists(store / STORE_JSON)):
        raise StoreError(f"{path} is empty, but changes have been built for this cluster", hint=_RESTORE_HINT)
    return history if history.builds else _add_predecessor(history, store)


def load_history_or_inherit(store: Path) -> History:
    """Like :func:`load_history`, but return an inherited history for a store that has yet to be migrated."""
    try:
        return load_history(store)
    except UnmigratedStoreError:
        return History(is_inherited=True)


def _parse_history(path: Path, content: bytes) -> tuple[Sequence[HistoryLine | HistoryNote], History]:
    """Return the lines of a history, and the history. A command loads it many times, but parses each line once."""
    global _last_parsed
    last = _last_parsed
    if content != last.content:
        if not (last.content.endswith(b"\n") and content.startswith(last.content)):
            last = _NOTHING_PARSED
        new_lines = enumerate(ledger.split_json_lines(content[len(last.content) :]), start=last.line_count + 1)
        lines, number = list(last.lines), last.line_count
        for number, line in new_lines:
            if line.strip():
                lines.append(_parse_line(path, number, line))
        last = _last_parsed = _ParsedHistory(content, number, lines, _assemble_history(lines))
    return last.lines, last.history


def _assemble_history(lines: Sequence[HistoryLine | HistoryNote]) -> History:
    entries: list[HistoryLine] = []
    key_offers: list[HostKeysEntry] = []
    thefts: dict[str, int] = {}
    features, stolen_keys, last_number, encrypted_ca = set(), set[str](), 0, ""
    for entry in lines:
        if isinstance(entry, FeatureEntry):
            features.add(entry.name)
            if entry.name == "encrypted-ca-key" and (latest := History(tuple(entries)).latest):
                encrypted_ca = latest.cas[-1]
        elif isinstance(entry, HostKeysEntry):
            key_offers.append(entry.model_copy(update={"after_change": last_number}))
        elif isinstance(entry, StolenKeysEntry):
            stolen_keys |= _list_host_keys(entry.host, entries, key_offers)
            thefts[entry.host] = last_number
        elif not isinstance(entry, HistoryHeader):
            entries.append(entry)
            last_number = max(last_number, entry.number)
    builds = [entry for entry in entries if isinstance(entry, HistoryEntry)]
    return History(
        migrate_entries(entries),
        features=frozenset(features),
        key_offers=tuple(key_offers),
        stolen_keys=frozenset(stolen_keys),
        thefts=thefts,
        superseded_number=builds[0].supersedes if builds else 0,
        encrypted_ca=encrypted_ca,
        is_inherited=not builds and HistoryHeader(inherited=True) in lines,
    )


def _parse_line(path: Path, number: int, line: bytes) -> HistoryLine | HistoryNote:
    entry = parse_history_line(line)
    problem = find_inconsistency(entry) if isinstance(entry, HistoryEntry) else ""
    if entry is not None and not problem:
        return entry
    if is_newer_line(line):
        raise NewerStoreError(f"{path}:{number}")
    details = f": {problem}" if problem else ""
    raise StoreError(f"{path}:{number} is damaged{details}", hint=_RESTORE_HINT)


def _add_predecessor(history: History, store: Path) -> History:
    """Return the history of a new store, with what a step of ``diagnose`` has recorded about its predecessor."""
    path, bootstraps = store / BOOTSTRAP_FILE, {}
    for line in read_private_file(path).decode(errors="replace").splitlines() if os.path.lexists(path) else ():
        if not (match := re.fullmatch(r"(\S+) (new|existing) ([][0-9a-z=:/.,-]+)", line)):
            raise StoreError(f"{path} is damaged", hint="delete it; the members then restart with their next change")
        state: Literal["new", "existing"] = "new" if match[2] == "new" else "existing"
        bootstraps[match[1]] = (match[3], state)
    return replace(history, superseded_number=_read_superseded_number(store), inherited_bootstraps=bootstraps)


def _read_superseded_number(store: Path) -> int:
    """Return the number of the change that a store without changes is meant to supersede, or 0."""
    path = store / SUPERSEDES_FILE
    try:
        number = layout.parse_change_number(read_private_file(path).decode(errors="replace").strip())
    except FileNotFoundError:
        return 0
    if number is None or number > MAX_SUPERSEDED_NUMBER:
        hint = "write the name of the latest change that a host has run into it, such as 3-renew"
        raise StoreError(f"{path} does not contain the name of a change", hint=hint)
    return number


def _list_host_keys(host: str, entries: Iterable[HistoryLine], offers: Iterable[HostKeysEntry]) -> set[str]:
    """Return every public key that ``host`` has offered, or that a change has certified for it."""
    key_sets = [offer.public_keys for offer in offers if offer.host == host]
    key_sets += [entry.public_keys.get(host, {}) for entry in entries if isinstance(entry, HistoryEntry)]
    return {key for keys in key_sets for key in keys.values()}


def read_conflict_copies(store: Path) -> Iterator[tuple[Path, HistoryEntry]]:
    """Yield the changes in the copies of the history that a file synchronization tool has left after a conflict."""
    for path in sorted(store.glob("changes?*.jsonl")):
        parsed = map(parse_history_line, ledger.split_json_lines(read_private_file(path)))
        for entry in migrate_entries(entry for entry in parsed if isinstance(entry, HistoryLine)):
            if isinstance(entry, HistoryEntry):
                yield path, entry


def begin_history(store: Path) -> None:
    """Write the history's header line if it is missing. Call this before issuing any certificate."""
    with suppress(FileNotFoundError):
        if ledger.split_json_lines(read_private_file(store / HISTORY_FILE)):
            return
    append_history(store, [HistoryHeader()])


def record_encrypted_ca_key(store: Path, history: History) -> None:
    """Note in the history that the store has an encrypted CA key. The caller must hold the store's lock."""
    if "encrypted-ca-key" not in history.features:
        append_history(store, [FeatureEntry(name="encrypted-ca-key")])


def keep_new_store_out_of_git(store: Path) -> None:
    """Make Git ignore a store that has not been used yet, unless Git encrypts it or tracks the stores beside it."""
    is_used = any(os.path.lexists(store / name) for name in (git.IGNORE_FILE, HISTORY_FILE, STORE_JSON))
    if is_used or key_pairs.has_leaf_certificates(store):
        return
    if not git.is_encrypted(store / "ca.key") and not git.has_tracked_files(store.parent, f"*/{STORE_JSON}"):
        with StagedFiles(store) as new_files:
            new_files.add_file(store / git.IGNORE_FILE, git.IGNORE_EVERYTHING)
            new_files.commit()


def is_empty_history(path: Path) -> bool:
    """Return whether a history file contains nothing but its header and enrolled keys."""
    try:
        lines = ledger.split_json_lines(normalize_text(read_small_file(path, MAX_LOG_BYTES)))
    except FileTooLargeError:
        return False
    return all(isinstance(parse_history_line(line), HistoryHeader | HostKeysEntry | StolenKeysEntry) for line in lines)


def append_history(store: Path, entries: Iterable[HistoryLine | HistoryNote]) -> None:
    """Append entries to the history atomically and durably, and keep a copy. The caller must hold the store's lock.

    Raises:
        OutputError: The disk is full.
        StoreError: The file cannot be written for another reason.
    """
    lines = [serialize_history_line(entry) for entry in entries]
    with StagedFiles(store) as new_files:
        if not os.path.lexists(store / git.IGNORE_FILE):
            new_files.add_file(store / git.IGNORE_FILE, _IGNORE_RULES)
        if any(line["entry"] != HistoryHeader().entry for line in lines):
            history_copies.stage_copy(store, ledger.encode_json_lines(lines), new_files)
        ledger.append_json_lines(store / HISTORY_FILE, lines)
        new_files.commit()
