"""Container image archives: supported formats, their packing into bundles, and the ``images`` command."""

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
from bundlegen.upstream import get_default_version
from tests.support import image_archives
from tests.support.cli import run_bundlegen

SPEC = """\
name: demo
kubernetesVersion: v1.31.4
pki: {encryptionAlgorithm: ECDSA-P256}
hosts: [{name: infra0, address: 10.0.0.6}, {name: infra1, address: 10.0.0.7}, {name: infra2, address: 10.0.0.8}]
images: ["*.tar*"]
"""


@pytest.mark.parametrize(
    "compress", [bytes, gzip.compress, bz2.compress, lzma.compress], ids=["plain", "gzip", "bzip2", "xz"]
)
@pytest.mark.parametrize(
    "files",
    [
        image_archives.make_docker_archive_files(),
        image_archives.make_oci_layout_files(),
        image_archives.make_oci_layout_files(nested=True),
        {**image_archives.make_docker_archive_files(), **image_archives.make_oci_layout_files()},
    ],
    ids=["docker", "oci", "index", "both"],
)
def test_each_format_and_compression_is_read_as_plain_tar(
    files: dict[str, bytes], compress: Callable[[bytes], bytes], tmp_path: Path
) -> None:
    plain = image_archives.make_tar(files)
    path = tmp_path / "etcd.tar"
    path.write_bytes(compress(plain))
    archive = read_archive(path)
    assert [(image.names, image.architecture) for image in archive.images] == [((image_archives.ETCD,), "x86_64")]
    assert (archive.size, archive.sha256) == (len(plain), hashlib.sha256(plain).hexdigest())
    assert b"".join(read_tar_blocks(path)) == plain


def test_oci_directory_becomes_reproducible_archive(tmp_path: Path) -> None:
    for name in ("one", "two"):
        for file, content in (sorted if name == "one" else reversed)(
            list(image_archives.make_oci_layout_files().items())
        ):
            (tmp_path / name / file).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name / file).write_bytes(content)
    one, two = read_archive(tmp_path / "one"), read_archive(tmp_path / "two")
    assert one.sha256 == two.sha256
    (tmp_path / "layout.tar").write_bytes(b"".join(read_tar_blocks(tmp_path / "one")))
    with tarfile.open(tmp_path / "layout.tar") as tar:
        assert {name.removeprefix("./") for name in tar.getnames()} == set(image_archives.make_oci_layout_files())
    assert read_archive(tmp_path / "layout.tar").images == one.images


def test_mixed_architectures_raise_spec_error(tmp_path: Path) -> None:
    one = image_archives.write_image_archive(tmp_path / "one.tar", image_archives.make_docker_archive_files())
    two = image_archives.write_image_archive(
        tmp_path / "two.tar", image_archives.make_docker_archive_files(image_archives.PAUSE, "arm64")
    )
    with pytest.raises(SpecError) as caught:
        read_archives([one, two], Path("cluster.yaml"))
    assert "one.tar" in caught.value.problems[0].message
    assert "two.tar" in caught.value.problems[0].message


@pytest.fixture(scope="module")
def build_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("built")
    (directory / "cluster.yaml").write_text(SPEC)
    image_archives.write_image_archive(
        directory / "pause.tar", image_archives.make_docker_archive_files(image_archives.PAUSE)
    )
    (directory / "etcd.tar.gz").write_bytes(
        gzip.compress(image_archives.make_tar(image_archives.make_docker_archive_files()))
    )
    result = run_bundlegen(directory, "build", "cluster.yaml")
    assert "images:" not in result.stderr
    return directory


def test_bundle_contains_plain_archives_and_image_list(build_dir: Path, tmp_path: Path) -> None:
    bundle = build_dir / "out/demo/create/infra1.run"
    unpacked = tmp_path / "unpacked"
    run_bundlegen(build_dir, "extract", str(bundle), str(unpacked))
    plain = {
        "etcd.tar": image_archives.make_tar(image_archives.make_docker_archive_files()),
        "pause.tar": image_archives.make_tar(image_archives.make_docker_archive_files(image_archives.PAUSE)),
    }
    for name, content in plain.items():
        assert (unpacked / "images" / name).read_bytes() == content
    listed = [line.split(" ") for line in (unpacked / "images/LIST").read_text().splitlines()]
    assert sorted((name, reference) for _, name, reference in listed) == [
        ("etcd.tar", image_archives.ETCD),
        ("pause.tar", image_archives.PAUSE),
    ]
    assert "ARCHITECTURE='x86_64'\n" in (unpacked / "bundle.conf").read_text()


def test_bundle_with_images_supports_makeself_options_and_is_reproducible(build_dir: Path, tmp_path: Path) -> None:
    bundle = build_dir / "out/demo/create/infra0.run"
    for args in (["--check"], ["--list"], ["--noexec", "--target", str(tmp_path / "target")]):
        subprocess.run(["sh", bundle, *args], check=True, capture_output=True)
    assert (tmp_path / "target/images/etcd.tar").read_bytes() == image_archives.make_tar(
        image_archives.make_docker_archive_files()
    )
    assert "is up to date; nothing was written" in run_bundlegen(build_dir, "build", "cluster.yaml").stderr
    run_bundlegen(build_dir, "verify", "out/demo/create")


def test_damaged_archive_exits_3_and_writes_nothing(tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_text(SPEC)
    (tmp_path / "etcd.tar").write_bytes(image_archives.make_tar(image_archives.make_docker_archive_files())[:3000])
    result = run_bundlegen(tmp_path, "build", "cluster.yaml", expect=3)
    assert "etcd.tar" in result.stderr
    assert sorted(path.name for path in tmp_path.iterdir()) == ["cluster.yaml", "etcd.tar"]


def test_images_prints_download_command_for_each_required_image(tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_text(SPEC)  # The command must work before any archive exists.
    lines = run_bundlegen(tmp_path, "images", "cluster.yaml").stdout.splitlines()
    assert lines[0] == "mkdir -p images"
    assert [line.split()[-2:] for line in lines[1:]] == [
        [
            f"docker://{image_archives.ETCD}",
            f"docker-archive:images/registry.k8s.io_etcd_{get_default_version('etcd')}.tar:{image_archives.ETCD}",
        ],
        [
            f"docker://{image_archives.PAUSE}",
            f"docker-archive:images/registry.k8s.io_pause_3.10.tar:{image_archives.PAUSE}",
        ],
    ]
    output = json.loads(run_bundlegen(tmp_path, "images", "cluster.yaml", "--json").stdout)
    assert [image["image"] for image in output["images"]] == [image_archives.ETCD, image_archives.PAUSE]
    assert output["images"][0]["command"][:2] == ["skopeo", "copy"]


def test_record_names_the_id_of_each_image(build_dir: Path) -> None:
    text = "".join(file.read_text() for file in build_dir.glob("out/demo/create/CHANGE*.md"))
    for name in (image_archives.ETCD, image_archives.PAUSE):
        files = image_archives.make_docker_archive_files(name)
        config = files[json.loads(files["manifest.json"])[0]["Config"]]
        assert f"| `{name}` | `sha256:{hashlib.sha256(config).hexdigest()}` |" in text
