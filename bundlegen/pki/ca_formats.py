"""Parsing of the file formats in which a CA is handed out: PEM, DER, PKCS #7 and PKCS #12.

The format is detected from the content, because file extensions such as .cer and .crt are used for several of them.
Any exception from a parser means "not this format", because cryptography raises more types than it documents.
"""

from __future__ import annotations

import re
import warnings
from base64 import b64decode
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.decrepit.ciphers.algorithms import RC2
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.ciphers import Cipher, modes
from cryptography.hazmat.primitives.serialization import load_der_private_key, load_pem_private_key, pkcs12

from bundlegen.system.file_types import decode_text

_PEM_BLOCK: Final = re.compile(rb"-----BEGIN ([A-Z0-9 #]+)-----((?:(?!-----).)*)-----END \1-----", re.DOTALL)
_CERTIFICATE_LABELS: Final = (b"CERTIFICATE", b"X509 CERTIFICATE", b"PKCS7", b"PKCS #7 SIGNED DATA")
_PKCS12_START: Final = re.compile(rb"\x30.{1,5}\x02\x01\x03\x30.{1,5}\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07", re.S)
"""Version 3, followed by a PKCS #7 content type (RFC 7292, section 4)."""
_PKCS12_KEY_BAG: Final = re.compile(rb"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01[\x01\x02]")
"""The type of a keyBag or a pkcs8ShroudedKeyBag (RFC 7292, section 4.2)."""
_PKCS12_LEGACY_CIPHER: Final = re.compile(rb"\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01[\x01\x02\x05\x06]")
"""The password-based encryption schemes with RC4 or RC2 (RFC 7292, appendix C)."""


class CaFileContent(NamedTuple):
    """The readable content of a CA file.

    Attributes:
        certificates: The certificates. Those in an encrypted PKCS #12 file are missing.
        keys: The private keys that are not encrypted.
        is_encrypted: Whether a passphrase is needed to read the rest.
        has_unread_key: Whether this is a PKCS #12 file with more than one key. Only the first can be read.
        has_damaged_block: Whether a certificate or key in a PEM file is incomplete or malformed.
    """

    certificates: tuple[x509.Certificate, ...] = ()
    keys: tuple[PrivateKeyTypes, ...] = ()
    is_encrypted: bool = False
    has_unread_key: bool = False
    has_damaged_block: bool = False


def parse_ca_file(content: bytes, passphrase: bytes | None = None) -> CaFileContent:
    """Return the certificates and keys in a file, skipping anything that is unknown or malformed.

    If ``passphrase`` is missing or wrong, ``is_encrypted`` is set in the result.
    """
    with warnings.catch_warnings():
        # cryptography warns about BER encoding, which Windows and Java use and which the user cannot change.
        warnings.simplefilter("ignore")
        if _PKCS12_START.match(content):
            return _parse_pkcs12(content, passphrase)
        if _PEM_BLOCK.search(text := decode_text(content).encode()):
            return _parse_pem(text, passphrase)
        key_content = _parse_key(partial(load_der_private_key, content), passphrase)
        return key_content._replace(certificates=_parse_der_certificates(content))


def merge_ca_contents(contents: Sequence[CaFileContent]) -> CaFileContent:
    """Return the content of several files, such as those in an archive, as that of one."""
    return CaFileContent(
        certificates=tuple(dict.fromkeys(item for content in contents for item in content.certificates)),
        keys=tuple(key for content in contents for key in content.keys),
        is_encrypted=any(content.is_encrypted for content in contents),
        has_unread_key=any(content.has_unread_key for content in contents),
        has_damaged_block=any(content.has_damaged_block for content in contents),
    )


def needs_legacy_provider(content: bytes) -> bool:
    """Return whether no passphrase can decrypt a file, because it uses RC2 or RC4 and OpenSSL has neither loaded."""
    if not _PKCS12_LEGACY_CIPHER.search(content):
        return False
    with suppress(Exception):
        Cipher(RC2(bytes(16)), modes.CBC(bytes(8))).decryptor()
        return False
    return True


def _parse_pem(text: bytes, passphrase: bytes | None) -> CaFileContent:
    certificates: list[x509.Certificate] = []
    key_contents = []
    blocks = list(_PEM_BLOCK.finditer(text))
    is_damaged = len(blocks) != text.count(b"-----BEGIN ")
    for block in blocks:
        label, body = block.groups()
        if label.endswith(b"PRIVATE KEY"):
            key_content = _parse_key(partial(load_pem_private_key, block[0]), passphrase)
            key_contents.append(key_content)
            is_damaged |= not (key_content.keys or key_content.is_encrypted)
        # Active Directory Certificate Services labels a PKCS #7 chain CERTIFICATE, so the label does not tell which.
        elif label in _CERTIFICATE_LABELS:
            count_before = len(certificates)
            with suppress(ValueError):
                certificates += _parse_der_certificates(b64decode(body))
            is_damaged |= len(certificates) == count_before
    keys = tuple(key for key_content in key_contents for key in key_content.keys)
    is_encrypted = any(key_content.is_encrypted for key_content in key_contents)
    return CaFileContent(tuple(certificates), keys, is_encrypted, has_damaged_block=is_damaged)


def _parse_der_certificates(content: bytes) -> tuple[x509.Certificate, ...]:
    """Parse one DER certificate or a PKCS #7 chain. Return nothing for any other content."""
    with suppress(Exception):
        return (x509.load_der_x509_certificate(content),)
    # This module is slow to import, and most CAs do not need it.
    from cryptography.hazmat.primitives.serialization import pkcs7

    with suppress(Exception):
        return tuple(pkcs7.load_der_pkcs7_certificates(content))
    return ()


def _parse_key(load_key: Callable[[bytes | None], PrivateKeyTypes], passphrase: bytes | None) -> CaFileContent:
    """Load a key with ``load_key``, which takes the passphrase and raises TypeError if it needs one."""
    is_encrypted = False
    with suppress(Exception):
        try:
            return CaFileContent(keys=(load_key(None),))
        except TypeError:
            is_encrypted = True
        return CaFileContent(keys=(load_key(passphrase),))
    return CaFileContent(is_encrypted=is_encrypted)


def _parse_pkcs12(content: bytes, passphrase: bytes | None) -> CaFileContent:
    """Parse a PKCS #12 file. One that has an empty passphrase counts as unencrypted."""
    with suppress(Exception):
        key, certificate, chain = pkcs12.load_key_and_certificates(content, passphrase)
        # Keys inside an encrypted part of the file cannot be counted, but a second generation of the CA implies one.
        has_unread_key = len(_PKCS12_KEY_BAG.findall(content)) > 1 or (
            certificate is not None and any(_is_successor(other, certificate) for other in chain)
        )
        certificates = tuple(filter(None, (certificate, *chain)))
        return CaFileContent(certificates, () if key is None else (key,), has_unread_key=has_unread_key)
    return CaFileContent(is_encrypted=True)


def _is_successor(certificate: x509.Certificate, ca: x509.Certificate) -> bool:
    """Return whether a certificate has the subject of ``ca``, another key and a later expiry."""
    return (
        certificate.subject == ca.subject
        and certificate.not_valid_after_utc > ca.not_valid_after_utc
        and certificate.public_key() != ca.public_key()
    )
