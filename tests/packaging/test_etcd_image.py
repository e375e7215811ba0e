"""The image that BUNDLEGEN_E2E_ETCD_ARCHIVE chooses for the end-to-end tests."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from bundlegen.images.archive import read_archive
from tests.e2e.rig import etcd_image, images
from tests.support.e2e.clusters import BuiltCluster
from tests.support.image_archives import make_docker_archive_files, make_oci_layout_files, make_tar, write_image_archive

REPOSITORY = "registry.k8s.io/etcd"
Choose = Callable[[dict[str, bytes]], None]


@pytest.fixture(autouse=True)
def _isolate_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BUNDLEGEN_E2E_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr(images, "etcd_programs", lambda: tmp_path / "debian")


@pytest.fixture
def choose(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Choose:
    """Return a function that sets the variable to an archive with the given files."""
    return lambda files: monkeypatch.setenv(etcd_image.VARIABLE, str(write_image_archive(tmp_path / "etcd.tar", files)))


@pytest.mark.parametrize("make_files", [make_docker_archive_files, make_oci_layout_files])
def test_specification_and_hosts_get_the_tag_of_the_image(choose: Choose, make_files: Callable, tmp_path: Path) -> None:
    choose(make_files(f"{REPOSITORY}:3.5.30-0"))
    cluster = BuiltCluster.make(tmp_path, "chosen", "v1.34.3", built_by=lambda *_: None)
    assert yaml.safe_load((tmp_path / "cluster.yaml").read_text())["etcd"] == {"imageTag": "3.5.30-0"}
    cluster.edit(etcd={"extraArgs": {}})
    assert yaml.safe_load((tmp_path / "cluster.yaml").read_text())["etcd"] == {"imageTag": "3.5.30-0", "extraArgs": {}}
    content = read_archive(etcd_image.archive(f"{REPOSITORY}:3.6.5-0"))
    names = {name for image in content.images for name in image.names}
    assert names == {f"{REPOSITORY}:3.5.30-0", f"{REPOSITORY}:3.6.5-0"}


def test_tools_come_from_the_image_if_it_has_them(choose: Choose, tmp_path: Path) -> None:
    layer = make_tar({"usr/local/bin/etcd": b"chosen", "usr/bin/etcd": b"later in PATH"})
    choose(make_docker_archive_files(f"{REPOSITORY}:3.5.30-0", content=layer))
    assert (etcd_image.programs() / "usr/bin/etcd").read_bytes() == b"chosen"
    assert (etcd_image.programs() / "usr/bin/etcdutl").readlink() == tmp_path / "debian/usr/bin/etcdutl"


def test_image_without_a_version_in_its_tag_is_refused(choose: Choose) -> None:
    choose(make_docker_archive_files(f"{REPOSITORY}:latest"))
    with pytest.raises(SystemExit, match="no tag with a version"):
        etcd_image.find_chosen_image()
