"""A company's root and intermediate CAs, and the files in which they are handed out."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, pkcs12
from cryptography.x509.oid import NameOID

from bundlegen.pki.issuance import CertKeyPair, PrivateKey

PASSPHRASE = "correct horse bättery"
WITH_PASSPHRASE = ("--ca-passphrase-file", "passphrase")


def make_ca(
    name: str,
    issuer: CertKeyPair | None = None,
    *,
    key: PrivateKey | None = None,
    path_length: int | None = None,
    days: int = 1000,
    extensions: tuple[tuple[x509.ExtensionType, bool], ...] = (),
) -> CertKeyPair:
    """Return a CA that expires in ``days`` days. It is a root unless ``issuer`` is given."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name(
        [x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Example"), x509.NameAttribute(NameOID.COMMON_NAME, name)]
    )
    signer, now = issuer.key if issuer else key, datetime.now(UTC)
    builder = x509.CertificateBuilder(
        issuer.certificate.subject if issuer else subject,
        subject,
        key.public_key(),
        x509.random_serial_number(),
        now - timedelta(days=10),
        now + timedelta(days=days),
    )
    for extension, critical in (
        (x509.BasicConstraints(ca=True, path_length=path_length), True),
        (x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False),
        (x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), False),
        *extensions,
    ):
        builder = builder.add_extension(extension, critical)
    return CertKeyPair(builder.sign(signer, hashes.SHA256()), key)


ROOT_CA = make_ca("Root CA", days=7000)


def write_private_file(path: Path, content: bytes | str) -> None:
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    path.chmod(0o600)


def write_pkcs12(path: Path, ca: CertKeyPair, passphrase: str = PASSPHRASE) -> dict[str, Any]:
    """Write an encrypted PKCS #12 file with the CA and the root, and return the fields that refer to it."""
    encryption = BestAvailableEncryption(passphrase.encode())
    content = pkcs12.serialize_key_and_certificates(b"etcd", ca.key, ca.certificate, [ROOT_CA.certificate], encryption)
    write_private_file(path, content)
    return {"certificate": path.name}


def write_pem(path: Path, ca: CertKeyPair) -> dict[str, Any]:
    """Write the root, the CA and its unencrypted key to one file, and return the fields that refer to it."""
    write_private_file(path, ROOT_CA.certificate_pem + ca.certificate_pem + ca.key_pem)
    return {"certificate": path.name}
