"""Stores that version 0.1 made, which know certificates and no change: read as those of one change, ``create``."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from bundlegen.store import history_file
from bundlegen.store.entries import Request
from tests.older import OldRelease
from tests.support.builds import call_main, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.parametrization import mark_long_except_sample

FLAG = {"etcd": {"extraArgs": {"heartbeat-interval": "200"}}}
UNEDITED = "revert the specification to the one used for create, and build once before you edit it"


@pytest.fixture(scope="module")
def older(tmp_path_factory: pytest.TempPathFactory) -> OldRelease:
    return OldRelease(tmp_path_factory.mktemp("older"))


@pytest.fixture(scope="module")
def old(older: OldRelease, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("old")
    write_spec(folder, make_spec_data())
    older.run(["build", "cluster.yaml"], folder)
    return folder


@pytest.fixture
def here(old: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = Path(shutil.copytree(old, tmp_path / "here"))
    monkeypatch.chdir(folder)
    return folder


def history(folder: Path) -> list[dict[str, Any]]:
    path = folder / "pki/prod/changes.jsonl"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def edit(folder: Path, **fields: Any) -> None:
    write_spec(folder, {**make_spec_data(), **fields})


def test_the_first_build_writes_down_what_create_was(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    before = read_tree(here / "out")
    assert call_main(["build", "cluster.yaml"]) == 0
    out, err = capsys.readouterr()
    assert out == "Change create of prod is in out/prod/create\n"
    assert "out/prod/create" in err
    assert read_tree(here / "out") == before
    [entry] = history(here)
    assert (entry["number"], entry["name"], entry["bundlegen"]) == (1, "create", "0.1.0")
    for host in ("infra0", "infra1", "infra2"):
        bundle = read_host_bundle(here / "out/prod/create", host)
        assert entry["hosts"][host].pop("files")
        assert entry["hosts"][host] == {"payloadDigest": bundle.digest, "sha256": bundle.sha256}
    assert {each["state"] for each in entry["members"]} == {"new"}
    # Once it is written down, building again changes nothing.
    written = (here / "pki/prod/changes.jsonl").read_bytes()
    assert call_main(["build", "cluster.yaml"]) == 0
    assert (here / "pki/prod/changes.jsonl").read_bytes() == written
    assert read_tree(here / "out") == before


@pytest.mark.parametrize(
    ("words", "options"),
    mark_long_except_sample(
        [
            (["--seal"], {"seal": True}),
            (["--base", "--extension", "txt"], {"base": True, "extension": "txt"}),
            (["--split", "40000", "--extension", "txt"], {"split": 40000, "extension": "txt"}),
            (["--split", "40000"], {"split": 40000}),
        ],
        1,
    ),
)
def test_how_it_was_built_is_known(
    older: OldRelease, words: list[str], options: dict[str, Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """So that making it again lays no sealed key open, and makes what was made."""
    write_spec(tmp_path, make_spec_data())
    older.run(["build", "cluster.yaml", *words], tmp_path)
    made = read_tree(tmp_path / "out").keys()
    monkeypatch.chdir(tmp_path)
    build_quietly()
    [entry] = history(tmp_path)
    assert Request.model_validate(entry["options"]) == Request(**options)
    shutil.rmtree(tmp_path / "out")
    assert call_main(["build", "cluster.yaml", "--change", "create", "--replace", "--quiet"]) == 0
    assert json.loads((tmp_path / "out/prod/create/change.json").read_text())["sealed"] is options.get("seal", False)
    assert made <= read_tree(tmp_path / "out").keys()


def test_then_it_is_configured(here: Path) -> None:
    build_quietly()
    first = read_host_bundle(here / "out/prod/create", "infra1")
    edit(here, **FLAG)
    build_quietly()
    conf = read_host_bundle(here / "out/prod/2-configure", "infra1").conf
    assert (conf["AFTER_CHANGE"], conf["REQUIRED_CHANGE"], conf["CHANGE_NUMBER"]) == ("create", "create", "2")
    assert conf["INITIAL_CLUSTER"] == first.conf["INITIAL_CLUSTER"]
    assert conf["INITIAL_CLUSTER_TOKEN"] == first.conf["INITIAL_CLUSTER_TOKEN"]
    made = json.loads((here / "out/prod/2-configure/change.json").read_text())
    assert made["comparedWith"]["change"] == "create"
    assert [each["field"] for each in made["differences"]] == ["etcd.extraArgs.heartbeat-interval"]


def build_quietly() -> None:
    assert call_main(["build", "cluster.yaml", "--quiet"]) == 0


@pytest.mark.parametrize(
    ("fields", "said"),
    [
        (FLAG, "/etc/kubernetes/kubeadmcfg.yaml of infra0 differs; /etc/kubernetes/kubeadmcfg.yaml of infra1 differs"),
        ({"kubelet": {"cgroupDriver": "cgroupfs"}}, "kubelet.conf of infra0 differs"),
        ({"kubernetesVersion": "v1.31.5"}, "/etc/kubernetes/kubeadmcfg.yaml of infra0 differs"),
        ({"manifest": "rendered"}, "/etc/kubernetes/manifests/etcd.yaml of infra0 differs"),
        ({"pki": {"encryptionAlgorithm": "ECDSA-P256", "caKeyHost": "infra1"}}, "etcd/ca.key of infra0 differs"),
        ({"hosts": make_spec_data()["hosts"][:2]}, "infra2 was removed"),
    ],
)
def test_an_edit_before_that_is_not_taken_for_create(
    here: Path, fields: dict[str, Any], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    edit(here, **fields)
    assert call_main(["build", "cluster.yaml"]) == 4
    err = capsys.readouterr().err
    assert "0.1.0" in err
    assert said in err
    assert UNEDITED in err
    assert history(here) == []


def test_without_the_folder_the_user_has_to_say_so(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    made = read_tree(here / "out/prod/create")
    shutil.rmtree(here / "out")
    assert call_main(["build", "cluster.yaml"]) == 4
    assert "--change" in capsys.readouterr().err
    assert history(here) == []
    assert call_main(["build", "cluster.yaml", "--change", "create"]) == 0
    again = read_tree(here / "out/prod/create")
    assert {name for name in made if name.endswith(".run")} <= again.keys()
    [entry] = history(here)
    assert entry["hosts"]["infra0"]["sha256"] == read_host_bundle(here / "out/prod/create").sha256
    edit(here, **FLAG)
    build_quietly()
    assert len(history(here)) == 2


def test_certificates_that_are_gone_are_no_edit(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Version 0.1 was killed before it had put all in place, or its user took a pair out to have it made anew."""
    shutil.rmtree(next((here / "pki/prod/hosts/infra1").glob("etcd-peer-*")))
    assert call_main(["build", "cluster.yaml"]) == 4
    assert UNEDITED not in capsys.readouterr().err
    assert history(here) == []
    shutil.rmtree(here / "out")
    authority = read_tree(here / "pki/prod/ca")
    assert call_main(["build", "cluster.yaml", "--change", "create"]) == 0
    assert read_tree(here / "pki/prod/ca") == authority
    assert len(history(here)) == 1


def test_a_store_that_was_begun_and_never_finished_is_no_older_one(here: Path) -> None:
    """Killed between its certificates and its first change: the history has begun, and holds no change."""
    shutil.rmtree(here / "out")
    (here / "pki/prod/changes.jsonl").touch(mode=0o600)
    history_file.begin_history(here / "pki/prod")
    build_quietly()
    assert (here / "out/prod/create/SHA256SUMS").exists()
    assert len(history(here)) == 2
