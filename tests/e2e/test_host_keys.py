"""A cluster whose private keys are generated on its hosts: enroll, create, renew and add."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.host_keys import HOST_KEYS, HostKeyCluster, only_write_spec
from tests.support.e2e.site_preparation import has_received_snapshot


def test_keys_never_leave_their_hosts_during_create_renew_and_add(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]], session: Session, tmp_path: Path
) -> None:
    spec = make_cluster("own-keys", pki=HOST_KEYS, built_by=only_write_spec)
    cluster = HostKeyCluster(spec, {host.name: host for host in boot(spec)}, session)
    members = [{"name": host.name, "address": host.address} for host in spec.hosts]
    spec.edit(hosts=members[:1])
    cluster.enroll("infra0")
    cluster.build("build")
    cluster.run("infra0")
    cluster.import_receipts()

    with cluster.assert_no_lost_writes(tmp_path, "infra0"):
        with cluster.assert_all_keys_are_replaced():
            cluster.build("renew")
            cluster.run("infra0")
        cluster.import_receipts()
        spec.edit(hosts=members)
        cluster.enroll("infra1", "infra2")
        cluster.build("build")
        for name in ("infra1", "infra2", "infra0"):
            cluster.run(name)
    cluster.import_receipts()
    assert has_received_snapshot(cluster.hosts["infra1"])
    cluster.assert_healthy()
    cluster.assert_no_key_has_left_its_host()
