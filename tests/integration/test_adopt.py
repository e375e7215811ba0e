"""Adoption of a running cluster with its existing CA."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from tests.support import image_archives
from tests.support.binaries import write_release_files
from tests.support.builds import (
    build_cluster_in_process,
    call_main,
    make_spec_data,
    read_host_bundle,
    read_tree,
    write_spec,
)
from tests.support.builds import run_cli_in_process as run
from tests.support.enrolled_cluster import MEMBERS, EnrolledCluster
from tests.support.spec_changes import HEARTBEAT_200, read_history_entries


@pytest.fixture
def adoption_dir(tmp_path: Path) -> Path:
    """Create a directory with an existing cluster's CA and a specification that refers to it."""
    original = tmp_path / "original"
    original.mkdir()
    write_spec(original, make_spec_data())
    build_cluster_in_process(original)
    directory = tmp_path / "here"
    directory.mkdir()
    for name in ("ca.crt", "ca.key"):
        shutil.copyfile(original / "pki/prod/ca" / name, directory / name)
        (directory / name).chmod(0o600)
    write_adoption_spec(directory)
    return directory


def write_adoption_spec(directory: Path, **fields: object) -> None:
    pki = {**make_spec_data()["pki"], "ca": {"certificate": "ca.crt", "key": "ca.key"}}
    write_spec(directory, {**make_spec_data(), "pki": pki, **fields})


def test_adopt_creates_first_change_with_existing_members(adoption_dir: Path) -> None:
    result = run(adoption_dir, "plan", "cluster.yaml", "adopt", "--files")
    assert (result.returncode, "infra1.run: " in result.stdout) == (0, True)
    assert not (adoption_dir / "pki").exists()
    result = run(adoption_dir, "adopt", "cluster.yaml")
    assert result.returncode == 0, result.stderr
    change = adoption_dir / "out/prod/1-adopt"
    assert call_main(["verify", str(change)]) == 0
    entry = read_history_entries(adoption_dir)[-1]
    assert (entry["name"], entry["operation"], list(entry["hosts"])) == (
        "1-adopt",
        "adopt",
        ["infra0", "infra1", "infra2"],
    )
    assert [member["name"] for member in entry["membersBefore"]] == ["infra0", "infra1", "infra2"]
    conf = read_host_bundle(change, "infra1").conf
    assert conf["MEMBERS_BEFORE"] == conf["MEMBERS"]
    assert (conf["AFTER_CHANGE"], conf["INITIAL_STATE"]) == ("", "new")
    record = json.loads((change / "change.json").read_text())
    assert record["membersBefore"] == record["members"]
    before = read_tree(change)
    shutil.rmtree(change)
    assert run(adoption_dir, "build", "cluster.yaml").returncode == 0
    assert read_tree(change) == before


def test_adopted_cluster_can_be_renewed_and_configured(adoption_dir: Path) -> None:
    assert run(adoption_dir, "adopt", "cluster.yaml").returncode == 0
    assert run(adoption_dir, "renew", "cluster.yaml").returncode == 0
    assert read_host_bundle(adoption_dir / "out/prod/2-renew", "infra0").conf["REQUIRED_CHANGE"] == "1-adopt"
    write_adoption_spec(adoption_dir, **HEARTBEAT_200)
    assert run(adoption_dir, "build", "cluster.yaml").returncode == 0
    for change in ("2-renew", "3-configure"):
        assert call_main(["verify", str(adoption_dir / "out/prod" / change)]) == 0


def test_only_adopt_is_allowed_after_adoption_is_withdrawn(adoption_dir: Path) -> None:
    """A plain build would create a new cluster in place of the running one."""
    assert run(adoption_dir, "adopt", "cluster.yaml").returncode == 0
    write_adoption_spec(adoption_dir, **HEARTBEAT_200)
    assert "withdraw cluster.yaml --change 1-adopt" in run(adoption_dir, "adopt", "cluster.yaml").stderr
    run(adoption_dir, "withdraw", "cluster.yaml")
    for command in ("build", "plan"):
        result = run(adoption_dir, command, "cluster.yaml")
        assert result.returncode == 4
    assert run(adoption_dir, "adopt", "cluster.yaml").returncode == 0
    assert [path.name for path in (adoption_dir / "out/prod").iterdir()] == ["2-adopt"]


def test_adopt_refuses_existing_history_or_missing_ca(adoption_dir: Path, tmp_path: Path) -> None:
    result = run(tmp_path / "original", "adopt", "cluster.yaml")
    assert result.returncode == 4
    write_spec(adoption_dir, make_spec_data())
    result = run(adoption_dir, "adopt", "cluster.yaml")
    assert result.returncode == 3
    assert "pki.ca" in result.stderr
    assert not (adoption_dir / "out").exists()
    result = run(adoption_dir, "renew", "cluster.yaml")
    assert result.returncode == 4


def test_lost_store_is_rebuilt_from_its_encrypted_ca_with_all_features(tmp_path: Path) -> None:
    site = EnrolledCluster(tmp_path)
    for name, image in (("etcd.tar", image_archives.ETCD), ("pause.tar", image_archives.PAUSE)):
        (tmp_path / name).write_bytes(image_archives.make_tar(image_archives.make_docker_archive_files(image)))
    (tmp_path / "passphrase").write_text("correct horse battery staple\n")
    (tmp_path / "passphrase").chmod(0o600)
    passphrase = ("--ca-passphrase-file", "passphrase")
    binaries = write_release_files(tmp_path, make_spec_data()["kubernetesVersion"])
    features = {"profile": "cis", "binaries": binaries, "images": ["etcd.tar", "pause.tar"]}
    site.write_spec(**features)
    site.enroll(*MEMBERS)
    created, _ = site.build("build", "--encrypt-ca-key", *passphrase)
    ca = read_host_bundle(created).content("/etc/kubernetes/pki/etcd/ca.crt")

    for name in ("pki", "out"):
        (tmp_path / name / "prod").rename(tmp_path / f"outdated-{name}")
    (tmp_path / "pki/prod").mkdir(mode=0o700)
    shutil.copytree(tmp_path / "outdated-pki/ca", tmp_path / "pki/prod/ca")
    # Only the lost history knew which etcd the cluster got by default.
    site.write_spec(**features, etcd={"imageTag": image_archives.ETCD.rpartition(":")[2]})
    site.enroll(*MEMBERS)
    for command in ("adopt", "renew"):
        change, _ = site.build(command, *passphrase)
        assert read_host_bundle(change).content("/etc/kubernetes/pki/etcd/ca.crt") == ca
        assert call_main(["verify", str(change)]) == 0
    assert b"ENCRYPTED" in (tmp_path / "pki/prod/ca/ca.key").read_bytes()
