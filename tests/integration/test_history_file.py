"""``changes.jsonl``: kept privately, only ever longer, whole lines or none."""

from __future__ import annotations

import json
import os
import stat
from pathlib import Path

import pytest

from bundlegen.errors import StoreError
from bundlegen.store import entries, history_file, ledger, private_files
from bundlegen.store.history import History
from tests.support.histories import make_history_entry, make_history_receipt, make_withdrawal

ENTRIES = (
    make_history_entry(1, "create"),
    make_history_entry(2, "configure", ["infra1"]),
    make_history_receipt(1, "infra0"),
    make_withdrawal(2),
)


@pytest.fixture
def store(tmp_path: Path) -> Path:
    path = tmp_path / "prod"
    with private_files.private_umask():
        private_files.make_private_dir(path)
    return path


def test_what_is_kept_is_found_again(store: Path) -> None:
    assert history_file.load_history(store) == History()
    for entry in ENTRIES:
        history_file.append_history(store, [entry])
    assert history_file.load_history(store) == History(ENTRIES)
    assert stat.S_IMODE((store / history_file.HISTORY_FILE).stat().st_mode) == 0o600


def test_a_history_begins_once(store: Path) -> None:
    """Also where a crash has left half of its first line."""
    (store / history_file.HISTORY_FILE).write_bytes(b'{"entry":"beg')
    (store / history_file.HISTORY_FILE).chmod(0o600)
    for _ in range(2):
        history_file.begin_history(store)
        assert (store / history_file.HISTORY_FILE).read_bytes() == b'{"entry":"begun","format":1}\n'
    assert history_file.load_history(store) == History()


def test_nothing_is_rewritten(store: Path) -> None:
    history_file.append_history(store, ENTRIES[:2])
    before = (store / history_file.HISTORY_FILE).read_bytes()
    history_file.append_history(store, ENTRIES[2:])
    assert (store / history_file.HISTORY_FILE).read_bytes().startswith(before)


def test_a_history_may_grow_for_ever(store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The system reads at most 2 GiB at once: what follows must not be taken for an unfinished line."""
    read = os.pread
    monkeypatch.setattr(os, "pread", lambda descriptor, length, offset: read(descriptor, min(length, 100), offset))
    for entry in ENTRIES:
        history_file.append_history(store, [entry])
    with (store / history_file.HISTORY_FILE).open("ab") as stream:
        stream.write(json.dumps(entries.serialize_history_line(ENTRIES[1])).encode() + b" " * (64 << 20) + b"\n")
    assert history_file.load_history(store) == History((*ENTRIES, ENTRIES[1]))


def test_every_length_that_a_crash_can_leave(store: Path) -> None:
    history_file.append_history(store, ENTRIES[:1])
    first = (store / history_file.HISTORY_FILE).read_bytes()
    history_file.append_history(store, ENTRIES[1:2])
    whole = (store / history_file.HISTORY_FILE).read_bytes()
    for length in range(len(first), len(whole)):
        (store / history_file.HISTORY_FILE).write_bytes(whole[:length])
        assert history_file.load_history(store) == History(ENTRIES[:1])
    # The unfinished line is cut off before the next one is written.
    history_file.append_history(store, [ENTRIES[1]])
    assert (store / history_file.HISTORY_FILE).read_bytes() == whole


def test_a_full_disk_leaves_it_as_it_was(store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    history_file.append_history(store, ENTRIES[:1])
    before = (store / history_file.HISTORY_FILE).read_bytes()

    def part_of_it(descriptor: int, content: bytes) -> None:
        os.write(descriptor, content[:100])
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(ledger, "write_all", part_of_it)
    with pytest.raises(Exception, match="(?i)no space left") as caught:
        history_file.append_history(store, ENTRIES[1:])
    assert caught.value.exit_code == 7  # type: ignore[attr-defined]
    assert (store / history_file.HISTORY_FILE).read_bytes() == before


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (b"garbage", r"changes\.jsonl:2 is damaged"),
        (b"\x00\xff", r":2 is damaged"),
        (b"", r":2 is damaged"),
        (
            json.dumps({**entries.serialize_history_line(ENTRIES[1]), "format": 3}).encode(),
            r":2 was written by a newer bundlegen",
        ),
        (json.dumps({**entries.serialize_history_line(ENTRIES[1]), "name": "create"}).encode(), r":2 is damaged"),
        (json.dumps({**entries.serialize_history_line(ENTRIES[1]), "hosts": {}}).encode(), r":2 is damaged"),
        (json.dumps({**entries.serialize_history_line(ENTRIES[1]), "cas": []}).encode(), r":2 is damaged"),
    ],
)
def test_a_damaged_line_is_no_guess(store: Path, line: bytes, said: str) -> None:
    history_file.append_history(store, ENTRIES[:1])
    with (store / history_file.HISTORY_FILE).open("ab") as stream:
        stream.write(line + b"\n")
    with pytest.raises(StoreError, match=said):
        history_file.load_history(store)


def test_it_is_private_or_refused(store: Path) -> None:
    history_file.append_history(store, ENTRIES)
    (store / history_file.HISTORY_FILE).chmod(0o644)
    with pytest.raises(StoreError):
        history_file.load_history(store)
