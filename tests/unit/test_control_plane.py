"""What a control plane is given: its part of the specification, kubeadm's configuration, and three files of the PKI."""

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


def cluster(version: str = "v1.31.4", members: list[dict[str, str]] | None = None, **section: Any) -> Cluster:
    asked = {"name": "prod", "kubernetesVersion": version, "hosts": members or MEMBERS}
    return Cluster.model_validate({**asked, "controlPlane": {"hosts": HOSTS, **section}} if section != {} else asked)


def plan(asked: Cluster, number: int = 0) -> BundlePlan:
    return plans.plan_machine_bundle(asked.control_planes[number], asked)


def config(asked: Cluster, number: int = 0) -> list[dict[str, Any]]:
    (entry,) = (each for each in plan(asked, number).entries if each.destination == layout.KUBEADM_CONFIG)
    return list(yaml.safe_load_all(entry.content or b""))


def test_it_gets_just_three_files_of_the_pki() -> None:
    found = {each.destination for each in plan(cluster(hosts=HOSTS)).entries if each.destination.startswith("/etc/kub")}
    assert found == {
        "/etc/kubernetes/pki/etcd/ca.crt",
        "/etc/kubernetes/pki/apiserver-etcd-client.crt",
        "/etc/kubernetes/pki/apiserver-etcd-client.key",
        layout.KUBEADM_CONFIG,
    }


@pytest.mark.parametrize(("version", "api"), [("v1.30.2", "v1beta3"), ("v1.31.4", "v1beta4")])
def test_kubeadms_configuration_is_whole(version: str, api: str) -> None:
    own = {"networking": {"podSubnet": "10.244.0.0/16"}}
    asked = cluster(version, endpoint="k8s.example.com", clusterConfiguration=own)
    initial, configuration = config(asked, 1)
    assert {each["apiVersion"] for each in (initial, configuration)} == {f"kubeadm.k8s.io/{api}"}
    assert (initial["nodeRegistration"]["name"], initial["localAPIEndpoint"]["advertiseAddress"]) == (
        "cp1",
        "10.0.0.22",
    )
    assert configuration["controlPlaneEndpoint"] == "k8s.example.com:6443"
    assert configuration["networking"] == own["networking"]
    assert configuration["etcd"]["external"]["endpoints"] == [f"https://10.0.0.{last}:2379" for last in (6, 7, 8)]


def test_without_an_endpoint_it_is_the_first_one() -> None:
    hosts = [{"name": "cp0", "address": "fd00::21"}]
    (_, configuration) = config(cluster(members=[{"name": "a", "address": "fd00::6"}], hosts=hosts))
    assert configuration["controlPlaneEndpoint"] == "[fd00::21]:6443"
    assert configuration["etcd"]["external"]["endpoints"] == ["https://[fd00::6]:2379"]


def test_members_are_told_nothing_of_them() -> None:
    """So that no bundle of theirs changes by a byte."""
    with_them, without = (plans.plan_member_bundle(each, 1) for each in (cluster(hosts=HOSTS), cluster()))
    assert render_manifest(with_them.entries) == render_manifest(without.entries)


@pytest.mark.parametrize("name", ["cp0", "cp1"])
def test_what_it_carries_is_read_as_it_was(name: str) -> None:
    asked = cluster(hosts=HOSTS)
    content = canonical.CanonicalSpec(asked).serialize_for_host(name)
    assert (("ab" * 16).encode() in content) == (name == "cp1")
    assert canonical.serialize_spec(canonical.filter_for_host(canonical.spec_to_dict(asked), name)) == content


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
def test_which_change_an_edit_asks_for(section: dict[str, Any], expected: tuple[str, str] | None) -> None:
    found = differences.diff_specs(cluster(hosts=HOSTS), cluster(**section))
    assert [(each.field, each.kind) for each in found] == ([expected] if expected else [])


def test_images_are_those_that_kubeadm_lists() -> None:
    names = kubeadm.list_control_plane_images(cluster("v1.34.3", hosts=HOSTS))
    assert names == (
        *(f"registry.k8s.io/kube-{each}:v1.34.3" for each in ("apiserver", "controller-manager", "scheduler", "proxy")),
        "registry.k8s.io/coredns/coredns:v1.12.1",
        "registry.k8s.io/pause:3.10.1",
    )
    mirror = {"imageRepository": "r.example.net/k8s"}
    assert "r.example.net/k8s/coredns:v1.12.1" in kubeadm.list_control_plane_images(
        cluster("v1.34.3", clusterConfiguration=mirror)
    )
    nothing = {"imageRepository": None, "dns": "coredns"}
    assert kubeadm.list_control_plane_images(cluster("v1.34.3", clusterConfiguration=nothing)) == names


@pytest.mark.parametrize(
    ("text", "canonical_text"),
    [("k8s", "k8s:6443"), ("k8s:443", "k8s:443"), ("fd00:0::1", "[fd00::1]:6443"), ("[fd00::1]:443", "[fd00::1]:443")],
)
def test_an_endpoint_has_one_spelling(text: str, canonical_text: str) -> None:
    assert canonical_endpoint(text) == canonical_text


@pytest.mark.parametrize("text", ["https://k8s", "K8s", "k8s:0", "k8s:65536", "k8s:x", "127.0.0.1", "", "a b", "k8s:"])
def test_what_is_no_endpoint(text: str) -> None:
    with pytest.raises(InvalidValueError):
        canonical_endpoint(text)
