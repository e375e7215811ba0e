"""The history file, ``changes.jsonl``: private, append-only and tolerant of an interrupted write."""

from __future__ import annotations

import json
import os
import stat
from pathlib import Path
from unittest.mock import patch

import pytest

from bundlegen.errors import StoreError
from bundlegen.store import history_file, ledger, private_files
from bundlegen.store.formats import HISTORY_FORMAT
from bundlegen.store.history import History
from bundlegen.store.history_lines import serialize_history_line
from bundlegen.store.migration import migrate_entries
from tests.support.histories import make_history_entry, make_history_receipt, make_withdrawal

ENTRIES = migrate_entries(
    (
        make_history_entry(1, "create"),
        make_history_entry(2, "configure", ["infra1"]),
        make_history_receipt(1, "infra0"),
        make_withdrawal(2),
    )
)


@pytest.fixture
def store(tmp_path: Path) -> Path:
    path = tmp_path / "prod"
    with private_files.private_umask():
        private_files.make_private_dir(path)
    return path


def test_appended_entries_are_loaded_from_private_file(store: Path) -> None:
    assert history_file.load_history(store) == History()
    for entry in ENTRIES:
        history_file.append_history(store, [entry])
    assert history_file.load_history(store) == History(ENTRIES)
    assert stat.S_IMODE((store / history_file.HISTORY_FILE).stat().st_mode) == 0o600


def test_begin_history_is_idempotent_and_repairs_partial_header(store: Path) -> None:
    (store / history_file.HISTORY_FILE).write_bytes(b'{"entry":"beg')
    (store / history_file.HISTORY_FILE).chmod(0o600)
    for _ in range(2):
        history_file.begin_history(store)
        assert (
            store / history_file.HISTORY_FILE
        ).read_bytes() == b'{"entry":"begun","format":%d,"inherited":false}\n' % HISTORY_FORMAT
    assert history_file.load_history(store) == History()


def test_each_line_is_parsed_once_and_every_load_sees_the_current_file(store: Path) -> None:
    history_file.append_history(store, ENTRIES[:2])
    with patch.object(history_file, "parse_history_line", wraps=history_file.parse_history_line) as parse:
        first = history_file.load_history(store)
        assert history_file.load_history(store) is first
        parse.reset_mock()
        history_file.append_history(store, ENTRIES[2:])
        assert history_file.load_history(store) == History(ENTRIES)
        assert parse.call_count == len(ENTRIES[2:])
    path = store / history_file.HISTORY_FILE
    path.write_bytes(path.read_bytes().replace(b'"number":2', b'"number":3'))
    with pytest.raises(StoreError, match=":2 is damaged"):
        history_file.load_history(store)


def test_append_preserves_existing_bytes(store: Path) -> None:
    history_file.append_history(store, ENTRIES[:2])
    before = (store / history_file.HISTORY_FILE).read_bytes()
    history_file.append_history(store, ENTRIES[2:])
    assert (store / history_file.HISTORY_FILE).read_bytes().startswith(before)


def test_large_history_loads_despite_short_reads(store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Linux reads at most 2 GiB per call. A short read must not be mistaken for an unfinished line."""
    read = os.pread
    monkeypatch.setattr(os, "pread", lambda descriptor, length, offset: read(descriptor, min(length, 100), offset))
    for entry in ENTRIES:
        history_file.append_history(store, [entry])
    with (store / history_file.HISTORY_FILE).open("ab") as stream:
        stream.write(json.dumps(serialize_history_line(ENTRIES[1])).encode() + b" " * (64 << 20) + b"\n")
    assert history_file.load_history(store) == History((*ENTRIES, ENTRIES[1]))


def test_partial_last_line_is_ignored_and_overwritten(store: Path) -> None:
    history_file.append_history(store, ENTRIES[:1])
    first = (store / history_file.HISTORY_FILE).read_bytes()
    history_file.append_history(store, ENTRIES[1:2])
    complete = (store / history_file.HISTORY_FILE).read_bytes()
    for length in range(len(first), len(complete) - len(b"\n")):
        (store / history_file.HISTORY_FILE).write_bytes(complete[:length])
        assert history_file.load_history(store) == History(ENTRIES[:1])
    # The unfinished line is cut off before the next one is written.
    history_file.append_history(store, [ENTRIES[1]])
    assert (store / history_file.HISTORY_FILE).read_bytes() == complete


def test_append_on_full_disk_leaves_file_unchanged(store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    history_file.append_history(store, ENTRIES[:1])
    before = (store / history_file.HISTORY_FILE).read_bytes()

    def write_partially(descriptor: int, content: bytes) -> None:
        os.write(descriptor, content[:100])
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(ledger, "write_all", write_partially)
    with pytest.raises(Exception, match=r"(?i)no space left") as caught:
        history_file.append_history(store, ENTRIES[1:])
    assert caught.value.exit_code == 7  # type: ignore[attr-defined]
    assert (store / history_file.HISTORY_FILE).read_bytes() == before


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (b"garbage", r"changes\.jsonl:2 is damaged"),
        (b"\x00\xff", r":2 is damaged"),
        (
            json.dumps({**serialize_history_line(ENTRIES[1]), "format": 1000}).encode(),
            r":2 was written by a newer bundlegen",
        ),
        (json.dumps({**serialize_history_line(ENTRIES[1]), "name": "create"}).encode(), r":2 is damaged"),
        (json.dumps({**serialize_history_line(ENTRIES[1]), "hosts": {}}).encode(), r":2 is damaged"),
        (
            json.dumps({**serialize_history_line(ENTRIES[1]), "token": "a'b"}).encode(),
            r":2 is damaged: token",
        ),
        (json.dumps({**serialize_history_line(ENTRIES[1]), "cas": []}).encode(), r":2 is damaged"),
    ],
)
def test_damaged_line_raises_store_error(store: Path, line: bytes, message: str) -> None:
    history_file.append_history(store, ENTRIES[:1])
    with (store / history_file.HISTORY_FILE).open("ab") as stream:
        stream.write(line + b"\n")
    with pytest.raises(StoreError, match=message):
        history_file.load_history(store)


def test_world_readable_history_raises_store_error(store: Path) -> None:
    history_file.append_history(store, ENTRIES)
    (store / history_file.HISTORY_FILE).chmod(0o644)
    with pytest.raises(StoreError):
        history_file.load_history(store)


def test_append_never_writes_through_a_symbolic_link(store: Path, tmp_path: Path) -> None:
    target = tmp_path / "target"
    target.write_text("other data")
    (store / "log.jsonl").symlink_to(target)
    with pytest.raises(StoreError):
        ledger.append_json_lines(store / "log.jsonl", [{}])
    assert target.read_text() == "other data"
