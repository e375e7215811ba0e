"""Every kind of cluster that can be built is verified as good, by itself and as a change, sealed or not."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from bundlegen import layout
from bundlegen.verify.extract import extract_bundle
from bundlegen.verify.reader import read_bundle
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

ONE = SPEC["hosts"][:1]
KINDS: dict[str, dict[str, Any]] = {
    "the oldest Kubernetes, organized clients": {"kubernetesVersion": "v1.22.17"},
    "a newer Kubernetes": {"kubernetesVersion": "v1.34.2"},
    "IPv6": {"hosts": [{"name": "a", "address": "fd00::a"}]},
    "more names": {"hosts": [ONE[0] | {"extraSANs": ["etcd.example.net", "192.0.2.7", "*.example.net"]}]},
    "a rendered manifest": {"manifest": "rendered"},
    "no CA key anywhere": {"pki": {"encryptionAlgorithm": "ECDSA-P384", "caKeyHost": "none"}},
    "another place for kubelet's configuration": {"kubelet": {"configFile": "/etc/kubernetes/kubelet.yaml"}},
    "images": {"images": ["etcd.tar"]},
}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seal", [False, True])
def test_it_is_good(tmp_path: Path, kind: str, seal: bool) -> None:
    image = image_archives.write_image_archive(
        tmp_path / "etcd.tar", image_archives.make_docker_archive_files(content=image_archives.make_layer(size=700_000))
    )
    change = build_first_change(tmp_path, SPEC | {"hosts": ONE} | KINDS[kind], seal=seal).directory
    bundle = next(change.glob("*.run"))
    assert fatal_findings(change) == []
    assert fatal_findings(bundle) == []
    extract_bundle(bundle, tmp_path / "unpacked")
    found = {path.relative_to(tmp_path / "unpacked").as_posix(): path for path in (tmp_path / "unpacked").rglob("*")}
    files = {name: path.read_bytes() for name, path in found.items() if path.is_file()}
    assert files.keys() - {"MANIFEST"} == read_bundle(bundle).sizes.keys()
    if kind == "images":
        assert files["images/etcd.tar"] == image.read_bytes()


def test_a_ca_of_your_own(tmp_path: Path) -> None:
    words = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "3650"]
    words += ["-subj", "/O=Example/CN=Example etcd CA", "-addext", "keyUsage=critical,keyCertSign,digitalSignature"]
    subprocess.run(
        ["openssl", *words, "-keyout", "ca.key", "-out", "ca.crt"], cwd=tmp_path, check=True, capture_output=True
    )
    (tmp_path / "ca.key").chmod(0o600)
    own = x509.load_pem_x509_certificate((tmp_path / "ca.crt").read_bytes()).fingerprint(hashes.SHA256()).hex()
    pki = {"encryptionAlgorithm": "ECDSA-P256", "ca": {"certificate": "ca.crt", "key": "ca.key", "fingerprint": own}}
    change = build_first_change(tmp_path, SPEC | {"pki": pki}).directory
    assert fatal_findings(change) == []
    # in a bundle that was changed by somebody who knows the format
    path = next(change.glob("*.run"))
    replace_bundle(change, path.name, repack_bundle(path, replace_in_file(layout.SPEC_FILE, own.encode(), b"ab" * 32)))
    assert any(f"does not match the CA fingerprint in {layout.SPEC_FILE}" in each for each in fatal_messages(change))
