"""Validation of the public keys that hosts offer for certification (``pki.keys: host``).

An offer is untrusted input. Each of its keys signs a statement that names the cluster, the host and all keys of the
offer. This proves possession of the private key, and keeps the offer from being used for another host.
"""

from __future__ import annotations

import hashlib
from base64 import b64decode, b64encode
from collections.abc import Callable, Sequence
from functools import cache
from math import gcd, isqrt, prod
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_der_public_key

from bundlegen import layout
from bundlegen.pki import catalog
from bundlegen.pki.catalog import KeySet
from bundlegen.pki.issuance import PublicKey, key_algorithm

ENROLLMENT_CONTEXT: Final = "enroll"
"""The context of the statement in an enrollment file. In a receipt, the context is the payload digest."""

_RSA_EXPONENT: Final = 65537
_MIN_RSA_BITS: Final = 2048
_MIN_CURVE_BITS: Final = 256
_SMALL_PRIME_LIMIT: Final = 10_000
_FERMAT_ROUNDS: Final = 32


class OfferError(ValueError):
    """An offer must not be certified. The message is worded to follow the name of the file."""


class OfferedKey(NamedTuple):
    """One key of an offer.

    Attributes:
        name: The catalog name of the certificate that the key is for.
        public_key: The result of :func:`encode_public_key`.
        proof: The key's signature of the statement, in Base64.
    """

    name: str
    public_key: str
    proof: str


class OfferSubject(NamedTuple):
    """The host that an offer must come from, and the algorithm that its keys must have."""

    cluster: str
    host: str
    role: layout.Role
    algorithm: str
    context: str


def list_key_names(role: layout.Role) -> tuple[str, ...]:
    """Return the names of the certificates for which a host with ``role`` has a key, in catalog order."""
    return tuple(spec.name for spec in catalog.LEAF_SPECS if role in spec.roles)


def get_signing_key(keys: KeySet) -> str:
    """Return the key with which a host signs its next keys: a member's peer key, or a control plane's only key."""
    return keys.get(catalog.ETCD_PEER) or keys.get(catalog.APISERVER_ETCD_CLIENT, "")


def fingerprint_key_set(keys: KeySet) -> str:
    """Return the short fingerprint that hosts print for their keys, such as ``3f2a-91c0-77de-0b14-a9e3``."""
    digest = hashlib.sha256(_format_key_lines(keys).encode()).hexdigest()
    return "-".join(digest[start : start + 4] for start in range(0, 20, 4))


def read_certified_keys(role: layout.Role, read_file: Callable[[str], bytes | None]) -> KeySet:
    """Return the public keys in a host's certificates, which ``read_file`` returns by destination.

    Raises:
        ValueError: A certificate is missing or invalid.
    """
    return {
        spec.name: extract_public_key(read_file(layout.pki_path(f"{spec.base_name}.crt")) or b"")
        for spec in catalog.LEAF_SPECS
        if role in spec.roles
    }


def extract_public_key(pem: bytes) -> str:
    """Return the encoded public key of the first certificate in ``pem``. Raise ValueError if there is none."""
    try:
        key = x509.load_pem_x509_certificate(pem).public_key()
    except UnsupportedAlgorithm as error:
        raise ValueError("unsupported key type") from error
    return b64encode(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).decode()


def encode_public_key(key: PublicKey) -> str:
    """Encode a public key as a DER SubjectPublicKeyInfo in Base64."""
    return b64encode(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).decode()


def decode_public_key(text: str) -> PublicKey:
    """Reverse :func:`encode_public_key`, raising ValueError for any other text.

    Only the canonical encoding is accepted, so that two keys are equal exactly if their texts are.
    """
    try:
        key = load_der_public_key(b64decode(text, validate=True))
    except UnsupportedAlgorithm as error:
        raise ValueError("unsupported key type") from error
    if not isinstance(key, rsa.RSAPublicKey | ec.EllipticCurvePublicKey) or encode_public_key(key) != text:
        raise ValueError("unsupported key type or encoding")
    return key


