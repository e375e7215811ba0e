"""Work on binaries and images is done once, without weakening a check, and a wrong file is refused at any size."""

from __future__ import annotations

import json
import os
import shutil
import tarfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from bundlegen.bundle import pieces
from bundlegen.reader import piece_scan
from bundlegen.reader.bundle_file import read_bundle
from tests.support import image_archives
from tests.support.binaries import write_release_files
from tests.support.builds import make_spec_data, read_tree, write_spec
from tests.support.bundle_verification import rewrite_checksums
from tests.support.cli import run_bundlegen, type_bundlegen
from tests.support.etcd_database import make_snapshot
from tests.support.frozen import thaw_site

CHANGE = "out/prod/create"
HUGE = 100 << 30
READERS = (f"verify {CHANGE}", f"audit {CHANGE}", f"diff {CHANGE} {CHANGE}")


def write_site(directory: Path, hosts: int) -> None:
    binaries = write_release_files(directory, "v1.31.4")
    for name, image in (("etcd", image_archives.ETCD), ("pause", image_archives.PAUSE)):
        files = image_archives.make_docker_archive_files(image)
        image_archives.write_image_archive(directory / f"downloads/{name}.tar", files)
    etcd = {"imageTag": image_archives.ETCD.rpartition(":")[2]}
    write_spec(directory, make_spec_data(hosts, binaries=binaries, images=["downloads/*.tar"], etcd=etcd))


@pytest.fixture(scope="module")
def built_site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("nine")
    write_site(directory, 9)
    type_bundlegen(directory, "build cluster.yaml")
    return directory


@pytest.fixture
def site(built_site: Path, tmp_path: Path) -> Iterator[Path]:
    yield Path(shutil.copytree(built_site, tmp_path / "site"))
    shutil.rmtree(tmp_path / "site")  # Nothing may copy or archive the sparse files.


def flip_last_piece(bundle: Path) -> None:
    """Alter the gzip header's timestamp, so that the piece still unpacks to the same content."""
    content = bytearray(bundle.read_bytes())
    content[-read_bundle(bundle).pieces[-1].size + 4] ^= 1
    bundle.write_bytes(content)


@pytest.mark.parametrize("command", READERS)
def test_each_piece_of_nine_bundles_is_unpacked_once(site: Path, command: str) -> None:
    item_count = len(read_bundle(site / CHANGE / "infra0.run").items)
    with (
        mock.patch.dict(piece_scan._scans_by_checksum, clear=True),
        mock.patch.object(piece_scan, "read_piece", wraps=piece_scan.read_piece) as read_piece,
    ):
        type_bundlegen(site, command)
    assert read_piece.call_count == item_count > 0


@pytest.mark.parametrize("command", READERS)
def test_altered_piece_in_the_last_of_nine_bundles_is_found(site: Path, command: str) -> None:
    flip_last_piece(site / CHANGE / "infra8.run")
    rewrite_checksums(site / CHANGE)
    faults = [line for line in type_bundlegen(site, command, 6).splitlines() if "does not match its checksum" in line]
    assert len(faults) == 1
    assert "infra8.run" in faults[0]
    assert "payload section" in faults[0]


def test_piece_that_was_only_hashed_is_parsed_when_a_check_needs_that(site: Path) -> None:
    with mock.patch.dict(piece_scan._scans_by_checksum, clear=True):
        scans = [read_bundle(site / CHANGE / "infra0.run", look_into_images=look) for look in (False, True, False)]
    assert [len(bundle.images_by_archive) for bundle in scans] == [0, 2, 0]


