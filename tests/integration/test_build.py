"""The ``build`` command: bundle contents, file modes, repeated builds and system calls."""

from __future__ import annotations

import json
import re
import stat
import subprocess
from pathlib import Path

import pytest
from cryptography import x509

from bundlegen import layout
from bundlegen.kubernetes import NEWEST_MINOR
from bundlegen.pki.sealed_keys import parse_unlock_code
from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import (
    find_unlock_code,
    make_spec_data,
    read_host_bundle,
    read_installed_file,
    read_tree,
    write_spec,
)
from tests.support.builds import run_cli_in_process as run
from tests.support.prerequisites import require_command

KEYS_AND_CERTIFICATES = (
    "apiserver-etcd-client.crt", "apiserver-etcd-client.key", "etcd/ca.crt", "etcd/healthcheck-client.crt",
    "etcd/healthcheck-client.key", "etcd/peer.crt", "etcd/peer.key", "etcd/server.crt", "etcd/server.key",
)  # fmt: skip


@pytest.fixture(scope="module")
def change_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("built")
    write_spec(directory, make_spec_data())
    return build(directory)


@pytest.mark.parametrize("host", ["infra0", "infra1", "infra2"])
def test_bundle_contains_exactly_the_expected_files(change_dir: Path, host: str) -> None:
    """No host gets the CA key, and every other key is sealed."""
    bundle = read_host_bundle(change_dir, host)
    lines = {line.destination: line for line in bundle.manifest}
    prefix = f"{layout.PKI_DIR}/"
    pki = {name.removeprefix(prefix): line for name, line in lines.items() if name.startswith(prefix)}
    assert set(pki) == set(KEYS_AND_CERTIFICATES)
    keys = {prefix + name for name in pki if name.endswith(".key")}
    assert bundle.sealed == keys
    assert {line.mode for name, line in pki.items() if name.endswith(".key")} == {0o600}
    assert {line.mode for name, line in pki.items() if name.endswith(".crt")} == {0o644}
    assert {name: line.mode for name, line in lines.items() if not name.startswith(prefix)} == {
        "install.sh": 0o755,
        "image.sh": 0o644,
        "bundle.conf": 0o600,
        "cluster.json": 0o600,
        layout.FIRSTBOOT_SERVICE: 0o644,
        layout.FIRSTBOOT_CONF: 0o644,
        layout.KUBEADM_CONFIG: 0o600,
        "/etc/systemd/system/kubelet.service.d/kubelet.conf": 0o644,
        layout.KUBELET_DROPIN: 0o644,
        layout.HEALTH_COMMAND: 0o755,
        layout.GUARD_COMMAND: 0o755,
        layout.APPLY_COMMAND: 0o755,
        layout.HEALTH_SERVICE: 0o644,
        layout.HEALTH_TIMER: 0o644,
        layout.ETCDCTL_COMMAND: 0o755,
        layout.MAINTAIN_COMMAND: 0o755,
        layout.MAINTAIN_SERVICE: 0o644,
        layout.MAINTAIN_TIMER: 0o644,
        layout.SHUTDOWN_SERVICE: 0o644,
        layout.SNAPSHOT_COMMAND: 0o755,
        layout.SNAPSHOT_SERVICE: 0o644,
        layout.SNAPSHOT_TIMER: 0o644,
        **dict.fromkeys(map(layout.sealed_path, keys), 0o600),
        **dict.fromkeys(layout.SCOPE_DROPINS, 0o644),
    }


def test_each_private_key_and_server_certificate_belongs_to_one_host(change_dir: Path) -> None:
    owners: dict[bytes | None, list[str]] = {}
    for host in ("infra0", "infra1", "infra2"):
        bundle = read_host_bundle(change_dir, host)
        for path in bundle.sealed:
            owners.setdefault(read_installed_file(change_dir, host, path), []).append(host)
        server = bundle.content(f"{layout.PKI_DIR}/etcd/server.crt")
        assert server is not None
        names = x509.load_pem_x509_certificate(server).extensions.get_extension_for_class(x509.SubjectAlternativeName)
        assert names.value.get_values_for_type(x509.DNSName) == [host, "localhost"]
    assert len(owners) == 12
    assert {len(hosts) for hosts in owners.values()} == {1}


def test_change_directory_is_private_and_complete(change_dir: Path) -> None:
    assert stat.S_IMODE(change_dir.stat().st_mode) == 0o700
    assert {path.name: stat.S_IMODE(path.stat().st_mode) for path in change_dir.iterdir()} == {
        **{f"infra{number}.run": 0o700 for number in range(3)},
        **dict.fromkeys(("SHA256SUMS", "change.json", "CHANGE.md", "change.html", "renewal.ics"), 0o644),
        **dict.fromkeys(("change.txt", "change-plans.txt", "SHA256SUMS.store.sig"), 0o644),
    }
    result = subprocess.run(
        ["sha256sum", "--strict", "-c", "SHA256SUMS"], cwd=change_dir, capture_output=True, check=False
    )
    assert result.returncode == 0
    assert len(result.stdout.splitlines()) == 9
    assert [path.name for path in change_dir.parent.iterdir()] == ["create"]


