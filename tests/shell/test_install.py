"""The verbs on a host that behaves: what they do, what they leave, what they say."""

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from tests.support.parametrization import LONG
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, POD_MANIFEST, Payload


@pytest.mark.parametrize("mode", ["kubeadm", pytest.param("rendered", marks=LONG)])
def test_everything_is_where_it_belongs(host, mode):
    payload = Payload(mode=mode)
    done = host.install(payload)
    assert done.returncode == 0, done.stderr
    placed = {path: file for path, file in payload.files.items() if path.startswith("/")}
    for path, (file_mode, data) in placed.items():
        place = host.path(path)
        if path == POD_MANIFEST:
            assert b"--initial-cluster=infra0=https://10.0.0.6:2380\n" in data
            data = data.replace(b"--initial-cluster-state=new", b"--initial-cluster-state=existing")
        assert place.read_bytes() == data
        assert f"0{place.stat().st_mode & 0o7777:o}" == file_mode
    assert host.path(POD_MANIFEST).stat().st_mode & 0o7777 == 0o600
    assert host.path("/var/lib/etcd").stat().st_mode & 0o7777 == 0o700
    assert host.path("/etc/kubernetes/manifests").stat().st_mode & 0o7777 == 0o700
    assert host.path(PKI).stat().st_mode & 0o7777 == 0o755
    assert host.path(CLUSTER_STATE_DIR).stat().st_mode & 0o7777 == 0o700
    assert host.kubelet_state().split("\n")[:2] == ["enabled", "active"]


def test_a_second_run_on_a_sick_member_says_so(host):
    folder = host.unpack(Payload())
    assert host.run(folder).returncode == 0
    host.set_stub("etcd-mode", "alarm")
    before = host.tree(times=True, receipts=True)
    done = host.run(folder, "install", "--wait", "1")
    assert done.returncode == 14
    assert host.tree(times=True, receipts=True) == before


def test_nothing_is_cut_off_while_it_writes(host):
    """Where SIGPIPE is ignored, as in a service, that would be said. Slowly written, it is no matter of chance."""
    host.ensure_installed(Payload())
    words = """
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
    done = host.execute("/bin/bash", "-p", "-c", words, "judge", f"{CLUSTER_STATE_DIR}/bundle/install.sh")
    assert done.stderr == ""
    assert host.path(f"{CLUSTER_STATE_DIR}/generations/0010").exists()


def test_plan_shows_texts_as_a_diff_and_keys_as_fingerprints(host):
    host.ensure_installed(Payload())
    newer = Payload(etcd_argument="--snapshot-count=5000", days=100)
    before = host.tree(times=True)
    done = host.install(newer, "plan")
    assert done.returncode == 0
    assert host.tree(times=True) == before
    assert "restart  kubelet" not in done.stdout
    lines = [line.strip() for line in done.stdout.splitlines()]
    server = x509.load_pem_x509_certificate(newer.files[f"{PKI}/etcd/server.crt"][1])
    fingerprint = server.fingerprint(hashes.SHA256()).hex()
    assert [line.startswith("+ subject=") for line in lines if line.endswith(f"SHA-256 fingerprint {fingerprint}")] == [
        True
    ]
    assert "-     - --snapshot-count=10000" in lines
    assert "+     - --snapshot-count=5000" in lines
    assert len([line for line in lines if line.startswith("+ private key;")]) >= 3
    assert "PRIVATE KEY" not in done.stdout + done.stderr
    for mode, data in newer.files.values():
        if mode == "0600" and b"PRIVATE KEY" in data:
            assert data.splitlines()[1].decode() not in done.stdout
