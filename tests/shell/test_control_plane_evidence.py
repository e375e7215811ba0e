"""A control plane is judged by its probes, by its clients' requests, and by the answers of etcd and its peers."""

import re

import pytest

from tests.support.shell.linked_control_plane import LinkedControlPlane, add_flags, make_change
from tests.support.shell.old_control_plane import ADDRESS, API_MANIFEST, PEER_ADDRESS, OldControlPlane

waits = pytest.mark.long("waits for a minute; test_component_tables.py covers the decision")


@pytest.fixture
def site(host):
    return LinkedControlPlane(host)


@pytest.mark.parametrize(
    ("section", "flag", "cause"),
    [
        ("apiServer", "anonymous-auth=false", "Probe.*401"),
        pytest.param("apiServer", "authorization-mode=Node", "Probe.*403", marks=waits),
        pytest.param("apiServer", "client-ca-file=/etc/other.crt", "admin.conf.*Unauthorized", marks=waits),
        pytest.param("scheduler", "secure-port=10300", "Probe.*10259", marks=waits),
        pytest.param("controllerManager", "master=https://10.0.0.22:6444", "lease.*refused", marks=waits),
    ],
)
def test_manifest_is_put_back_if_its_pod_runs_but_does_not_work(host, site, section, flag, cause):
    site.issue_kubernetes_certificate("apiserver-kubelet-client")
    before = site.read_manifests(), site.read_stored()
    host.expect_exit(0, make_change(2, "configure", add_flags(section, flag)))
    assert re.search(cause, site.expect_exit(13, "apply-config"))
    assert (site.read_manifests(), site.read_stored()) == before


def test_health_reports_a_wrong_kubeconfig_a_refused_certificate_and_failing_probes(host, site):
    site.lose_peer()
    site.write_kubeconfig("scheduler", f"{PEER_ADDRESS}:6443")
    site.write_kubeconfig("kubelet", f"{PEER_ADDRESS}:6443")
    site.write_kubeconfig("admin", "k8s.example.com:6443")
    site.issue_kubernetes_certificate("apiserver-kubelet-client")
    manifest = site.read_manifest().replace("failureThreshold: 24", "failureThreshold: 6")
    site.write_manifest(manifest.replace("- --allow-privileged=true", "- --anonymous-auth=false"))
    report = site.expect_exit(14, "health")
    assert re.search(r"failed +kubernetes-certs .*k8s\.example\.com", report)
    assert re.search(r"failed +components +kube-apiserver(?s:.*)Probe.*401", report)
    assert re.search(r"failed +components +kube-scheduler(?s:.*)scheduler\.conf", report)
    assert re.search(rf"warning +components .*kubelet\.conf.*{PEER_ADDRESS}", report)
    assert "kube-controller-manager" not in report
    host.wait_until(lambda: "kube-apiserver" in host.read_stub("probe-kills"))


def test_etcd_is_recognized_by_its_cluster_id(host):
    site = OldControlPlane(host)
    host.path("/etc/kubernetes/manifests/etcd.yaml").unlink()
    site.start_empty_cluster()
    adoption = make_change(1, "adopt")
    assert re.search(r"failed +api-server .*different etcd cluster", host.expect_exit(11, adoption, "preflight"))

    site.connect_to_new_cluster("https://host:2379")
    assert re.search(r"failed +api-server .*cannot tell", host.expect_exit(11, adoption, "preflight"))
    host.write("/etc/hosts", "10.0.0.7 host\n")
    assert re.search(r"ok +api-server", host.expect_exit(0, adoption, "preflight"))


def test_load_balancer_is_not_taken_for_an_api_server(host, site):
    site.lose_peer()
    host.path(API_MANIFEST).unlink()
    host.wait_until(lambda: not host.is_listening(ADDRESS, 6443))
    code = f"import socket\ns = socket.create_server(('{PEER_ADDRESS}', 6443))\nwhile True: s.accept()[0].close()"
    host.spawn("balancer", "-c", code)
    host.wait_until(lambda: host.is_listening(PEER_ADDRESS, 6443))
    assert "Next, install the bundle for cp1" in host.expect_exit(0, make_change(1, "create"))
