"""Stores of release 0.1, which have no history and are treated as having the single change ``create``."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from bundlegen.store import history_file
from bundlegen.store.entries import Request
from tests.older import RELEASED_ETCD_IMAGE
from tests.support.builds import call_main, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.cli import run_bundlegen
from tests.support.frozen import thaw_site

HEARTBEAT_200 = {"etcd": {"extraArgs": {"heartbeat-interval": "200"}}}
REVERT_HINT = "revert the specification to the version that created the cluster, and build once before editing it"


@pytest.fixture
def cwd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A cluster of three members, whose change is sealed and signed."""
    directory = thaw_site("0.1.0", "protected", tmp_path)
    monkeypatch.chdir(directory)
    return directory


def read_history(directory: Path) -> list[dict[str, Any]]:
    path = directory / "pki/prod/changes.jsonl"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def edit_spec(directory: Path, **fields: Any) -> None:
    spec = json.loads((directory / "cluster.yaml").read_text())
    write_spec(directory, {**spec, **fields, "pki": spec["pki"] | fields.get("pki", {})})


def test_first_build_records_create_without_modifying_output(cwd: Path, capsys: pytest.CaptureFixture[str]) -> None:
    before = read_tree(cwd / "out")
    assert call_main(["build", "cluster.yaml"]) == 0
    out, err = capsys.readouterr()
    assert out == "Change create of prod is in out/prod/create\n"
    assert "out/prod/create" in err
    assert read_tree(cwd / "out") == before
    [entry] = read_history(cwd)
    assert (entry["number"], entry["name"], entry["bundlegen"]) == (1, "create", "0.1.0")
    for host in ("infra0", "infra1", "infra2"):
        bundle = read_host_bundle(cwd / "out/prod/create", host)
        assert entry["hosts"][host].pop("files")
        assert entry["hosts"][host] == {"payloadDigest": bundle.digest, "sha256": bundle.sha256}
    assert {member["state"] for member in entry["members"]} == {"new"}
    # Once the change is recorded, another build modifies nothing.
    written = (cwd / "pki/prod/changes.jsonl").read_bytes()
    assert call_main(["build", "cluster.yaml"]) == 0
    assert (cwd / "pki/prod/changes.jsonl").read_bytes() == written
    assert read_tree(cwd / "out") == before


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("protected", {"seal": True, "signed": True}),
        ("payload", {"base": True, "split": 100_000, "extension": "txt"}),
    ],
)
def test_original_build_options_are_recovered(name: str, options: dict[str, Any], tmp_path: Path) -> None:
    """Otherwise a rebuild could expose keys that were sealed."""
    site = thaw_site("0.1.0", name, tmp_path)
    run_bundlegen(site, "build", "cluster.yaml", *(["--split", "100K"] if "split" in options else []))
    [entry] = read_history(site)
    assert Request.model_validate(entry["options"]) == Request(**options)


def test_legacy_cluster_can_be_configured_after_first_build_and_gets_the_defaults(cwd: Path) -> None:
    build_quietly()
    first = read_host_bundle(cwd / "out/prod/create", "infra1")
    edit_spec(cwd, **HEARTBEAT_200)
    build_quietly()
    conf = read_host_bundle(cwd / "out/prod/2-configure", "infra1").conf
    assert (conf["AFTER_CHANGE"], conf["REQUIRED_CHANGE"], conf["CHANGE_NUMBER"]) == ("create", "create", "2")
    assert conf["INITIAL_CLUSTER"] == first.conf["INITIAL_CLUSTER"]
    assert conf["INITIAL_CLUSTER_TOKEN"] == first.conf["INITIAL_CLUSTER_TOKEN"]
    record = json.loads((cwd / "out/prod/2-configure/change.json").read_text())
    assert record["comparedWith"]["change"] == "create"
    assert [difference["field"] for difference in record["differences"]] == [
        "pki.caKeyHost", "etcd.extraArgs.heartbeat-interval", "health.timer", "backup.schedule", "backup.keep",
    ]  # fmt: skip


