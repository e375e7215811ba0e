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
from bundlegen.record import builder as made_record
from bundlegen.record.schema import ChangeRecord
from bundlegen.system.clock import now
from bundlegen.verify import check_bundle, check_record
from bundlegen.verify.change_files import load_change_files
from bundlegen.verify.reader import read_bundle
from tests.support.bundle_verification import (
    SPEC,
    build_first_change,
    fatal_findings,
    fatal_locations,
    rewrite_checksums,
)
from tests.support.record_files import read_record_json, write_record_json

LIES = 60
"""How many values of the record are changed, each by itself."""
FLIPPED = 40
"""How many bytes of each document are changed, each by itself."""
TOLD = ("versions.python", "versions.zlib")
"""What nobody but the generator knows; its form is checked."""


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("record")
    return build_first_change(folder, SPEC, base=True, split=60_000, extension="txt").directory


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
    made = [check_bundle.check_bundle_contents(read_bundle(change / name, look_into_images=True)) for name in names]
    files = load_change_files(change, just_written=True)
    assert [each for each in check_record.check_change_record(files, made) if each.fatal] == []
    good = read_record_json(change)
    everywhere = [path for path in leaves(good) if ".".join(map(str, path)) not in TOLD]
    assert len(everywhere) > 800
    for path in random.Random(12).sample(everywhere, LIES):
        lying = json.loads(json.dumps(good))
        place = lying
        for part in path[:-1]:
            place = place[part]
        place[path[-1]] = other(place[path[-1]])
        (change / layout.RECORD_JSON).write_bytes((json.dumps(lying, indent=2, ensure_ascii=False) + "\n").encode())
        assert [each for each in check_record.check_change_record(files, made) if each.fatal], path


@pytest.mark.parametrize("name", layout.RECORD_FILES)
def test_a_document_with_another_byte_is_found(change: Path, name: str) -> None:
    made = [
        check_bundle.check_bundle_contents(read_bundle(change / path.name, look_into_images=True))
        for path in sorted(change.glob("*.run"))
    ]
    files = load_change_files(change, just_written=True)
    good, luck = (change / name).read_bytes(), random.Random(13)
    for place in luck.sample(range(len(good)), FLIPPED // 4):
        spoilt = bytearray(good)
        spoilt[place] ^= luck.randrange(1, 256)
        (change / name).write_bytes(spoilt)
        assert [each for each in check_record.check_change_record(files, made) if each.fatal], place


def _host_less(folder: Path) -> None:
    found = read_record_json(folder)
    del found["hosts"][2]
    for path in folder.glob("infra2.run*"):
        path.unlink()
    write_record_json(folder, found)


def _hosts_reversed(folder: Path) -> None:
    found = read_record_json(folder)
    found["hosts"].reverse()
    write_record_json(folder, found)


def written(name: str, content: bytes) -> Callable[[Path], object]:
    return lambda folder: (folder / name).write_bytes(content)


def added(name: str, content: bytes) -> Callable[[Path], object]:
    return lambda folder: (folder / name).write_bytes((folder / name).read_bytes() + content)


def removed(name: str) -> Callable[[Path], object]:
    return lambda folder: (folder / name).unlink()


SPOILT: dict[str, tuple[Callable[[Path], object], str]] = {
    **{f"record: {content[:9]!r}": (written(layout.RECORD_JSON, content), layout.RECORD_JSON)
       for content in (b"", b"{", b"[" * 100_000, b"null", b"\xff", b'{"format": 1}', b'{"hosts": [1]}')},
    "record: written otherwise": (lambda folder: written(layout.RECORD_JSON, json.dumps(read_record_json(folder)).encode())(folder),
                                  layout.RECORD_JSON),
    "record: a host less": (_host_less, layout.RECORD_JSON),
    "record: hosts in another order": (_hosts_reversed, layout.RECORD_JSON),
    **{f"{name}: empty": (written(name, b""), name) for name in layout.RECORD_FILES},
    **{f"{name}: more": (added(name, b"<script>alert(1)</script>"), name) for name in layout.RECORD_FILES},
    **{f"{name}: missing": (removed(name), name) for name in layout.RECORD_FILES},
    **{f"{name}: is none of its files": (written(name, b"#!/bin/sh\nid\n"), name)
       for name in ("install-all.sh", "README", "infra9.run.001", "create.json", layout.RECORD_ANNEX)},
    "a part: another byte": (added("infra0.run.001.txt", b"x"), layout.RECORD_JSON),
}  # fmt: skip


@pytest.mark.parametrize("what", SPOILT)
def test_what_is_not_as_it_was_made_is_found_though_every_sum_fits(change: Path, what: str) -> None:
    spoil, where = SPOILT[what]
    spoil(change)
    rewrite_checksums(change)
    assert where in fatal_locations(change)


def test_the_parts_of_a_bundle_that_is_missing_are_files_of_the_change(change: Path) -> None:
    (change / "infra1.run").unlink()
    assert fatal_locations(change) == {"infra1.run"}


@pytest.mark.parametrize("name", [layout.SIGNATURE_FILE, layout.CHECKSUMS_FILE, layout.RECORD_JSON, "infra0.run"])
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
    assert fatal_findings(change)
    assert fatal_findings(change / "infra1.run" if name != "infra0.run" else path) or name == layout.RECORD_JSON
    assert main(["verify", str(change)]) == 6


def test_bundles_of_two_specifications_are_found(tmp_path: Path) -> None:
    one, two = (
        build_first_change(tmp_path / name, SPEC | fields).directory
        for name, fields in (("a", {}), ("b", {"ports": {"client": 1}}))
    )
    (one / "infra1.run").write_bytes((two / "infra1.run").read_bytes())
    rewrite_checksums(one)
    assert "infra1.run" in fatal_locations(one)


def test_a_sealed_key_is_as_long_as_its_seal_allows(tmp_path: Path) -> None:
    sealed = build_first_change(tmp_path, SPEC, seal=True).directory
    assert fatal_findings(sealed) == []
    found = read_record_json(sealed)
    key = next(file for file in found["hosts"][0]["files"] if file["path"].endswith("server.key"))
    key["size"] += 100
    write_record_json(sealed, found)
    assert fatal_locations(sealed) >= {"infra0.run"}


def test_it_is_written_as_it_is_read(built: Path) -> None:
    assert (
        made_record.serialize_record(ChangeRecord.model_validate(read_record_json(built)))
        == (built / layout.RECORD_JSON).read_bytes()
    )
    assert fatal_findings(built, at=now()) == []
