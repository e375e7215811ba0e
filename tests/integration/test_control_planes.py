"""Bundles for control planes: which changes include them, what they contain, and certificate renewal."""

from __future__ import annotations

import json
import re
import shutil
import time
from pathlib import Path
from typing import Any

import pytest

from bundlegen import layout
from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import (
    call_main,
    clear_history,
    make_environment,
    make_spec_data,
    read_host_bundle,
    read_installed_file,
    read_tree,
    write_spec,
)
from tests.support.builds import run_cli_in_process as run
from tests.support.e2e.record_commands import parse_record_commands
from tests.support.private_key_scan import find_private_keys

HOSTS = [{"name": "cp0", "address": "10.0.0.21"}, {"name": "cp1", "address": "10.0.0.22"}]
CONTROL_PLANE_FIELDS = {"controlPlane": {"hosts": HOSTS, "endpoint": "k8s.example.com"}}
CLIENT_CERT_BASE = layout.pki_path("apiserver-etcd-client")


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    write_cluster_spec(tmp_path, **CONTROL_PLANE_FIELDS)
    return tmp_path


def write_cluster_spec(directory: Path, **fields: Any) -> None:
    write_spec(directory, {**make_spec_data(), "pki": {"encryptionAlgorithm": "ECDSA-P256"}, **fields})


def list_bundle_hosts(change: Path) -> list[str]:
    return [path.stem for path in sorted(change.glob("*.run"))]


def test_control_planes_alter_only_the_change_id_in_member_bundles(tmp_path: Path) -> None:
    write_cluster_spec(tmp_path)
    before = read_host_bundle(build(tmp_path), "infra0")
    clear_history(tmp_path / "pki/prod")
    write_cluster_spec(tmp_path, **CONTROL_PLANE_FIELDS)
    (tmp_path / "out").rename(tmp_path / "earlier")
    after = read_host_bundle(build(tmp_path), "infra0")
    assert {name for name, _ in before.files.items() ^ after.files.items()} == {"bundle.conf"}
    assert {key for key, _ in before.conf.items() ^ after.conf.items()} - {"HISTORY_STARTED_AT", "SIGNING_KEY"} == {
        "CHANGE_ID"
    }


def test_adding_control_planes_builds_only_their_bundles(tmp_path: Path) -> None:
    write_cluster_spec(tmp_path)
    build(tmp_path)
    write_cluster_spec(tmp_path, **CONTROL_PLANE_FIELDS)
    change = build(tmp_path)
    assert (change.name, list_bundle_hosts(change)) == ("2-configure", ["cp0", "cp1"])
    assert call_main(["verify", str(change)]) == 0


def test_first_control_plane_learns_of_a_new_one_so_that_it_can_print_the_join_command(directory: Path) -> None:
    build(directory)
    hosts = [*HOSTS, {"name": "cp2", "address": "10.0.0.23"}]
    write_cluster_spec(directory, controlPlane={**CONTROL_PLANE_FIELDS["controlPlane"], "hosts": hosts})
    change = build(directory)
    assert list_bundle_hosts(change) == ["cp0", "cp2"]
    assert "cp2=10.0.0.23" in read_host_bundle(change, "cp0").conf["CONTROL_PLANES"]
    assert "kubeadm init" not in (change / "CHANGE.md").read_text()


def test_control_plane_bundle_contains_only_its_own_client_key_and_seals_it(directory: Path) -> None:
    change, path = build(directory), f"{CLIENT_CERT_BASE}.key"
    bundle = read_host_bundle(change, "cp0")
    assert {name for name in bundle.destinations if name.endswith(".key")} == {path, layout.sealed_path(path)}
    assert bundle.conf["SEALED"] == "yes"
    keys = {read_installed_file(change, host, path) for host in ("cp0", "cp1")}
    assert len(keys) == 2
    assert find_private_keys(keys, read_tree(change)) == []
    assert call_main(["verify", str(change)]) == 0
    assert run(directory, "unlock-codes", "prod", "--file", "codes").returncode == 0
    assert "cp1" in (directory / "codes").read_text()


def test_ipv6_endpoints_are_bracketed_in_kubeadm_config(tmp_path: Path) -> None:
    section = {
        "hosts": [{"name": "cp0", "address": "fd00::21"}],
        "clusterConfiguration": {"networking": {"serviceSubnet": "fd00:10:96::/112"}},
    }
    write_cluster_spec(tmp_path, hosts=[{"name": "infra0", "address": "fd00::6"}], controlPlane=section)
    change = build(tmp_path)
    assert call_main(["verify", str(change)]) == 0
    config = (read_host_bundle(change, "cp0").content(layout.KUBEADM_CONFIG) or b"").decode()
    assert "https://[fd00::6]:2379" in config


