"""Container image archives of every kind and every kind of damage, and what bundles carry of them."""

from __future__ import annotations

import bz2
import gzip
import hashlib
import json
import lzma
import subprocess
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from bundlegen.errors import SpecError
from bundlegen.images.archive import read_archive, read_archives, read_tar_blocks
from tests.support import image_archives as made
from tests.support.builds import run_cli_in_process as run

SPEC = """\
name: demo
kubernetesVersion: v1.31.4
pki: {encryptionAlgorithm: ECDSA-P256}
hosts: [{name: infra0, address: 10.0.0.6}, {name: infra1, address: 10.0.0.7}, {name: infra2, address: 10.0.0.8}]
images: ["*.tar*"]
"""


def bundlegen(folder: Path, *words: str, expect: int = 0) -> subprocess.CompletedProcess[str]:
    done = run(folder, *words)
    assert done.returncode == expect, done.stdout + done.stderr
    return done


@pytest.mark.parametrize(
    "compress", [bytes, gzip.compress, bz2.compress, lzma.compress], ids=["plain", "gzip", "bzip2", "xz"]
)
@pytest.mark.parametrize(
    "files",
    [
        made.make_docker_archive_files(),
        made.make_oci_layout_files(),
        made.make_oci_layout_files(nested=True),
        {**made.make_docker_archive_files(), **made.make_oci_layout_files()},
    ],
    ids=["docker", "oci", "index", "both"],
)
def test_every_kind_is_read_and_carried_as_a_plain_tar(
    files: dict[str, bytes], compress: Callable[[bytes], bytes], tmp_path: Path
) -> None:
    plain = made.make_tar(files)
    path = tmp_path / "etcd.tar"
    path.write_bytes(compress(plain))
    found = read_archive(path)
    assert [(image.names, image.architecture) for image in found.images] == [((made.ETCD,), "x86_64")]
    assert (found.size, found.sha256) == (len(plain), hashlib.sha256(plain).hexdigest())
    assert b"".join(read_tar_blocks(path)) == plain


def test_a_layouts_folder_becomes_an_archive_that_depends_on_its_files_alone(tmp_path: Path) -> None:
    for name in ("one", "two"):
        for file, content in (sorted if name == "one" else reversed)(list(made.make_oci_layout_files().items())):
            (tmp_path / name / file).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name / file).write_bytes(content)
    one, two = read_archive(tmp_path / "one"), read_archive(tmp_path / "two")
    assert one.sha256 == two.sha256
    (tmp_path / "layout.tar").write_bytes(b"".join(read_tar_blocks(tmp_path / "one")))
    with tarfile.open(tmp_path / "layout.tar") as tar:
        assert {name.removeprefix("./") for name in tar.getnames()} == set(made.make_oci_layout_files())
    assert read_archive(tmp_path / "layout.tar").images == one.images


def test_two_architectures_do_not_mix(tmp_path: Path) -> None:
    one = made.write_image_archive(tmp_path / "one.tar", made.make_docker_archive_files())
    two = made.write_image_archive(tmp_path / "two.tar", made.make_docker_archive_files(made.PAUSE, "arm64"))
    with pytest.raises(SpecError) as caught:
        read_archives([one, two], Path("cluster.yaml"))
    assert "one.tar" in caught.value.problems[0].message
    assert "two.tar" in caught.value.problems[0].message


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("built")
    (folder / "cluster.yaml").write_text(SPEC)
    made.write_image_archive(folder / "pause.tar", made.make_docker_archive_files(made.PAUSE))
    (folder / "etcd.tar.gz").write_bytes(gzip.compress(made.make_tar(made.make_docker_archive_files())))
    done = bundlegen(folder, "build", "cluster.yaml")
    assert "images:" not in done.stderr
    return folder


def test_bundles_carry_plain_archives_and_a_list_of_what_is_in_them(built: Path, tmp_path: Path) -> None:
    bundle = built / "out/demo/create/infra1.run"
    unpacked = tmp_path / "unpacked"
    bundlegen(built, "extract", str(bundle), str(unpacked))
    plain = {
        "etcd.tar": made.make_tar(made.make_docker_archive_files()),
        "pause.tar": made.make_tar(made.make_docker_archive_files(made.PAUSE)),
    }
    for name, content in plain.items():
        assert (unpacked / "images" / name).read_bytes() == content
    listed = [line.split(" ") for line in (unpacked / "images/LIST").read_text().splitlines()]
    assert sorted((name, reference) for _, name, reference in listed) == [
        ("etcd.tar", made.ETCD),
        ("pause.tar", made.PAUSE),
    ]
    assert "ARCHITECTURE='x86_64'\n" in (unpacked / "bundle.conf").read_text()


def test_makeselfs_own_switches_work_and_the_same_bytes_come_again(built: Path, tmp_path: Path) -> None:
    bundle = built / "out/demo/create/infra0.run"
    for words in (["--check"], ["--list"], ["--noexec", "--target", str(tmp_path / "target")]):
        subprocess.run(["sh", bundle, *words], check=True, capture_output=True)
    assert (tmp_path / "target/images/etcd.tar").read_bytes() == made.make_tar(made.make_docker_archive_files())
    assert "is up to date; nothing was written" in bundlegen(built, "build", "cluster.yaml").stderr
    bundlegen(built, "verify", "out/demo/create")


def test_a_damaged_image_stops_the_build_and_leaves_nothing(tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_text(SPEC)
    (tmp_path / "etcd.tar").write_bytes(made.make_tar(made.make_docker_archive_files())[:3000])
    done = bundlegen(tmp_path, "build", "cluster.yaml", expect=3)
    assert "etcd.tar" in done.stderr
    assert sorted(path.name for path in tmp_path.iterdir()) == ["cluster.yaml", "etcd.tar"]


def test_images_prints_commands_that_save_just_what_is_needed(tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_text(SPEC)  # no image is there yet
    lines = bundlegen(tmp_path, "images", "cluster.yaml").stdout.splitlines()
    assert lines[0] == "mkdir -p images"
    assert [line.split()[-2:] for line in lines[1:]] == [
        [f"docker://{made.ETCD}", f"docker-archive:images/registry.k8s.io_etcd_3.5.15-0.tar:{made.ETCD}"],
        [f"docker://{made.PAUSE}", f"docker-archive:images/registry.k8s.io_pause_3.10.tar:{made.PAUSE}"],
    ]
    found = json.loads(bundlegen(tmp_path, "images", "cluster.yaml", "--json").stdout)
    assert [each["image"] for each in found["images"]] == [made.ETCD, made.PAUSE]
    assert found["images"][0]["command"][:2] == ["skopeo", "copy"]
