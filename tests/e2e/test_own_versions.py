"""`make test-versions`, with a downloads directory of the release files that the test hosts use."""

from __future__ import annotations

import platform
from pathlib import Path

import pytest

from bundlegen.binaries.elf import identify_executable
from bundlegen.images.required import archive_file_name
from tests.e2e import own_versions
from tests.e2e.rig import etcd_image, images
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.rootfs import rootfs
from tests.support.builds import make_spec_data, write_spec
from tests.support.e2e.bare_hosts import containerd_archive


def write_downloads(
    directory: Path, binaries: Binaries, etcd_tag: str = "", etcd_suite: str = images.ETCD_SUITE
) -> Path:
    """Lay out the files as the download script does, and return a specification that uses them."""
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    containerd, runc = (
        identify_executable(file.name, [file.read_bytes()]).version.removeprefix("v")
        for file in (rootfs() / "usr/bin/containerd", rootfs() / "usr/sbin/runc")
    )
    image = f"registry.k8s.io/etcd:{etcd_tag}" if etcd_tag else binaries.etcd_image
    files = {
        f"kubelet-{binaries.version}": binaries.kubelet,
        f"kubeadm-{binaries.version}": binaries.kubeadm,
        f"containerd-static-{containerd}-linux-{architecture}.tar.gz": containerd_archive(),
        f"runc-v{runc}": rootfs() / "usr/sbin/runc",
        archive_file_name(image): etcd_image.archive(image, etcd_suite),
        archive_file_name(binaries.pause_image): images.pause_archive(binaries.pause_image),
    }
    (directory / "downloads" / architecture).mkdir(parents=True)
    for name, source in files.items():
        (directory / "downloads" / architecture / name).symlink_to(source)
    section = {
        "directory": "downloads", "architecture": architecture, "containerdVersion": containerd, "runcVersion": runc,
    }  # fmt: skip
    etcd = {"etcd": {"imageTag": etcd_tag}} if etcd_tag else {}
    return write_spec(directory, make_spec_data(kubernetesVersion=binaries.version, binaries=section, **etcd))


@pytest.mark.long("takes minutes; other tests cover each of the operations")
def test_every_stage_passes(binaries: Binaries, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Debian has no etcd 3.6, so this is a patch upgrade. tests/shell/test_downgrade.py runs the other rollback."""
    previous = write_downloads(tmp_path / "previous", binaries, "3.5.24-0", "trixie")
    status = own_versions.main(write_downloads(tmp_path, binaries, "3.5.30-0"), previous)
    output = capsys.readouterr().out
    assert status == 0, output
    assert f"kubelet {binaries.version}" in output
    assert "rollback passed" in output
    assert not (tmp_path / "pki").exists()


def test_missing_download_fails_the_build_and_skips_the_other_stages(
    binaries: Binaries, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    spec = write_downloads(tmp_path, binaries)
    next(tmp_path.glob("downloads/*/runc-*")).unlink()
    assert own_versions.main(spec) == own_versions.EXIT_FAILED
    output = capsys.readouterr().out
    assert "build    FAILED" in output
    assert "runc" in output
    assert "restore  not run" in output


@pytest.mark.parametrize("text", ["", "[", "name: prod", "binaries: {}", "{binaries: {runc: 1}, kubernetesVersion: x}"])
def test_unusable_specification_is_reported(text: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "cluster.yaml").write_text(text)
    assert own_versions.main(tmp_path / "cluster.yaml") == own_versions.EXIT_UNUSABLE
    assert f"{tmp_path}/cluster.yaml: " in capsys.readouterr().err
