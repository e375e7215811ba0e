"""The same specification and store give the same bytes, whatever differs around them."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from tests.support import image_archives
from tests.support.builds import (
    BUNDLEGEN_ARGV,
    TIMEOUT,
    build_cluster,
    clear_history,
    make_environment,
    make_spec_data,
    read_tree,
    run_cli,
    write_spec,
)


@pytest.fixture(scope="module")
def control(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("control")
    image_archives.write_image_archive(folder / "etcd.tar", image_archives.make_docker_archive_files())
    image_archives.write_image_archive(
        folder / "pause.tar", image_archives.make_docker_archive_files(image_archives.PAUSE)
    )
    write_spec(folder, make_spec_data(manifest="rendered", images=["*.tar"]))
    build_cluster(folder, "--base")
    return folder


def copied(control: Path, place: Path) -> Path:
    """The specification and the store in another folder, without what was built."""
    shutil.copytree(control, place, ignore=shutil.ignore_patterns("out"))
    return place


ENVIRONMENTS = (
    {"TZ": "Pacific/Kiritimati"},
    {"LC_ALL": "C"},
    {"LC_ALL": "POSIX", "LANG": "de_DE.UTF-8", "PYTHONUTF8": "0"},
    {"PYTHONHASHSEED": "0"},
    {"PYTHONHASHSEED": "4294967295"},
    {"SOURCE_DATE_EPOCH": str(int(time.time()) + 43200)},
    {"HOME": "/nonexistent"},
    {"TMPDIR": "temporary files"},
    {"GZIP": "-1", "TAR_OPTIONS": "--owner=nobody", "SETUP_NOCHECK": "1"},
)
SHARES = 2
"""In so many builds."""


@pytest.mark.parametrize("share", range(SHARES))
def test_environment(control: Path, tmp_path: Path, share: int) -> None:
    changes = {name: value for each in ENVIRONMENTS[share::SHARES] for name, value in each.items()}
    folder = copied(control, tmp_path / "a place with spaces")
    if "TMPDIR" in changes:
        changes["TMPDIR"] = str(tmp_path / changes["TMPDIR"])
        Path(changes["TMPDIR"]).mkdir()
    build_cluster(folder, "--base", env=make_environment(**changes))
    assert read_tree(folder / "out") == read_tree(control / "out")


@pytest.mark.parametrize("mask", [0o000, 0o777])
def test_umask(control: Path, tmp_path: Path, mask: int) -> None:
    """Bytes and modes."""
    folder = copied(control, tmp_path / "copy")
    done = subprocess.run(
        [*BUNDLEGEN_ARGV, "build", "cluster.yaml", "--base"], cwd=folder, env=make_environment(), umask=mask,
        capture_output=True, text=True, timeout=TIMEOUT, check=False,
    )  # fmt: skip
    if mask == 0o777 and os.geteuid() != 0:
        pytest.skip("with this umask only root may enter its own new folders")
    assert done.returncode == 0, done.stderr
    assert read_tree(folder / "out") == read_tree(control / "out")
    for path in (folder / "out/prod/create").iterdir():
        assert path.stat().st_mode == (control / "out/prod/create" / path.name).stat().st_mode


def test_jobs_and_json(control: Path, tmp_path: Path) -> None:
    folder = copied(control, tmp_path / "copy")
    build_cluster(folder, "--base", "--jobs", "1", "--json")
    assert read_tree(folder / "out") == read_tree(control / "out")


def test_images_in_one_file(control: Path, tmp_path: Path) -> None:
    """It holds the very pieces that bundles have on board, wherever and however it is made."""
    one, two = copied(control, tmp_path / "one"), copied(control, tmp_path / "another place")
    for copy in (one, two):
        clear_history(copy / "pki/prod")
    build_cluster(one, "--shared-images", "--base")
    build_cluster(
        two, "--shared-images", "--base", env=make_environment(TZ="Pacific/Kiritimati", PYTHONHASHSEED="0", GZIP="-1")
    )
    made = read_tree(one / "out")
    assert made == read_tree(two / "out")
    pieces = made["prod/create/images.tar.gz"]
    assert read_tree(control / "out")["prod/create/infra0.run"].endswith(pieces)


def test_names_of_folders(control: Path, tmp_path: Path) -> None:
    folder = copied(control, tmp_path / "copy")
    (folder / "pki").rename(folder / "keys and such")
    (folder / "cluster.yaml").rename(folder / "Ämter.yaml")
    done = run_cli(
        folder, "build", "--base", str(folder / "Ämter.yaml"), "--pki", "keys and such", "--output", "elsewhere/deep"
    )
    assert done.returncode == 0, done.stderr
    assert read_tree(folder / "elsewhere/deep") == read_tree(control / "out")


def test_order_of_files_on_disk(control: Path, tmp_path: Path) -> None:
    """A store whose files were made in another order, on a file system that lists them as they were made."""
    folder = tmp_path / "copy"
    for name, content in sorted(read_tree(control).items(), reverse=True):
        if not name.startswith("out/"):
            (folder / name).parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            (folder / name).write_bytes(content)
            (folder / name).chmod((control / name).stat().st_mode & 0o777)
    for path in (folder / "pki").rglob("*"):
        if path.is_dir():
            path.chmod(0o700)
    build_cluster(folder, "--base")
    assert read_tree(folder / "out") == read_tree(control / "out")
