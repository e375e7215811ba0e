"""What bundles embed, the shared payload file, and builds without the downloads."""

from __future__ import annotations

import hashlib
import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from bundlegen.reader.bundle_file import read_bundle
from tests.support import image_archives
from tests.support.binaries import make_executable, write_release_files
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.frozen import thaw_case

VERSION = "v1.31.4"
NEXT_ETCD = "3.6.99-0"
FILE = "payload.tar.gz"
IMAGES = {"etcd.tar": image_archives.ETCD, "pause.tar": image_archives.PAUSE}
MEMBER_ITEMS = {*IMAGES, "containerd", "containerd-shim-runc-v2", "ctr", "kubeadm", "kubelet", "runc"}
SNAPSHOT = ("--snapshot", f"sha256:{'0' * 64}")


def add_image(directory: Path, archive: str, name: str) -> None:
    image_archives.write_image_archive(
        directory / "downloads" / archive, image_archives.make_docker_archive_files(name)
    )


def write_site(directory: Path, **fields: Any) -> Path:
    binaries = write_release_files(directory, VERSION)
    for archive, name in IMAGES.items():
        add_image(directory, archive, name)
    write_spec(directory, make_spec_data(binaries=binaries, images=["downloads/*.tar"], **fields))
    return directory


def edit_spec(directory: Path, **changes: Any) -> None:
    write_spec(directory, json.loads((directory / "cluster.yaml").read_text()) | changes)


def build(directory: Path, command: str, *words: str) -> Path:
    """Build a change, check that it verifies, and return its directory."""
    name = json.loads(run_bundlegen(directory, command, "cluster.yaml", *words, "--json").stdout)["change"]["change"]
    run_bundlegen(directory, "verify", f"out/prod/{name}")
    return directory / "out/prod" / name


def list_embedded(change: Path, host: str = "infra0") -> set[str]:
    bundle = read_bundle(change / f"{host}.run")
    return {*bundle.binaries, *(image.archive for image in bundle.images)}


def read_recorded_checksum(change: Path) -> str:
    return str(json.loads((change / "change.json").read_text())["payload"]["sha256"])


