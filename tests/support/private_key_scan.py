"""A search for the secret numbers of private keys, in the encodings in which a program could leak them."""

from __future__ import annotations

import base64
import binascii
import re
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

FRAGMENT_BYTES = 15  # Too long to occur by chance. A multiple of 3, so that its base64 has no padding.
ENCODED_WORD = re.compile(rb"[A-Za-z0-9+/]{20,}")
GZIP_HEADER = re.compile(rb"\x1f\x8b\x08")
SEPARATORS = re.compile(rb"\\n|[\s:]")  # Line breaks in PEM and JSON, and the colons in the output of openssl.


def list_secret_fragments(key_pem: bytes) -> set[bytes]:
    """Return parts of a key's secret numbers, at each of the three alignments that base64 can have."""
    key = serialization.load_pem_private_key(key_pem, None, unsafe_skip_rsa_key_validation=True)
    if isinstance(key, rsa.RSAPrivateKey):
        numbers = [key.private_numbers().d, key.private_numbers().p, key.private_numbers().q]
    else:
        assert isinstance(key, ec.EllipticCurvePrivateKey)
        numbers = [key.private_numbers().private_value]
    fragments = set()
    for number in numbers:
        secret = number.to_bytes((number.bit_length() + 7) // 8)
        for start in range(len(secret) - FRAGMENT_BYTES + 1):
            if start % FRAGMENT_BYTES < 3:
                fragments.add(secret[start : start + FRAGMENT_BYTES])
    return fragments


def _list_readings(content: bytes) -> Iterator[bytes]:
    """Yield the content and each gzip stream in it, such as the payload of a bundle."""
    yield content
    for match in GZIP_HEADER.finditer(content):
        with suppress(zlib.error):
            yield zlib.decompressobj(wbits=31).decompress(content[match.start() :])


def find_private_keys(keys: Iterable[bytes], contents: Mapping[str, bytes]) -> list[str]:
    """Return the names of the contents that include part of a PEM key's secret: raw, in hexadecimal or in base64."""
    fragments = set().union(*map(list_secret_fragments, keys))
    assert fragments
    encodings = (base64.b64encode, base64.b16encode, binascii.hexlify)
    encoded_fragments = {encode(fragment) for fragment in fragments for encode in encodings}

    def has_fragment(reading: bytes) -> bool:
        words = b" ".join(set(ENCODED_WORD.findall(SEPARATORS.sub(b"", reading))))
        return any(part in reading for part in fragments) or any(part in words for part in encoded_fragments)

    return [name for name, content in contents.items() if any(map(has_fragment, _list_readings(content)))]
