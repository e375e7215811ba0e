"""The `edits` check with bundles from the generator, on control planes."""

import json

import pytest

from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.shell.payload import KUBEADM_CONFIG

pytestmark = pytest.mark.long("test_manual_edits.py covers the check with hand-made payloads")

SANDBOX_FIELDS = {
    "name": "prod-etcd",
    "kubelet": {"binary": "/usr/local/sbin/kubelet"},
    "manifest": "rendered",
    "pki": {"encryptionAlgorithm": "ECDSA-P256"},
}


def run_bundle(host, bundle, *arguments):
    return host.execute("/bin/sh", host.put(bundle), "--", *arguments)


def test_control_plane_refuses_to_overwrite_an_edit(host, tmp_path):
    control_plane = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}], "endpoint": "k8s.example.com"}
    host.execute("/bin/ip", "address", "add", "10.0.0.21/24", "dev", "lo")
    directory = tmp_path / "work"
    directory.mkdir()
    write_spec(directory, make_spec_data(1, **SANDBOX_FIELDS, controlPlane=control_plane))
    bundle = build_cluster_in_process(directory) / "cp0.run"
    # The sandbox is not prepared for an API server.
    checks = json.loads(run_bundle(host, bundle, "preflight", "--json").stdout)["checks"]
    ignored = [word for check in checks if check["verdict"] == "failed" for word in ("--ignore", check["name"])]
    assert "edits" not in ignored
    # The preflight cannot ask etcd, because the keys are sealed.
    ignored += ["--ignore", "etcd"]
    result = run_bundle(host, bundle, *ignored)
    assert result.returncode == 0, result.stderr
    original = host.path(KUBEADM_CONFIG).read_text()
    host.write(KUBEADM_CONFIG, original + "# edited\n")
    result = run_bundle(host, bundle, *ignored)
    assert (result.returncode, "- # edited" in result.stderr) == (11, True), result.stderr
    assert run_bundle(host, bundle, *ignored, "--ignore", "edits").returncode == 0
    assert host.path(KUBEADM_CONFIG).read_text() == original
