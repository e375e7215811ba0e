"""The contents of a control plane's bundle: specification, kubeadm configuration and certificates."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from bundlegen import layout
from bundlegen.addresses import InvalidValueError, canonical_endpoint
from bundlegen.bundle import kubeadm
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import render_manifest
from bundlegen.spec import canonical, differences
from bundlegen.spec.model import Cluster
from tests.support import plans

HOSTS = [{"name": "cp0", "address": "10.0.0.21"}, {"name": "cp1", "address": "10.0.0.22", "machineID": "ab" * 16}]
MEMBERS = [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(3)]


def make_cluster(version: str = "v1.31.4", members: list[dict[str, str]] | None = None, **section: Any) -> Cluster:
    data = {"name": "prod", "kubernetesVersion": version, "hosts": members or MEMBERS}
    return Cluster.model_validate({**data, "controlPlane": {"hosts": HOSTS, **section}} if section != {} else data)


def plan_bundle(cluster: Cluster, number: int = 0) -> BundlePlan:
    return plans.plan_machine_bundle(cluster.control_planes[number], cluster)


def load_kubeadm_config(cluster: Cluster, number: int = 0) -> list[dict[str, Any]]:
    (entry,) = (entry for entry in plan_bundle(cluster, number).entries if entry.destination == layout.KUBEADM_CONFIG)
    return list(yaml.safe_load_all(entry.content or b""))


def test_control_plane_gets_only_the_ca_certificate_and_client_key_pair() -> None:
    paths = {
        entry.destination
        for entry in plan_bundle(make_cluster(hosts=HOSTS)).entries
        if entry.destination.startswith("/etc/kub")
    }
    assert paths == {
        "/etc/kubernetes/pki/etcd/ca.crt",
        "/etc/kubernetes/pki/apiserver-etcd-client.crt",
        "/etc/kubernetes/pki/apiserver-etcd-client.key",
        layout.KUBEADM_CONFIG,
    }


@pytest.mark.parametrize(("version", "api"), [("v1.30.2", "v1beta3"), ("v1.31.4", "v1beta4")])
def test_kubeadm_config_has_node_endpoints_and_overrides(version: str, api: str) -> None:
    overrides = {"networking": {"podSubnet": "10.244.0.0/16"}}
    cluster = make_cluster(version, endpoint="k8s.example.com", clusterConfiguration=overrides)
    initial, configuration = load_kubeadm_config(cluster, 1)
    assert {document["apiVersion"] for document in (initial, configuration)} == {f"kubeadm.k8s.io/{api}"}
    assert (initial["nodeRegistration"]["name"], initial["localAPIEndpoint"]["advertiseAddress"]) == (
        "cp1",
        "10.0.0.22",
    )
    assert configuration["controlPlaneEndpoint"] == "k8s.example.com:6443"
    assert configuration["networking"] == overrides["networking"]
    assert configuration["etcd"]["external"]["endpoints"] == [f"https://10.0.0.{last}:2379" for last in (6, 7, 8)]


def test_endpoint_defaults_to_the_first_control_plane() -> None:
    hosts = [{"name": "cp0", "address": "fd00::21"}]
    (_, configuration) = load_kubeadm_config(make_cluster(members=[{"name": "a", "address": "fd00::6"}], hosts=hosts))
    assert configuration["controlPlaneEndpoint"] == "[fd00::21]:6443"
    assert configuration["etcd"]["external"]["endpoints"] == ["https://[fd00::6]:2379"]


def test_adding_control_planes_does_not_change_member_bundles() -> None:
    with_control_planes, without = (
        plans.plan_member_bundle(cluster, 1) for cluster in (make_cluster(hosts=HOSTS), make_cluster())
    )
    assert render_manifest(with_control_planes.entries) == render_manifest(without.entries)


@pytest.mark.parametrize("name", ["cp0", "cp1"])
def test_embedded_specification_has_only_the_own_machine_id(name: str) -> None:
    cluster = make_cluster(hosts=HOSTS)
    content = canonical.CanonicalSpec(cluster).serialize_for_host(name)
    assert (("ab" * 16).encode() in content) == (name == "cp1")
    assert canonical.serialize_spec(canonical.filter_for_host(canonical.spec_to_dict(cluster), name)) == content


@pytest.mark.parametrize(
    ("section", "expected"),
    [
        ({"hosts": [*HOSTS, {"name": "cp2", "address": "10.0.0.23"}]}, ("controlPlane.hosts[2]", "setting")),
        ({"hosts": HOSTS[1:]}, ("controlPlane.hosts", "no effect")),
        ({"hosts": HOSTS[::-1]}, None),
        ({"endpoint": "k8s.example.com"}, ("controlPlane.endpoint", "setting")),
        ({"clusterConfiguration": {"clusterName": "x"}}, ("controlPlane.clusterConfiguration.clusterName", "setting")),
    ],
)
def test_control_plane_edits_are_classified(section: dict[str, Any], expected: tuple[str, str] | None) -> None:
    edits = differences.diff_specs(make_cluster(hosts=HOSTS), make_cluster(**section))
    assert [(edit.field, edit.kind) for edit in edits] == ([expected] if expected else [])


def test_control_plane_images_match_kubeadm() -> None:
    names = kubeadm.list_control_plane_images(make_cluster("v1.34.3", hosts=HOSTS))
    assert names == (
        *(f"registry.k8s.io/kube-{name}:v1.34.3" for name in ("apiserver", "controller-manager", "scheduler", "proxy")),
        "registry.k8s.io/coredns/coredns:v1.12.1",
        "registry.k8s.io/pause:3.10.1",
    )
    mirror = {"imageRepository": "r.example.net/k8s"}
    assert "r.example.net/k8s/coredns:v1.12.1" in kubeadm.list_control_plane_images(
        make_cluster("v1.34.3", clusterConfiguration=mirror)
    )
    unusable = {"imageRepository": None, "dns": "coredns"}
    assert kubeadm.list_control_plane_images(make_cluster("v1.34.3", clusterConfiguration=unusable)) == names


@pytest.mark.parametrize(
    ("text", "canonical_text"),
    [
        ("k8s", "k8s:6443"),
        ("k8s:443", "k8s:443"),
        ("fd00:0::1", "[fd00::1]:6443"),
        ("[fd00::1]:443", "[fd00::1]:443"),
        ("127.0.0.1:8443", "127.0.0.1:8443"),
    ],
)
def test_endpoint_is_normalized(text: str, canonical_text: str) -> None:
    assert canonical_endpoint(text) == canonical_text


@pytest.mark.parametrize("text", ["https://k8s", "K8s", "k8s:0", "k8s:65536", "k8s:x", "0.0.0.0", "", "a b", "k8s:"])
def test_invalid_endpoint_is_rejected(text: str) -> None:
    with pytest.raises(InvalidValueError):
        canonical_endpoint(text)