def test_later_commands_reuse_the_compressed_pieces(site: Path) -> None:
    (site / "snap.db").write_bytes(make_snapshot("3.5.0"))
    with mock.patch.object(pieces.deflate, "gzip_compress", side_effect=AssertionError):
        type_bundlegen(site, "payload cluster.yaml")
        (site / "out/prod/payload.tar.gz").unlink()
        type_bundlegen(site, "replace cluster.yaml infra1")
        type_bundlegen(site, "restore cluster.yaml --snapshot snap.db --test-on 10.0.0.99")
    type_bundlegen(site, "verify out/prod/2-replace out/prod-restore-test/1-restore")


def test_damaged_piece_in_the_output_is_compressed_again(site: Path) -> None:
    expected = json.loads(run_bundlegen(site, "payload", "cluster.yaml", "--json").stdout)
    (site / expected["file"]).unlink()
    for bundle in (site / CHANGE).glob("*.run"):
        flip_last_piece(bundle)
    assert json.loads(run_bundlegen(site, "payload", "cluster.yaml", "--json").stdout) == expected


def test_payload_that_0_10_recorded_keeps_its_bytes_without_the_output(tmp_path: Path) -> None:
    def read_file_checksum(change: str) -> Any:
        return json.loads((site / change / "change.json").read_text())["payload"]["sha256"]

    site = thaw_site("0.10.0", "payload", tmp_path)
    recorded = read_file_checksum(CHANGE)
    type_bundlegen(site, f"verify {CHANGE}")
    shutil.rmtree(site / "out")
    assert json.loads(run_bundlegen(site, "payload", "cluster.yaml", "--json").stdout)["sha256"] == recorded
    shutil.rmtree(site / "out")
    type_bundlegen(site, "build cluster.yaml --change create")
    assert read_file_checksum(CHANGE) == recorded
    type_bundlegen(site, "renew cluster.yaml --thin")
    assert read_file_checksum("out/prod/2-renew") == recorded
    output = read_tree(site / "out/prod/2-renew")
    shutil.rmtree(site / "out")
    type_bundlegen(site, "build cluster.yaml --change 2-renew")
    assert read_tree(site / "out/prod/2-renew")["payload.tar.gz"] == output["payload.tar.gz"]


def make_header_of_huge_file() -> bytes:
    member = tarfile.TarInfo("backup.img")
    member.size = HUGE - (1 << 20)
    return member.tobuf()


@pytest.mark.parametrize(
    ("name", "head", "command", "status"),
    [
        ("downloads/etcd.tar", b"", "plan cluster.yaml", 3),
        ("downloads/etcd.tar", b"not a tar header", "plan cluster.yaml", 3),
        ("downloads/etcd.tar", make_header_of_huge_file(), "plan cluster.yaml", 3),
        ("downloads/kubelet", b"", "plan cluster.yaml", 3),
        ("downloads/kubelet", b"\x7fELF", "plan cluster.yaml", 3),
        ("downloads/containerd", b"", "plan cluster.yaml", 3),
        *((f"{CHANGE}/infra8.run", b"", command, 6) for command in (*READERS, f"verify {CHANGE}/infra8.run")),
        (f"{CHANGE}/payload.tar.gz", b"", f"verify {CHANGE}", 6),
        ("x.run", b"", "inspect x.run", 6),
        ("x.run", b"", "extract x.run x", 6),
        ("x.run", b"", "diff x.run x.run", 6),
        ("snap.db", b"", "inspect snap.db", 6),
        ("snap.db", b"", "restore cluster.yaml --snapshot snap.db", 2),
    ],
    ids=lambda value: str(value)[:24],
)
def test_huge_wrong_file_is_refused_at_once(site: Path, name: str, head: bytes, command: str, status: int) -> None:
    if command.startswith("plan"):
        shutil.rmtree(site / "pki")  # With a history, its checksums would stand in for the file.
        shutil.rmtree(site / "out")
    (site / name).write_bytes(head)
    # The last 32 bytes could be the checksum of a snapshot.
    os.truncate(site / name, HUGE + 32)
    started = time.process_time()
    assert Path(name).name in type_bundlegen(site, command, status)
    assert time.process_time() - started < 10