@pytest.mark.parametrize("manifest", ["kubeadm", "rendered"])
@pytest.mark.parametrize("minor", [22, 27, 31, NEWEST_MINOR])
def test_each_version_and_manifest_mode_builds_and_verifies(tmp_path: Path, minor: int, manifest: str) -> None:
    write_spec(tmp_path, make_spec_data(hosts=1, kubernetesVersion=f"v1.{minor}.3", manifest=manifest))
    change = build(tmp_path)
    assert (layout.STATIC_POD_MANIFEST in read_host_bundle(change).destinations) is (manifest == "rendered")
    result = run(tmp_path, "verify", "out/prod/create")
    assert result.returncode == 0, result.stdout + result.stderr


def test_build_opens_no_network_socket(tmp_path: Path) -> None:
    """Unix sockets are allowed because tar uses one for name service lookups."""
    require_command("strace")
    write_spec(tmp_path, make_spec_data())
    trace = tmp_path / "trace"
    result = run(
        tmp_path, "build", "cluster.yaml", before=["strace", "-f", "-qq", "-o", str(trace), "-e", "trace=%net,execve"]
    )
    assert result.returncode == 0, result.stderr
    lines = trace.read_text().splitlines()
    assert any("makeself" in line and "execve(" in line for line in lines)
    opened = [line for line in lines if re.search(r"\b(socket|connect|bind|sendto|listen)\(", line)]
    assert [line for line in opened if "AF_UNIX" not in line] == []


def test_build_passes_no_secret_as_process_argument(tmp_path: Path) -> None:
    require_command("strace")
    write_spec(tmp_path, make_spec_data())
    trace = tmp_path / "trace"
    run(
        tmp_path,
        "build",
        "cluster.yaml",
        before=["strace", "-f", "-qq", "-s", "4096", "-o", str(trace), "-e", "trace=execve"],
    )
    text = trace.read_text()
    assert "PRIVATE" not in text
    code = find_unlock_code(tmp_path / "pki/prod", "infra0", "create")
    assert not any(form in text for form in (code, parse_unlock_code(code)))
    assert json.loads((tmp_path / "out/prod/create/change.json").read_text())["ca"]["serial"] not in text


def test_repeated_build_modifies_no_file(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data())
    change = build(tmp_path)
    before = {path: path.stat().st_mtime_ns for path in [*change.iterdir(), change]}
    result = run(tmp_path, "build", "cluster.yaml")
    assert result.returncode == 0
    assert {path: path.stat().st_mtime_ns for path in [*change.iterdir(), change]} == before
    assert [path.name for path in change.parent.iterdir()] == ["create"]


def test_issued_certificates_are_reported_when_change_is_refused(tmp_path: Path) -> None:
    data = make_spec_data()
    write_spec(tmp_path, data)
    build(tmp_path)
    data["hosts"][1]["extraSANs"] = ["10.0.0.17"]
    write_spec(tmp_path, data)
    (tmp_path / "out/prod/2-configure").mkdir()
    # The rest of a colleague's change, which only the finished files show to be another one.
    (tmp_path / "out/prod/2-configure/gone.run").write_text('#!/bin/sh\nlabel="etcd prod, 2-configure: gone"\n')
    result = run(tmp_path, "build", "cluster.yaml")
    assert result.returncode == 4
    for name in ("etcd-server", "etcd-peer"):
        assert name in result.stderr
    assert result.stderr.count("added 10.0.0.17") == 2
    assert "issued" not in run(tmp_path, "build", "cluster.yaml").stderr


def test_unsealed_change_is_sealed_only_with_replace(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(pki={"encryptionAlgorithm": "ECDSA-P256", "seal": False}))
    change = build(tmp_path)
    before = read_tree(change)
    result = run(tmp_path, "build", "cluster.yaml", "--seal")
    assert result.returncode == 4
    assert result.stderr == (
        "bundlegen: error: rebuilding create would change the bundles of infra0, infra1, infra2 (it was built with "
        "no options) (use the original options and images; or, if no host has run create, withdraw it and build "
        "again: bundlegen withdraw cluster.yaml --change create)\n"
    )
    assert read_tree(change) == before
    (change / "infra1.run").write_bytes(b"other")
    result = run(tmp_path, "build", "cluster.yaml")
    assert result.returncode == 4
    assert "no build wrote: out/prod/create/infra1.run (move it elsewhere)" in result.stderr
    (change / "infra1.run").unlink()
    result = run(tmp_path, "build", "cluster.yaml", "--seal", "--replace")
    assert result.returncode == 0, result.stderr
    assert read_tree(change).keys() - {"CHANGE-annex.md"} == before.keys()
    assert read_tree(change) != before
    assert [path.name for path in change.parent.iterdir()] == ["create"]


def test_plan_lists_files_of_build_and_writes_nothing(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(manifest="rendered"))
    planned = json.loads(run(tmp_path, "plan", "cluster.yaml", "--json").stdout)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["cluster.yaml"]
    change = build(tmp_path)
    for host in planned["hosts"]:
        bundle = read_host_bundle(change, host["name"])
        manifest_files = [(line.destination, f"{line.mode:04o}") for line in bundle.manifest]
        assert [(file["path"], file["mode"]) for file in host["files"]] == manifest_files
    assert json.loads(run(tmp_path, "plan", "cluster.yaml", "--json").stdout)["issue"] == []
