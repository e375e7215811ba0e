"""``build --shared-images``: one file with the images of all bundles, and what binds it to each of them."""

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

NAME = layout.SHARED_IMAGES_FILE
PLAIN = {
    "etcd.tar": image_archives.make_tar(
        image_archives.make_docker_archive_files(content=image_archives.make_layer(size=200_000))
    ),
    "pause.tar": image_archives.make_tar(image_archives.make_docker_archive_files(image_archives.PAUSE)),
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    made = tmp_path_factory.mktemp("shared")
    for name, content in PLAIN.items():
        (made / name).write_bytes(content)
    write_spec(made, make_spec_data(hosts=2) | {"images": ["*.tar"]})
    build(made, "--shared-images", "--base")
    return made


@pytest.fixture(scope="module")
def built(folder: Path) -> Path:
    return folder / "out/prod/create"


@pytest.fixture
def change(built: Path, tmp_path: Path) -> Path:
    """A copy to be spoiled."""
    shutil.copytree(built, tmp_path / "change")
    return tmp_path / "change"


def test_the_images_are_in_one_file_that_tar_unpacks_and_in_no_bundle(built: Path, tmp_path: Path) -> None:
    (printed,) = inline_commands_for("archive")
    subprocess.run(["sh", "-c", f"{printed} -C '{tmp_path}'"], cwd=built, check=True)
    assert {path.name: path.read_bytes() for path in (tmp_path / "images").iterdir()} == PLAIN
    file = (built / NAME).read_bytes()
    for name in ("infra0", "infra1", "base"):
        bundle = read_bundle(built / f"{name}.run")
        assert bundle.conf["IMAGES_FILE"] == NAME
        assert len(bundle.pieces) == 1
        assert {each for each in bundle.destinations if each.startswith("images/")} == {"images/LIST", "images/PIECES"}
        assert [image.archive for image in bundle.images] == sorted(PLAIN)
        for image in bundle.images:
            assert hashlib.sha256(file[image.offset : image.offset + image.size]).hexdigest() == image.sha256
        assert sum(image.size for image in bundle.images) == len(file)
        assert bundle.size < 200_000 < len(file)


def test_it_is_the_very_pieces_that_bundles_carry_on_board(folder: Path, built: Path, tmp_path: Path) -> None:
    shutil.copytree(folder, tmp_path / "on-board", ignore=shutil.ignore_patterns("out"))
    clear_history(tmp_path / "on-board/pki/prod")
    build(tmp_path / "on-board")
    bundle = (tmp_path / "on-board/out/prod/create/infra0.run").read_bytes()
    assert bundle.endswith((built / NAME).read_bytes())


def test_the_record_says_what_it_is_and_that_it_goes_along(built: Path) -> None:
    record = json.loads((built / layout.RECORD_JSON).read_text())
    content = (built / NAME).read_bytes()
    digest = hashlib.sha256(content).hexdigest()
    assert record["images"] == {"file": NAME, "size": len(content), "sha256": digest, "parts": []}
    assert f"{digest}  {NAME}\n" in (built / layout.CHECKSUMS_FILE).read_text()
    for name in (layout.RECORD_MARKDOWN, layout.RECORD_HTML):
        assert f"{NAME}: OK" in (built / name).read_text()


def test_the_change_is_good_and_so_is_a_bundle_beside_the_file(built: Path) -> None:
    assert fatal_findings(built) == []
    assert fatal_findings(built / "infra0.run") == []


def test_a_bundle_alone_says_where_its_images_are(change: Path, tmp_path: Path) -> None:
    (tmp_path / "infra1.run").write_bytes((change / "infra1.run").read_bytes())
    found = verify_path(tmp_path / "infra1.run", now())
    assert [each for each in found if NAME in each.sentence]
    assert not any(each.fatal for each in found)


def _flip(content: bytes) -> bytes:
    middle = len(content) // 2
    return content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1 :]


@pytest.mark.parametrize(
    "spoil",
    [_flip, lambda content: content[:-1], lambda content: content + b"x", lambda content: bytes(len(content))],
    ids=["one bit", "truncated", "longer", "zeros"],
)
def test_a_file_that_is_not_theirs_is_refused_though_every_sum_fits(
    change: Path, spoil: Callable[[bytes], bytes]
) -> None:
    (change / NAME).write_bytes(spoil((change / NAME).read_bytes()))
    assert NAME in fatal_locations(change)
    rewrite_checksums(change)
    record = json.loads((change / layout.RECORD_JSON).read_text())
    record["images"]["sha256"] = hashlib.sha256((change / NAME).read_bytes()).hexdigest()
    _rewrite(change, record)
    assert fatal_locations(change) == {NAME}
    assert fatal_findings(change / "infra0.run")


def _rewrite(change: Path, record: dict[str, object]) -> None:
    change_record = ChangeRecord.model_validate(record)
    for name, content in render_record_files(change_record, CREATE.render_narrative(change_record)).items():
        (change / name).write_bytes(content)
    rewrite_checksums(change)


def test_a_file_that_is_missing_is_missed(change: Path) -> None:
    (change / NAME).unlink()
    assert NAME in fatal_locations(change)
    rewrite_checksums(change)
    assert fatal_locations(change) >= {NAME, layout.RECORD_JSON}


def _pieces(change: Path, old: str, new: str) -> Callable[[Entries], None]:
    text = (read_bundle(change / "infra1.run").content(layout.IMAGE_PIECES) or b"").decode()
    assert old in text
    return lambda entries: put_entry(entries, layout.IMAGE_PIECES, text.replace(old, new, 1).encode())


def test_a_bundle_that_asks_for_other_bytes_is_refused(change: Path) -> None:
    digest = read_bundle(change / "infra1.run").images[0].sha256
    replace_bundle(change, "infra1.run", repack_bundle(change / "infra1.run", _pieces(change, digest, "0" * 64)))
    assert NAME in fatal_locations(change)
