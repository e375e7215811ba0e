"""The search for leaked private keys, on which the end-to-end tests of host keys rely."""

import base64
import gzip
import json

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.private_key_scan import find_private_keys


def test_secret_is_found_in_every_encoding_and_the_public_key_is_not():
    key = ec.generate_private_key(ec.SECP256R1())
    pem, der = (
        key.private_bytes(encoding, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        for encoding in (serialization.Encoding.PEM, serialization.Encoding.DER)
    )
    leaks = {
        "pem": pem,
        "der": der,
        "json": json.dumps(pem.decode()).encode(),
        "hex": der.hex(":").encode(),
        "bundle": b"#!/bin/sh\n" + gzip.compress(pem) + b"images",
        **{f"base64 at offset {offset}": base64.encodebytes(bytes(offset) + der) for offset in range(3)},
    }
    public = key.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    assert find_private_keys([pem], leaks | {"public key": public}) == list(leaks)
