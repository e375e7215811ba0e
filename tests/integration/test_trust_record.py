"""A change folder whose record lies, with every sum made to fit: the record and its documents are made again from the
bundles, and each lie is found."""

from __future__ import annotations

import json
import os
import random
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.cli import main
from bundlegen.record import make as made_record
from bundlegen.record.schema import Change
from bundlegen.system.clock import now
from bundlegen.trust import check_bundle, check_record
from bundlegen.trust.bundle import read
from bundlegen.trust.change_files import change_files
from tests.support.bundle_verification import SPEC, findings, make, places, sum_up
from tests.support.record_files import record, rewrite

LIES = 60
"""How many values of the record are changed, each by itself."""
FLIPPED = 40
"""How many bytes of each document are changed, each by itself."""
TOLD = ("versions.python", "versions.zlib")
"""What nobody but the generator knows; its form is checked."""


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("record")
    return make(folder, SPEC, base=True, split=60_000, extension="txt").folder


@pytest.fixture
def change(built: Path, tmp_path: Path) -> Path:
    """A copy to spoil."""
    return Path(shutil.copytree(built, tmp_path / "create"))


def leaves(value: Any, *path: str | int) -> Iterator[tuple[str | int, ...]]:
    """The path of every value that holds no others."""
    items: Any = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    yield from (leaf for key, each in items for leaf in leaves(each, *path, key))
    if not items or not value:
        yield path


def other(value: Any) -> Any:
    match value:
        case bool():
            return not value
        case int():
            return value + 1
        case str() if value.endswith("Z") and "T" in value:
            return value.replace("T", "T0", 1)[: len(value)] if "T00" in value else f"{value[:11]}00{value[13:]}"
        case str() if len(value) == 64 and set(value) <= set("0123456789abcdef"):
            return value[::-1]
        case str():
            return f"{value}x"
        case list():
            return [*value, "x"]
        case _:
            return "x"


def test_a_record_that_was_changed_in_any_value_is_found(change: Path) -> None:
    names = sorted(path.name for path in change.glob("*.run"))
    made = [check_bundle.examine(read(change / name, look_into_images=True)) for name in names]
    files = change_files(change, just_written=True)
    assert [each for each in check_record.faults(files, made) if each.fatal] == []
    good = record(change)
    everywhere = [path for path in leaves(good) if ".".join(map(str, path)) not in TOLD]
    assert len(everywhere) > 800
    for path in random.Random(12).sample(everywhere, LIES):
        lying = json.loads(json.dumps(good))
        place = lying
        for part in path[:-1]:
            place = place[part]
        place[path[-1]] = other(place[path[-1]])
        (change / layout.RECORD).write_bytes((json.dumps(lying, indent=2, ensure_ascii=False) + "\n").encode())
        assert [each for each in check_record.faults(files, made) if each.fatal], path


