"""Clusters whose bundles carry kubelet, kubeadm, containerd and runc."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import re
import shutil
import tarfile
import tomllib
from pathlib import Path
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.bundle.entry import BundleEntry, make_entry
from bundlegen.bundle.pieces import build_configuration_piece
from bundlegen.bundle.stub import format_bundle_label, make_stub
from bundlegen.reader.bundle_file import read_bundle
from tests.support import image_archives
from tests.support.binaries import AARCH64, make_containerd_files, make_executable, make_tar_gz, write_release_files
from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.cli import run_bundlegen

VERSION = "v1.31.4"
MEMBER_BINARIES = ["containerd", "containerd-shim-runc-v2", "ctr", "kubeadm", "kubelet", "runc"]
CONTROL_PLANE = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}]}
ARCHIVE = make_tar_gz(make_containerd_files())
KUBELET = make_executable("kubelet", VERSION)


def edit_spec(directory: Path, **changes: Any) -> None:
    """Replace top-level fields of cluster.yaml. A value of None removes the field."""
    write_spec(directory, json.loads((directory / "cluster.yaml").read_text()) | changes)


def list_carriers(change: Path) -> list[str]:
    return sorted(path.stem for path in change.glob("*.run") if read_bundle(path).binaries)


@pytest.fixture(scope="module")
def created(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("binaries")
    for name, image in (("etcd", image_archives.ETCD), ("pause", image_archives.PAUSE)):
        image_archives.write_image_archive(directory / f"{name}.tar", image_archives.make_docker_archive_files(image))
    write_spec(directory, make_spec_data(binaries=write_release_files(directory, VERSION), images=["*.tar"]))
    build(directory, "--base")
    return directory


@pytest.fixture
def site(created: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(created, tmp_path / "site"))


def test_index_locates_each_binary_in_the_bundle(created: Path) -> None:
    bundle = read_host_bundle(created / "out/prod/create")
    after_first_piece = bundle.path.read_bytes()[len(bundle.stub) + bundle.pieces[0].size :]
    checksums = {line.destination: line.sha256 for line in bundle.manifest}
    rows = [line.split() for line in bundle.files[layout.BINARY_PIECES].decode().splitlines()]
    assert [row[0] for row in rows] == MEMBER_BINARIES
    for name, offset, size, checksum, unpacked_size in rows:
        piece = after_first_piece[int(offset) :][: int(size)]
        assert hashlib.sha256(piece).hexdigest() == checksum
        with tarfile.open(fileobj=io.BytesIO(gzip.decompress(piece))) as archive:
            content = archive.extractfile(f"./files/opt/bundlegen/bin/{name}").read()
        assert len(content) == int(unpacked_size)
        assert hashlib.sha256(content).hexdigest() == checksums[f"/opt/bundlegen/bin/{name}"]
    assert checksums["/opt/bundlegen/bin/kubelet"] == hashlib.sha256(KUBELET).hexdigest()
    assert (bundle.conf["KUBELET_BINARY"], bundle.conf["ARCHITECTURE"]) == ("/opt/bundlegen/bin/kubelet", "x86_64")
    assert b"ExecStart=/opt/bundlegen/bin/kubelet " in bundle.content(layout.KUBELET_DROPIN)


def test_create_and_base_carry_the_binaries_and_verify(created: Path, tmp_path: Path) -> None:
    assert list_carriers(created / "out/prod/create") == ["base", "infra0", "infra1", "infra2"]
    run_bundlegen(created, "verify", "cluster.yaml")
    run_bundlegen(created, "extract", "out/prod/create/base.run", str(tmp_path / "base"))
    assert (tmp_path / "base/files/opt/bundlegen/bin/kubelet").read_bytes() == KUBELET


def test_record_and_inspect_list_each_binary_with_version_and_checksum(created: Path) -> None:
    change, checksum = created / "out/prod/create", hashlib.sha256(KUBELET).hexdigest()
    kubelet = {
        "name": "kubelet",
        "version": VERSION,
        "architecture": "x86_64",
        "size": len(KUBELET),
        "sha256": checksum,
    }
    assert kubelet in json.loads((change / "change.json").read_text())["binaries"]
    assert re.search(rf"`kubelet` +\| {VERSION} +\| `{checksum}`", (change / "CHANGE.md").read_text())
    inspection = json.loads(run_bundlegen(change, "inspect", "infra0.run", "--json").stdout)
    assert kubelet | {"carried": True} in inspection["binaries"]


def test_history_has_no_workstation_paths(created: Path) -> None:
    line = (created / "pki/prod/changes.jsonl").read_text().splitlines()[-1]
    assert "downloads" not in line


def test_moving_the_downloads_is_not_a_change(site: Path) -> None:
    before = read_tree(site / "out")
    (site / "downloads").rename(site / "elsewhere")
    shutil.rmtree(site / "out")
    edit_spec(site, binaries={name: f"elsewhere/{name}" for name in ("kubelet", "kubeadm", "containerd", "runc")})
    build(site, "--base")
    assert read_tree(site / "out") == before


def test_renew_does_not_carry_the_binaries(site: Path) -> None:
    run_bundlegen(site, "renew", "cluster.yaml")
    assert list_carriers(site / "out/prod/2-renew") == []


@pytest.mark.long("fast tests cover create, renew, upgrade and a new control plane")
def test_only_bundles_that_need_the_binaries_carry_them(site: Path) -> None:
    edit_spec(site, hosts=make_spec_data(hosts=4)["hosts"])
    assert list_carriers(build(site)) == ["infra3"]
    run_bundlegen(site, "replace", "cluster.yaml", "infra1")
    assert list_carriers(site / "out/prod/3-replace") == ["infra1"]
    edit_spec(site, kubelet={"cgroupDriver": "cgroupfs"})
    change = build(site)
    assert list_carriers(change) == []
    config = tomllib.loads(read_host_bundle(change).content(layout.CONTAINERD_CONFIG).decode())
    runtime = config["plugins"]["io.containerd.grpc.v1.cri"]["containerd"]["runtimes"]["runc"]
    assert runtime["options"] == {"SystemdCgroup": False}
    run_bundlegen(site, "rotate-ca", "cluster.yaml", "--now")
    assert list_carriers(site / "out/prod/5-rotate-ca") == []
    edit_spec(site, hosts=make_spec_data()["hosts"])
    assert list_carriers(build(site)) == []
    run_bundlegen(site, "restore", "cluster.yaml", "--snapshot", f"sha256:{'0' * 64}")
    assert list_carriers(site / "out/prod/7-restore") == ["infra0", "infra1", "infra2"]
    run_bundlegen(site, "verify", *map(str, site.glob("out/prod/*")))


def test_new_runc_is_an_upgrade_that_restarts_kubelet_and_etcd(site: Path) -> None:
    (site / "downloads/runc").write_bytes(make_executable("runc", "1.3.5"))
    plan = json.loads(run_bundlegen(site, "plan", "cluster.yaml", "--json").stdout)
    [difference] = plan["differences"]
    assert (plan["operation"], difference["field"]) == ("upgrade", "binaries.runc")
    assert (difference["old"].split()[0], difference["new"].split()[0]) == ("v1.3.4", "v1.3.5")
    assert [host["restarts"] for host in plan["hosts"]] == [["kubelet", "etcd"]] * 3
    assert list_carriers(build(site)) == ["infra0", "infra1", "infra2"]
    run_bundlegen(site, "verify", "cluster.yaml")
    diff = run_bundlegen(site, "diff", "out/prod/create/infra0.run", "out/prod/2-upgrade/infra0.run", expect=1)
    assert re.search(r"runc version.*v1\.3\.4.*v1\.3\.5", diff.stdout)
    record = (site / "out/prod/2-upgrade/CHANGE.md").read_text()
    assert "containerd and kubelet restart" in record
    assert "install the kubelet and kubeadm packages" not in record

    shutil.rmtree(site / "out/prod/create")
    assert "needs the runc" in run_bundlegen(site, "build", "cluster.yaml", "--change", "create", expect=4).stderr
    assert not (site / "out/prod/create").exists()


@pytest.mark.parametrize(("version", "is_downgrade"), [("1.2.9", True), ("1.10.0", False)])
def test_only_an_older_runc_causes_a_downgrade_warning(site: Path, version: str, is_downgrade: bool) -> None:
    (site / "downloads/runc").write_bytes(make_executable("runc", version))
    warnings = run_bundlegen(site, "plan", "cluster.yaml").stderr
    remedy = "set RUNC_VERSION=1.3.4 and run the script from: bundlegen downloads cluster.yaml"
    assert ("downgrades runc" in warnings, remedy in warnings) == (is_downgrade, is_downgrade)


def test_messages_about_missing_downloads_name_the_download_command(site: Path) -> None:
    remedy = "run the script from: bundlegen downloads cluster.yaml"
    edit_spec(site, etcd={"imageTag": "3.6.99-0"})
    assert re.search(f"but the archives contain .*{remedy}", run_bundlegen(site, "plan", "cluster.yaml").stderr)
    (site / "downloads/runc").unlink()
    assert remedy in run_bundlegen(site, "plan", "cluster.yaml", expect=3).stderr


def test_new_control_plane_gets_kubectl_and_its_own_sandbox_image(site: Path) -> None:
    edit_spec(site, controlPlane=CONTROL_PLANE | {"clusterConfiguration": {"imageRepository": "mirror.example"}})
    change = build(site)
    bundle = read_host_bundle(change, "cp0")
    assert (change.name, list_carriers(change)) == ("2-configure", ["cp0"])
    assert set(bundle.binaries) == {*MEMBER_BINARIES, "kubectl"}
    assert {layout.KUBEADM_DROPIN, "/usr/local/bin/kubectl"} <= bundle.destinations
    assert b'sandbox_image = "mirror.example/pause:3.10"' in bundle.content(layout.CONTAINERD_CONFIG)
    run_bundlegen(site, "verify", "cluster.yaml")


def test_control_plane_can_keep_its_packages(site: Path) -> None:
    edit_spec(site, controlPlane=CONTROL_PLANE | {"binaries": False})
    bundle = read_host_bundle(build(site), "cp0")
    assert (dict(bundle.binaries), bundle.conf["KUBELET_BINARY"]) == ({}, "/usr/bin/kubelet")
    assert [path for path in bundle.destinations if re.search("kubelet|containerd|/opt/|/local/bin/", path)] == []
    run_bundlegen(site, "verify", "cluster.yaml")
    edit_spec(site, controlPlane=CONTROL_PLANE)
    assert "controlPlane.binaries" in run_bundlegen(site, "build", "cluster.yaml", expect=3).stderr


@pytest.mark.long("the rule is the same as for an upgrade, which a fast test covers")
def test_bundle_that_stands_in_for_a_skipped_change_carries_its_binaries(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(binaries=write_release_files(tmp_path, VERSION), manifest="rendered"))
    assert "kubeadm" not in read_host_bundle(build(tmp_path)).binaries
    edit_spec(tmp_path, manifest="kubeadm")
    assert "kubeadm" in read_host_bundle(build(tmp_path)).binaries
    edit_spec(tmp_path, backup={"keep": 3})
    assert "kubeadm" in read_host_bundle(build(tmp_path)).binaries


def test_binaries_can_be_removed_only_by_withdrawing_the_first_change(site: Path) -> None:
    edit_spec(site, binaries=None)
    assert "withdraw cluster.yaml --change create" in run_bundlegen(site, "build", "cluster.yaml", expect=3).stderr
    assert list_carriers(build(site, "--amend", "create")) == []


def test_new_host_without_images_causes_a_warning(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(binaries=write_release_files(tmp_path, VERSION)))
    assert "needs the images in its bundle" in run_bundlegen(tmp_path, "plan", "cluster.yaml").stderr


@pytest.mark.long("each case runs makeself")
@pytest.mark.parametrize(
    ("file", "old", "new", "fault"),
    [
        (layout.SPEC_FILE, b'"v1.3.4"', b'"v1.3.9"', "runc is not the file that cluster.json describes"),
        (layout.SPEC_FILE, b'"name": "ctr"', b'"name": "../sh"', "is not a valid list of binaries"),
        (layout.BINARY_PIECES, b"kubelet ", b"kubectl ", "does not match the embedded binaries"),
    ],
)
def test_verify_detects_false_claims_about_binaries(site: Path, file: str, old: bytes, new: bytes, fault: str) -> None:
    bundle = read_host_bundle(site / "out/prod/create")
    entries = [
        make_entry(line.destination, content.replace(old, new) if line.destination == file else content, line.mode, "")
        if (content := bundle.content(line.destination)) is not None
        else BundleEntry(line.destination, line.mode, line.sha256, 0, "")
        for line in bundle.manifest
    ]
    pieces = [build_configuration_piece(entries), *bundle.pieces[1:]]
    header = make_stub().render_header(format_bundle_label("prod", "create", "infra0"), pieces)
    rest = bundle.path.read_bytes()[len(bundle.stub) + bundle.pieces[0].size :]
    (site / "altered.run").write_bytes(header + pieces[0].content + rest)
    result = run_bundlegen(site, "verify", "altered.run", expect=6)
    assert fault in result.stdout + result.stderr


BAD_FILES = {
    "html": ("kubelet", b"\n<!DOCTYPE html><title>404</title>", "is an HTML page"),
    "text": ("runc", b"Not Found", 'is text ("Not Found")'),
    "windows": ("kubeadm", b"MZ\x90\0", "is a Windows executable"),
    "empty": ("kubelet", b"", "is empty"),
    "cut binary": ("kubelet", KUBELET[:-1], "is truncated"),
    "cut header": ("kubelet", KUBELET[:70], "ELF headers are incomplete"),
    "swapped": ("kubeadm", KUBELET, "is kubelet, not kubeadm"),
    "version": ("kubelet", make_executable("kubelet", "v1.31.5"), "v1.31.5, but kubernetesVersion is v1.31.4"),
    "architecture": ("runc", make_executable("runc", "1.3.4", AARCH64), "is for aarch64, but"),
    "archive as binary": ("runc", ARCHIVE, "is an archive, not a Linux executable"),
    "binary as archive": ("containerd", KUBELET, "is an executable, not containerd's .tar.gz"),
    "cut archive": ("containerd", ARCHIVE[: len(ARCHIVE) // 2], "is truncated or damaged"),
    "cut trailer": ("containerd", ARCHIVE[:-4], "is truncated or damaged"),
    "escape": ("containerd", make_tar_gz(make_containerd_files() | {"bin/../../x": b""}), "escapes the archive"),
    "absolute": ("containerd", make_tar_gz(make_containerd_files() | {"/etc/x": b""}), "escapes the archive"),
    "twice": ("containerd", make_tar_gz(make_containerd_files() | {"./bin/ctr": b""}), "contains bin/ctr twice"),
    "source": ("containerd", make_tar_gz({"containerd-2.1.5/go.mod": b"x"}), "it has no bin/containerd"),
    "script": ("containerd", make_tar_gz(make_containerd_files() | {"bin/ctr": b"#!/bin/sh"}), "bin/ctr that is a"),
    "old": ("containerd", make_tar_gz(make_containerd_files("1.4.13~ds1")), "needs containerd 1.6 or later"),
}


@pytest.mark.parametrize(("field", "content", "cause"), BAD_FILES.values(), ids=BAD_FILES)
def test_invalid_file_is_refused_with_its_cause(tmp_path: Path, field: str, content: bytes, cause: str) -> None:
    write_spec(tmp_path, make_spec_data(binaries=write_release_files(tmp_path, VERSION)))
    (tmp_path / "downloads" / field).write_bytes(content)
    errors = run_bundlegen(tmp_path, "build", "cluster.yaml", expect=3).stderr
    assert f"cluster.yaml:1: binaries.{field}: " in errors
    assert cause in errors
    assert not (tmp_path / "pki").exists()


@pytest.mark.parametrize(
    ("binaries", "fields", "location"),
    [
        ({"runc": None}, {}, "binaries.runc: is missing"),
        ({"kubeadm": None}, {}, "binaries.kubeadm: is missing"),
        ({"kubectl": None}, {"controlPlane": CONTROL_PLANE}, "binaries.kubectl: is missing"),
        ({"kubelet": "nowhere"}, {}, "nowhere does not exist"),
        ({"executables": [1]}, {}, "binaries.executables"),
        ({}, {"kubelet": {"binary": "/usr/local/bin/kubelet"}}, "kubelet.binary"),
        ({}, {"kubelet": {"containerRuntimeEndpoint": "unix:///run/crio/crio.sock"}}, "containerRuntimeEndpoint"),
        ({}, {"etcd": {"dataDir": "/opt/bundlegen"}}, "etcd.dataDir"),
    ],
)
def test_inconsistent_specification_is_refused(tmp_path: Path, binaries: dict, fields: dict, location: str) -> None:
    write_spec(tmp_path, make_spec_data(binaries=write_release_files(tmp_path, VERSION) | binaries, **fields))
    assert location in run_bundlegen(tmp_path, "plan", "cluster.yaml", expect=3).stderr


def test_images_for_another_architecture_are_refused(site: Path) -> None:
    write_release_files(site, VERSION, AARCH64)
    assert "the images are for x86_64" in run_bundlegen(site, "plan", "cluster.yaml", expect=3).stderr
