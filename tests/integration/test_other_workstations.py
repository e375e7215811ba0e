"""Workstations with a restricted OpenSSL, without the downloads, or with a drive attached."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
from cryptography.hazmat.backends.openssl.backend import Backend

from bundlegen import layout
from tests.support.binaries import write_release_files
from tests.support.builds import make_spec_data, read_tree, write_spec
from tests.support.cli import run_bundlegen, type_bundlegen


@pytest.fixture
def site(tmp_path: Path) -> Path:
    directory = tmp_path / "site"
    directory.mkdir()
    write_spec(directory, make_spec_data())
    return directory


def forbid_deterministic_signatures(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Backend, "ecdsa_deterministic_supported", lambda _self: False)


def test_randomized_signature_verifies_and_is_all_that_differs_in_a_rebuild(site, monkeypatch):
    forbid_deterministic_signatures(monkeypatch)
    for command in ("build", "report", "renew", "verify"):
        type_bundlegen(site, f"{command} cluster.yaml")
    change = site / "out/prod/2-renew"
    before = read_tree(change)
    shutil.rmtree(change)
    type_bundlegen(site, "build cluster.yaml")
    assert {name for name, _ in before.items() ^ read_tree(change).items()} == {layout.STORE_SIGNATURE_FILE}
    type_bundlegen(site, "verify out/prod/2-renew --store-key pki/prod/store.pub")


@pytest.mark.parametrize("restricted", [(True, True), (True, False), (False, True)])
def test_repeated_build_keeps_the_signature_of_either_kind(site, monkeypatch, restricted):
    trees = []
    for is_restricted in restricted:
        with monkeypatch.context() as patch:
            if is_restricted:
                forbid_deterministic_signatures(patch)
            type_bundlegen(site, "build cluster.yaml --ticket CHG1")
        trees.append(read_tree(site / "out"))
    assert trees[0] == trees[1]


def list_copied_files(procedure):
    steps = procedure["preparation"]
    return {name for step in steps for action in step["actions"] for name in action.get("copyFiles", ())}


def test_without_downloads_the_error_names_thin_and_the_steps_list_only_written_files(site):
    write_spec(site, make_spec_data(binaries=write_release_files(site, "v1.31.4")))
    type_bundlegen(site, "build cluster.yaml")
    for name in ("downloads", "out"):
        shutil.rmtree(site / name)
    for command in ("plan cluster.yaml", "replace cluster.yaml infra1"):
        assert "add --thin" in type_bundlegen(site, command, expect=3)
    preview = run_bundlegen(site, "plan", "cluster.yaml", "replace", "infra1", "--thin", "--json").stdout
    assert layout.PAYLOAD_FILE not in list_copied_files(json.loads(preview)["procedure"])
    output = run_bundlegen(site, "replace", "cluster.yaml", "infra1", "--thin").stdout
    change = site / "out/prod/2-replace"
    before = read_tree(change)
    assert list_copied_files(json.loads(before[layout.RECORD_JSON])["procedure"]) <= before.keys()
    assert layout.PAYLOAD_FILE not in output
    assert "1. Find the binaries and images" in output

    write_release_files(site, "v1.31.4")
    shutil.rmtree(change)
    type_bundlegen(site, "build cluster.yaml --change 2-replace")
    assert {name for name, _ in before.items() ^ read_tree(change).items()} == {layout.PAYLOAD_FILE}
    type_bundlegen(site, "verify cluster.yaml")


@pytest.mark.parametrize(
    ("copy", "file"),
    [("prod-create", "codes.txt"), ("prod-create", "notes/codes.txt"), ("out/prod/create", "codes.txt")],
)
def test_codes_are_not_written_to_a_drive_with_bundles(site, copy, file):
    drive = site.parent / "usb"
    type_bundlegen(site, "build cluster.yaml")
    shutil.copytree(site / "out/prod/create", drive / copy)
    (drive / "notes").mkdir()
    assert "travels with the bundles" in type_bundlegen(site, f"unlock-codes prod --file {drive / file}", expect=2)
    assert not (drive / file).exists()
    assert "(mode 0600)" in type_bundlegen(site, "unlock-codes prod --file codes.txt")


def test_mode_is_reported_as_the_file_system_has_it(site, monkeypatch):
    type_bundlegen(site, "build cluster.yaml")
    monkeypatch.setattr(Path, "touch", lambda path, _mode: (path.write_text(""), path.chmod(0o777)))
    output = type_bundlegen(site, "unlock-codes prod --file codes.txt")
    assert ("(mode 0777)" in output, "0600" in output, "other users" in output) == (True, False, True)
