"""Messages on the workstation that have to name the true cause and a remedy that applies."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import type_bundlegen


@pytest.fixture
def site(tmp_path: Path) -> Path:
    write_spec(tmp_path, make_spec_data(1))
    type_bundlegen(tmp_path, "build cluster.yaml")
    return tmp_path


def test_replace_voids_the_attached_archive_only_if_it_changes_the_files(site: Path) -> None:
    type_bundlegen(site, "renew cluster.yaml --ticket CHG1")
    assert "cannot verify the comparison" not in type_bundlegen(site, "verify out/prod-2-renew.zip")
    assert "its record (it was built with --ticket CHG1)" in type_bundlegen(
        site, "renew cluster.yaml --reason other", 4
    )
    command = "renew cluster.yaml --reason other --replace"
    assert "approval checksum is void" in type_bundlegen(site, command)
    repeated = type_bundlegen(site, command)
    assert ("nothing was written" in repeated, "is void" in repeated, "rebuilt" in repeated) == (True, False, False)


def test_defaults_alone_are_not_called_edits(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1) | {"backup": False})
    type_bundlegen(tmp_path, "build cluster.yaml")
    write_spec(tmp_path, make_spec_data(1))
    output = type_bundlegen(tmp_path, "build cluster.yaml")
    assert ("backup.schedule" in output, "correct a mistake" in output) == (True, False)
    write_spec(tmp_path, make_spec_data(1) | {"ports": {"metrics": 2399}})
    assert "correct a mistake" in type_bundlegen(tmp_path, "build cluster.yaml")


def test_remedy_for_a_missing_signature_is_printed_once(tmp_path: Path) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"], check=True)
    signers = [f"ops {(tmp_path / 'key.pub').read_text().strip()}"]
    write_spec(tmp_path, make_spec_data(1) | {"trust": {"signer": "ops", "signers": signers}})
    output = type_bundlegen(tmp_path, "build cluster.yaml --allow-unsigned")
    assert (output.count("--sign-key KEY"), "--allow-unsigned" in output) == (1, False)


def test_kept_ca_has_a_remedy_after_every_change_was_withdrawn(site: Path) -> None:
    type_bundlegen(site, "withdraw cluster.yaml")
    write_spec(site, make_spec_data(1, pki={"encryptionAlgorithm": "ECDSA-P384"}))
    output = type_bundlegen(site, "build cluster.yaml")
    assert "set the store aside" in output
    assert "bundlegen rotate-ca cluster.yaml" in output
    assert "keeps the existing CA" not in type_bundlegen(site, "rotate-ca cluster.yaml --now")


def test_file_of_another_kind_is_refused_with_a_remedy(site: Path) -> None:
    (site / "page.html").write_text("<html></html>")
    [line] = type_bundlegen(site, "verify page.html", 6).splitlines()
    assert line.startswith("page.html: is not a bundle; specify ")
    output = type_bundlegen(site, "restore cluster.yaml --snapshot page.html", 2)
    assert ("does not contain an etcd database" in output, "sudo sh HOST.run" in output) == (True, True)
    assert "to get a host's receipts" in type_bundlegen(site, "reconcile cluster.yaml page.html", 6)
