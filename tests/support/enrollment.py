"""Simulated hosts that generate their own keys, and write enrollment files and receipts as the installer does."""

from __future__ import annotations

import hashlib
import json
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from itertools import count
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from bundlegen.pki.entropy import generate_key
from bundlegen.pki.issuance import PrivateKey
from tests.support.records import serialize_receipt

MEMBER_KEYS = ("etcd-server", "etcd-peer", "etcd-healthcheck-client", "apiserver-etcd-client")
CONTROL_PLANE_KEYS = ("apiserver-etcd-client",)
Keys = dict[str, PrivateKey]

_run_numbers = count(1)


def generate_keys(host: str, algorithm: str = "ECDSA-P256") -> Keys:
    """Generate the keys of a member or, if its name starts with ``cp``, of a control plane."""
    return {name: generate_key(algorithm) for name in (CONTROL_PLANE_KEYS if host.startswith("cp") else MEMBER_KEYS)}


def encode_key(key: PrivateKey) -> str:
    return b64encode(key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).decode()


def _list_keys(keys: Keys) -> str:
    return "".join(f"{name} {encode_key(key)}\n" for name, key in keys.items())


def fingerprint_keys(keys: Keys) -> str:
    digest = hashlib.sha256(_list_keys(keys).encode()).hexdigest()
    return "-".join(digest[start : start + 4] for start in range(0, 20, 4))


def _sign(signer: PrivateKey, cluster: str, host: str, context: str, keys: Keys) -> str:
    statement = f"bundlegen host keys 1\ncluster {cluster}\nhost {host}\ncontext {context}\n{_list_keys(keys)}".encode()
    if isinstance(signer, rsa.RSAPrivateKey):
        return b64encode(signer.sign(statement, padding.PKCS1v15(), hashes.SHA256())).decode()
    return b64encode(signer.sign(statement, ec.ECDSA(hashes.SHA256()))).decode()


def _make_offer(cluster: str, host: str, context: str, keys: Keys) -> list[dict[str, str]]:
    return [
        {"name": name, "publicKey": encode_key(key), "proof": _sign(key, cluster, host, context, keys)}
        for name, key in keys.items()
    ]


def make_enrollment(host: str, keys: Keys, cluster: str = "prod") -> dict[str, Any]:
    """Return the content of HOST.enroll.json."""
    offer = _make_offer(cluster, host, "enroll", keys)
    return {"format": 1, "kind": "enrollment", "cluster": cluster, "host": host, "machineId": "", "keys": offer}


def write_enrollment(directory: Path, host: str, keys: Keys, cluster: str = "prod") -> Path:
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / f"{host}.enroll.json"
    path.write_text(json.dumps(make_enrollment(host, keys, cluster)))
    return path


def write_receipt(
    path: Path, change: Path, host: str, signer: Keys | None = None, offered: Keys | None = None, **fields: str
) -> None:
    """Write the receipt of a successful install, unless ``fields`` differ.

    If keys are ``offered``, the current keys in ``signer`` sign them.
    """
    record = json.loads((change / "change.json").read_text())
    bundle = next(item for item in record["hosts"] if item["name"] == host)
    time = f"{datetime.now(UTC) + timedelta(seconds=next(_run_numbers)):%Y-%m-%dT%H:%M:%SZ}"
    receipt: dict[str, Any] = {
        "format": 1, "cluster": record["cluster"], "change": record["change"], "host": host,
        "address": bundle["address"], "payloadDigest": bundle["payloadDigest"], "verb": "install", "startedAt": time,
        "endedAt": time, "exitCode": 0, "outcome": "installed", "error": "", "machineId": "", "changed": [],
    }  # fmt: skip
    if signer and offered:
        subject = (record["cluster"], host, bundle["payloadDigest"], offered)
        signing_key = signer.get("etcd-peer") or signer["apiserver-etcd-client"]
        receipt["nextKeys"] = {"keys": _make_offer(*subject), "signature": _sign(signing_key, *subject)}
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(serialize_receipt({**receipt, "previousReceiptDigest": None, **fields}))
