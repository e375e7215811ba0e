"""Isolation of a PKI store from other clusters, from the output directory and from hard links."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import yaml

from bundlegen.cli import main
from bundlegen.errors import StoreError
from bundlegen.pki.catalog import RequiredCertificates
from bundlegen.store.store import preview_issuance
from tests.support.pki import NOW, issue_missing_certs, make_pki_cluster

HOSTS = [{"name": "infra0", "address": "10.0.0.6"}]


@pytest.fixture
def workdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Change to a directory that contains the store of the cluster ``prod``."""
    issue_missing_certs(tmp_path / "pki", make_pki_cluster(1))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def write_second_spec(directory: Path, **pki: object) -> None:
    """Write the specification of a second cluster, named ``evil``."""
    spec = {
        "name": "evil",
        "kubernetesVersion": "v1.31.4",
        "hosts": HOSTS,
        "pki": {**pki, "encryptionAlgorithm": "ECDSA-P256"},
    }
    directory.joinpath("cluster.yaml").write_text(yaml.safe_dump(spec), encoding="utf-8")


@pytest.mark.parametrize(
    "location", ["absolute", "relative", "link", "link to the directory", "copied store", "no store.json"]
)
def test_external_ca_inside_another_clusters_store_is_refused(
    workdir: Path, location: str, capsys: pytest.CaptureFixture[str]
) -> None:
    ca = workdir / "pki" / "prod" / "ca"
    match location:
        case "relative":
            ca = Path("pki/prod/../prod/ca")
        case "link":
            (workdir / "mine").mkdir()
            for name in ("ca.crt", "ca.key"):
                (workdir / "mine" / name).symlink_to(ca / name)
            ca = workdir / "mine"
        case "link to the directory":
            (workdir / "mine").symlink_to(ca)
            ca = workdir / "mine"
        case "copied store":
            (workdir / "pki" / "prod").rename(workdir / "saved")
            ca = workdir / "saved" / "ca"
        case "no store.json":
            (workdir / "pki" / "prod" / "store.json").unlink()
    write_second_spec(workdir, ca={"certificate": str(ca / "ca.crt"), "key": str(ca / "ca.key")})
    for command in ("plan", "build"):
        assert main([command, "cluster.yaml"]) == 4
        assert capsys.readouterr().out == ""
    assert not (workdir / "out").exists()
    assert not (workdir / "pki" / "evil" / "hosts").exists()


def test_external_ca_next_to_the_stores_is_accepted(workdir: Path) -> None:
    for name in ("ca.crt", "ca.key"):
        (workdir / "pki" / name).write_bytes((workdir / "pki" / "prod" / "ca" / name).read_bytes())
        (workdir / "pki" / name).chmod(0o600)
    write_second_spec(workdir, ca={"certificate": "pki/ca.crt", "key": "pki/ca.key"})
    assert main(["build", "cluster.yaml", "--quiet"]) == 0


@pytest.mark.parametrize("output", ["pki", "pki/prod", "pki/evil", "pki/new/out", "link"])
@pytest.mark.parametrize("command", ["build", "packer"])
def test_output_inside_the_pki_directory_is_refused(
    workdir: Path, command: str, output: str, capsys: pytest.CaptureFixture[str]
) -> None:
    (workdir / "link").symlink_to("pki/prod")
    write_second_spec(workdir)
    before = sorted(workdir.rglob("*"))
    assert main([command, "cluster.yaml", "--output", output]) == 2
    assert "--output" in capsys.readouterr().err
    assert sorted(workdir.rglob("*")) == before


def test_output_inside_an_unrelated_store_is_refused(workdir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_second_spec(workdir)
    assert main(["build", "cluster.yaml", "--pki", "other", "--output", "pki/prod/out"]) == 2
    assert not (workdir / "other").exists()


def test_pki_directory_inside_the_output_is_refused(workdir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_second_spec(workdir)
    assert main(["build", "cluster.yaml", "--pki", "out/evil/pki"]) == 2
    assert not (workdir / "out").exists()


@pytest.mark.parametrize("file", ["ca/ca.key", "ca/ca.crt", "store.json", "issued.jsonl"])
def test_hard_linked_store_file_is_refused(workdir: Path, file: str) -> None:
    os.link(workdir / "pki" / "prod" / file, workdir / "other")
    with pytest.raises(StoreError):
        issue_missing_certs(workdir / "pki", make_pki_cluster(1))
    (workdir / "other").unlink()
    issue_missing_certs(workdir / "pki", make_pki_cluster(1))


def test_hard_linked_external_ca_key_is_refused(workdir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("ca.crt", "ca.key"):
        (workdir / name).write_bytes((workdir / "pki" / "prod" / "ca" / name).read_bytes())
        (workdir / name).chmod(0o600)
    os.link(workdir / "ca.key", workdir / "pki" / "prod" / "link")
    write_second_spec(workdir, ca={"certificate": "ca.crt", "key": "ca.key"})
    assert main(["build", "cluster.yaml"]) == 4


@pytest.mark.parametrize("damage", ["emptied", "missing", "truncated in the first line"])
def test_empty_or_missing_ledger_is_refused_and_not_recreated(workdir: Path, damage: str) -> None:
    ledger = workdir / "pki" / "prod" / "issued.jsonl"
    if damage == "missing":
        ledger.unlink()
    else:
        ledger.write_bytes(b"" if damage == "emptied" else ledger.read_bytes()[:40])
    before = ledger.read_bytes() if ledger.exists() else None
    for operation in (
        lambda: issue_missing_certs(workdir / "pki", make_pki_cluster(1)),
        lambda: preview_issuance(workdir / "pki", RequiredCertificates(make_pki_cluster(1)), NOW),
    ):
        with pytest.raises(StoreError):
            operation()
    assert (ledger.read_bytes() if ledger.exists() else None) == before
