"""Hosts whose Kubernetes packages were upgraded beyond the version in the specification."""

import pytest

from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.control_plane import ControlPlanePayload
from tests.support.shell.health_report import read_health_report
from tests.support.shell.payload import KUBEADM_CONFIG, Payload

KUBEADM_FIELDS = b"kubernetesVersion: v1.31.4\netcd:\n  local:\n    dataDir: /var/lib/etcd\n"
API_SERVER_MANIFEST = """spec:
  containers:
  - command:
    - kube-apiserver
    - --etcd-servers=https://10.0.0.6:2379
    image: registry.k8s.io/kube-apiserver:v1.34.1
"""


def test_member_generates_its_manifest_with_a_newer_kubeadm_and_keeps_its_etcd_version(host):
    host.ensure_installed(Payload(mode="kubeadm"))
    host.set_stub("kubeadm-version", "v1.34.1")
    change = configure_payload(mode="kubeadm")
    mode, config = change.files[KUBEADM_CONFIG]
    change.files[KUBEADM_CONFIG] = (mode, config + KUBEADM_FIELDS)
    assert "untested" in host.expect_exit(0, change)
    used = host.read_stub("kubeadm-config")
    assert 'kubernetesVersion: v1.34.0\netcd:\n  local:\n    imageTag: "3.5.15-0"\n' in used

    host.set_stub("kubeadm-version", "v1.36.0")
    assert "--feature-gates" in host.expect_exit(11, change, "preflight")


@pytest.mark.long("a regression would cause a refusal, without a change to the host")
def test_newer_control_plane_gets_its_certificates_and_no_command_that_downgrades_it(host):
    payload = ControlPlanePayload(mode="kubeadm", with_image_script=False).drop_member_parts("infra0=10.0.0.6")
    ignored = ("--ignore", "etcd", "--ignore", "forwarding")
    host.expect_exit(0, payload, *ignored)
    host.write("/etc/kubernetes/manifests/kube-apiserver.yaml", API_SERVER_MANIFEST)
    host.set_stub("kubeadm-version", "v1.34.1")
    host.set_stub("kubelet-version", "v1.34.1")
    conf = {"OPERATION": "renew", "CHANGE": "2-renew", "CHANGE_NUMBER": "2", "AFTER_CHANGE": "create"}
    renewal = ControlPlanePayload(mode="kubeadm", with_image_script=False, conf=conf, issue=2)
    output = host.expect_exit(0, renewal.drop_member_parts("infra0=10.0.0.6"), *ignored)
    assert "this control plane is newer" in output
    assert "kubeadm upgrade" not in output


@pytest.mark.parametrize(
    ("version", "error", "checks"),
    [
        ("v1.34.1", "mkdir /dev/null: not a directory", []),
        ("v1.34.1", "unrecognized feature gate: Old", ["kubelet-flags"]),
        # The sandbox has cgroup v1.
        ("v1.38.0", "mkdir /dev/null: not a directory", ["cgroup-version"]),
    ],
)
def test_upgraded_kubelet_that_would_not_start_forbids_a_reboot(host, version, error, checks):
    host.ensure_installed(Payload())
    host.set_stub("kubelet-version", f"Kubernetes {version}")
    host.set_stub("kubelet-error", error)
    report = read_health_report(host, "--before-reboot", "--accept-downtime")
    assert report.problems == dict.fromkeys(checks, "failed")
