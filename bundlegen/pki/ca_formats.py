"""Parsing of the file formats in which a CA is handed out: PEM, DER, PKCS #7 and PKCS #12.

The format is detected from the content, because file extensions such as .cer and .crt are used for several of them.
Any exception from a parser means "not this format", because cryptography raises more types than it documents.
"""

from __future__ import annotations

import re
import warnings
from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import load_der_private_key, load_pem_private_key

_PEM_BLOCK: Final = re.compile(rb"-----BEGIN ([A-Z0-9 #]+)-----((?:(?!-----).)*)-----END \1-----", re.DOTALL)
_CERTIFICATE_LABELS: Final = (b"CERTIFICATE", b"X509 CERTIFICATE", b"PKCS7", b"PKCS #7 SIGNED DATA")
_PKCS12_START: Final = re.compile(rb"\x30.{1,5}\x02\x01\x03\x30.{1,5}\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07", re.S)
"""Version 3, followed by a PKCS #7 content type (RFC 7292, section 4)."""


class CaFileContent(NamedTuple):
    """The readable content of a CA file.

    Attributes:
        certificates: The certificates. Those in an encrypted PKCS #12 file are missing.
        keys: The private keys that are not encrypted.
        is_encrypted: Whether a passphrase is needed to read the rest.
    """

    certificates: tuple[x509.Certificate, ...] = ()
    keys: tuple[PrivateKeyTypes, ...] = ()
    is_encrypted: bool = False


def parse_ca_file(content: bytes, passphrase: bytes | None = None) -> CaFileContent:
    """Return the certificates and keys in a file, skipping anything that is unknown or malformed.

    If ``passphrase`` is missing or wrong, ``is_encrypted`` is set in the result.
    """
    with warnings.catch_warnings():
        # cryptography warns about BER encoding, which Windows and Java use and which the user cannot change.
        warnings.simplefilter("ignore")
        if _PKCS12_START.match(content):
            return _parse_pkcs12(content, passphrase)
        if blocks := list(_PEM_BLOCK.finditer(content)):
            return _parse_pem_blocks(blocks, passphrase)
        key_content = _parse_key(partial(load_der_private_key, content), passphrase)
        return key_content._replace(certificates=_parse_der_certificates(content))


def _parse_pem_blocks(blocks: list[re.Match[bytes]], passphrase: bytes | None) -> CaFileContent:
    certificates: list[x509.Certificate] = []
    key_contents = []
    for block in blocks:
        if block[1].endswith(b"PRIVATE KEY"):
            key_contents.append(_parse_key(partial(load_pem_private_key, block[0]), passphrase))
        # Active Directory Certificate Services labels a PKCS #7 chain CERTIFICATE, so the label does not tell which.
        elif block[1] in _CERTIFICATE_LABELS:
            with suppress(ValueError):
                certificates += _parse_der_certificates(b64decode(block[2]))
    keys = tuple(key for key_content in key_contents for key in key_content.keys)
    return CaFileContent(tuple(certificates), keys, any(key_content.is_encrypted for key_content in key_contents))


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
    from cryptography.hazmat.primitives.serialization import pkcs12

    with suppress(Exception):
        key, certificate, chain = pkcs12.load_key_and_certificates(content, passphrase)
        return CaFileContent(tuple(filter(None, (certificate, *chain))), () if key is None else (key,))
    return CaFileContent(is_encrypted=True)
