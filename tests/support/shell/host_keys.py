"""The workstation's side of `pki.keys: host`, reduced to what the installer tests need."""

import base64
import hashlib
import json

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa

from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, encode_cert_pem, get_test_ca

KEY_DIR = f"{CLUSTER_STATE_DIR}/keys"
BASE_NAMES = {
    "etcd-server": "etcd/server",
    "etcd-peer": "etcd/peer",
    "etcd-healthcheck-client": "etcd/healthcheck-client",
    "apiserver-etcd-client": "apiserver-etcd-client",
}


def verify_signature(public_key, signature, statement):
    scheme = (padding.PKCS1v15(), hashes.SHA256())
    if not isinstance(public_key, rsa.RSAPublicKey):
        scheme = (ec.ECDSA(hashes.SHA256()),)
    public_key.verify(base64.b64decode(signature, validate=True), statement, *scheme)


def format_key_lines(keys):
    return "".join(f"{key['name']} {key['publicKey']}\n" for key in keys)


def format_statement(document, context, keys):
    header = f"bundlegen host keys 1\ncluster {document['cluster']}\nhost {document['host']}\ncontext {context}\n"
    return (header + format_key_lines(keys)).encode()


def format_fingerprint(keys):
    digits = hashlib.sha256(format_key_lines(keys).encode()).hexdigest()
    return "-".join(digits[start : start + 4] for start in range(0, 20, 4))


def read_offer(document, context, keys):
    """Verify each proof of possession, and return the public keys by certificate name."""
    public_keys = {}
    for key in keys:
        public_key = serialization.load_der_public_key(base64.b64decode(key["publicKey"], validate=True))
        verify_signature(public_key, key["proof"], format_statement(document, context, keys))
        public_keys[key["name"]] = public_key
    return public_keys


def enroll(host, payload):
    """Run the `enroll` verb, and return the offered public keys."""
    result = host.install(payload, "enroll", env={"USER_PWD": "/media"})
    assert result.returncode == 0, result.stdout + result.stderr
    document = json.loads(host.path(f"/media/{payload.host}.enroll.json").read_text())
    assert f"Key fingerprint: {format_fingerprint(document['keys'])}\n" in result.stdout
    return read_offer(document, "enroll", document["keys"])


def read_next_keys(host):
    """Return the keys that the newest receipt offers, after verifying that the installed peer key has signed them."""
    receipt = json.loads(host.receipts()[-1].read_text())
    offer, context = receipt["nextKeys"], receipt["payloadDigest"]
    signer = x509.load_pem_x509_certificate(host.path(f"{PKI}/etcd/peer.crt").read_bytes()).public_key()
    verify_signature(signer, offer["signature"], format_statement(receipt, context, offer["keys"]))
    return read_offer(receipt, context, offer["keys"])


def with_host_keys(payload, public_keys=None, algorithm="ECDSA-P256"):
    """Remove every private key from a payload, and return it. ``public_keys`` replace those in its certificates."""
    payload.conf["HOST_KEYS"] = algorithm
    payload.files = {path: file for path, file in payload.files.items() if not path.endswith(".key")}
    for name, public_key in (public_keys or {}).items():
        path = f"{PKI}/{BASE_NAMES[name]}.crt"
        model = x509.load_pem_x509_certificate(payload.files[path][1])
        builder = x509.CertificateBuilder(
            model.issuer, model.subject, public_key, x509.random_serial_number(),
            model.not_valid_before_utc.replace(tzinfo=None), model.not_valid_after_utc.replace(tzinfo=None),
            list(model.extensions),
        )  # fmt: skip
        payload.files[path] = ("0644", encode_cert_pem(builder.sign(get_test_ca(payload.ca).key, hashes.SHA256())))
    return payload


def read_installed_keys(host):
    """Return the public halves of the installed private keys, by certificate name."""
    return {
        name: serialization.load_pem_private_key(host.path(f"{PKI}/{base}.key").read_bytes(), None).public_key()
        for name, base in BASE_NAMES.items()
    }


def read_key_directory(host):
    """Return the content of each saved key, by file name."""
    return {path.name: path.read_bytes() for path in host.path(KEY_DIR).glob("*.key")}