@pytest.mark.parametrize("name", layout.DOCUMENTS)
def test_a_document_with_another_byte_is_found(change: Path, name: str) -> None:
    made = [
        check_bundle.examine(read(change / path.name, look_into_images=True)) for path in sorted(change.glob("*.run"))
    ]
    files = change_files(change, just_written=True)
    good, luck = (change / name).read_bytes(), random.Random(13)
    for place in luck.sample(range(len(good)), FLIPPED // 4):
        spoilt = bytearray(good)
        spoilt[place] ^= luck.randrange(1, 256)
        (change / name).write_bytes(spoilt)
        assert [each for each in check_record.faults(files, made) if each.fatal], place


def _host_less(folder: Path) -> None:
    found = record(folder)
    del found["hosts"][2]
    for path in folder.glob("infra2.run*"):
        path.unlink()
    rewrite(folder, found)


def _hosts_reversed(folder: Path) -> None:
    found = record(folder)
    found["hosts"].reverse()
    rewrite(folder, found)


def written(name: str, content: bytes) -> Callable[[Path], object]:
    return lambda folder: (folder / name).write_bytes(content)


def added(name: str, content: bytes) -> Callable[[Path], object]:
    return lambda folder: (folder / name).write_bytes((folder / name).read_bytes() + content)


def removed(name: str) -> Callable[[Path], object]:
    return lambda folder: (folder / name).unlink()


SPOILT: dict[str, tuple[Callable[[Path], object], str]] = {
    **{f"record: {content[:9]!r}": (written(layout.RECORD, content), layout.RECORD)
       for content in (b"", b"{", b"[" * 100_000, b"null", b"\xff", b'{"format": 1}', b'{"hosts": [1]}')},
    "record: written otherwise": (lambda folder: written(layout.RECORD, json.dumps(record(folder)).encode())(folder),
                                  layout.RECORD),
    "record: a host less": (_host_less, layout.RECORD),
    "record: hosts in another order": (_hosts_reversed, layout.RECORD),
    **{f"{name}: empty": (written(name, b""), name) for name in layout.DOCUMENTS},
    **{f"{name}: more": (added(name, b"<script>alert(1)</script>"), name) for name in layout.DOCUMENTS},
    **{f"{name}: missing": (removed(name), name) for name in layout.DOCUMENTS},
    **{f"{name}: is none of its files": (written(name, b"#!/bin/sh\nid\n"), name)
       for name in ("install-all.sh", "README", "infra9.run.001", "create.json", layout.RECORD_ANNEX)},
    "a part: another byte": (added("infra0.run.001.txt", b"x"), layout.RECORD),
}  # fmt: skip


@pytest.mark.parametrize("what", SPOILT)
def test_what_is_not_as_it_was_made_is_found_though_every_sum_fits(change: Path, what: str) -> None:
    spoil, where = SPOILT[what]
    spoil(change)
    sum_up(change)
    assert where in places(change)


def test_the_parts_of_a_bundle_that_is_missing_are_files_of_the_change(change: Path) -> None:
    (change / "infra1.run").unlink()
    assert places(change) == {"infra1.run"}


@pytest.mark.parametrize("name", [layout.SIGNATURE, layout.SUMS, layout.RECORD, "infra0.run"])
@pytest.mark.parametrize("kind", ["folder", "pipe", "link", "device"])
def test_what_is_no_file_is_a_finding_and_is_not_waited_for(change: Path, name: str, kind: str) -> None:
    if kind == "device" and os.geteuid() != 0:
        pytest.skip("only root makes devices")
    path = change / name
    path.unlink(missing_ok=True)
    match kind:
        case "folder":
            path.mkdir()
        case "pipe":
            os.mkfifo(path)
        case "link":
            path.symlink_to("/dev/zero")
        case _:
            os.mknod(path, 0o20666, os.makedev(1, 5))
    assert findings(change)
    assert findings(change / "infra1.run" if name != "infra0.run" else path) or name == layout.RECORD
    assert main(["verify", str(change)]) == 6


def test_bundles_of_two_specifications_are_found(tmp_path: Path) -> None:
    one, two = (
        make(tmp_path / name, SPEC | fields).folder for name, fields in (("a", {}), ("b", {"ports": {"client": 1}}))
    )
    (one / "infra1.run").write_bytes((two / "infra1.run").read_bytes())
    sum_up(one)
    assert "infra1.run" in places(one)


def test_a_sealed_key_is_as_long_as_its_seal_allows(tmp_path: Path) -> None:
    sealed = make(tmp_path, SPEC, seal=True).folder
    assert findings(sealed) == []
    found = record(sealed)
    key = next(file for file in found["hosts"][0]["files"] if file["path"].endswith("server.key"))
    key["size"] += 100
    rewrite(sealed, found)
    assert places(sealed) >= {"infra0.run"}


def test_it_is_written_as_it_is_read(built: Path) -> None:
    assert made_record.dump(Change.model_validate(record(built))) == (built / layout.RECORD).read_bytes()
    assert findings(built, at=now()) == []
