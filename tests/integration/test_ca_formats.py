"""External CAs in the file formats that OpenSSL writes, with and without a passphrase."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from unittest.mock import patch

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, NoEncryption, PrivateFormat

from bundlegen.pki.ca_formats import parse_ca_file
from bundlegen.pki.issuance import CertKeyPair
from bundlegen.store import external_ca
from tests.support.builds import make_environment, read_tree, run_cli
from tests.support.ca_builds import read_pki_file, run_ok, run_refused, write_pki_spec
from tests.support.cli import run_bundlegen
from tests.support.company_pki import PASSPHRASE, ROOT_CA, WITH_PASSPHRASE, make_ca, write_pkcs12, write_private_file
from tests.support.pki import load_fixture_key

CA = make_ca("etcd CA", ROOT_CA)
RSA_CA = make_ca("etcd CA", ROOT_CA, key=load_fixture_key("ca"))
_EXPORT = "openssl pkcs12 -export -in ca.pem -inkey key.pem -certfile root.pem -out crt"
_CHAIN = "openssl crl2pkcs7 -nocrl -certfile root.pem -certfile ca.pem"
_PASS = "-passout file:passphrase"
# For each format: the commands that write the files "crt" and, if it is separate, "key".
FORMATS = {
    "PEM chain": "cat root.pem ca.pem > crt; cp key.pem key",
    "one PEM file": "cat key.pem ca.pem root.pem > crt",
    "PEM with CRLF": r"cat ca.pem key.pem | sed 's/$/\r/' > crt",
    "DER": "openssl x509 -in ca.pem -outform DER -out crt; openssl pkey -in key.pem -outform DER -out key",
    "PKCS #7 PEM": f"{_CHAIN} -out crt; cp key.pem key",
    "PKCS #7 DER": f"{_CHAIN} -outform DER -out crt; cp key.pem key",
    "PKCS #7 from Windows": f"{_CHAIN} | sed s/PKCS7/CERTIFICATE/ > crt; cp key.pem key",
    "PKCS #12 with an empty passphrase": f"{_EXPORT} -passout pass:",
    "encrypted PKCS #12": f"{_EXPORT} {_PASS}",
    "encrypted PKCS #12 with 3DES": f"{_EXPORT} {_PASS} -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1",
    "encrypted PKCS #12 as the key": f"{_EXPORT} {_PASS}; mv crt key; cp ca.pem crt",
    "encrypted PKCS #8": f"cat root.pem ca.pem > crt; openssl pkey -in key.pem -aes256 {_PASS} -out key",
    "encrypted PKCS #8 DER": f"cp ca.pem crt; openssl pkcs8 -topk8 -in key.pem {_PASS} -outform DER -out key",
    "encrypted traditional PEM": f"cp ca.pem crt; openssl ec -in key.pem -aes128 {_PASS} >> crt",
}


SAMPLE_FORMATS = ("DER", "PKCS #7 from Windows", "encrypted PKCS #8")
LONG_FORMAT = pytest.mark.long("the sample and the other tests in this file reach every parser")


@pytest.fixture
def workdir(tmp_path: Path) -> Path:
    write_private_file(tmp_path / "passphrase", f"{PASSPHRASE}\n")
    return tmp_path


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=() if name in SAMPLE_FORMATS else LONG_FORMAT) for name in FORMATS]
)
def test_each_format_yields_only_the_matching_certificate_and_its_key(name: str, workdir: Path) -> None:
    for file, content in (("ca", CA.certificate_pem), ("key", CA.key_pem), ("root", ROOT_CA.certificate_pem)):
        write_private_file(workdir / f"{file}.pem", content)
    subprocess.run(["sh", "-ec", f"umask 077; {FORMATS[name]}"], cwd=workdir, check=True, capture_output=True)
    files = {"certificate": "crt", **({"key": "key"} if (workdir / "key").exists() else {})}
    write_pki_spec(workdir, ca=files, caKeyHost="infra0")
    is_encrypted = name.startswith("encrypted")

    run_ok(workdir, "build", "cluster.yaml", *(WITH_PASSPHRASE if is_encrypted else ()))

    assert read_pki_file(workdir, "create", "etcd/ca.crt") == CA.certificate_pem
    assert read_pki_file(workdir, "create", "etcd/ca.key") == CA.key_pem


@pytest.mark.parametrize(
    "save",
    [
        lambda text: text.replace("\n", "\r\n").encode("utf-16"),
        lambda text: text.replace("\n", "\r").encode("utf-8-sig"),
        lambda text: text.rstrip().encode(),
    ],
    ids=["UTF-16", "CR", "no final newline"],
)
def test_pem_is_read_as_editors_save_it(save: Callable[[str], bytes]) -> None:
    encrypted = CA.key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, BestAvailableEncryption(b"secret"))
    for key in (CA.key_pem, encrypted):
        content = parse_ca_file(save((CA.certificate_pem + key).decode()), b"secret")
        assert content.certificates == (CA.certificate,)
        assert [item.public_key() for item in content.keys] == [CA.key.public_key()]
        assert not content.has_damaged_block


def test_quoted_key_is_refused_with_the_cause(tmp_path: Path) -> None:
    write_private_file(tmp_path / "ca.pem", CA.certificate_pem + CA.key_pem.replace(b"\n", b"\n> "))
    write_pki_spec(tmp_path, ca={"certificate": "ca.pem"})
    assert "indented or quoted" in run_refused(tmp_path, 4, "plan", "cluster.yaml")


def encode_pkcs12_with_keys(*cas: CertKeyPair) -> bytes:
    """Assemble an unencrypted file (RFC 7292), because OpenSSL cannot export more than one key."""

    def encode(tag: int, content: bytes) -> bytes:
        size = len(content)
        length = bytes([size]) if size < 128 else bytes([0x81, size]) if size < 256 else b"\x82" + size.to_bytes(2)
        return bytes([tag]) + length + content

    def encode_typed(oid_end: str, value: bytes) -> bytes:
        return encode(0x30, encode(6, bytes.fromhex(f"2a864886f70d01{oid_end}")) + encode(0xA0, value))

    bags = b"".join(
        encode_typed("0c0a0101", ca.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption()))
        + encode_typed("0c0a0103", encode_typed("091601", encode(4, ca.certificate.public_bytes(Encoding.DER))))
        for ca in cas
    )
    contents = encode(0x30, encode_typed("0701", encode(4, encode(0x30, bags))))
    return encode(0x30, encode(2, b"\3") + encode_typed("0701", encode(4, contents)))


@pytest.mark.parametrize("name", ["etcd CA", "another CA"])
def test_pkcs12_with_two_keys_is_refused_and_its_hint_leads_to_the_later_ca(name: str, workdir: Path) -> None:
    later_ca = make_ca(name, ROOT_CA, days=2000)
    write_private_file(workdir / "ca.p12", encode_pkcs12_with_keys(CA, later_ca))
    write_pki_spec(workdir, ca={"certificate": "ca.p12"})
    message = run_bundlegen(workdir, "build", "cluster.yaml", expect=4).stderr
    assert "more than one private key" in message

    command = message[message.index("(umask") :].partition(")")[0] + " -nodes -passin pass:)"
    subprocess.run(["sh", "-c", command], cwd=workdir, check=True, capture_output=True)
    write_pki_spec(workdir, ca={"certificate": "etcd-ca.pem"})
    if name == "another CA":
        assert "has keys for more than one certificate" in run_refused(workdir, 4, "build", "cluster.yaml")
    else:
        run_ok(workdir, "build", "cluster.yaml")
        assert read_pki_file(workdir, "create", "etcd/ca.crt") == later_ca.certificate_pem


def test_cluster_keeps_the_ca_that_it_got_from_an_ambiguous_file(workdir: Path) -> None:
    write_private_file(workdir / "ca.p12", encode_pkcs12_with_keys(CA, make_ca("etcd CA", ROOT_CA, days=2000)))
    write_pki_spec(workdir, ca={"certificate": "ca.p12"})
    with patch.object(external_ca, "_find_ambiguity", return_value=None):
        run_ok(workdir, "build", "cluster.yaml")
    run_ok(workdir, "renew", "cluster.yaml")
    assert read_pki_file(workdir, "2-renew", "etcd/ca.crt") == CA.certificate_pem


def test_decrypted_key_is_never_written_and_only_issuing_needs_the_passphrase(workdir: Path) -> None:
    write_pki_spec(workdir, ca=write_pkcs12(workdir / "ca.pfx", RSA_CA))
    assert "New certificates:  unknown" in run_ok(workdir, "plan", "cluster.yaml")
    assert "New certificates:  12" in run_ok(workdir, "plan", "cluster.yaml", *WITH_PASSPHRASE)
    output = run_ok(workdir, "build", "cluster.yaml", *WITH_PASSPHRASE)

    assert "New certificates:  12" in run_ok(workdir, "plan", "cluster.yaml", "renew")
    assert json.loads(run_ok(workdir, "status", "--json"))["clusters"]
    run_ok(workdir, "verify", "cluster.yaml")
    assert "up to date" in run_ok(workdir, "build", "cluster.yaml")
    assert "--ca-passphrase-file" in run_refused(workdir, 4, "renew", "cluster.yaml")
    output += run_ok(workdir, "renew", "cluster.yaml", *WITH_PASSPHRASE)

    der = RSA_CA.key.private_bytes(Encoding.DER, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    secrets = (RSA_CA.key_pem.splitlines()[12], der[600:640], PASSPHRASE.encode())
    written = [*read_tree(workdir / "pki").values(), *read_tree(workdir / "out").values(), output.encode()]
    assert not any(secret in content for secret in secrets for content in written)
    assert [read_pki_file(workdir, "create", "etcd/ca.key", f"infra{index}") for index in range(3)] == [None] * 3


def test_plan_warns_that_it_cannot_read_a_replaced_file(workdir: Path) -> None:
    write_pki_spec(workdir, ca=write_pkcs12(workdir / "ca.pfx", CA))
    run_ok(workdir, "build", "cluster.yaml", *WITH_PASSPHRASE)
    write_pkcs12(workdir / "ca.pfx", RSA_CA)
    for operation in ((), ("renew",)):
        assert "cannot take that CA into account" in run_ok(workdir, "plan", "cluster.yaml", *operation)
    assert "not the active CA" in run_refused(workdir, 4, "plan", "cluster.yaml", *WITH_PASSPHRASE)


def test_encrypted_key_goes_to_an_explicitly_named_host(workdir: Path) -> None:
    write_pki_spec(workdir, ca=write_pkcs12(workdir / "ca.pfx", CA), caKeyHost="infra1")
    run_ok(workdir, "build", "cluster.yaml", *WITH_PASSPHRASE)
    keys = [read_pki_file(workdir, "create", "etcd/ca.key", f"infra{index}") for index in range(3)]
    assert keys == [None, CA.key_pem, None]


def test_wrong_passphrase_changes_nothing(workdir: Path) -> None:
    write_pki_spec(workdir, ca=write_pkcs12(workdir / "ca.pfx", CA))
    write_private_file(workdir / "wrong", "incorrect horse\n")
    wrong = ("cluster.yaml", "--ca-passphrase-file", "wrong")
    assert "wrong passphrase for" in run_refused(workdir, 4, "build", *wrong)
    assert not (workdir / "pki").exists()
    run_ok(workdir, "build", "cluster.yaml", *WITH_PASSPHRASE)
    for command in ("build", "renew"):
        message = run_refused(workdir, 4, command, *wrong)
        assert "ca.pfx; nothing was changed" in message
        assert "horse" not in message


@pytest.mark.parametrize(
    ("content", "mode", "exit_code", "message"),
    [
        (None, 0, 2, "cannot read the file"),
        (b"\n", 0o600, 2, "is empty"),
        ("passphrase".encode("utf-16-le"), 0o600, 2, "UTF-8"),
        (b"passphrase", 0o644, 4, "chmod 0600"),
    ],
)
def test_unusable_passphrase_file_is_refused(
    content: bytes | None, mode: int, exit_code: int, message: str, tmp_path: Path
) -> None:
    write_pki_spec(tmp_path, ca=write_pkcs12(tmp_path / "ca.pfx", CA))
    if content is not None:
        (tmp_path / "passphrase").write_bytes(content)
        (tmp_path / "passphrase").chmod(mode)
    assert message in run_refused(tmp_path, exit_code, "build", "cluster.yaml", *WITH_PASSPHRASE)


@pytest.mark.long("a rare problem")
def test_rc2_file_without_the_legacy_provider_names_the_cause_and_its_hint_works(workdir: Path) -> None:
    for file, content in (("ca", CA.certificate_pem), ("key", CA.key_pem), ("root", ROOT_CA.certificate_pem)):
        write_private_file(workdir / f"{file}.pem", content)
    subprocess.run(["sh", "-ec", f"umask 077; {_EXPORT} -legacy {_PASS}"], cwd=workdir, check=True)
    write_pki_spec(workdir, ca={"certificate": "crt"})
    run_ok(workdir, "plan", "cluster.yaml", *WITH_PASSPHRASE)

    environment = make_environment(CRYPTOGRAPHY_OPENSSL_NO_LEGACY="1")
    result = run_cli(workdir, "build", "cluster.yaml", *WITH_PASSPHRASE, env=environment)
    assert (result.returncode, "encrypted with RC2" in result.stderr) == (4, True), result.stderr

    command = result.stderr[result.stderr.index("(umask") :].partition(")")[0] + " -nodes -passin file:passphrase)"
    subprocess.run(["sh", "-c", command], cwd=workdir, check=True, capture_output=True)
    write_pki_spec(workdir, ca={"certificate": "etcd-ca.pem"})
    assert run_cli(workdir, "build", "cluster.yaml", env=environment).returncode == 0
