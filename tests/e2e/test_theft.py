"""The procedure for a stolen host, for each way of handling keys: afterward, etcd refuses the thief."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from bundlegen.pki.host_keys import extract_public_key
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import CREDENTIALS, keys_of
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.host_keys import HOST_KEYS, HostKeyCluster, only_write_spec
from tests.support.e2e.running_cluster import CONTROL_PLANES_READY, PKI, RunningCluster, assert_clean
from tests.support.enrollment import encode_key

pytestmark = pytest.mark.long("tests/integration/test_theft.py checks the certificates of every procedure")

MEMBERS = ("infra0", "infra1", "infra2")


def install_cluster(cluster: HostKeyCluster, mode: str) -> None:
    if mode == "host":
        cluster.enroll(*MEMBERS)
    cluster.run_bundlegen("build", "cluster.yaml")
    cluster.run_in_parallel(*MEMBERS)
    if mode == "switched":
        cluster.build("build", pki=HOST_KEYS)
        cluster.run_in_parallel(*MEMBERS)
    cluster.import_receipts()


def read_public_keys(host: Host, *directories: str) -> set[str]:
    """Return the public half of every private key below the directories of a host."""
    files = (file for directory in directories for file in host.path(directory).rglob("*.key"))
    return {encode_key(load_pem_private_key(file.read_bytes(), None)) for file in files}  # type: ignore[arg-type]


@pytest.mark.parametrize("mode", ["workstation", "host", "switched"])
def test_etcd_refuses_the_keys_of_a_stolen_host_and_no_write_is_lost(
    mode: str,
    make_cluster: Callable[..., BuiltCluster],
    boot: Callable[..., list[Host]],
    session: Session,
    tmp_path: Path,
) -> None:
    pki = HOST_KEYS if mode == "host" else {**HOST_KEYS, "keys": "workstation"}
    spec = make_cluster(f"theft-{mode}", pki=pki, built_by=only_write_spec)
    cluster = HostKeyCluster(spec, {host.name: host for host in boot(spec)}, session)
    install_cluster(cluster, mode)
    victim = cluster.hosts["infra2"]
    stolen_keys = read_public_keys(victim, PKI, cluster.state_dir)
    thief = keys_of(victim, tmp_path / "thief")
    running = RunningCluster(spec, cluster.hosts, session, keys_of(cluster.hosts["infra0"], tmp_path / "client"))

    with running.background_writer() as writer:
        victim.spec = HostSpec("infra2", victim.spec.addresses, "replacement")
        victim.reset()
        if mode != "workstation":
            cluster.run_bundlegen("enroll", "cluster.yaml", "--stolen", "infra2")
            cluster.enroll("infra2")
        cluster.build("replace", "infra2")
        cluster.run("infra2")
        assert running.accepts_client(0, thief)

        cluster.build("rotate-ca")
        cluster.run_in_parallel(*MEMBERS)
        renewed = keys_of(cluster.hosts["infra0"], tmp_path / "new")
        shutil.copyfile(cluster.change.change_dir / "control-plane/ca.crt", renewed / CREDENTIALS[0])
        shutil.copyfile(renewed / CREDENTIALS[0], thief / CREDENTIALS[0])
        for name in reversed(CREDENTIALS):
            (renewed / name).rename(running.credentials / name)
        certificates = [file.read_bytes() for host in cluster.hosts.values() for file in host.path(PKI).rglob("*.crt")]
        cluster.build("rotate-ca")
        for name in MEMBERS:
            cluster.run(name, CONTROL_PLANES_READY)

    print(f"{mode}: {writer.report.acknowledged} acknowledged, {len(writer.report.lost)} lost")
    assert (writer.report.acknowledged > 0, writer.report.lost) == (True, [])
    assert len(stolen_keys) >= 4
    assert stolen_keys.isdisjoint(map(extract_public_key, certificates))
    for index in range(len(MEMBERS)):
        assert running.accepts_client(index, running.credentials)
        assert not running.accepts_client(index, thief)
    assert_clean(cluster.hosts.values())
