"""Keys and passphrases as platforms mount them, in archives, and of the wrong size."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from bundlegen.store import filesystems
from tests.support.builds import run_cli
from tests.support.ca_builds import read_chain, run_ok, run_refused, write_pki_spec
from tests.support.company_pki import PASSPHRASE, ROOT_CA, make_ca, write_private_file
from tests.support.manglings import make_zip, set_password_flag

CA = make_ca("etcd CA", ROOT_CA)
CERTIFICATE = CA.certificate.public_bytes(Encoding.PEM)
KEY = CA.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
ARCHIVE = make_zip({"ca/ca.cer": CA.certificate.public_bytes(Encoding.DER), "ca/ca.key": KEY, "README.txt": "Hello"})


@pytest.mark.parametrize(
    ("mount", "remedies"),
    [("tmpfs ro,relatime", None), ("ext4 ro", ("<(cat", "install -b")), ("tmpfs rw", ("chmod", "chmod"))],
)
def test_world_readable_secret_is_used_or_refused_with_a_remedy_that_works_on_its_mount(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mount: str, remedies: tuple[str, str] | None
) -> None:
    (tmp_path / "mounts").write_text(f"none {tmp_path}/secret {mount} 0 0\n")
    monkeypatch.setattr(filesystems, "_MOUNT_TABLE", tmp_path / "mounts")
    (tmp_path / "secret").mkdir()
    for name, content in (("passphrase", PASSPHRASE.encode()), ("ca", CERTIFICATE + KEY)):
        (tmp_path / "secret" / name).write_bytes(content)
        (tmp_path / "secret" / name).chmod(0o644)
    cases = [
        ({"encryptCaKey": True}, ("--ca-passphrase-file", "secret/passphrase")),
        ({"ca": {"certificate": "secret/ca"}}, ()),
    ]
    for index, (pki, options) in enumerate(cases):
        write_pki_spec(tmp_path, **pki)
        if remedies is None:
            run_ok(tmp_path, "plan", "cluster.yaml", *options)
        else:
            assert remedies[index] in run_refused(tmp_path, 4, "plan", "cluster.yaml", *options)


def test_ca_in_a_zip_archive_is_used(tmp_path: Path) -> None:
    write_private_file(tmp_path / "ca.zip", ARCHIVE)
    write_pki_spec(tmp_path, ca={"certificate": "ca.zip"})
    run_ok(tmp_path, "build", "cluster.yaml")
    assert read_chain(tmp_path, "create", "etcd/ca.crt") == [CA.certificate]


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (set_password_flag(ARCHIVE), "ZIP archive with a password"),
        (ARCHIVE[:-30], "damaged archive"),
        (make_zip({"ca.crt": CERTIFICATE}), "no usable private key"),
    ],
    ids=["password", "cut off", "no key"],
)
def test_unusable_archive_is_refused_with_the_cause(tmp_path: Path, content: bytes, cause: str) -> None:
    write_private_file(tmp_path / "ca.zip", content)
    write_pki_spec(tmp_path, ca={"certificate": "ca.zip"})
    assert cause in run_refused(tmp_path, 4, "plan", "cluster.yaml")


@pytest.mark.long("it starts processes with a memory limit, and a regression would change no file")
@pytest.mark.parametrize(
    ("ca", "options"),
    [
        ({"certificate": "disk.img"}, ()),
        ({"certificate": "ca.pem", "key": "disk.img"}, ()),
        ({"certificate": "ca.pem"}, ("--sign-key", "disk.img")),
    ],
    ids=["certificate", "key", "signing key"],
)
def test_huge_file_is_refused_without_being_read(tmp_path: Path, ca: dict[str, str], options: tuple[str, ...]) -> None:
    write_private_file(tmp_path / "ca.pem", CERTIFICATE + KEY)
    write_private_file(tmp_path / "disk.img", b"")
    os.truncate(tmp_path / "disk.img", 5 << 30)
    write_pki_spec(tmp_path, ca=ca)
    result = run_cli(tmp_path, "build", "cluster.yaml", *options, before=("prlimit", f"--as={2 << 30}"))
    assert result.returncode in (2, 4)
    assert "too large" in result.stderr