def hash_file(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


@pytest.fixture(scope="module")
def created(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = write_site(
        tmp_path_factory.mktemp("payload"), controlPlane={"hosts": [{"name": "cp0", "address": "10.0.0.21"}]}
    )
    build(directory, "build")
    return directory


@pytest.fixture
def site(created: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(created, tmp_path / "site"))


def test_bundle_embeds_only_what_its_change_alters_but_names_everything(site: Path) -> None:
    assert list_embedded(site / "out/prod/create") == MEMBER_ITEMS
    add_image(site, "next-etcd.tar", f"registry.k8s.io/etcd:{NEXT_ETCD}")
    renewal = build(site, "renew")
    for host in ("infra0", "cp0"):
        assert list_embedded(renewal, host) == set()
        assert (renewal / f"{host}.run").stat().st_size < 600 << 10
    items = read_bundle(renewal / "infra0.run").items
    assert {item.name: item.earlier_change for item in items} == dict.fromkeys(MEMBER_ITEMS, "create") | {
        "next-etcd.tar": ""
    }

    edit_spec(site, etcd={"imageTag": NEXT_ETCD})
    (site / "downloads/runc").write_bytes(make_executable("runc", "1.3.5"))
    assert list_embedded(build(site, "build")) == {"next-etcd.tar", "runc"}
    edit_spec(site, backup={"keep": 3})
    assert list_embedded(build(site, "build")) == set()
    assert list_embedded(build(site, "renew", "infra0", "--new", "--embed-payload")) == MEMBER_ITEMS | {"next-etcd.tar"}


def test_thin_changes_share_one_file_that_the_record_names(tmp_path: Path) -> None:
    first = build(write_site(tmp_path), "build", "--thin", "--base")
    assert (list_embedded(first), list_embedded(first, "base")) == (set(), MEMBER_ITEMS)
    checksum = hash_file(first / FILE)
    assert read_recorded_checksum(first) == checksum
    (check_file,) = re.findall(rf"```sh\n(.*{checksum}.*)", (first / "CHANGE.md").read_text())
    assert subprocess.check_output(["sh", "-c", check_file], cwd=first, text=True) == f"{FILE}: OK\n"
    members = subprocess.check_output(["tar", "--ignore-zeros", "-tzf", first / FILE], text=True).split()
    assert {Path(name).name for name in members} == {"PIECES", *MEMBER_ITEMS}
    second = build(tmp_path, "replace", "infra1", "--thin")
    assert (second / FILE).samefile(first / FILE)

    (second / FILE).unlink()
    assert "were not verified" in run_bundlegen(tmp_path, "verify", str(second)).stderr
    subprocess.run(["sha256sum", "--quiet", "-c", "SHA256SUMS"], cwd=second, check=True)
    content = (first / FILE).read_bytes()
    (first / FILE).write_bytes(content[:-30] + bytes(30))
    assert subprocess.run(["sh", "-c", check_file], cwd=first, capture_output=True, check=False).returncode == 1
    run_bundlegen(tmp_path, "verify", str(first), expect=6)
    assert FILE in run_bundlegen(tmp_path, "build", "cluster.yaml", "--change", "create", expect=4).stderr
    (first / FILE).unlink()
    run_bundlegen(tmp_path, "build", "cluster.yaml", "--change", "create")
    assert hash_file(first / FILE) == checksum


def test_payload_command_takes_the_items_from_the_downloads_or_from_earlier_bundles(site: Path) -> None:
    history = (site / "pki/prod/changes.jsonl").read_bytes()
    written = json.loads(run_bundlegen(site, "payload", "cluster.yaml", "--json").stdout)
    assert hash_file(site / written["file"]) == written["sha256"]
    (site / written["file"]).unlink()
    shutil.rmtree(site / "downloads")
    assert json.loads(run_bundlegen(site, "payload", "cluster.yaml", "--json").stdout) == written
    assert (site / "pki/prod/changes.jsonl").read_bytes() == history
    shutil.rmtree(site / "out")
    assert "bundlegen downloads" in run_bundlegen(site, "payload", "cluster.yaml", expect=3).stderr


def test_payload_command_replaces_its_own_file_but_no_other(site: Path) -> None:
    written = json.loads(run_bundlegen(site, "payload", "cluster.yaml", "--json").stdout)
    assert json.loads(run_bundlegen(site, "payload", "cluster.yaml", "--json").stdout) == written
    (site / written["file"]).unlink()
    (site / written["file"]).write_text("notes")
    assert "move it elsewhere" in run_bundlegen(site, "payload", "cluster.yaml", expect=4).stderr
    assert (site / written["file"]).read_text() == "notes"


def test_emergency_changes_need_only_the_history(site: Path) -> None:
    checksum = json.loads(run_bundlegen(site, "payload", "cluster.yaml", "--json").stdout)["sha256"]
    for name in ("downloads", "out"):
        shutil.rmtree(site / name)
    assert {item.name for item in read_bundle(build(site, "renew") / "infra0.run").items} == MEMBER_ITEMS
    assert "add --thin" in run_bundlegen(site, "replace", "cluster.yaml", "infra1", expect=3).stderr
    assert read_recorded_checksum(build(site, "replace", "infra1", "--thin")) == checksum
    assert read_recorded_checksum(build(site, "restore", *SNAPSHOT, "--thin")) == checksum
    build(site, "rotate-ca")


def test_lost_archive_that_a_pattern_matched_stays_in_the_renewal(site: Path) -> None:
    (site / "downloads/pause.tar").unlink()
    assert {item.name for item in read_bundle(build(site, "renew") / "infra0.run").items} == MEMBER_ITEMS


@pytest.mark.parametrize("options", [[], ["--thin"]], ids=["default", "thin"])
def test_missing_image_does_not_block_a_restore_onto_the_existing_hosts(site: Path, options: list[str]) -> None:
    pause = (site / "downloads/pause.tar").rename(site / "pause")
    shutil.rmtree(site / "out")
    change = build(site, "restore", *SNAPSHOT, *options)
    assert {item.name for item in read_bundle(change / "infra0.run").items} == MEMBER_ITEMS
    # The change can be built again, with the same bytes, when the image is back.
    checksum = hash_file(change / "infra0.run")
    pause.rename(site / "downloads/pause.tar")
    shutil.rmtree(site / "out")
    assert hash_file(build(site, "build", "--change", change.name) / "infra0.run") == checksum


def test_restore_needs_the_images_only_for_new_hosts(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1, binaries=write_release_files(tmp_path, VERSION)))
    build(tmp_path, "build")
    add_image(tmp_path, "etcd.tar", image_archives.ETCD)
    edit_spec(tmp_path, images=["downloads/*.tar"])
    assert image_archives.PAUSE in run_bundlegen(tmp_path, "restore", "cluster.yaml", *SNAPSHOT).stderr
    edit_spec(tmp_path, hosts=[{"name": "infra0", "address": "10.0.9.9"}])
    run_bundlegen(tmp_path, "restore", "cluster.yaml", *SNAPSHOT, "--new", expect=3)


def test_upgrade_is_refused_without_its_downloads(site: Path) -> None:
    shutil.rmtree(site / "downloads")
    edit_spec(site, kubernetesVersion="v1.31.5")
    run_bundlegen(site, "build", "cluster.yaml", "--thin", expect=3)


@pytest.mark.long("test_releases.py renews a store of 0.4 with its images")
def test_renewal_names_no_images_if_only_some_of_0_4_are_left(tmp_path: Path) -> None:
    site = thaw_case("0.4.0", "shared-images", tmp_path)
    shutil.rmtree(site / "downloads")
    (site / "out/prod/create/images.tar.gz").unlink()
    assert "the bundles name no images" in run_bundlegen(site, "renew", "cluster.yaml").stderr
    run_bundlegen(site, "payload", "cluster.yaml", expect=3)


@pytest.mark.long("test_releases.py renews a store of 0.4 with its images")
@pytest.mark.parametrize("name", ["embedded-images", "shared-images"])
def test_store_of_0_4_builds_small_bundles_and_recovers_its_images_from_the_output(tmp_path: Path, name: str) -> None:
    site = thaw_case("0.4.0", name, tmp_path)
    shutil.copytree(site, tmp_path / "copy")
    edit_spec(tmp_path / "copy", backup={"keep": 3})
    assert list_embedded(build(tmp_path / "copy", "build")) == set()
    shutil.rmtree(site / "downloads")
    change = build(site, "replace", "infra1", "--thin")
    assert {item.name for item in read_bundle(change / "infra1.run").items} == MEMBER_ITEMS
    assert hash_file(change / FILE) == read_recorded_checksum(change)


@pytest.mark.parametrize("archive", IMAGES)
def test_bare_hosts_without_their_image_fail_the_build(tmp_path: Path, archive: str) -> None:
    add_image(write_site(tmp_path), archive, f"{IMAGES[archive]}1")
    assert f"need {IMAGES[archive]}," in run_bundlegen(tmp_path, "build", "cluster.yaml", "--quiet", expect=3).stderr
    assert not (tmp_path / "out").exists()


def test_binaries_without_any_image_are_reported_by_verify_and_the_record(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(binaries=write_release_files(tmp_path, VERSION)))
    change = build(tmp_path, "build")
    assert image_archives.ETCD in run_bundlegen(tmp_path, "verify", "cluster.yaml").stderr
    assert "missing from the payload" in (change / "CHANGE.md").read_text()


@pytest.mark.parametrize("options", [["--thin"], ["--embed-payload"], ["--thin", "--embed-payload"]])
def test_option_that_cannot_take_effect_is_refused(tmp_path: Path, options: list[str]) -> None:
    write_spec(tmp_path, make_spec_data())
    run_bundlegen(tmp_path, "plan", "cluster.yaml", *options, expect=2)
