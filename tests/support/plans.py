"""Plans of bundles without a store: keys from the fixtures, and small texts in the place of the scripts."""

from __future__ import annotations

from functools import cache
from typing import Any

from bundlegen.bundle import render
from bundlegen.bundle.facts import FIRST_POSITION, BundleFacts, CertificateDates, Position
from bundlegen.bundle.plan import BundlePlan, pki_entries, plan_bundle
from bundlegen.pki.catalog import CertRequest, ca_request, host_requests
from bundlegen.pki.issue import Pair, issue
from bundlegen.spec.check import parse
from bundlegen.spec.model import Cluster, Machine
from tests.support.pki import NOW, fixture_key

DATES = CertificateDates(NOW, NOW, NOW)


def cluster(count: int = 3, **changes: Any) -> Cluster:
    """The guide's cluster, with ``changes`` in its specification."""
    hosts = [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(count)]
    asked = {"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": hosts, **changes}
    return parse({"pki": {"encryptionAlgorithm": "ECDSA-P256"}, **asked})


@cache
def pair(request: CertRequest) -> Pair:
    """A certificate as asked for, all of one key; the CA's signs them all."""
    issuer = None if request.is_ca else pair(ca_request(cluster()))
    key = fixture_key("ecdsa")
    return Pair(issue(request, key=key, serial=1 + len(request.name), issued_at=NOW, issuer=issuer), key)


def renderer(asked: Cluster) -> render.Renderer:
    return render.Renderer(asked, "prod-5c1e")


def machine(one: Machine, asked: Cluster, position: Position = FIRST_POSITION) -> BundlePlan:
    """The bundle of a host, which is a member or a control plane."""
    leaves = {request.name: pair(request) for request in host_requests(asked, one)}
    pki = pki_entries(asked, one, leaves, [pair(ca_request(cluster()))])
    return plan_bundle(one, renderer(asked), BundleFacts(position, DATES), pki)


def host(asked: Cluster, number: int = 0, **more: Any) -> BundlePlan:
    """The bundle of the member of this number."""
    return machine(asked.hosts[number], asked, **more)


def base(asked: Cluster) -> BundlePlan:
    """The bundle for images."""
    return plan_bundle(None, renderer(asked), BundleFacts())
