"""The position and the integrity of a WAL, by which diagnose chooses the data to restore."""

import random
import subprocess

import pytest

from bundlegen.system.resources import read_template
from tests.shell.stubs.wal import ENTRY, SNAPSHOT, STATE, encode_records, list_header_records, varint

# etcd 3.7 omits the type of an ordinary entry.
NORMAL, MEMBERSHIP, OMITTED = b"\x08\x00", b"\x08\x01", b""
NOISE = random.Random(1).randbytes(1_000_000)


def entry(term, index, value=b"value", kind=NORMAL):
    data = b"\x22" + varint(len(value)) + value if value else b""
    return ENTRY, kind + b"\x10" + varint(term) + b"\x18" + varint(index) + data


def state(term, commit):
    return STATE, b"\x08" + varint(term) + b"\x10\x01\x18" + varint(commit)


def snapshot(term, index):
    return SNAPSHOT, b"\x08" + varint(index) + b"\x10" + varint(term)


def encode(*records):
    return b"".join(encode_records([*list_header_records(1, 2), *records]))


def read_summary(directory, *segments, numbers=range(9)):
    for number, content in zip(numbers, segments, strict=False):
        with (directory / f"{number:016x}-{0:016x}.wal").open("wb") as file:
            file.write(content)
            file.truncate(8_000_000)
    script = "".join(map(read_template, ("shared/core/numbers.sh", "install/facts/wal_position.sh")))
    command = ["bash", "-euo", "pipefail", "-c", f'{script}\nprint_wal_summary "$0"', directory]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()


BOOTSTRAP = entry(1, 1, kind=MEMBERSHIP)
IMITATION = b"".join(bytes(pad) + encode(entry(999, 9), state(999, 9)) for pad in range(9))
INTACT = {
    "etcd 3.6": ([BOOTSTRAP, entry(300, 2**40), state(300, 7)], f"300 {2**40} 7"),
    "etcd 3.7": ([BOOTSTRAP, entry(2, 2, kind=OMITTED), state(2, 2)], "2 2 2"),
    "etcd 3.7 after an upgrade": ([entry(2, 5), state(2, 5), entry(3, 6, kind=OMITTED)], "3 6 5"),
    "etcd 3.7 after an election": ([entry(2, 5, kind=OMITTED), entry(3, 6, b"", OMITTED)], "3 6 0"),
    "etcd 3.7 without a vote": ([entry(2, 5, kind=OMITTED), (STATE, b"\x08\x02\x18\x04")], "2 5 4"),
    "entries that a new leader overwrote": ([entry(2, 9), entry(3, 7)], "3 7 0"),
    "a snapshot from the leader": ([entry(2, 5), snapshot(4, 900), state(4, 900)], "4 900 900"),
    "a snapshot from the leader without its state": ([entry(2, 5), state(2, 5), snapshot(4, 900)], "2 5 5"),
    "a snapshot of its own": ([entry(2, 5), entry(2, 6), state(2, 6), snapshot(2, 5)], "2 6 6"),
    "a value that imitates records": ([entry(2, 5, IMITATION)], "2 5 0"),
    "no entries": ([state(2, 0)], "0 0 0"),
}


@pytest.mark.parametrize("case", INTACT)
def test_position_is_that_of_the_last_entry(tmp_path, case):
    records, expected = INTACT[case]
    assert read_summary(tmp_path, encode(*records)) == f"{expected} false"


@pytest.mark.long("the other cases use the same parser, on WALs that it reads completely")
@pytest.mark.parametrize("value", [NOISE, bytes(1_400_000)], ids=["noise", "zeros"])
def test_position_is_found_after_large_values(tmp_path, value):
    records = [entry(2, index, value) for index in range(1, 4)]
    assert read_summary(tmp_path, encode(*records, state(2, 2))) == "2 3 2 false"


def test_segment_without_entries_continues_the_previous_one(tmp_path):
    assert read_summary(tmp_path, encode(entry(2, 5), state(2, 4)), encode(state(2, 5))) == "2 5 5 false"


WRITES = encode(*(record for i in range(1, 21) for record in (entry(2, i, b"key%02d" % i * 200), state(2, i - 1))))


def overwrite(key, content, distance=0):
    offset = WRITES.index(key) + distance
    return WRITES[:offset] + content + WRITES[offset + len(content) :]


@pytest.mark.parametrize(
    "content",
    [
        overwrite(b"key10", b"X"),
        overwrite(b"key20", b"X"),
        overwrite(b"key10", bytes(512)),
        overwrite(b"key10", bytes(4096), -100),
        overwrite(b"key10", NOISE[:4096], -100),
    ],
    ids=["one byte", "one byte of the last entry", "zeros in a value", "zeros over frames", "noise over frames"],
)
def test_damage_is_reported_with_the_position_that_the_member_had(tmp_path, content):
    assert read_summary(tmp_path, content) == "2 20 19 true"


def test_missing_segment_is_damage(tmp_path):
    assert read_summary(tmp_path, encode(entry(2, 5)), encode(entry(2, 9)), numbers=(3, 5)) == "2 9 0 true"


@pytest.mark.parametrize(
    "content", [WRITES[: WRITES.index(b"key20") + 100], overwrite(b"key20", bytes(512))], ids=["end", "middle"]
)
def test_write_that_a_power_cut_tore_is_neither_damage_nor_data(tmp_path, content):
    assert read_summary(tmp_path, content) == "2 19 18 false"
