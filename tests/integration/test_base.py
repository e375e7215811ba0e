"""The base bundle for golden images (``build --base``), which contains only the files that all hosts share."""

from __future__ import annotations

import hashlib
import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.bundle.conf import MEMBER_KEYS
from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import make_spec_data, read_host_bundle, write_spec
from tests.support.builds import run_cli_in_process as run

HOSTS = ("infra0", "infra1", "infra2")
SHARED_FILE_MODES = {
    "install.sh": 0o755,
    "image.sh": 0o644,
    "bundle.conf": 0o600,
    "cluster.json": 0o600,
    "firstboot/bundlegen-firstboot.service": 0o644,
    "firstboot/firstboot.conf": 0o644,
    "/etc/systemd/system/kubelet.service.d/kubelet.conf": 0o644,
    layout.KUBELET_DROPIN: 0o644,
    layout.HEALTH_COMMAND: 0o755,
    layout.GUARD_COMMAND: 0o755,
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
    **dict.fromkeys(layout.SCOPE_DROPINS, 0o644),
}


@pytest.fixture(scope="module")
def build_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build with ``--base`` from a specification that sets every field that identifies a host."""
    directory = tmp_path_factory.mktemp("base")
    hosts = [
        {
            "name": name,
            "address": f"10.0.0.{6 + index}",
            "extraSANs": [f"{name}.example.net"],
            "machineID": f"{index + 1}" * 32,
        }
        for index, name in enumerate(HOSTS)
    ]
    write_spec(directory, make_spec_data(hosts=3) | {"hosts": hosts, "manifest": "rendered"})
    build(directory, "--base")
    return directory


@pytest.fixture(scope="module")
def change(build_dir: Path) -> Path:
    return build_dir / "out/prod/create"


def test_base_bundle_contains_exactly_the_shared_files(change: Path) -> None:
    base = read_host_bundle(change, "base")
    assert {line.destination: line.mode for line in base.manifest} == SHARED_FILE_MODES
    assert {line.owner for line in base.manifest} == {"root:root"}
    hosts = [read_host_bundle(change, host) for host in HOSTS]
    for name in SHARED_FILE_MODES.keys() - {"bundle.conf", "cluster.json", "firstboot/bundlegen-firstboot.service"}:
        assert {bundle.content(name) for bundle in hosts} == {base.content(name)}, name


def test_base_bundle_contains_no_key_certificate_or_host_identity(change: Path) -> None:
    everything = b"\n".join([*read_host_bundle(change, "base").files.values(), read_host_bundle(change, "base").stub])
    assert b"PRIVATE KEY-----" not in everything
    assert not read_host_bundle(change, "base").sealed
    assert b"BEGIN CERTIFICATE" not in everything
    confs = [read_host_bundle(change, host).conf for host in HOSTS]
    identity_values = {
        conf[name] for conf in confs for name in ("HOST", "ADDRESS", "MACHINE_ID", "INITIAL_CLUSTER_TOKEN")
    }
    assert len(identity_values) == 10
    for value in identity_values:
        assert re.search(rb"(?<![\w.])" + re.escape(value.encode()) + rb"(?![\w.])", everything) is None, value


def test_base_conf_has_every_key_with_identity_values_empty(change: Path) -> None:
    base, host = read_host_bundle(change, "base").conf, read_host_bundle(change).conf
    assert base.keys() == host.keys()
    unset_in_spec = {"ARCHITECTURE", "WAL_DIR", "AFTER_SNAPSHOT"}
    identity = {key.name for key in MEMBER_KEYS if key.base_value == ""}
    assert {name for name, value in base.items() if not value} - unset_in_spec == identity
    differing = {name for name in base if base[name] != host[name]} - identity
    assert differing == {"KIND", "SEALED", "STATE_DIR"}
    assert (base["KIND"], host["KIND"]) == ("base", "host")
    assert base["STATE_DIR"] == "/usr/local/lib/bundlegen"


def test_base_bundle_is_listed_in_checksums_and_record(build_dir: Path, change: Path) -> None:
    result = subprocess.run(["sha256sum", "--strict", "-c", "SHA256SUMS"], cwd=change, capture_output=True, check=False)
    assert result.returncode == 0
    assert b"base.run: OK" in result.stdout
    assert (change / "base.run").stat().st_mode & 0o777 == 0o700
    record = json.loads((change / "change.json").read_bytes())
    base = read_host_bundle(change, "base")
    assert record["base"]["bundle"] == "base.run"
    assert (record["base"]["sha256"], record["base"]["size"]) == (base.sha256, base.size)
    assert record["base"]["payloadDigest"] == base.digest
    assert not any(file["secret"] for file in record["base"]["files"])
    assert [host["name"] for host in record["hosts"]] == list(HOSTS)
    for page in ("CHANGE.md", "change.html"):
        assert "base.run" in (change / page).read_text()
    assert "base.run" in (change / "CHANGE.md").read_text()
    schema = run(build_dir, "schema", "change")
    assert "base" in json.loads(schema.stdout)["properties"]


def test_build_without_base_produces_same_host_bundles(build_dir: Path, tmp_path: Path) -> None:
    shutil.copytree(build_dir, tmp_path / "copy", ignore=shutil.ignore_patterns("out"))
    plain = build(tmp_path / "copy", "--replace")
    assert not (plain / "base.run").exists()
    assert json.loads((plain / "change.json").read_bytes())["base"] is None
    for host in HOSTS:
        assert (plain / f"{host}.run").read_bytes() == (build_dir / f"out/prod/create/{host}.run").read_bytes()


def test_base_bundle_is_split_but_not_sealed(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data())
    change = build(tmp_path, "--base", "--split", "10K")
    assert read_host_bundle(change, "base").conf["SEALED"] == "no"
    record = json.loads((change / "change.json").read_bytes())["base"]
    assert len(record["parts"]) > 1
    joined = b"".join((change / part["name"]).read_bytes() for part in record["parts"])
    assert hashlib.sha256(joined).hexdigest() == record["sha256"]
    assert run(tmp_path, "verify", "out/prod/create").returncode == 0


def test_host_named_base_is_refused_only_with_base_option(tmp_path: Path) -> None:
    hosts = [{"name": "infra0", "address": "10.0.0.6"}, {"name": "base", "address": "10.0.0.7"}]
    write_spec(tmp_path, make_spec_data() | {"hosts": hosts})
    for args in (("build", "cluster.yaml", "--base"), ("plan", "cluster.yaml", "--base")):
        result = run(tmp_path, *args)
        assert result.returncode == 3, result.stderr
        assert "hosts[1].name" in result.stderr
    assert not (tmp_path / "out").exists()
    change = build(tmp_path)
    assert read_host_bundle(change, "base").conf["HOST"] == "base"
    assert run(tmp_path, "verify", "out/prod/create").returncode == 0
