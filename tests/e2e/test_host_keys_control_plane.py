"""Control planes that generate the API server's etcd client key themselves."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.session import Session
from tests.support.e2e import control_planes
from tests.support.e2e.clusters import BuiltCluster, copy_bundle_to_host
from tests.support.e2e.host_keys import HOST_KEYS, KILL_POINTS, HostKeyCluster, only_write_spec
from tests.support.e2e.running_cluster import HEALTH, PKI

pytestmark = pytest.mark.long(
    "takes five minutes; tests/shell/test_enroll_script.py covers a control plane's installer"
)


def test_api_servers_use_their_own_keys_and_renew_them_without_a_restart(
    make_cluster: Callable[..., BuiltCluster],
    session: Session,
    layers: tuple[Path, ...],
    binaries: Binaries,
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    fields = control_planes.control_plane_spec_fields(binaries)
    spec = make_cluster("planes", addresses=["10.0.0.6"], pki=HOST_KEYS, built_by=only_write_spec, **fields)
    kubernetes = control_planes.boot_hosts(session, spec, layers, binaries, tmp_path_factory.mktemp("kubectl"))
    cluster = HostKeyCluster(spec, kubernetes.hosts, session)
    try:
        # The control planes are not ready until install_first_bundles has prepared them as the manual describes.
        cluster.enroll(*cluster.hosts, is_ready=False)
        cluster.build("build")
        for name, host in cluster.hosts.items():
            copy_bundle_to_host(host, cluster.change.bundle(name))
        control_planes.install_first_bundles(kubernetes)
        enrolled_key_count = len(cluster.read_installed_keys() & cluster.host_keys)
        control_planes.init_and_join_control_planes(kubernetes)
        keys_after_join = len(cluster.read_installed_keys() & cluster.host_keys)
        assert enrolled_key_count == keys_after_join == 6
        cluster.import_receipts()

        pids = kubernetes.api_server_pids()
        cluster.build("renew")
        writer = control_planes.assert_no_lost_writes(kubernetes, tmp_path_factory.mktemp("writer"))
        with writer, cluster.assert_all_keys_are_replaced():
            cluster.run("infra0")
            key = "apiserver-etcd-client.key"
            cluster.run_with_kills("cp0", points=(f".{key}.bundlegen {PKI}/{key}", KILL_POINTS[1]))
            cluster.run("cp1")
        cluster.import_receipts()
        for host in kubernetes.control_planes:
            assert "can reach etcd" in host.exec([HEALTH, "--wait", "120"], timeout=200).stdout
        assert kubernetes.api_server_pids() == pids
        cluster.assert_no_key_has_left_its_host()
    finally:
        session.discard(list(cluster.hosts.values()))
