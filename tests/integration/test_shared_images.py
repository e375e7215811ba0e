"""The shared image archive of ``build --shared-images``, and the checksums that tie it to each bundle."""

from __future__ import annotations

import hashlib
import json
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.plan.operations.registry import CREATE
from bundlegen.record.render import render_record_files
from bundlegen.record.schema import ChangeRecord
from bundlegen.system.clock import now
from bundlegen.verify.reader import read_bundle
from bundlegen.verify.run import verify_path
from tests.support import image_archives
from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import clear_history, make_spec_data, write_spec
from tests.support.bundle_verification import (
    Entries,
    fatal_findings,
    fatal_locations,
    put_entry,
    repack_bundle,
    replace_bundle,
    rewrite_checksums,
)
from tests.support.manual import inline_commands_for

SHARED_FILE = layout.SHARED_IMAGES_FILE
IMAGE_ARCHIVES = {
    "etcd.tar": image_archives.make_tar(
        image_archives.make_docker_archive_files(content=image_archives.make_layer(size=200_000))
    ),
    "pause.tar": image_archives.make_tar(image_archives.make_docker_archive_files(image_archives.PAUSE)),
}


@pytest.fixture(scope="module")
def workdir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("shared")
    for name, content in IMAGE_ARCHIVES.items():
        (directory / name).write_bytes(content)
    write_spec(directory, make_spec_data(hosts=2) | {"images": ["*.tar"]})
    build(directory, "--shared-images", "--base")
    return directory


@pytest.fixture(scope="module")
def built_change(workdir: Path) -> Path:
    return workdir / "out/prod/create"


@pytest.fixture
def change(built_change: Path, tmp_path: Path) -> Path:
    """Return a copy of the change directory that the test may modify."""
    shutil.copytree(built_change, tmp_path / "change")
    return tmp_path / "change"


def test_images_are_in_one_tar_archive_and_not_in_the_bundles(built_change: Path, tmp_path: Path) -> None:
    (documented_command,) = inline_commands_for("archive")
    subprocess.run(["sh", "-c", f"{documented_command} -C '{tmp_path}'"], cwd=built_change, check=True)
    assert {path.name: path.read_bytes() for path in (tmp_path / "images").iterdir()} == IMAGE_ARCHIVES
    shared_content = (built_change / SHARED_FILE).read_bytes()
    for name in ("infra0", "infra1", "base"):
        bundle = read_bundle(built_change / f"{name}.run")
        assert bundle.conf["IMAGES_FILE"] == SHARED_FILE
        assert len(bundle.pieces) == 1
        assert {path for path in bundle.destinations if path.startswith("images/")} == {"images/LIST", "images/PIECES"}
        assert [image.archive for image in bundle.images] == sorted(IMAGE_ARCHIVES)
        for image in bundle.images:
            assert hashlib.sha256(shared_content[image.offset : image.offset + image.size]).hexdigest() == image.sha256
        assert sum(image.size for image in bundle.images) == len(shared_content)
        # The installer alone takes over 300 kB, so a bundle that also held the images would exceed this limit.
        assert bundle.size < 300_000 + len(shared_content)


def test_shared_file_equals_the_pieces_that_a_bundle_would_embed(
    workdir: Path, built_change: Path, tmp_path: Path
) -> None:
    shutil.copytree(workdir, tmp_path / "embedded", ignore=shutil.ignore_patterns("out"))
    clear_history(tmp_path / "embedded/pki/prod")
    build(tmp_path / "embedded")
    bundle = (tmp_path / "embedded/out/prod/create/infra0.run").read_bytes()
    assert bundle.endswith((built_change / SHARED_FILE).read_bytes())


def test_record_and_checksums_list_the_shared_file(built_change: Path) -> None:
    record = json.loads((built_change / layout.RECORD_JSON).read_text())
    content = (built_change / SHARED_FILE).read_bytes()
    digest = hashlib.sha256(content).hexdigest()
    assert record["images"] == {"file": SHARED_FILE, "size": len(content), "sha256": digest, "parts": []}
    assert f"{digest}  {SHARED_FILE}\n" in (built_change / layout.CHECKSUMS_FILE).read_text()
    for name in (layout.RECORD_MARKDOWN, layout.RECORD_HTML):
        assert f"{SHARED_FILE}: OK" in (built_change / name).read_text()


def test_verify_accepts_the_change_and_a_bundle_next_to_the_shared_file(built_change: Path) -> None:
    assert fatal_findings(built_change) == []
    assert fatal_findings(built_change / "infra0.run") == []


def test_verify_only_warns_when_a_single_bundle_lacks_the_shared_file(change: Path, tmp_path: Path) -> None:
    (tmp_path / "infra1.run").write_bytes((change / "infra1.run").read_bytes())
    findings = verify_path(tmp_path / "infra1.run", now())
    assert [finding for finding in findings if SHARED_FILE in finding.sentence]
    assert not any(finding.fatal for finding in findings)


def _flip_bit(content: bytes) -> bytes:
    middle = len(content) // 2
    return content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1 :]


@pytest.mark.parametrize(
    "corrupt",
    [_flip_bit, lambda content: content[:-1], lambda content: content + b"x", lambda content: bytes(len(content))],
    ids=["one bit", "truncated", "longer", "zeros"],
)
def test_verify_rejects_corrupt_shared_file_despite_updated_checksums(
    change: Path, corrupt: Callable[[bytes], bytes]
) -> None:
    (change / SHARED_FILE).write_bytes(corrupt((change / SHARED_FILE).read_bytes()))
    assert SHARED_FILE in fatal_locations(change)
    rewrite_checksums(change)
    record = json.loads((change / layout.RECORD_JSON).read_text())
    record["images"]["sha256"] = hashlib.sha256((change / SHARED_FILE).read_bytes()).hexdigest()
    _rewrite_record(change, record)
    assert fatal_locations(change) == {SHARED_FILE}
    assert fatal_findings(change / "infra0.run")


def _rewrite_record(change: Path, record: dict[str, object]) -> None:
    change_record = ChangeRecord.model_validate(record)
    for name, content in render_record_files(change_record, CREATE.render_narrative(change_record)).items():
        (change / name).write_bytes(content)
    rewrite_checksums(change)


def test_verify_rejects_change_without_the_shared_file(change: Path) -> None:
    (change / SHARED_FILE).unlink()
    assert SHARED_FILE in fatal_locations(change)
    rewrite_checksums(change)
    assert fatal_locations(change) >= {SHARED_FILE, layout.RECORD_JSON}


def _edit_piece_list(change: Path, old: str, new: str) -> Callable[[Entries], None]:
    text = (read_bundle(change / "infra1.run").content(layout.IMAGE_PIECES) or b"").decode()
    assert old in text
    return lambda entries: put_entry(entries, layout.IMAGE_PIECES, text.replace(old, new, 1).encode())


def test_verify_rejects_bundle_that_expects_a_different_image_checksum(change: Path) -> None:
    digest = read_bundle(change / "infra1.run").images[0].sha256
    replace_bundle(
        change, "infra1.run", repack_bundle(change / "infra1.run", _edit_piece_list(change, digest, "0" * 64))
    )
    assert SHARED_FILE in fatal_locations(change)
