"""CA rotation from or to an external CA."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from cryptography import x509

from bundlegen import layout
from bundlegen.pki.issuance import CertKeyPair, issuer_key_identifier
from tests.support.builds import call_main, forget_last_build, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.parametrization import mark_long_except_sample
from tests.support.pki import load_fixture_key, make_external_ca
from tests.support.reproducibility import assert_valid_and_reproducible
from tests.support.spec_changes import import_fake_receipts, read_stable_files

KEY_IDENTIFIER = x509.SubjectKeyIdentifier(b"any twenty bytes, ok")
OLD = make_external_ca(load_fixture_key("ca"), "Old CA", KEY_IDENTIFIER)
NEW = make_external_ca(load_fixture_key("ecdsa"), "New CA", x509.SubjectKeyIdentifier(b"any other bytes"))
NAMES = ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client")


def write_ca_files(directory: Path, name: str, pair: CertKeyPair) -> dict[str, str]:
    """Write a CA's certificate and key, and return the fields that refer to them."""
    (directory / f"{name}.crt").write_bytes(pair.certificate_pem)
    (directory / f"{name}.key").write_bytes(pair.key_pem)
    (directory / f"{name}.key").chmod(0o600)
    return {"certificate": f"{name}.crt", "key": f"{name}.key"}


def write_spec_with_ca(directory: Path, current: CertKeyPair | None, previous: CertKeyPair | None = None) -> None:
    """Write a specification with the given external CAs as ``pki.ca`` and ``pki.ca.previous``."""
    ca: dict[str, object] = {} if current is None else {**write_ca_files(directory, "now", current)}
    if previous is not None:
        ca["previous"] = write_ca_files(directory, "before", previous)
    pki = {**make_spec_data()["pki"], **({"ca": ca} if ca else {})}
    write_spec(directory, {**make_spec_data(), "pki": pki})


def create_cluster(directory: Path, first: CertKeyPair | None) -> None:
    write_spec_with_ca(directory, first)
    assert run(directory, "build", "cluster.yaml").returncode == 0
    import_fake_receipts(directory, "create", 0, 1, 2)


def rotate(directory: Path, *args: str) -> str:
    result = run(directory, "rotate-ca", "cluster.yaml", *args)
    assert result.returncode == 0, result.stderr
    return result.stdout + result.stderr


def read_certificates(directory: Path, change: str, name: str) -> list[x509.Certificate]:
    content = read_host_bundle(directory / "out/prod" / change, "infra1").content(layout.pki_path(f"{name}.crt"))
    return x509.load_pem_x509_certificates(content or b"")


