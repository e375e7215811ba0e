"""The `install` and `plan` verbs on a correctly prepared host."""

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from tests.support.parametrization import LONG
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, POD_MANIFEST, Payload


@pytest.mark.parametrize("mode", ["kubeadm", pytest.param("rendered", marks=LONG)])
def test_install_writes_files_with_modes_and_starts_kubelet(host, mode):
    payload = Payload(mode=mode)
    result = host.install(payload)
    assert result.returncode == 0, result.stderr
    placed = {path: file for path, file in payload.files.items() if path.startswith("/")}
    for path, (file_mode, data) in placed.items():
        installed_file = host.path(path)
        if path == POD_MANIFEST:
            assert b"--initial-cluster=infra0=https://10.0.0.6:2380\n" in data
            data = data.replace(b"--initial-cluster-state=new", b"--initial-cluster-state=existing")
        assert installed_file.read_bytes() == data
        assert f"0{installed_file.stat().st_mode & 0o7777:o}" == file_mode
    assert host.path(POD_MANIFEST).stat().st_mode & 0o7777 == 0o600
    assert host.path("/var/lib/etcd").stat().st_mode & 0o7777 == 0o700
    assert host.path("/etc/kubernetes/manifests").stat().st_mode & 0o7777 == 0o700
    assert host.path(PKI).stat().st_mode & 0o7777 == 0o755
    assert host.path(CLUSTER_STATE_DIR).stat().st_mode & 0o7777 == 0o700
    assert host.kubelet_state().split("\n")[:2] == ["enabled", "active"]


@pytest.mark.long("it waits for a timeout, and tests/e2e/test_cluster.py covers a second run")
def test_second_install_on_unhealthy_member_fails_without_changes(host):
    directory = host.unpack(Payload())
    assert host.run(directory).returncode == 0
    host.set_stub("etcd-mode", "alarm")
    before = host.tree(times=True, receipts=True)
    result = host.run(directory, "install", "--wait", "1")
    assert result.returncode == 14
    assert host.tree(times=True, receipts=True) == before


def test_close_transaction_does_not_break_pipe_of_slow_writer(host):
    """With SIGPIPE ignored, as in a service, writing to a closed pipe prints an error."""
    host.ensure_installed(Payload())
    script = """
    trap '' PIPE
    source <(sed '$d' "$1")
    PAYLOAD_DIR=${1%/*}
    load_bundle
    list_generations() {
      for number in 0009 0002 0001; do
        printf '%s/generations/%s\\n' "${HOST_STATE_DIR}" "${number}"
        sleep 1
      done
    }
    mkdir "${HOST_STATE_DIR}/transaction"
    close_transaction
    wait
    """
    result = host.execute("/bin/bash", "-p", "-c", script, "test", f"{CLUSTER_STATE_DIR}/bundle/install.sh")
    assert result.stderr == ""
    assert host.path(f"{CLUSTER_STATE_DIR}/generations/0010").exists()


def test_plan_shows_text_files_as_diff_and_keys_as_fingerprints(host):
    host.ensure_installed(Payload())
    newer = Payload(etcd_argument="--snapshot-count=5000", days=100)
    before = host.tree(times=True)
    result = host.install(newer, "plan")
    assert result.returncode == 0
    assert host.tree(times=True) == before
    assert "restart  kubelet" not in result.stdout
    lines = [line.strip() for line in result.stdout.splitlines()]
    server = x509.load_pem_x509_certificate(newer.files[f"{PKI}/etcd/server.crt"][1])
    fingerprint = server.fingerprint(hashes.SHA256()).hex()
    assert [line.startswith("+ subject=") for line in lines if line.endswith(f"SHA-256 fingerprint {fingerprint}")] == [
        True
    ]
    assert "-     - --snapshot-count=10000" in lines
    assert "+     - --snapshot-count=5000" in lines
    assert len([line for line in lines if line.startswith("+ private key;")]) >= 3
    assert "PRIVATE KEY" not in result.stdout + result.stderr
    for mode, data in newer.files.values():
        if mode == "0600" and b"PRIVATE KEY" in data:
            assert data.splitlines()[1].decode() not in result.stdout
