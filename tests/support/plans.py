"""Plans of bundles without a store: keys from the fixtures, and small texts in the place of the scripts."""

from __future__ import annotations

from functools import cache
from typing import Any

from bundlegen.bundle import render
from bundlegen.bundle.bundle_plan import BundlePlan, build_pki_entries, plan_bundle
from bundlegen.bundle.metadata import FIRST_POSITION, BundleMetadata, CertificateDates, ChangePosition
from bundlegen.pki.catalog import CertRequest, ca_request, host_cert_requests
from bundlegen.pki.issuance import CertKeyPair, issue_certificate
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.spec.validate import parse_spec
from tests.support.pki import NOW, load_fixture_key

DATES = CertificateDates(NOW, NOW, NOW)


def make_plan_cluster(count: int = 3, **changes: Any) -> Cluster:
    """The guide's cluster, with ``changes`` in its specification."""
    hosts = [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(count)]
    asked = {"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": hosts, **changes}
    return parse_spec({"pki": {"encryptionAlgorithm": "ECDSA-P256"}, **asked})


@cache
def pair(request: CertRequest) -> CertKeyPair:
    """A certificate as asked for, all of one key; the CA's signs them all."""
    issuer = None if request.is_ca else pair(ca_request(make_plan_cluster()))
    key = load_fixture_key("ecdsa")
    return CertKeyPair(
        issue_certificate(request, key=key, serial=1 + len(request.name), issued_at=NOW, issuer=issuer), key
    )


def renderer(asked: Cluster) -> render.Renderer:
    return render.Renderer(asked, "prod-5c1e")


def plan_machine_bundle(one: AnyHostSpec, asked: Cluster, position: ChangePosition = FIRST_POSITION) -> BundlePlan:
    """The bundle of a host, which is a member or a control plane."""
    leaves = {request.name: pair(request) for request in host_cert_requests(asked, one)}
    pki = build_pki_entries(asked, one, leaves, [pair(ca_request(make_plan_cluster()))])
    return plan_bundle(one, renderer(asked), BundleMetadata(position, DATES), pki)


def plan_member_bundle(asked: Cluster, number: int = 0, **more: Any) -> BundlePlan:
    """The bundle of the member of this number."""
    return plan_machine_bundle(asked.hosts[number], asked, **more)


def plan_base_bundle(asked: Cluster) -> BundlePlan:
    """The bundle for images."""
    return plan_bundle(None, renderer(asked), BundleMetadata())
