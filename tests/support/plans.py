"""Bundle plans that use fixture keys and need no store."""

from __future__ import annotations

from functools import cache
from typing import Any

from bundlegen.bundle import render
from bundlegen.bundle.bundle_plan import BundlePlan, build_pki_entries, plan_bundle
from bundlegen.bundle.metadata import FIRST_POSITION, BundleMetadata, CertificateDates, ChangePosition
from bundlegen.pki.catalog import CertRequest, ca_request, host_cert_requests
from bundlegen.pki.issuance import CertKeyPair, issue_certificate
from bundlegen.spec.model import AnyHostSpec, Cluster
from tests.support.pki import NOW, load_fixture_key
from tests.support.specs import parse_spec

DATES = CertificateDates(NOW, NOW, NOW)


def make_plan_cluster(count: int = 3, **changes: Any) -> Cluster:
    """Return the cluster of the kubeadm guide, with ``changes`` applied to its specification."""
    hosts = [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(count)]
    data = {"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": hosts, **changes}
    return parse_spec({"pki": {"encryptionAlgorithm": "ECDSA-P256"}, **data})


@cache
def issue_fixture_pair(request: CertRequest) -> CertKeyPair:
    """Issue the requested certificate. All certificates, including the CA's, share one fixture key."""
    issuer = None if request.is_ca else issue_fixture_pair(ca_request(make_plan_cluster()))
    key = load_fixture_key("ecdsa")
    return CertKeyPair(
        issue_certificate(request, key=key, serial=1 + len(request.name), issued_at=NOW, issuer=issuer), key
    )


def make_renderer(cluster: Cluster) -> render.Renderer:
    return render.Renderer(cluster, "prod-5c1e")


def plan_machine_bundle(host: AnyHostSpec, cluster: Cluster, position: ChangePosition = FIRST_POSITION) -> BundlePlan:
    """Plan the bundle of a member or a control plane."""
    leaves = {request.name: issue_fixture_pair(request) for request in host_cert_requests(cluster, host)}
    pki = build_pki_entries(cluster, host, leaves, [issue_fixture_pair(ca_request(make_plan_cluster()))])
    return plan_bundle(host, make_renderer(cluster), BundleMetadata(position, DATES), pki)


def plan_member_bundle(cluster: Cluster, number: int = 0, **options: Any) -> BundlePlan:
    """Plan the bundle of the member at index ``number``."""
    return plan_machine_bundle(cluster.hosts[number], cluster, **options)


def plan_base_bundle(cluster: Cluster) -> BundlePlan:
    """Plan the base bundle for golden images."""
    return plan_bundle(None, make_renderer(cluster), BundleMetadata())
