"""The script that ``bundlegen downloads`` prints, run against a local server with the layout of the upstream sites."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from bundlegen.reader.bundle_file import read_bundle
from tests.support.binaries import AARCH64, make_executable, write_release_files
from tests.support.builds import build_cluster_in_process, make_spec_data, read_host_bundle, write_spec
from tests.support.cli import run_bundlegen
from tests.support.download_server import DownloadServer, serve_downloads

VERSION = "v1.31.4"
KUBELET_PATH = f"/release/{VERSION}/bin/linux/amd64/kubelet"


@pytest.fixture
def server(tmp_path: Path) -> Iterator[DownloadServer]:
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(make_spec_data(hosts=1)))
    with serve_downloads(tmp_path) as running:
        running.publish_stand_ins(VERSION)
        yield running


def run_script(directory: Path, server: DownloadServer, **variables: str) -> subprocess.CompletedProcess[str]:
    script = run_bundlegen(directory, "downloads", "cluster.yaml", "--arch", "x86_64").stdout
    env = {"PATH": os.environ["PATH"], **server.environment, **variables}
    return subprocess.run(["sh", "-c", script], cwd=directory, env=env, capture_output=True, text=True, check=False)


def test_script_downloads_everything_that_a_build_needs(tmp_path: Path, server: DownloadServer) -> None:
    result = run_script(tmp_path, server)
    assert result.returncode == 0, result.stderr
    with (tmp_path / "cluster.yaml").open("a") as spec:
        spec.write(result.stdout)
    assert "warning: cluster.yaml: images" not in run_bundlegen(tmp_path, "plan", "cluster.yaml").stderr
    bundle = read_host_bundle(build_cluster_in_process(tmp_path))
    assert (len(bundle.binaries), len(bundle.images)) == (6, 2)


def test_packer_writes_a_base_bundle_with_the_downloads_before_any_enrollment(
    tmp_path: Path, server: DownloadServer
) -> None:
    write_spec(tmp_path, make_spec_data(1, pki={"keys": "host"}) | yaml.safe_load(run_script(tmp_path, server).stdout))
    run_bundlegen(tmp_path, "packer", "--base")
    run_bundlegen(tmp_path, "verify", "out/prod/packer/base/base.run", "--full")
    bundle = read_bundle(tmp_path / "out/prod/packer/base/base.run")
    assert (len(bundle.binaries), len(bundle.images)) == (6, 2)
    assert not (tmp_path / "pki").exists()


def test_second_run_does_not_append_the_section_again(tmp_path: Path, server: DownloadServer) -> None:
    (tmp_path / "download.sh").write_text(run_bundlegen(tmp_path, "downloads", "cluster.yaml").stdout)
    env = {"PATH": os.environ["PATH"], **server.environment}
    for _ in range(2):
        subprocess.run(["sh", "-c", "sh download.sh >> cluster.yaml"], cwd=tmp_path, env=env, check=True)
    assert (tmp_path / "cluster.yaml").read_text().count("binaries:") == 1


def test_upgrade_needs_only_the_new_version_and_survives_windows_line_endings(
    tmp_path: Path, server: DownloadServer
) -> None:
    spec = tmp_path / "cluster.yaml"
    spec.write_text(spec.read_text() + run_script(tmp_path, server).stdout)
    build_cluster_in_process(tmp_path)
    server.publish_stand_ins("v1.31.5")
    spec.write_text(edited := spec.read_text().replace(VERSION, "v1.31.5"))
    script = run_bundlegen(tmp_path, "downloads", "cluster.yaml").stdout
    (tmp_path / "download.sh").write_bytes(script.replace("\n", "\r\n").encode())
    env = {"PATH": os.environ["PATH"], **server.environment}
    subprocess.run(["sh", "-c", "sh download.sh >> cluster.yaml"], cwd=tmp_path, env=env, check=True)
    assert spec.read_text() == edited
    assert set(read_host_bundle(build_cluster_in_process(tmp_path)).binaries) == {"kubelet", "kubeadm"}


@pytest.mark.parametrize("is_built", [False, True])
def test_script_for_paths_keeps_the_architecture_and_a_newer_runc(tmp_path: Path, is_built: bool) -> None:
    binaries = write_release_files(tmp_path, VERSION, AARCH64) | {"runc": "downloads/runc-v1.99.0"}
    (tmp_path / binaries["runc"]).write_bytes(make_executable("runc", "1.99.0", AARCH64))
    write_spec(tmp_path, make_spec_data(binaries=binaries))
    if is_built:
        build_cluster_in_process(tmp_path)
        shutil.rmtree(tmp_path / "downloads")
    script = run_bundlegen(tmp_path, "downloads", "cluster.yaml").stdout
    assert all(text in script for text in ("\nARCH=arm64\n", "RUNC_VERSION:=1.99.0", "\nimages:\n"))


@pytest.mark.long("the first run is tested above")
def test_second_run_keeps_correct_files_and_replaces_damaged_ones(tmp_path: Path, server: DownloadServer) -> None:
    first = run_script(tmp_path, server)
    (runc,) = tmp_path.glob("downloads/amd64/runc-*")
    content = runc.read_bytes()
    runc.write_bytes(b"damaged")
    assert run_script(tmp_path, server).stdout == first.stdout
    assert runc.read_bytes() == content
    assert server.requests.count(KUBELET_PATH) == 1


@pytest.mark.parametrize(
    ("path", "message"), [(KUBELET_PATH, "does not match its checksum"), (f"{KUBELET_PATH}.sha256", "has no checksum")]
)
def test_error_page_is_not_saved(tmp_path: Path, server: DownloadServer, path: str, message: str) -> None:
    server.files[path] = b"<html>Sign in to the proxy</html>"
    result = run_script(tmp_path, server)
    assert (result.returncode, result.stdout) == (1, "")
    assert message in result.stderr
    assert list((tmp_path / "downloads/amd64").iterdir()) == []


def test_unknown_version_is_reported(tmp_path: Path, server: DownloadServer) -> None:
    result = run_script(tmp_path, server, RUNC_VERSION="v1.99.0")
    assert (result.returncode, result.stdout) == (1, "")
    assert "/download/v1.99.0/runc.sha256sum; check the version" in result.stderr


def test_script_follows_the_specification_even_if_its_binaries_are_incomplete(tmp_path: Path) -> None:
    spec = make_spec_data(binaries={"kubelet": "x"}, controlPlane={"hosts": [{"name": "cp0", "address": "10.0.0.21"}]})
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(spec))
    script = run_bundlegen(tmp_path, "downloads", "cluster.yaml", "--arch", "arm64").stdout
    assert all(word in script for word in ("\nARCH=arm64\n", "/kubectl.sha256", f"/kube-apiserver:{VERSION}"))
    run_bundlegen(tmp_path, "downloads", "cluster.yaml", "--arch", "mips", expect=2)
    if shellcheck := shutil.which("shellcheck"):
        subprocess.run([shellcheck, "-"], input=script, text=True, check=True)
