"""Verification and extraction of bundles for each cluster variant, sealed and unsealed."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from bundlegen import layout
from bundlegen.output.extract import extract_bundle
from bundlegen.reader.bundle_file import read_bundle
from tests.support import image_archives
from tests.support.bundle_tampering import replace_in_file
from tests.support.bundle_verification import (
    SPEC,
    build_first_change,
    fatal_findings,
    fatal_messages,
    repack_bundle,
    replace_bundle,
)
from tests.support.parametrization import LONG

SINGLE_HOST = SPEC["hosts"][:1]
VARIANTS: dict[str, dict[str, Any]] = {
    "oldest Kubernetes, clients in system:masters": {"kubernetesVersion": "v1.22.17"},
    "a newer Kubernetes": {"kubernetesVersion": "v1.34.2"},
    "IPv6": {"hosts": [{"name": "a", "address": "fd00::a"}]},
    "extra SANs": {"hosts": [SINGLE_HOST[0] | {"extraSANs": ["etcd.example.net", "192.0.2.7", "*.example.net"]}]},
    "a rendered manifest": {"manifest": "rendered"},
    "CA key on no host": {"pki": {"encryptionAlgorithm": "ECDSA-P384", "caKeyHost": "none"}},
    "custom kubelet configuration path": {"kubelet": {"configFile": "/etc/kubernetes/kubelet.yaml"}},
    "images": {"images": ["etcd.tar"]},
}


@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("seal", [pytest.param(False, marks=LONG), True])
def test_every_cluster_variant_verifies_and_extracts(tmp_path: Path, variant: str, seal: bool) -> None:
    image = image_archives.write_image_archive(
        tmp_path / "etcd.tar", image_archives.make_docker_archive_files(content=image_archives.make_layer(size=700_000))
    )
    spec = SPEC | {"hosts": SINGLE_HOST} | VARIANTS[variant]
    change = build_first_change(tmp_path, spec | {"pki": spec["pki"] | {"seal": seal}}).directory
    bundle = next(change.glob("*.run"))
    assert fatal_findings(change) == []
    assert fatal_findings(bundle) == []
    extract_bundle(bundle, tmp_path / "unpacked")
    extracted = {
        path.relative_to(tmp_path / "unpacked").as_posix(): path for path in (tmp_path / "unpacked").rglob("*")
    }
    files = {name: path.read_bytes() for name, path in extracted.items() if path.is_file()}
    assert files.keys() - {"MANIFEST"} == read_bundle(bundle).sizes.keys()
    if variant == "images":
        assert files["images/etcd.tar"] == image.read_bytes()


def test_external_ca_verifies_only_with_the_pinned_fingerprint(tmp_path: Path) -> None:
    arguments = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "3650"]
    arguments += ["-subj", "/O=Example/CN=Example etcd CA", "-addext", "keyUsage=critical,keyCertSign,digitalSignature"]
    subprocess.run(
        ["openssl", *arguments, "-keyout", "ca.key", "-out", "ca.crt"], cwd=tmp_path, check=True, capture_output=True
    )
    (tmp_path / "ca.key").chmod(0o600)
    ca_fingerprint = (
        x509.load_pem_x509_certificate((tmp_path / "ca.crt").read_bytes()).fingerprint(hashes.SHA256()).hex()
    )
    pki = {
        "encryptionAlgorithm": "ECDSA-P256",
        "ca": {"certificate": "ca.crt", "key": "ca.key", "fingerprint": ca_fingerprint},
    }
    change = build_first_change(tmp_path, SPEC | {"pki": pki}).directory
    assert fatal_findings(change) == []
    # Change the pinned fingerprint inside a bundle, and update the checksums to match.
    path = next(change.glob("*.run"))
    replace_bundle(
        change, path.name, repack_bundle(path, replace_in_file(layout.SPEC_FILE, ca_fingerprint.encode(), b"ab" * 32))
    )
    assert any(
        f"does not match the CA fingerprint in {layout.SPEC_FILE}" in message for message in fatal_messages(change)
    )
