"""The compressed pieces of a bundle, which are reproducible tar archives."""

from __future__ import annotations

import gzip
import hashlib
import io
import itertools
import os
import tarfile
from dataclasses import replace
from pathlib import Path

import deflate
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bundlegen import layout
from bundlegen.bundle import pieces
from bundlegen.bundle.entry import BundleEntry, render_manifest
from bundlegen.bundle.install_script import build_image_script, build_install_script
from tests.support import plans

CONTENT = bytes(range(256)) * 50


def make_image_entry(content: bytes, name: str = "etcd.tar") -> BundleEntry:
    return BundleEntry(
        f"{layout.IMAGES_DIR}/{name}", layout.MODE_PLAIN, hashlib.sha256(content).hexdigest(), len(content), "an image"
    )


def open_piece(packed: bytes) -> tarfile.TarFile:
    return tarfile.open(fileobj=io.BytesIO(gzip.decompress(packed)))


def test_piece_has_the_planned_files_with_fixed_metadata() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    piece = pieces.build_configuration_piece(plan.entries)
    packed = b"".join(piece.blocks())
    assert (piece.size, piece.sha256) == (len(packed), hashlib.sha256(packed).hexdigest())
    with open_piece(packed) as tar:
        members = tar.getmembers()
        files = {member.name.removeprefix("./"): tar.extractfile(member) for member in members if member.isfile()}
        expected = {layout.payload_path(entry.destination): entry.content for entry in plan.entries}
        assert {name: file.read() for name, file in files.items() if file} == expected | {
            "MANIFEST": render_manifest(plan.entries)
        }
        for member in members:
            assert (member.uid, member.gid, member.uname, member.gname, member.mtime) == (
                *(0, 0, "root", "root"),
                pieces.MTIME,
            )
            assert member.mode == (layout.MODE_PRIVATE_DIR if member.isdir() else layout.MODE_SECRET)
    assert piece.unpacked_size == sum(entry.size for entry in plan.entries) + len(render_manifest(plan.entries))


def test_directories_precede_their_contents() -> None:
    with open_piece(
        b"".join(pieces.build_configuration_piece(plans.plan_member_bundle(plans.make_plan_cluster()).entries).blocks())
    ) as tar:
        seen = {"."}
        for member in tar:
            assert member.name.rpartition("/")[0] in seen, member.name
            if member.isdir():
                seen.add(member.name)
    assert len(seen) > 5


def test_every_bundle_starts_with_the_same_compressed_scripts() -> None:
    cluster = plans.make_plan_cluster()
    one, two = (
        b"".join(pieces.build_configuration_piece(plans.plan_member_bundle(cluster, number).entries).blocks())
        for number in (0, 1)
    )
    scripts = (("image.sh", build_image_script()), ("install.sh", build_install_script()))
    shared = b"".join(pieces._compress_shared_script(*script) for script in scripts)
    assert one.startswith(shared)
    assert two.startswith(shared)
    assert one != two
    with open_piece(one) as tar:
        assert tar.getnames()[:2] == ["./image.sh", "./install.sh"]


@given(st.binary(max_size=3000), st.lists(st.integers(0, 3000), max_size=5))
def test_rechunk_preserves_content(content: bytes, cuts: list[int]) -> None:
    edges = [0, *sorted(cuts), len(content)]
    blocks = [content[begin:end] for begin, end in itertools.pairwise(edges)]
    content = b"".join(blocks)
    chunks = list(pieces._rechunk(blocks, 1000))
    assert b"".join(chunks) == content
    assert all(len(chunk) == 1000 for chunk in chunks[:-1])
    assert all(chunks)


@pytest.mark.parametrize("cpu_count", [1, 3, None])
def test_image_piece_does_not_depend_on_the_cpu_count(
    cpu_count: int | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pieces, "GZIP_MEMBER_SIZE", 2048)
    monkeypatch.setattr(os, "cpu_count", lambda: cpu_count)
    blocks = [CONTENT[:100], CONTENT[100:9000], CONTENT[9000:]]
    piece = pieces.write_image_piece(make_image_entry(CONTENT), blocks, tmp_path / "piece")
    packed = (tmp_path / "piece").read_bytes()
    assert (piece.size, piece.sha256) == (len(packed), hashlib.sha256(packed).hexdigest())
    assert b"".join(piece.blocks()) == packed
    members = [deflate.gzip_compress(chunk, 4) for chunk in pieces._rechunk([gzip.decompress(packed)], 2048)]
    assert packed == b"".join(members)
    assert len(members) > 3
    with open_piece(packed) as tar:
        (member,) = tar.getmembers()
        extracted = tar.extractfile(member)
        assert extracted is not None
        assert (member.name, extracted.read()) == ("./images/etcd.tar", CONTENT)


@pytest.mark.parametrize(
    ("path", "checksum"), [("images/etcd.tar", "98237e270bc2716d"), ("/opt/bundlegen/bin/kubelet", "47572c0ed18e77cd")]
)
def test_compressed_item_has_the_same_bytes_on_every_machine(path: str, checksum: str, tmp_path: Path) -> None:
    """If another version of libdeflate fails this, it cannot write the payload files that histories record."""
    content = b"".join(b"%d," % (number * number % 9973) for number in range(60_000))
    entry = make_image_entry(content)
    piece = pieces.write_image_piece(replace(entry, destination=path), [content], tmp_path / "piece")
    assert piece.sha256[:16] == checksum


def test_image_modified_while_reading_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="changed while it was being read"):
        pieces.write_image_piece(make_image_entry(CONTENT), [CONTENT[:-1] + b"x"], tmp_path / "piece")
