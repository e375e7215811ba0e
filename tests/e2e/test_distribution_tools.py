"""Bundles with real tools that the default test hosts lack."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundlegen.images.archive import read_archive, read_tar_blocks
from tests.e2e.rig import cache, images
from tests.e2e.rig.commands import run
from tests.support.image_archives import ETCD, PAUSE, make_oci_layout_files, merge_oci_layouts, write_image_archive

pytestmark = pytest.mark.long("tests/shell/test_distributions.py and test_cri_o_images.py cover this with stubs")

# podman needs writable directories and a user. It keeps them in memory, so every run starts without images.
PODMAN_LOAD_SCRIPT = """
cd "$1"
mount --rbind /dev dev; mount --rbind /sys sys; mount -t proc proc proc
for directory in dev/shm run var; do mount -t tmpfs tmpfs "$directory"; done
mkdir var/tmp
chroot . podman --storage-driver vfs load --quiet < "$2" >&2
chroot . podman --storage-driver vfs images --no-trunc --format '{{.Repository}}:{{.Tag}} {{.ID}}'
"""


def extract_podman(target: Path) -> None:
    with images.extracted(target, "forky", "podman") as root:
        for name in ("usr", "etc"):
            (root / name).rename(target / name)
    for name in ("lib", "lib64"):
        (target / name).symlink_to(f"usr/{name}")
    for name in ("dev", "proc", "run", "sys", "var"):
        (target / name).mkdir()
    (target / "etc/passwd").write_text("root:x:0:0::/run:/bin/sh\n")


def test_podman_imports_a_layout_of_several_images_only_with_the_added_manifest(tmp_path: Path) -> None:
    root = cache.made_once("podman", "forky", extract_podman)
    load = ["unshare", "--mount", "--net", "sh", "-ec", PODMAN_LOAD_SCRIPT, "sh", str(root)]
    source = write_image_archive(tmp_path / "all.tar", merge_oci_layouts(*map(make_oci_layout_files, (ETCD, PAUSE))))
    assert "more than one image" in run([*load, source], check=False).stderr
    archive, bundled = read_archive(source, for_podman=True), tmp_path / "bundled.tar"
    bundled.write_bytes(b"".join(read_tar_blocks(source, archive.prefix)))
    imported = dict(map(str.split, run([*load, bundled]).stdout.splitlines()))
    assert imported == {image.names[0]: image.config_digest for image in archive.images}
