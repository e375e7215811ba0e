"""Control planes beside members: who gets a bundle, what is in it, and when its certificate is due."""

from __future__ import annotations

import json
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
    read_tree,
    write_spec,
)
from tests.support.builds import run_cli_in_process as run
from tests.support.e2e.record_commands import parse_record_commands
from tests.support.spec_changes import read_history_entries

HOSTS = [{"name": "cp0", "address": "10.0.0.21"}, {"name": "cp1", "address": "10.0.0.22"}]
WITH_THEM = {"controlPlane": {"hosts": HOSTS, "endpoint": "k8s.example.com"}}
PAIR = layout.pki_path("apiserver-etcd-client")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    edit(tmp_path, **WITH_THEM)
    return tmp_path


def edit(folder: Path, **fields: Any) -> None:
    write_spec(folder, {**make_spec_data(), "pki": {"encryptionAlgorithm": "ECDSA-P256"}, **fields})


def bundles(change: Path) -> list[str]:
    return [path.stem for path in sorted(change.glob("*.run"))]


def keys(change: Path, host: str) -> list[str]:
    return [path for path in read_host_bundle(change, host).destinations if path.endswith(".key")]


def test_members_bundles_do_not_change_by_a_byte(tmp_path: Path) -> None:
    edit(tmp_path)
    before = read_tree(build(tmp_path))
    clear_history(tmp_path / "pki/prod")
    edit(tmp_path, **WITH_THEM)
    after = read_tree(build(tmp_path, "--replace"))
    assert [name for name in before if name.endswith(".run")] == ["infra0.run", "infra1.run", "infra2.run"]
    assert {name: after[name] for name in before if name.endswith(".run")} == {
        name: content for name, content in before.items() if name.endswith(".run")
    }


def test_a_cluster_gets_them_later(tmp_path: Path) -> None:
    edit(tmp_path)
    build(tmp_path)
    edit(tmp_path, **WITH_THEM)
    change = build(tmp_path)
    assert (change.name, bundles(change)) == ("2-configure", ["cp0", "cp1"])
    assert call_main(["verify", str(change)]) == 0
    assert {each["format"] for each in read_history_entries(tmp_path)} == {2}, (
        "an older bundlegen would take them for damage"
    )


def test_they_hold_no_other_key(folder: Path) -> None:
    change = build(folder)
    assert keys(change, "cp0") == [f"{PAIR}.key"]
    assert read_host_bundle(change, "cp0").content(f"{PAIR}.key") != read_host_bundle(change, "cp1").content(
        f"{PAIR}.key"
    )


def test_sealed_keys_travel_encrypted(folder: Path) -> None:
    change = build(folder, "--seal")
    assert read_host_bundle(change, "cp0").conf["SEALED"] == "yes"
    assert b"PRIVATE KEY" not in (change / "cp0.run").read_bytes()
    assert call_main(["verify", str(change)]) == 0
    assert run(folder, "unlock-codes", "prod", "--file", "codes").returncode == 0
    assert "cp1" in (folder / "codes").read_text()


def test_ipv6(tmp_path: Path) -> None:
    section = {
        "hosts": [{"name": "cp0", "address": "fd00::21"}],
        "clusterConfiguration": {"networking": {"serviceSubnet": "fd00:10:96::/112"}},
    }
    edit(tmp_path, hosts=[{"name": "infra0", "address": "fd00::6"}], controlPlane=section)
    change = build(tmp_path)
    assert call_main(["verify", str(change)]) == 0
    config = (read_host_bundle(change, "cp0").content(layout.KUBEADM_CONFIG) or b"").decode()
    assert "https://[fd00::6]:2379" in config


def test_a_pair_that_expires_is_named_and_renewed(folder: Path) -> None:
    edit(folder, **WITH_THEM)
    build(folder)
    assert run(folder, "status", "prod").returncode == 0
    soon = ["status", "prod", "--within", "8760h", "--json"]
    (cluster,) = json.loads(run(folder, *soon).stdout)["clusters"]
    assert [(host["host"], host["role"]) for host in cluster["hosts"]][-2:] == [
        ("cp0", layout.ROLE_CONTROL_PLANE),
        ("cp1", layout.ROLE_CONTROL_PLANE),
    ]
    later = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600))
    done = run(folder, "renew", "cluster.yaml", "cp1", "--source-date", env=later)
    assert done.returncode == 0, done.stderr
    change = folder / "out/prod/2-renew"
    assert bundles(change) == ["cp1"]
    old, new = (read_host_bundle(folder / "out/prod" / name, "cp1").conf["NOT_AFTER"] for name in ("create", "2-renew"))
    assert int(new) > int(old)


def test_another_ca_reaches_them_in_both_rounds(folder: Path) -> None:
    build(folder)
    done = run(folder, "rotate-ca", "cluster.yaml")
    assert done.returncode == 0, done.stderr
    change = folder / "out/prod/2-rotate-ca"
    assert bundles(change) == ["cp0", "cp1", "infra0", "infra1", "infra2"]
    trusted = read_host_bundle(change, "cp0").content(layout.pki_path("etcd/ca.crt")) or b""
    assert trusted.count(b"BEGIN") == 2
    assert "pkill" not in (change / "CHANGE.md").read_text()


@pytest.mark.parametrize(
    ("edited", "command"),
    [
        ({"hosts": make_spec_data(4)["hosts"]}, "kubeadm init phase upload-config kubeadm"),
        ({"kubernetesVersion": "v1.32.1"}, "kubeadm upgrade apply v1.32.1 && kubeadm init phase upload-config kubeadm"),
    ],
)
def test_kubeadm_is_told_of_an_edit(folder: Path, edited: dict[str, Any], command: str) -> None:
    build(folder)
    edit(folder, **WITH_THEM, **edited)
    change = build(folder)
    assert {"cp0", "cp1"} < {*bundles(change)}
    assert command in (change / "CHANGE.md").read_text()


def test_a_restore_stops_their_api_servers_and_starts_them_again(folder: Path) -> None:
    build(folder)
    assert run(folder, "restore", "cluster.yaml", "--snapshot", f"sha256:{'5c' * 32}").returncode == 0
    change = folder / "out/prod/2-restore"
    assert bundles(change) == ["infra0", "infra1", "infra2"]
    assert call_main(["verify", str(change)]) == 0
    commands = parse_record_commands((change / "CHANGE.md").read_text())
    assert [command.host for command in commands if "kube-apiserver.yaml" in command.text] == ["cp0", "cp1"] * 2


def test_a_member_is_replaced_and_a_control_plane_is_not(folder: Path) -> None:
    build(folder)
    done = run(folder, "replace", "cluster.yaml", "cp0")
    assert done.returncode == 2
    assert "cp0 is a control plane" in done.stderr
