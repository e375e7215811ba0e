"""Detection of a tampered change record whose checksums were updated to match.

``verify`` regenerates the record and its documents from the bundles, and compares the result.
"""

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
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.reader.change_files import load_change_files
from bundlegen.record import builder as record_builder
from bundlegen.record.schema import ChangeRecord
from bundlegen.system.clock import now
from bundlegen.verify import check_bundle, check_record
from tests.support.bundle_verification import (
    SPEC,
    build_first_change,
    fatal_findings,
    fatal_locations,
    rewrite_checksums,
)
from tests.support.record_files import read_record_json, write_record_json

VALUE_SAMPLE_SIZE = 60
"""The number of randomly chosen record values to modify, one at a time."""
BYTE_SAMPLE_SIZE = 10
"""The number of randomly chosen bytes to modify in each document, one at a time."""
UNVERIFIABLE_FIELDS = ("versions.python", "versions.zlib")
"""Values that only the machine that built the change knows. Only their format is checked."""


@pytest.fixture(scope="module")
def built_change(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("record")
    return build_first_change(directory, SPEC, base=True, split=60_000, extension="txt").directory


@pytest.fixture
def change(built_change: Path, tmp_path: Path) -> Path:
    """Return a copy of the change directory that the test may modify."""
    return Path(shutil.copytree(built_change, tmp_path / "create"))


def iter_leaf_paths(value: Any, *path: str | int) -> Iterator[tuple[str | int, ...]]:
    """Yield the path of every scalar and every empty container in a JSON value."""
    items: Any = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    yield from (leaf for key, child in items for leaf in iter_leaf_paths(child, *path, key))
    if not items or not value:
        yield path


def make_different_value(value: Any) -> Any:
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


def test_modified_record_value_is_detected(change: Path) -> None:
    names = sorted(path.name for path in change.glob("*.run"))
    checked_bundles = [
        check_bundle.check_bundle_contents(read_bundle(change / name, look_into_images=True)) for name in names
    ]
    files = load_change_files(change)
    assert [finding for finding in check_record.check_change_record(files, checked_bundles) if finding.fatal] == []
    original = read_record_json(change)
    leaf_paths = [path for path in iter_leaf_paths(original) if ".".join(map(str, path)) not in UNVERIFIABLE_FIELDS]
    # The ciphertext of a sealed key tells its size only to within a block.
    key_sizes = {
        ("hosts", host_index, "files", index, "size")
        for host_index, host in enumerate(original["hosts"])
        for index, file in enumerate(host["files"])
        if file["path"].endswith(".key")
    }
    # Only the store knows which change brought an unlock code.
    leaf_paths = [path for path in leaf_paths if path not in key_sizes and path[-1] != "unlockCodeNumber"]
    assert len(leaf_paths) > 800
    for path in random.Random(12).sample(leaf_paths, VALUE_SAMPLE_SIZE):
        tampered = json.loads(json.dumps(original))
        parent = tampered
        for part in path[:-1]:
            parent = parent[part]
        parent[path[-1]] = make_different_value(parent[path[-1]])
        (change / layout.RECORD_JSON).write_bytes((json.dumps(tampered, indent=2, ensure_ascii=False) + "\n").encode())
        assert list(check_record.check_change_record(files, checked_bundles)), path


@pytest.mark.parametrize("name", layout.RECORD_FILES)
def test_modified_byte_in_a_record_document_is_detected(change: Path, name: str) -> None:
    checked_bundles = [
        check_bundle.check_bundle_contents(read_bundle(change / path.name, look_into_images=True))
        for path in sorted(change.glob("*.run"))
    ]
    files = load_change_files(change)
    original, rng = (change / name).read_bytes(), random.Random(13)
    for offset in rng.sample(range(len(original)), BYTE_SAMPLE_SIZE):
        tampered = bytearray(original)
        tampered[offset] ^= rng.randrange(1, 256)
        (change / name).write_bytes(tampered)
        assert [finding for finding in check_record.check_change_record(files, checked_bundles) if finding.fatal], (
            offset
        )


def _remove_host(directory: Path) -> None:
    record = read_record_json(directory)
    del record["hosts"][2]
    for path in directory.glob("infra2.run*"):
        path.unlink()
    write_record_json(directory, record)


def _reverse_hosts(directory: Path) -> None:
    record = read_record_json(directory)
    record["hosts"].reverse()
    write_record_json(directory, record)


def overwrite_file(name: str, content: bytes) -> Callable[[Path], object]:
    return lambda directory: (directory / name).write_bytes(content)


def append_to_file(name: str, content: bytes) -> Callable[[Path], object]:
    return lambda directory: (directory / name).write_bytes((directory / name).read_bytes() + content)


def remove_file(name: str) -> Callable[[Path], object]:
    return lambda directory: (directory / name).unlink()


TAMPERING: dict[str, tuple[Callable[[Path], object], str]] = {
    **{
        f"record: {content[:9]!r}": (overwrite_file(layout.RECORD_JSON, content), layout.RECORD_JSON)
        for content in (b"", b"{", b"[" * 100_000, b"null", b"\xff", b'{"format": 1}', b'{"hosts": [1]}')
    },
    "record: reformatted": (
        lambda directory: overwrite_file(layout.RECORD_JSON, json.dumps(read_record_json(directory)).encode())(
            directory
        ),
        layout.RECORD_JSON,
    ),
    "record: missing host": (_remove_host, layout.RECORD_JSON),
    "record: reordered hosts": (_reverse_hosts, layout.RECORD_JSON),
    **{f"{name}: empty": (overwrite_file(name, b""), name) for name in layout.RECORD_FILES},
    **{
        f"{name}: appended script": (append_to_file(name, b"<script>alert(1)</script>"), name)
        for name in layout.RECORD_FILES
    },
    **{f"{name}: missing": (remove_file(name), name) for name in layout.RECORD_FILES},
    **{
        f"{name}: unexpected file": (overwrite_file(name, b"#!/bin/sh\nid\n"), name)
        for name in ("install-all.sh", "README", "infra9.run.001", "create.json", layout.RECORD_ANNEX)
    },
    "split part: extra byte": (append_to_file("infra0.run.001.txt", b"x"), layout.RECORD_JSON),
}


@pytest.mark.parametrize("case", TAMPERING)
def test_tampered_change_directory_is_rejected_despite_updated_checksums(change: Path, case: str) -> None:
    tamper, location = TAMPERING[case]
    tamper(change)
    rewrite_checksums(change)
    assert location in fatal_locations(change)


def test_split_parts_stand_for_their_bundle(change: Path) -> None:
    (change / "infra1.run").unlink()
    assert fatal_locations(change) == set()
    (change / "infra1.run.001.txt").unlink()
    assert fatal_locations(change) == {"infra1.run", "infra1.run.001.txt"}


@pytest.mark.parametrize("name", [layout.SIGNATURE_FILE, layout.CHECKSUMS_FILE, layout.RECORD_JSON, "infra0.run"])
@pytest.mark.parametrize("kind", ["directory", "pipe", "link", "device"])
def test_special_file_is_rejected_without_blocking(change: Path, name: str, kind: str) -> None:
    if kind == "device" and os.geteuid() != 0:
        pytest.skip("needs root to create a device node")
    path = change / name
    path.unlink(missing_ok=True)
    match kind:
        case "directory":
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


def test_bundle_from_a_different_specification_is_rejected(tmp_path: Path) -> None:
    first, second = (
        build_first_change(tmp_path / name, SPEC | fields).directory
        for name, fields in (("a", {}), ("b", {"ports": {"client": 1}}))
    )
    (first / "infra1.run").write_bytes((second / "infra1.run").read_bytes())
    rewrite_checksums(first)
    assert "infra1.run" in fatal_locations(first)


def test_recorded_key_size_must_match_the_sealed_key(tmp_path: Path) -> None:
    sealed = build_first_change(tmp_path, SPEC, seal=True).directory
    assert fatal_findings(sealed) == []
    record = read_record_json(sealed)
    key = next(file for file in record["hosts"][0]["files"] if file["path"].endswith("server.key"))
    key["size"] += 100
    write_record_json(sealed, record)
    assert fatal_locations(sealed) >= {"infra0.run"}


def test_record_round_trips_byte_for_byte(built_change: Path) -> None:
    assert (
        record_builder.serialize_record(ChangeRecord.model_validate(read_record_json(built_change)))
        == (built_change / layout.RECORD_JSON).read_bytes()
    )
    assert fatal_findings(built_change, at=now()) == []