def test_control_plane_certificate_appears_in_status_and_can_be_renewed(directory: Path) -> None:
    write_cluster_spec(directory, **CONTROL_PLANE_FIELDS)
    build(directory)
    assert run(directory, "status", "prod").returncode == 0
    status_args = ["status", "prod", "--within", "8760h", "--json"]
    (cluster,) = json.loads(run(directory, *status_args).stdout)["clusters"]
    assert [(host["host"], host["role"]) for host in cluster["hosts"]][-2:] == [
        ("cp0", layout.ROLE_CONTROL_PLANE),
        ("cp1", layout.ROLE_CONTROL_PLANE),
    ]
    later = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600))
    result = run(directory, "renew", "cluster.yaml", "cp1", "--source-date", env=later)
    assert result.returncode == 0, result.stderr
    change = directory / "out/prod/2-renew"
    assert list_bundle_hosts(change) == ["cp1"]
    old, new = (
        read_host_bundle(directory / "out/prod" / name, "cp1").conf["NOT_AFTER"] for name in ("create", "2-renew")
    )
    assert int(new) > int(old)


def test_first_rotation_round_gives_control_planes_both_cas(directory: Path) -> None:
    build(directory)
    result = run(directory, "rotate-ca", "cluster.yaml")
    assert result.returncode == 0, result.stderr
    change = directory / "out/prod/2-rotate-ca"
    assert list_bundle_hosts(change) == ["cp0", "cp1", "infra0", "infra1", "infra2"]
    trusted = read_host_bundle(change, "cp0").content(layout.pki_path("etcd/ca.crt")) or b""
    assert trusted.count(b"BEGIN") == 2
    assert ".run -- link" not in (change / "CHANGE.md").read_text()


@pytest.mark.parametrize(
    ("edited", "command"),
    [
        ({"hosts": make_spec_data(4)["hosts"]}, ".run -- link"),
        ({"kubernetesVersion": "v1.32.1"}, ".run -- apply-config --upgrade"),
    ],
)
def test_record_has_the_command_and_the_restarts_of_an_edit(
    directory: Path, edited: dict[str, Any], command: str
) -> None:
    build(directory)
    write_cluster_spec(directory, **CONTROL_PLANE_FIELDS, **edited)
    change = build(directory)
    assert {"cp0", "cp1"} < {*list_bundle_hosts(change)}
    assert command in (change / "CHANGE.md").read_text()
    assert re.search(r"^Restarts: (?=.*API server).*cp0 and cp1", (change / "change.txt").read_text(), re.MULTILINE)


def test_restore_record_stops_and_starts_api_servers(directory: Path) -> None:
    build(directory)
    assert run(directory, "restore", "cluster.yaml", "--snapshot", f"sha256:{'5c' * 32}").returncode == 0
    change = directory / "out/prod/2-restore"
    assert list_bundle_hosts(change) == ["cp0", "cp1", "infra0", "infra1", "infra2"]
    assert call_main(["verify", str(change)]) == 0
    commands = parse_record_commands((change / "CHANGE.md").read_text())
    assert [command.host for command in commands if "kube-apiserver.yaml" in command.text] == ["cp0", "cp1"] * 4


def test_each_restore_gives_all_members_a_higher_revision_and_a_rebuild_keeps_it(directory: Path) -> None:
    def restore(change: str, *options: str) -> int:
        result = run(directory, "restore", "cluster.yaml", "--snapshot", f"sha256:{'5c' * 32}", *options)
        assert result.returncode == 0, result.stderr
        bundles = (read_host_bundle(directory / "out/prod" / change, f"infra{index}") for index in range(3))
        (revision,) = {int(bundle.conf["RESTORE_REVISION"]) for bundle in bundles}
        return revision

    first, second = restore("1-restore"), restore("2-restore", "--new")
    assert 10**12 < first < second - 10**9
    shutil.rmtree(directory / "out/prod/2-restore")
    assert restore("2-restore") == second


def test_replace_rejects_control_plane(directory: Path) -> None:
    build(directory)
    result = run(directory, "replace", "cluster.yaml", "cp0")
    assert result.returncode == 2
    assert "cp0 is a control plane" in result.stderr
