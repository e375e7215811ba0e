"""The position of the last entry in a WAL, by which diagnose chooses the data to restore."""

import random
import subprocess

import pytest

from bundlegen.system.resources import read_template
from tests.shell.stubs.wal import frame, varint


def entry(term, index, value):
    content = b"\x08\x00\x10" + varint(term) + b"\x18" + varint(index) + b"\x22" + varint(len(value)) + value
    return frame(b"\x08\x02\x10" + varint(2**31 + index) + b"\x1a" + varint(len(content)) + content)


STATE = frame(b"\x08\x03\x10\x01\x1a\x06\x08\x63\x10\x01\x18\x63")
NOISE = random.Random(1).randbytes(1_000_000)
SEGMENTS = {
    "small entries": [entry(2, 5, b"a") + entry(300, 2**40, b"b") + STATE],
    "entries that a new leader overwrote": [entry(2, 2**41, b"a") + entry(300, 2**40, b"b")],
    "large values": [b"".join(entry(2, index, NOISE) for index in range(4)) + entry(300, 2**40, NOISE) + STATE],
    "a value of zeros": [entry(2, 5, bytes(1_400_000)) + entry(300, 2**40, bytes(1_400_000)) + STATE],
    "a value that imitates an entry": [
        entry(300, 2**40, b"".join(bytes(pad) + entry(999, 9, b"x") for pad in range(9)))
    ],
    "a new segment without entries": [entry(300, 2**40, b"a"), STATE],
}


def read_position(directory):
    script = "".join(read_template(f"install/{part}") for part in ("core/numbers.sh", "facts/wal_position.sh"))
    command = ["bash", "-euo", "pipefail", "-c", f'{script}\nprint_wal_position "$0" || echo none', directory]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize("case", SEGMENTS)
def test_position_is_that_of_the_last_entry(tmp_path, case):
    for number, content in enumerate(SEGMENTS[case]):
        with (tmp_path / f"{number:016x}-{0:016x}.wal").open("wb") as file:
            file.write(content)
            file.truncate(64_000_000)
    assert read_position(tmp_path) == f"300 {2**40}"


def test_wal_without_entries_has_no_position(tmp_path):
    (tmp_path / f"{0:016x}-{0:016x}.wal").write_bytes(STATE)
    assert read_position(tmp_path) == "none\n"