def build_quietly() -> None:
    assert call_main(["build", "cluster.yaml", "--quiet", "--sign-key", "id"]) == 0


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        (
            HEARTBEAT_200,
            "/etc/kubernetes/kubeadmcfg.yaml of infra0 differs; /etc/kubernetes/kubeadmcfg.yaml of infra1 differs",
        ),
        ({"kubelet": {"cgroupDriver": "cgroupfs"}}, "kubelet.conf of infra0 differs"),
        ({"kubernetesVersion": "v1.31.5"}, "/etc/kubernetes/kubeadmcfg.yaml of infra0 differs"),
        ({"manifest": "rendered"}, "/etc/kubernetes/manifests/etcd.yaml of infra0 differs"),
        ({"pki": {"encryptionAlgorithm": "ECDSA-P256", "caKeyHost": "infra1"}}, "etcd/ca.key of infra0 differs"),
        ({"hosts": make_spec_data()["hosts"][:2]}, "infra2 was removed"),
    ],
)
def test_first_build_refuses_edited_spec(
    cwd: Path, fields: dict[str, Any], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    edit_spec(cwd, **fields)
    assert call_main(["build", "cluster.yaml"]) == 4
    err = capsys.readouterr().err
    assert "0.1.0" in err
    assert message in err
    assert REVERT_HINT in err
    assert read_history(cwd) == []


def test_missing_change_directory_requires_change_option(cwd: Path, capsys: pytest.CaptureFixture[str]) -> None:
    original = read_tree(cwd / "out/prod/create")
    shutil.rmtree(cwd / "out")
    assert call_main(["build", "cluster.yaml"]) == 4
    assert "--change" in capsys.readouterr().err
    assert read_history(cwd) == []
    assert call_main(["build", "cluster.yaml", "--change", "create"]) == 0
    rebuilt = read_tree(cwd / "out/prod/create")
    assert {name for name in original if name.endswith(".run")} <= rebuilt.keys()
    _, entry = read_history(cwd)
    assert entry["spec"]["pki"]["caKeyHost"] == "infra0"
    assert "backup" not in entry["spec"]
    assert entry["hosts"]["infra0"]["sha256"] == read_host_bundle(cwd / "out/prod/create").sha256
    edit_spec(cwd, **HEARTBEAT_200)
    build_quietly()
    assert [entry.get("name") for entry in read_history(cwd)] == [None, "create", "2-configure"]


def test_failed_rebuild_of_the_first_change_must_be_repeated_before_any_other_build(cwd: Path) -> None:
    shutil.rmtree(cwd / "out")
    run_bundlegen(cwd, "build", "cluster.yaml", "--change", "create", "--sign-key", "missing", expect=2)
    assert history_file.load_history(cwd / "pki/prod").is_inherited
    for command in ("build", "adopt", "restore"):
        assert "--change create" in run_bundlegen(cwd, command, "cluster.yaml", expect=4).stderr
    run_bundlegen(cwd, "build", "cluster.yaml", "--change", "create")


def test_missing_certificates_are_not_reported_as_edit(cwd: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Release 0.1 may have been killed, or the user may have deleted a key pair to have it reissued."""
    shutil.rmtree(next((cwd / "pki/prod/hosts/infra1").glob("etcd-peer-*")))
    assert call_main(["build", "cluster.yaml"]) == 4
    assert REVERT_HINT not in capsys.readouterr().err
    assert read_history(cwd) == []
    shutil.rmtree(cwd / "out")
    ca_files = read_tree(cwd / "pki/prod/ca")
    assert call_main(["build", "cluster.yaml", "--change", "create"]) == 0
    assert read_tree(cwd / "pki/prod/ca") == ca_files
    assert len(read_history(cwd)) == 2


def test_interrupted_first_build_is_not_treated_as_legacy_store(cwd: Path) -> None:
    """A build that is killed after issuing certificates leaves a history with only its header."""
    shutil.rmtree(cwd / "out")
    (cwd / "pki/prod/changes.jsonl").touch(mode=0o600)
    history_file.begin_history(cwd / "pki/prod")
    build_quietly()
    assert (cwd / "out/prod/create/SHA256SUMS").exists()
    assert len(read_history(cwd)) == 2


@pytest.mark.parametrize(
    "command", ["adopt cluster.yaml", "plan", "encrypt-ca-key prod", "reconcile cluster.yaml receipts"]
)
def test_command_that_needs_a_history_or_an_empty_store_names_the_build(cwd: Path, command: str) -> None:
    assert "bundlegen build " in run_bundlegen(cwd, *command.split(), expect=4).stderr
    assert read_history(cwd) == []


def test_expiry_unlock_codes_and_images_are_available_without_a_history(cwd: Path) -> None:
    assert "2124" in run_bundlegen(cwd, "status").stdout
    run_bundlegen(cwd, "unlock-codes", "prod", "--file", "codes.txt")
    assert (cwd / "codes.txt").read_text().count("infra") == 3
    assert RELEASED_ETCD_IMAGE in run_bundlegen(cwd, "images").stdout
    assert read_history(cwd) == []


def test_two_copies_of_a_store_give_the_first_change_the_same_id(tmp_path: Path) -> None:
    sites = [thaw_site("0.1.0", "plain", tmp_path / name) for name in ("mine", "yours")]
    for site in sites:
        run_bundlegen(site, "build", "cluster.yaml")
    mine, yours = (site / "pki/prod" / history_file.HISTORY_FILE for site in sites)
    change_id = history_file.load_history(mine.parent).changes[0].id
    mine.write_bytes(mine.read_bytes() + yours.read_bytes())
    assert {build.id for build in history_file.load_history(mine.parent).builds} == {change_id}
    run_bundlegen(sites[0], "renew", "cluster.yaml")
