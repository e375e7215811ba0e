"""Intermediate CAs: rotations to and from them, a path length of 0, and renewed CA certificates."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from tests.support.builds import make_environment, run_cli_in_process
from tests.support.ca_builds import read_chain, read_pki_file, run_ok, run_refused, write_pki_spec
from tests.support.cli import run_bundlegen
from tests.support.company_pki import (
    PASSPHRASE,
    ROOT_CA,
    WITH_PASSPHRASE,
    make_ca,
    write_pem,
    write_pkcs12,
    write_private_file,
)
from tests.support.reproducibility import assert_valid_and_reproducible
from tests.support.spec_changes import import_fake_receipts

CA = make_ca("etcd CA", ROOT_CA)
LAST_CA = make_ca("etcd CA", ROOT_CA, path_length=0, days=400)
RENEWED_CA = make_ca("etcd CA", ROOT_CA, key=LAST_CA.key, path_length=0)


def create_cluster(directory: Path, *options: str, **pki: Any) -> str:
    write_private_file(directory / "passphrase", f"{PASSPHRASE}\nanother passphrase\n")
    write_pki_spec(directory, **pki)
    return run_ok(directory, "build", "cluster.yaml", *options)


def test_first_build_warns_about_full_access_and_path_length(tmp_path: Path) -> None:
    output = create_cluster(tmp_path, ca=write_pem(tmp_path / "ca.pem", LAST_CA))
    assert "must be dedicated to this cluster" in output
    assert "path length of 0" in output
    assert len(read_chain(tmp_path, "create", "etcd/server.crt")) == 1
    assert "intermediate" not in run_ok(tmp_path, "renew", "cluster.yaml")


def test_intermediate_with_a_critical_extension_unknown_to_etcd_is_refused(tmp_path: Path) -> None:
    ca = make_ca("etcd CA", ROOT_CA, extensions=((x509.InhibitAnyPolicy(0), True),))
    write_pki_spec(tmp_path, ca=write_pem(tmp_path / "ca.pem", ca))
    assert "critical extension 2.5.29.54" in run_cli_in_process(tmp_path, "build", "cluster.yaml").stderr
    assert not (tmp_path / "out").exists()


def test_rotation_to_an_encrypted_intermediate_takes_the_ca_key_off_the_host(tmp_path: Path) -> None:
    create_cluster(tmp_path, caKeyHost="infra0")
    assert read_pki_file(tmp_path, "create", "etcd/ca.key") is not None
    write_pki_spec(tmp_path, ca=write_pkcs12(tmp_path / "ca.pfx", CA))
    assert "--ca-passphrase-file" in run_ok(tmp_path, "plan", "cluster.yaml", "rotate-ca")
    assert "must be dedicated" in run_ok(tmp_path, "rotate-ca", "cluster.yaml", *WITH_PASSPHRASE)
    assert "round 2 of 2" in run_ok(tmp_path, "rotate-ca", "cluster.yaml")

    leaf, cross = read_chain(tmp_path, "2-rotate-ca", "etcd/peer.crt")
    leaf.verify_directly_issued_by(CA.certificate)
    cross.verify_directly_issued_by(*read_chain(tmp_path, "create", "etcd/ca.crt"))
    assert read_chain(tmp_path, "3-rotate-ca", "etcd/ca.crt") == [CA.certificate]
    record = json.loads((tmp_path / "out/prod/2-rotate-ca/change.json").read_text())
    assert record["ca"]["issuer"] == "O=Example, CN=Root CA"
    for change in ("2-rotate-ca", "3-rotate-ca"):
        assert read_pki_file(tmp_path, change, "etcd/ca.key") is None
        assert_valid_and_reproducible(tmp_path, change)


@pytest.mark.parametrize(
    "is_generated", [False, pytest.param(True, marks=pytest.mark.long("the other case signs the same way"))]
)
def test_rotation_from_an_encrypted_intermediate(tmp_path: Path, *, is_generated: bool) -> None:
    previous = write_pkcs12(tmp_path / "old.pfx", CA)
    create_cluster(tmp_path, *WITH_PASSPHRASE, ca=previous)
    current = {} if is_generated else write_pkcs12(tmp_path / "new.pfx", LAST_CA, "another passphrase")
    write_pki_spec(tmp_path, ca={**current, "previous": previous})
    if is_generated:
        assert "set pki.encryptCaKey: true" in run_refused(tmp_path, 4, "rotate-ca", "cluster.yaml", *WITH_PASSPHRASE)
        write_pki_spec(tmp_path, ca={"previous": previous}, encryptCaKey=True)
        write_private_file(tmp_path / "passphrase", PASSPHRASE)
    write_private_file(tmp_path / "incomplete", "another passphrase")
    assert "old.pfx" in run_refused(tmp_path, 4, "rotate-ca", "cluster.yaml", "--ca-passphrase-file", "incomplete")

    run_ok(tmp_path, "rotate-ca", "cluster.yaml", *WITH_PASSPHRASE)
    run_ok(tmp_path, "rotate-ca", "cluster.yaml")
    read_chain(tmp_path, "2-rotate-ca", "etcd/peer.crt")[1].verify_directly_issued_by(CA.certificate)
    import_fake_receipts(tmp_path, "3-rotate-ca", 0, 1, 2)
    write_pki_spec(tmp_path, **({"ca": current} if current else {}))
    run_ok(tmp_path, "renew", "cluster.yaml", *WITH_PASSPHRASE)
    assert read_pki_file(tmp_path, "4-renew", "etcd/ca.key") is None


def test_path_length_zero_refuses_two_rounds_before_issuing_and_allows_one(tmp_path: Path) -> None:
    previous = write_pem(tmp_path / "old.pem", LAST_CA)
    create_cluster(tmp_path, ca=previous)
    write_pki_spec(tmp_path, ca={**write_pem(tmp_path / "new.pem", CA), "previous": previous})
    for command in (("plan", "cluster.yaml", "rotate-ca"), ("rotate-ca", "cluster.yaml")):
        message = run_refused(tmp_path, 4, *command)
        assert "etcd is down until a majority" in message
        assert "bundlegen rotate-ca cluster.yaml --now" in message
    run_ok(tmp_path, "rotate-ca", "cluster.yaml", "--now")
    assert read_chain(tmp_path, "2-rotate-ca", "etcd/ca.crt") == [CA.certificate]


@pytest.mark.parametrize(
    "is_encrypted", [pytest.param(False, marks=pytest.mark.long("the other case covers all but the CA key")), True]
)
def test_renewed_certificate_is_installed_in_one_round(tmp_path: Path, *, is_encrypted: bool) -> None:
    write_ca, options = (write_pkcs12, WITH_PASSPHRASE) if is_encrypted else (write_pem, ())
    create_cluster(
        tmp_path, *options, ca=write_ca(tmp_path / "ca", LAST_CA), caKeyHost="none" if is_encrypted else "infra0"
    )
    write_ca(tmp_path / "ca", RENEWED_CA)
    assert "run: bundlegen rotate-ca cluster.yaml" in run_refused(tmp_path, 4, "renew", "cluster.yaml", *options)
    assert "in a single round" in run_ok(tmp_path, "plan", "cluster.yaml", "rotate-ca", *options)

    output = run_ok(tmp_path, "rotate-ca", "cluster.yaml", *options)

    assert "--accept-downtime" not in output
    assert "--control-planes-ready" not in output
    assert json.loads((tmp_path / "out/prod/2-rotate-ca/change.json").read_text())["caRound"] == "renewal"
    assert read_chain(tmp_path, "2-rotate-ca", "etcd/ca.crt") == [RENEWED_CA.certificate]
    (leaf,) = read_chain(tmp_path, "2-rotate-ca", "etcd/peer.crt")
    leaf.verify_directly_issued_by(LAST_CA.certificate)
    assert (tmp_path / "out/prod/2-rotate-ca/control-plane/ca.crt").read_bytes() == RENEWED_CA.certificate_pem
    assert "no new change was created" in run_ok(tmp_path, "rotate-ca", "cluster.yaml")
    for change in ("create", "2-rotate-ca"):
        assert_valid_and_reproducible(tmp_path, change)
    assert "3-renew" in run_ok(tmp_path, "renew", "cluster.yaml", *options)


def test_rotation_to_another_ca_is_refused_while_a_renewal_is_unconfirmed(tmp_path: Path) -> None:
    previous = write_pem(tmp_path / "ca.pem", LAST_CA)
    create_cluster(tmp_path, ca=previous)
    write_pem(tmp_path / "ca.pem", RENEWED_CA)
    run_ok(tmp_path, "rotate-ca", "cluster.yaml")
    write_pki_spec(tmp_path, ca={**write_pem(tmp_path / "new.pem", CA), "previous": previous})
    assert "bundlegen reconcile out/prod/2-rotate-ca" in run_refused(tmp_path, 4, "rotate-ca", "cluster.yaml")


def test_renewal_after_the_ca_expired_requires_accepting_downtime(tmp_path: Path) -> None:
    create_cluster(tmp_path, ca=write_pem(tmp_path / "ca.pem", LAST_CA))
    write_pem(tmp_path / "ca.pem", RENEWED_CA)
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 401 * 86400))
    refused = run_cli_in_process(tmp_path, "rotate-ca", "cluster.yaml", "--source-date", env=env)
    assert (refused.returncode, "--now" in refused.stderr) == (4, True)
    run_bundlegen(tmp_path, "rotate-ca", "cluster.yaml", "--source-date", "--now", env=env)
