"""Reproducibility: the same specification and store give the same bytes in any environment."""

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
    make_environment,
    make_spec_data,
    read_tree,
    run_cli,
    write_spec,
)


@pytest.fixture(scope="module")
def reference_build(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("control")
    image_archives.write_image_archive(directory / "etcd.tar", image_archives.make_docker_archive_files())
    image_archives.write_image_archive(
        directory / "pause.tar", image_archives.make_docker_archive_files(image_archives.PAUSE)
    )
    write_spec(directory, make_spec_data(manifest="rendered", images=["*.tar"]))
    build_cluster(directory, "--base")
    return directory


def copy_inputs(reference_build: Path, destination: Path) -> Path:
    """Copy the specification and the store, without the output directory."""
    shutil.copytree(reference_build, destination, ignore=shutil.ignore_patterns("out"))
    return destination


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
BUILD_COUNT = 2
"""The number of builds across which ENVIRONMENTS is spread."""


@pytest.mark.parametrize("build_index", range(BUILD_COUNT))
def test_output_does_not_depend_on_environment_variables(
    reference_build: Path, tmp_path: Path, build_index: int
) -> None:
    changes = {name: value for variables in ENVIRONMENTS[build_index::BUILD_COUNT] for name, value in variables.items()}
    directory = copy_inputs(reference_build, tmp_path / "a place with spaces")
    if "TMPDIR" in changes:
        changes["TMPDIR"] = str(tmp_path / changes["TMPDIR"])
        Path(changes["TMPDIR"]).mkdir()
    build_cluster(directory, "--base", env=make_environment(**changes))
    assert read_tree(directory / "out") == read_tree(reference_build / "out")


@pytest.mark.parametrize("mask", [0o000, 0o777])
def test_output_and_modes_do_not_depend_on_umask(reference_build: Path, tmp_path: Path, mask: int) -> None:
    directory = copy_inputs(reference_build, tmp_path / "copy")
    result = subprocess.run(
        [*BUNDLEGEN_ARGV, "build", "cluster.yaml", "--base"], cwd=directory, env=make_environment(), umask=mask,
        capture_output=True, text=True, timeout=TIMEOUT, check=False,
    )  # fmt: skip
    if mask == 0o777 and os.geteuid() != 0:
        pytest.skip("with this umask, only root can enter a new directory")
    assert result.returncode == 0, result.stderr
    assert read_tree(directory / "out") == read_tree(reference_build / "out")
    for path in (directory / "out/prod/create").iterdir():
        assert path.stat().st_mode == (reference_build / "out/prod/create" / path.name).stat().st_mode


def test_output_does_not_depend_on_jobs_or_json(reference_build: Path, tmp_path: Path) -> None:
    directory = copy_inputs(reference_build, tmp_path / "copy")
    build_cluster(directory, "--base", "--jobs", "1", "--json")
    assert read_tree(directory / "out") == read_tree(reference_build / "out")


def test_output_does_not_depend_on_path_names(reference_build: Path, tmp_path: Path) -> None:
    directory = copy_inputs(reference_build, tmp_path / "copy")
    (directory / "pki").rename(directory / "keys and such")
    (directory / "cluster.yaml").rename(directory / "Ämter.yaml")
    result = run_cli(
        directory,
        "build",
        "--base",
        str(directory / "Ämter.yaml"),
        "--pki",
        "keys and such",
        "--output",
        "elsewhere/deep",
    )
    assert result.returncode == 0, result.stderr
    assert read_tree(directory / "elsewhere/deep") == read_tree(reference_build / "out")


def test_output_does_not_depend_on_directory_order(reference_build: Path, tmp_path: Path) -> None:
    """Some file systems list files in creation order, so this test creates them in reverse."""
    directory = tmp_path / "copy"
    for name, content in sorted(read_tree(reference_build).items(), reverse=True):
        if not name.startswith("out/"):
            (directory / name).parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            (directory / name).write_bytes(content)
            (directory / name).chmod((reference_build / name).stat().st_mode & 0o777)
    for path in (directory / "pki").rglob("*"):
        if path.is_dir():
            path.chmod(0o700)
    build_cluster(directory, "--base")
    assert read_tree(directory / "out") == read_tree(reference_build / "out")
