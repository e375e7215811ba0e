"""Bundles that bring kubelet and containerd to a bare control plane."""

import pytest

from tests.support.shell.bare_host import BINARY_DIR, describe_host, make_bare, with_binaries
from tests.support.shell.control_plane import ControlPlanePayload

pytestmark = pytest.mark.long("test_binaries.py covers the code that members and control planes share")

IGNORED = ("--ignore", "etcd", "--ignore", "forwarding")


def format_api_server_manifest(etcd_address):
    return f"spec:\n  containers:\n  - command:\n    - --etcd-servers=https://{etcd_address}:2379\n"


def control_plane_payload(conf=None, **edits):
    payload = with_binaries(ControlPlanePayload(mode="kubeadm", with_image_script=False, conf=conf or {}), **edits)
    return payload.drop_member_parts("infra0=10.0.0.6")


def test_install_upgrade_rollback_and_uninstall(host):
    make_bare(host)
    payload, bare_state = control_plane_payload(), describe_host(host)
    assert "kubeadm init" in host.expect_exit(0, payload, *IGNORED)
    installed_state, containerd = describe_host(host), host.read_stub("containerd-running")
    assert containerd
    assert "registry.k8s.io/pause:3.10" in host.read_stub("images")
    assert host.read_stub("enabled") == "enabled\n"

    change = control_plane_payload({"CHANGE": "2-upgrade", "CHANGE_NUMBER": "2"}, containerd="# newer\n")
    assert "systemctl restart containerd kubelet" in host.expect_exit(0, change, *IGNORED)
    assert host.path(f"{BINARY_DIR}/containerd").read_text().endswith("# newer\n")
    assert host.read_stub("containerd-running") == containerd
    host.expect_exit(0, change, "rollback")
    assert describe_host(host) == installed_state

    host.expect_exit(0, payload, "uninstall")
    assert describe_host(host) == bare_state


def test_control_plane_with_its_own_kubelet_is_refused(host):
    make_bare(host)
    host.write("/usr/local/bin/kubelet")
    assert host.expect_refusal(control_plane_payload(), *IGNORED) == {"binaries"}


def test_killed_install_is_completed_by_the_next_run(host):
    make_bare(host)
    payload, bare_state = control_plane_payload(), describe_host(host)
    assert host.run_with_fault(host.unpack(payload), *IGNORED, at="systemctl start containerd").fault_injected
    host.expect_exit(0, payload, *IGNORED)
    assert host.read_stub("containerd-running")
    host.expect_exit(0, payload, "uninstall")
    assert describe_host(host) == bare_state


def test_killed_install_is_not_rolled_back_after_kubeadm_has_run(host):
    make_bare(host)
    payload = control_plane_payload()
    assert host.run_with_fault(host.unpack(payload), *IGNORED, at="systemctl enable --no-reload kubelet").fault_injected
    key = host.write("/var/lib/kubelet/pki/kubelet-client-current.pem", "written by kubelet\n")
    host.write("/etc/kubernetes/manifests/kube-apiserver.yaml", format_api_server_manifest("10.0.0.6"))
    result = host.install(payload, *IGNORED)
    assert key.exists()
    assert result.returncode == 0, result.stdout + result.stderr
    assert host.read_stub("enabled") == "enabled\n"
    assert "registry.k8s.io/pause:3.10" in host.read_stub("images")
    assert len(host.receipts()) == 1


def test_no_hint_advises_kubeadm_reset_on_a_host_with_etcd_data(host):
    make_bare(host)
    payload, manifest = control_plane_payload(), "/etc/kubernetes/manifests/kube-apiserver.yaml"
    host.write(manifest, format_api_server_manifest("127.0.0.1"))
    refusal = host.expect_exit(11, payload, *IGNORED)
    assert ("api-server: " in refusal, "kubeadm reset" in refusal) == (True, False)

    host.write(manifest, format_api_server_manifest("10.0.0.6"))
    host.expect_exit(0, payload, *IGNORED)
    assert "kubeadm reset" in host.expect_exit(11, payload, "uninstall")
    host.write("/var/lib/etcd/member/snap/db")
    assert "kubeadm reset" not in host.expect_exit(11, payload, "uninstall")
    host.path(manifest).unlink()
    host.expect_exit(0, payload, "uninstall")
    assert host.path("/var/lib/etcd/member/snap/db").exists()