def format_statement(subject: OfferSubject, keys: KeySet) -> bytes:
    """Return the text that the keys of an offer sign."""
    header = f"bundlegen host keys 1\ncluster {subject.cluster}\nhost {subject.host}\ncontext {subject.context}\n"
    return (header + _format_key_lines(keys)).encode()


def _format_key_lines(keys: KeySet) -> str:
    return "".join(f"{spec.name} {keys[spec.name]}\n" for spec in catalog.LEAF_SPECS if spec.name in keys)


def validate_offer(subject: OfferSubject, offer: Sequence[OfferedKey]) -> KeySet:
    """Return the public keys of an offer, after checking their strength and their proofs of possession.

    Raises:
        OfferError: The offer has the wrong keys, a weak key, or a missing or invalid proof.
    """
    names = list_key_names(subject.role)
    if sorted(item.name for item in offer) != sorted(names):
        raise OfferError(f"does not have exactly one key for each certificate of {subject.host}: {', '.join(names)}")
    keys = {item.name: item.public_key for item in offer}
    if len(set(keys.values())) != len(keys):
        raise OfferError("uses the same key for several certificates")
    for item in offer:
        _require_strong_key(item, subject.algorithm)
    statement = format_statement(subject, keys)
    for item in offer:
        if not item.proof:
            raise OfferError(f"has no proof of possession for the {item.name} key")
        if not is_valid_signature(item.public_key, item.proof, statement):
            raise OfferError(
                f"has an invalid proof of possession for the {item.name} key, so it was modified or was not written "
                f"by {subject.host}"
            )
    return {name: keys[name] for name in names}


def is_valid_signature(public_key: str, signature: str, statement: bytes) -> bool:
    """Return whether ``signature`` is what ``openssl dgst -sha256 -sign`` writes for ``statement``, in Base64."""
    try:
        key, raw_signature = decode_public_key(public_key), b64decode(signature, validate=True)
        if isinstance(key, rsa.RSAPublicKey):
            key.verify(raw_signature, statement, padding.PKCS1v15(), hashes.SHA256())
        else:
            key.verify(raw_signature, statement, ec.ECDSA(hashes.SHA256()))
    except (ValueError, InvalidSignature):
        return False
    return True


def _require_strong_key(item: OfferedKey, algorithm: str) -> None:
    """Raise OfferError unless the key is valid, has no known weakness, and uses ``algorithm``."""
    try:
        key = decode_public_key(item.public_key)
    except ValueError:
        raise OfferError(f"has an invalid or unsupported public key for {item.name}") from None
    if weakness := _describe_weakness(key):
        raise OfferError(f"offers a weak key for {item.name}: {weakness}")
    if key_algorithm(key) != algorithm:
        actual = key_algorithm(key) or "an unsupported algorithm"
        raise OfferError(f"offers a key for {item.name} that uses {actual}, but pki.encryptionAlgorithm is {algorithm}")


def _describe_weakness(key: PublicKey) -> str:
    """Return why a key is weak, or an empty string."""
    if isinstance(key, ec.EllipticCurvePublicKey):
        return f"its curve has only {key.key_size} bits" if key.key_size < _MIN_CURVE_BITS else ""
    numbers = key.public_numbers()
    if key.key_size < _MIN_RSA_BITS:
        return f"it has only {key.key_size} bits"
    if numbers.e != _RSA_EXPONENT:
        return f"its public exponent is not {_RSA_EXPONENT}"
    if gcd(numbers.n, _multiply_small_primes()) != 1:
        return "its modulus has a small factor"
    return "its prime factors are too close together" if _has_close_factors(numbers.n) else ""


@cache
def _multiply_small_primes() -> int:
    composites = {
        n for step in range(2, isqrt(_SMALL_PRIME_LIMIT) + 1) for n in range(2 * step, _SMALL_PRIME_LIMIT, step)
    }
    return prod(n for n in range(2, _SMALL_PRIME_LIMIT) if n not in composites)


def _has_close_factors(modulus: int) -> bool:
    """Return whether a few rounds of Fermat's method factor ``modulus``."""
    start = isqrt(modulus - 1) + 1
    differences = (root * root - modulus for root in range(start, start + _FERMAT_ROUNDS))
    return any(isqrt(difference) ** 2 == difference for difference in differences)