def read_store_ca(directory: Path, name: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate((directory / "pki/prod" / name / "ca.crt").read_bytes())


ROTATIONS = {
    "external to external": (OLD, NEW),
    "external to generated": (OLD, None),
    "generated to external": (None, NEW),
}


@pytest.mark.parametrize("rotation", mark_long_except_sample(ROTATIONS, 1))
def test_both_rounds_succeed_without_storing_external_keys(rotation: str, tmp_path: Path) -> None:
    first, second = ROTATIONS[rotation]
    create_cluster(tmp_path, first)
    write_spec_with_ca(tmp_path, second, first)
    rotate(tmp_path)
    old = first.certificate if first else read_store_ca(tmp_path, "ca")
    new = second.certificate if second else read_store_ca(tmp_path, "ca-2")
    assert read_certificates(tmp_path, "2-rotate-ca", "etcd/ca") == [old]
    for name in NAMES:
        leaf, cross = read_certificates(tmp_path, "2-rotate-ca", name)
        leaf.verify_directly_issued_by(new)
        leaf.verify_directly_issued_by(cross)
        cross.verify_directly_issued_by(old)
        assert issuer_key_identifier(cross) == issuer_key_identifier(new)
        assert cross.not_valid_after_utc <= min(old.not_valid_after_utc, new.not_valid_after_utc)
    trust_bundle = (tmp_path / "out/prod/2-rotate-ca/control-plane/ca.crt").read_bytes()
    assert x509.load_pem_x509_certificates(trust_bundle) == [old, new]
    assert_valid_and_reproducible(tmp_path, "2-rotate-ca")
    import_fake_receipts(tmp_path, "2-rotate-ca", 0, 1, 2)
    assert "round 2 of 2" in rotate(tmp_path)
    assert read_certificates(tmp_path, "3-rotate-ca", "etcd/ca") == [new]
    assert_valid_and_reproducible(tmp_path, "3-rotate-ca")
    assert_valid_and_reproducible(tmp_path, "2-rotate-ca")
    assert_valid_and_reproducible(tmp_path, "create")
    import_fake_receipts(tmp_path, "3-rotate-ca", 0, 1, 2)
    # After the rotation, the specification no longer needs the previous CA.
    write_spec_with_ca(tmp_path, second)
    assert run(tmp_path, "renew", "cluster.yaml").returncode == 0
    assert len(read_certificates(tmp_path, "4-renew", "etcd/peer")) == 1
    assert_valid_and_reproducible(tmp_path, "4-renew")
    assert "prod" in run(tmp_path, "status").stdout
    external_keys = [ca.key_pem for ca in (first, second) if ca is not None]
    stored = b"".join(read_tree(tmp_path / "pki").values())
    assert not any(key in stored for key in external_keys)


def test_killed_or_withdrawn_rotation_can_be_repeated(tmp_path: Path) -> None:
    create_cluster(tmp_path, OLD)
    write_spec_with_ca(tmp_path, NEW, OLD)
    rotate(tmp_path)
    before = read_tree(tmp_path / "out/prod/2-rotate-ca")
    forget_last_build(tmp_path / "pki/prod")
    shutil.rmtree(tmp_path / "out/prod/2-rotate-ca")
    assert "issued" not in rotate(tmp_path)
    assert read_tree(tmp_path / "out/prod/2-rotate-ca") == before
    assert run(tmp_path, "withdraw", "cluster.yaml").returncode == 0
    assert "3-rotate-ca" in rotate(tmp_path)
    assert_valid_and_reproducible(tmp_path, "3-rotate-ca")


PATH_LENGTH_ZERO = make_external_ca(load_fixture_key("ca"), "Old CA", KEY_IDENTIFIER, 0)
SAME_SUBJECT = make_external_ca(load_fixture_key("ecdsa"), "Old CA", None)
SAME_KEY = make_external_ca(load_fixture_key("ca"), "New CA", KEY_IDENTIFIER)
Case = tuple[CertKeyPair | None, CertKeyPair | None, CertKeyPair | None, str, str]
REFUSED: dict[str, Case] = {
    "same CA": (OLD, OLD, None, "now.crt is already the active CA", "set pki.ca to the new CA and pki.ca.previous to"),
    "previous CA not named": (OLD, NEW, None, f"needs the external CA {OLD.fingerprint}", "previous"),
    "wrong previous CA": (OLD, None, NEW, f"needs the external CA {OLD.fingerprint}", "previous"),
    "same key": (OLD, SAME_KEY, OLD, "has the same key as the active CA", "use a CA with a new key"),
    "same subject": (OLD, SAME_SUBJECT, OLD, "has the same subject as the active CA", "a different subject"),
    "path length 0, to external": (
        PATH_LENGTH_ZERO,
        NEW,
        PATH_LENGTH_ZERO,
        "cannot sign a cross certificate",
        "rotate-ca cluster.yaml --now",
    ),
    "path length 0, to generated": (
        PATH_LENGTH_ZERO,
        None,
        PATH_LENGTH_ZERO,
        "cannot sign a cross certificate",
        "rotate-ca cluster.yaml --now",
    ),
}


@pytest.mark.parametrize("case", REFUSED)
def test_rotation_refuses_unsuitable_ca(
    case: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    first, second, previous, message, hint = REFUSED[case]
    create_cluster(tmp_path, first)
    write_spec_with_ca(tmp_path, second, previous)
    monkeypatch.chdir(tmp_path)
    before = read_stable_files(tmp_path)
    capsys.readouterr()
    assert call_main(["rotate-ca", "cluster.yaml"]) == 4
    stderr = capsys.readouterr().err
    assert message in stderr
    assert hint in stderr
    assert read_stable_files(tmp_path) == before


@pytest.mark.parametrize(
    ("first", "second", "message"),
    [
        (OLD, NEW, "now.crt is not the active CA of"),
        (None, NEW, "now.crt is not the active CA of"),
        (OLD, None, "uses an external CA, but pki.ca does not specify a CA"),
    ],
)
@pytest.mark.parametrize("args", [("build", "cluster.yaml"), ("plan", "cluster.yaml"), ("renew", "cluster.yaml")])
def test_other_commands_refuse_changed_ca(
    first: CertKeyPair | None,
    second: CertKeyPair | None,
    message: str,
    args: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    create_cluster(tmp_path, first)
    write_spec_with_ca(tmp_path, second, first)
    monkeypatch.chdir(tmp_path)
    before = read_stable_files(tmp_path)
    capsys.readouterr()
    assert call_main(args) == 4
    assert message in capsys.readouterr().err
    assert read_stable_files(tmp_path) == before


@pytest.mark.parametrize("name", ["brought.crt", "cross.crt"])
def test_renew_refuses_when_new_ca_files_are_missing(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    create_cluster(tmp_path, OLD)
    write_spec_with_ca(tmp_path, NEW, OLD)
    rotate(tmp_path)
    (tmp_path / "pki/prod/ca-2" / name).unlink()
    monkeypatch.chdir(tmp_path)
    assert call_main(["renew", "cluster.yaml"]) == 4
    assert "Traceback" not in (stderr := capsys.readouterr().err)
    assert "ca-2" in stderr or "does not contain this cluster's CA" in stderr
