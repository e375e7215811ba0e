"""Another CA where the old one, the new one, or both are somebody's own."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from cryptography import x509

from bundlegen import layout
from bundlegen.pki.issuance import CertKeyPair, issuer_key_identifier
from tests.support.builds import call_main, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.parametrization import mark_long_except_sample
from tests.support.pki import load_fixture_key, make_external_ca
from tests.support.reproducibility import assert_valid_and_reproducible
from tests.support.spec_changes import import_fake_receipts, read_stable_files

SUBJECT = x509.SubjectKeyIdentifier(b"any twenty bytes, ok")
OLD = make_external_ca(load_fixture_key("ca"), "Old CA", SUBJECT)
NEW = make_external_ca(load_fixture_key("ecdsa"), "New CA", x509.SubjectKeyIdentifier(b"any other bytes"))
NAMES = ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client")


def put(folder: Path, name: str, pair: CertKeyPair) -> dict[str, str]:
    """The files of a CA, and how a specification names them."""
    (folder / f"{name}.crt").write_bytes(pair.certificate_pem)
    (folder / f"{name}.key").write_bytes(pair.key_pem)
    (folder / f"{name}.key").chmod(0o600)
    return {"certificate": f"{name}.crt", "key": f"{name}.key"}


def name_ca(folder: Path, now: CertKeyPair | None, before: CertKeyPair | None = None) -> None:
    """The specification of three hosts, with the CA that is brought along now and the one before it."""
    ca: dict[str, object] = {} if now is None else {**put(folder, "now", now)}
    if before is not None:
        ca["previous"] = put(folder, "before", before)
    pki = {**make_spec_data()["pki"], **({"ca": ca} if ca else {})}
    write_spec(folder, {**make_spec_data(), "pki": pki})


def begin(folder: Path, first: CertKeyPair | None) -> None:
    name_ca(folder, first)
    assert run(folder, "build", "cluster.yaml").returncode == 0
    import_fake_receipts(folder, "create", 0, 1, 2)


def rotate(folder: Path, *words: str) -> str:
    done = run(folder, "rotate-ca", "cluster.yaml", *words)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def certificates(folder: Path, change: str, name: str) -> list[x509.Certificate]:
    content = read_host_bundle(folder / "out/prod" / change, "infra1").content(layout.pki_path(f"{name}.crt"))
    return x509.load_pem_x509_certificates(content or b"")


def own(folder: Path, name: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate((folder / "pki/prod" / name / "ca.crt").read_bytes())


WAYS = {"mine to mine": (OLD, NEW), "mine to bundlegen's": (OLD, None), "bundlegen's to mine": (None, NEW)}


@pytest.mark.parametrize("way", mark_long_except_sample(WAYS, 1))
def test_both_rounds(way: str, tmp_path: Path) -> None:
    first, second = WAYS[way]
    begin(tmp_path, first)
    name_ca(tmp_path, second, first)
    said = rotate(tmp_path)
    assert f"issued {14 if second is None else 13} certificates" in said
    old = first.certificate if first else own(tmp_path, "ca")
    new = second.certificate if second else own(tmp_path, "ca-2")
    assert certificates(tmp_path, "2-rotate-ca", "etcd/ca") == [old]
    for name in NAMES:
        leaf, cross = certificates(tmp_path, "2-rotate-ca", name)
        leaf.verify_directly_issued_by(new)
        leaf.verify_directly_issued_by(cross)
        cross.verify_directly_issued_by(old)
        assert issuer_key_identifier(cross) == issuer_key_identifier(new)
        assert cross.not_valid_after_utc <= min(old.not_valid_after_utc, new.not_valid_after_utc)
    planes = (tmp_path / "out/prod/2-rotate-ca/control-plane/ca.crt").read_bytes()
    assert x509.load_pem_x509_certificates(planes) == [old, new]
    assert_valid_and_reproducible(tmp_path, "2-rotate-ca")
    import_fake_receipts(tmp_path, "2-rotate-ca", 0, 1, 2)
    assert "round 2 of 2" in rotate(tmp_path)
    assert certificates(tmp_path, "3-rotate-ca", "etcd/ca") == [new]
    assert_valid_and_reproducible(tmp_path, "3-rotate-ca")
    assert_valid_and_reproducible(tmp_path, "2-rotate-ca")
    assert_valid_and_reproducible(tmp_path, "create")
    import_fake_receipts(tmp_path, "3-rotate-ca", 0, 1, 2)
    # From now on the old one need not be named any more.
    name_ca(tmp_path, second)
    assert run(tmp_path, "renew", "cluster.yaml").returncode == 0
    assert len(certificates(tmp_path, "4-renew", "etcd/peer")) == 1
    assert_valid_and_reproducible(tmp_path, "4-renew")
    assert "prod" in run(tmp_path, "status").stdout
    brought = [each.key_pem for each in (first, second) if each is not None]
    stored = b"".join(read_tree(tmp_path / "pki").values())
    assert not any(each in stored for each in brought)


def test_killed_or_withdrawn_it_is_done_again(tmp_path: Path) -> None:
    begin(tmp_path, OLD)
    name_ca(tmp_path, NEW, OLD)
    rotate(tmp_path)
    before = read_tree(tmp_path / "out/prod/2-rotate-ca")
    path = tmp_path / "pki/prod/changes.jsonl"
    path.write_text("".join(path.read_text().splitlines(keepends=True)[:-1]))
    shutil.rmtree(tmp_path / "out/prod/2-rotate-ca")
    assert "issued" not in rotate(tmp_path)
    assert read_tree(tmp_path / "out/prod/2-rotate-ca") == before
    assert run(tmp_path, "withdraw", "cluster.yaml").returncode == 0
    assert "3-rotate-ca" in rotate(tmp_path)
    assert_valid_and_reproducible(tmp_path, "3-rotate-ca")


NARROW = make_external_ca(load_fixture_key("ca"), "Old CA", SUBJECT, 0)
NAMELESS = make_external_ca(load_fixture_key("ecdsa"), "Old CA", None)
SAME_KEY = make_external_ca(load_fixture_key("ca"), "New CA", SUBJECT)
Case = tuple[CertKeyPair | None, CertKeyPair | None, CertKeyPair | None, str, str]
REFUSED: dict[str, Case] = {
    "same CA": (OLD, OLD, None, "now.crt is already the active CA", "set pki.ca to the new CA and pki.ca.previous to"),
    "previous CA not named": (OLD, NEW, None, f"needs the external CA {OLD.fingerprint}", "previous"),
    "wrong previous CA": (OLD, None, NEW, f"needs the external CA {OLD.fingerprint}", "previous"),
    "same key": (OLD, SAME_KEY, OLD, "has the same key as the active CA", "use a CA with a new key"),
    "same subject": (OLD, NAMELESS, OLD, "has the same subject as the active CA", "a different subject"),
    "path length 0, to external": (NARROW, NEW, NARROW, "cannot sign a cross certificate", "rotate-ca cluster.yaml --now"),
    "path length 0, to generated": (NARROW, None, NARROW, "cannot sign a cross certificate", "rotate-ca cluster.yaml --now"),
}


@pytest.mark.parametrize("case", REFUSED)
def test_refused(
    case: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    first, second, previous, said, hint = REFUSED[case]
    begin(tmp_path, first)
    name_ca(tmp_path, second, previous)
    monkeypatch.chdir(tmp_path)
    before = read_stable_files(tmp_path)
    capsys.readouterr()
    assert call_main(["rotate-ca", "cluster.yaml"]) == 4
    told = capsys.readouterr().err
    assert said in told
    assert hint in told
    assert read_stable_files(tmp_path) == before


@pytest.mark.parametrize(
    ("first", "then", "said"),
    [
        (OLD, NEW, "now.crt is not the active CA of"),
        (None, NEW, "now.crt is not the active CA of"),
        (OLD, None, "uses an external CA, but pki.ca does not name one"),
    ],
)
@pytest.mark.parametrize("words", [("build", "cluster.yaml"), ("plan", "cluster.yaml"), ("renew", "cluster.yaml")])
def test_no_other_command_turns_to_it(
    first: CertKeyPair | None,
    then: CertKeyPair | None,
    said: str,
    words: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    begin(tmp_path, first)
    name_ca(tmp_path, then, first)
    monkeypatch.chdir(tmp_path)
    before = read_stable_files(tmp_path)
    capsys.readouterr()
    assert call_main(words) == 4
    assert said in capsys.readouterr().err
    assert read_stable_files(tmp_path) == before


@pytest.mark.parametrize("name", ["brought.crt", "cross.crt"])
def test_a_store_that_lost_some_of_it(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    begin(tmp_path, OLD)
    name_ca(tmp_path, NEW, OLD)
    rotate(tmp_path)
    (tmp_path / "pki/prod/ca-2" / name).unlink()
    monkeypatch.chdir(tmp_path)
    assert call_main(["renew", "cluster.yaml"]) == 4
    assert "Traceback" not in (told := capsys.readouterr().err)
    assert "ca-2" in told or "does not contain this cluster's CA" in told
