"""Changes that an earlier release built with ``--shared-images``, which keeps the images in ``images.tar.gz``."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.system.clock import now
from tests.support import image_archives
from tests.support.builds import run_cli_in_process
from tests.support.bundle_verification import fatal_findings, fatal_locations, list_findings, rewrite_checksums
from tests.support.cli import run_bundlegen
from tests.support.frozen import thaw_case

SHARED_FILE = layout.SHARED_IMAGES_FILE
CHANGE = "out/prod/create"


def write_image(directory: Path, layer_size: int) -> None:
    files = image_archives.make_docker_archive_files(content=image_archives.make_layer(size=layer_size))
    image_archives.write_image_archive(directory / "etcd.tar", files)


@pytest.fixture
def site(tmp_path: Path) -> Path:
    return thaw_case("0.10.0", "shared-images", tmp_path)


def test_change_is_verified_and_kept(site: Path) -> None:
    assert fatal_findings(site / CHANGE) == []
    assert fatal_findings(site / CHANGE / "infra0.run") == []
    assert (
        json.loads(run_bundlegen(site, "build", "cluster.yaml", "--change", "create", "--json").stdout)["outcome"]
        == "keep"
    )


def test_next_change_takes_the_images_from_the_file_and_reports_no_other_image(site: Path) -> None:
    (site / "etcd.tar").unlink()
    run_bundlegen(site, "renew", "cluster.yaml", "--embed-payload")
    output = run_cli_in_process(site, "diff", CHANGE, "out/prod/2-renew").stdout
    assert "server.crt" in output
    assert "etcd.tar" not in output


def test_diff_reports_another_image(site: Path) -> None:
    write_image(site, 8000)
    run_bundlegen(site, "renew", "cluster.yaml")
    assert "etcd.tar" in run_cli_in_process(site, "diff", CHANGE, "out/prod/2-renew").stdout


@pytest.mark.parametrize(
    "corrupt",
    [lambda content: content[:-1], lambda content: content + b"x", lambda content: bytes(len(content))],
    ids=["truncated", "longer", "zeros"],
)
def test_verify_rejects_corrupt_file_despite_updated_checksums(site: Path, corrupt: Callable[[bytes], bytes]) -> None:
    change = site / CHANGE
    (change / SHARED_FILE).write_bytes(corrupt((change / SHARED_FILE).read_bytes()))
    rewrite_checksums(change)
    assert SHARED_FILE in fatal_locations(change)
    assert SHARED_FILE in fatal_locations(change / "infra0.run")


def test_missing_file_fails_the_change_and_leaves_a_bundle_partly_checked(site: Path) -> None:
    change = site / CHANGE
    (change / SHARED_FILE).unlink()
    rewrite_checksums(change)
    assert SHARED_FILE in fatal_locations(change)
    findings = list_findings(change / "infra0.run", now())
    assert [finding.is_partial for finding in findings if SHARED_FILE in finding.sentence] == [True]
