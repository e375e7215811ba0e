"""Passphrase files as editors, shells and password managers save them."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from bundlegen.pki import key_encryption
from bundlegen.store import generated_ca
from tests.support.builds import make_environment, run_cli
from tests.support.ca_builds import run_ok, run_refused, write_pki_spec
from tests.support.company_pki import ROOT_CA, WITH_PASSPHRASE, make_ca, write_pkcs12, write_private_file

SECRET = "correct-hörse-battery"
CREATE = ("build", "cluster.yaml", "--encrypt-ca-key", *WITH_PASSPHRASE)
ENCRYPT = ("encrypt-ca-key", "prod", *WITH_PASSPHRASE)
ROTATE = ("rotate-ca", "cluster.yaml", "--now", "--encrypt-ca-key", *WITH_PASSPHRASE)
AMBIGUOUS_FILES = {
    "comment": (f"# CA passphrase\n{SECRET}\n".encode(), "a comment"),
    "comment without a space": (f"#prod-etcd\n{SECRET}\n".encode(), "a comment"),
    "only a comment": (b"# write it here\n", "a comment"),
    "RTF": (f"{{\\rtf1\\ansi\\ansicpg1252\n\\f0 {SECRET}}}\n".encode(), "RTF"),
    "HTML": (f"<!DOCTYPE html><p>{SECRET}".encode(), "HTML"),
    "heading": (f"Passphrase:\n{SECRET}\n".encode(), "a heading"),
    "title": (f"etcd in production\n\n{SECRET}\n".encode(), "line 3 opens no key"),
    "note below": (f"{SECRET}\nlogin: ops\n".encode(), "line 2 opens no key"),
    "variable": (f"export CA_PASSPHRASE={SECRET}\n".encode(), "a variable name"),
    "echo in cmd.exe": (f"{SECRET} \r\n".encode(), "white space"),
    "quotes": (f'"{SECRET}"\n'.encode(), "quotation marks"),
    "zero-width space": (f"{SECRET}\u200b\n".encode(), "invisible"),
    "Windows-1252": (SECRET.encode("cp1252"), "not UTF-8"),
}


@pytest.fixture
def workdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(key_encryption, "ITERATIONS", 1000)
    write_pki_spec(tmp_path)
    return tmp_path


def is_encrypted_with(directory: Path, passphrase: str, ca: str = "ca") -> bool:
    content = (directory / "pki/prod" / ca / "ca.key").read_bytes()
    return key_encryption.decrypt_key(content, passphrase.encode()) is not None


def encrypt_as_release_0_4(directory: Path, content: bytes) -> None:
    """Encrypt the CA key with the first line of a file, whatever it is."""
    ca_dir = directory / "pki/prod/ca"
    ca = generated_ca.load_generated_ca(ca_dir)
    assert ca is not None
    write_private_file(directory / "passphrase", content)
    files = generated_ca.serialize_ca(ca.certificate, ca.key, content.splitlines()[0])
    write_private_file(ca_dir / "ca.key", files["ca.key"])


def test_ambiguous_file_encrypts_nothing_and_is_not_quoted(workdir: Path) -> None:
    for commands in ([CREATE], [ENCRYPT, ROTATE]):
        for content, cause in AMBIGUOUS_FILES.values():
            write_private_file(workdir / "passphrase", content)
            for command in commands:
                message = run_refused(workdir, 2, *command)
                assert cause in message
                assert "battery" not in message
        run_ok(workdir, "build", "cluster.yaml")


def test_encoding_and_line_endings_do_not_change_the_passphrase(workdir: Path) -> None:
    run_ok(workdir, "build", "cluster.yaml")
    for content in (
        f"{SECRET}\r\n".encode("utf-16"),
        f"\ufeff{SECRET}\r\n".encode("utf-16-be"),
        f"\ufeff{SECRET}\r".encode(),
        f"\n \n{SECRET}\n\n{SECRET}".encode(),
    ):
        write_private_file(workdir / "passphrase", content)
        run_ok(workdir, *ENCRYPT)
        assert is_encrypted_with(workdir, SECRET)


def test_key_opens_with_a_file_that_an_editor_has_changed(workdir: Path) -> None:
    write_private_file(workdir / "passphrase", SECRET)
    run_ok(workdir, *CREATE)
    for name in ("comment", "title", "echo in cmd.exe", "quotes", "zero-width space", "Windows-1252"):
        write_private_file(workdir / "passphrase", AMBIGUOUS_FILES[name][0])
        run_ok(workdir, "build", "cluster.yaml", *WITH_PASSPHRASE)


def test_rotated_key_opens_with_the_file_that_opened_its_predecessor(workdir: Path) -> None:
    write_private_file(workdir / "passphrase", "correct horse battery")
    run_ok(workdir, *CREATE)
    write_private_file(workdir / "passphrase", '"correct\xa0horse\xa0battery"\r\n\x1a'.encode("utf-16"))
    run_ok(workdir, "rotate-ca", "cluster.yaml", "--now", *WITH_PASSPHRASE)
    assert is_encrypted_with(workdir, "correct horse battery", "ca-2")
    run_ok(workdir, "renew", "cluster.yaml", *WITH_PASSPHRASE)


@pytest.mark.parametrize("name", ["comment", "RTF", "echo in cmd.exe", "Windows-1252"])
def test_key_that_0_4_encrypted_with_an_ambiguous_file_still_opens(name: str, workdir: Path) -> None:
    content, _ = AMBIGUOUS_FILES[name]
    run_ok(workdir, "build", "cluster.yaml")
    encrypt_as_release_0_4(workdir, content)
    is_guessable = name in ("comment", "RTF")
    assert ("easy to guess" in run_ok(workdir, "renew", "cluster.yaml", *WITH_PASSPHRASE)) == is_guessable
    if is_guessable:
        assert "add --encrypt-ca-key" in run_refused(workdir, 2, "rotate-ca", "cluster.yaml", *WITH_PASSPHRASE)

    write_private_file(workdir / "passphrase", b"a-new-secret\n" + content.splitlines()[0])
    shutil.copytree(workdir / "pki", workdir / "backup")
    run_ok(workdir, *ENCRYPT)
    assert is_encrypted_with(workdir, "a-new-secret")
    shutil.copytree(workdir / "backup", workdir / "pki", dirs_exist_ok=True)
    run_ok(workdir, "rotate-ca", "cluster.yaml", "--encrypt-ca-key", *WITH_PASSPHRASE)
    assert is_encrypted_with(workdir, "a-new-secret", "ca-3")


def test_second_line_may_be_the_passphrase_of_the_previous_external_ca(workdir: Path) -> None:
    files = write_pkcs12(workdir / "ca.pfx", make_ca("etcd CA", ROOT_CA), "the external one")
    write_private_file(workdir / "passphrase", f"{SECRET}\nthe external one\n")
    write_pki_spec(workdir, ca=files)
    run_ok(workdir, "build", "cluster.yaml", *WITH_PASSPHRASE)
    write_pki_spec(workdir, ca={"previous": files})
    run_ok(workdir, *ROTATE)
    assert is_encrypted_with(workdir, SECRET, "ca-2")


def test_environment_supplies_the_passphrase_file_and_the_signing_key(workdir: Path) -> None:
    write_private_file(workdir / "passphrase", SECRET)
    write_private_file(workdir / "wrong", "another-secret")
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", workdir / "key"], check=True)
    env = make_environment(HOME=str(workdir), BUNDLEGEN_CA_PASSPHRASE_FILE="~/passphrase", BUNDLEGEN_SIGN_KEY="key")
    assert "is not encrypted without --encrypt-ca-key" in run_cli(workdir, "build", "cluster.yaml", env=env).stderr
    assert (workdir / "out/prod/create/SHA256SUMS.sig").exists()
    assert run_cli(workdir, "encrypt-ca-key", "prod", env=env).returncode == 0
    assert is_encrypted_with(workdir, SECRET)
    assert run_cli(workdir, "renew", "cluster.yaml", "--ca-passphrase-file", "wrong", env=env).returncode == 4
