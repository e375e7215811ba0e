"""When two certificates are the same CA, and which names a CA may certify."""

from __future__ import annotations

from dataclasses import replace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from bundlegen.pki.authority import Authority
from bundlegen.pki.ca_formats import CaFileContent, merge_ca_contents
from bundlegen.pki.catalog import host_cert_requests
from bundlegen.pki.name_constraints import list_violations
from tests.support.pki import load_fixture_key, make_external_ca, make_pki_cluster

KEYS = {name: load_fixture_key(name) for name in ("ecdsa", "ca", "leaf")}


def make_authority(
    key: str = "ecdsa", name: str = "CA", identifier: bytes = b"1", path_length: int | None = None
) -> Authority:
    pair = make_external_ca(KEYS[key], name, x509.SubjectKeyIdentifier(identifier) if identifier else None, path_length)
    return Authority(pair.certificate, lambda: pair.key)


def test_renewal_needs_the_same_key_subject_and_key_identifier() -> None:
    active = make_authority()
    assert make_authority(path_length=1).is_renewal_of(active)
    assert make_authority(identifier=b"").is_renewal_of(active)
    for other in (active, make_authority(key="ca"), make_authority(name="ca"), make_authority(identifier=b"2")):
        assert not other.is_renewal_of(active)


@pytest.mark.parametrize(("signer", "is_intermediate"), [("ca", False), ("ecdsa", True), ("leaf", True)])
def test_ca_with_the_name_of_its_issuer_is_a_root_only_if_it_signed_itself(signer: str, is_intermediate: bool) -> None:
    root = make_authority("ca").certificate
    builder = x509.CertificateBuilder(
        root.subject, root.subject, root.public_key(), 1, root.not_valid_before_utc, root.not_valid_after_utc
    )
    ca = Authority(builder.sign(KEYS[signer], hashes.SHA256()), lambda: KEYS["ca"], is_external=True)
    assert ca.is_intermediate == is_intermediate


@pytest.mark.parametrize("problem", ["is_encrypted", "has_unread_key", "has_damaged_block"])
def test_problem_of_one_file_in_an_archive_is_kept(problem: str) -> None:
    content = CaFileContent()._replace(**{problem: True})
    assert merge_ca_contents([CaFileContent(), content]) == content


@pytest.mark.parametrize(
    ("name", "excluded", "is_violation"),
    [
        ("*.example.net", "etcd.example.net", True),
        ("*.example.net", "a.etcd.example.net", False),
        ("etcd.example.net", "example.net", True),
        ("etcd.myexample.net", "example.net", False),
        ("etcd.example.net", "", True),
    ],
)
def test_excluded_subtree_forbids_the_names_that_reach_into_it(name: str, excluded: str, is_violation: bool) -> None:
    cluster = make_pki_cluster()
    request = replace(host_cert_requests(cluster, cluster.hosts[0])[0], dns_names=(name,))
    assert bool(list_violations(x509.NameConstraints(None, [x509.DNSName(excluded)]), [request])) == is_violation
