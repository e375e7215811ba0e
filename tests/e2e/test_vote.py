"""A member without data votes only on evidence. tests/shell/test_vote_orders.py has all the other orders."""

from __future__ import annotations

import time
from collections.abc import Callable

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.e2e.clusters import BuiltCluster, etcdctl, run_bundle
from tests.support.e2e.running_cluster import HEALTH, wait_until

ELECTION_SECONDS = 8
"""Several times as long as two members that can reach each other need to elect a leader."""


def has_leader(host: Host) -> bool:
    return "This member is healthy" in host.exec([HEALTH], check=False).stdout


@pytest.mark.long("tests/shell/test_vote_orders.py and test_vote.py cover the decision and the wait")
def test_new_cluster_forms_across_a_boot_and_a_wiped_member_elects_nobody(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]], session: Session
) -> None:
    cluster = make_cluster("voting", pki={"encryptionAlgorithm": "ECDSA-P256"})
    wiped, complete, lagging = hosts = boot(cluster)
    run_bundle(wiped, cluster.bundle(0))
    wiped.power_off()
    run_bundle(complete, cluster.bundle(1))
    wiped.boot()
    wait_until(lambda: has_leader(complete))
    assert "all members answer" in run_bundle(lagging, cluster.bundle(2)).stdout

    # kubelet keeps running, so the guard is not asked when this etcd returns.
    lagging.exec(["sh", "-c", "systemctl stop containerd && kill -KILL $(pgrep -x etcd)"])
    wait_until(lambda: has_leader(complete))
    etcdctl(session, cluster, f"--endpoints={cluster.endpoint(1)}", "put", "precious", "write", keys_of=complete)
    complete.power_off()
    wiped.reset()
    run_bundle(wiped, cluster.bundle(0))
    lagging.exec(["systemctl", "start", "containerd"])
    wait_until(lambda: "has served before" in wiped.exec([HEALTH], check=False).stdout)
    time.sleep(ELECTION_SECONDS)
    assert not has_leader(lagging)

    complete.boot()
    wait_until(lambda: has_leader(lagging))
    run_bundle(wiped, cluster.replace_member("infra0").bundle(0))
    for number, host in enumerate(hosts):
        endpoint = f"--endpoints={cluster.endpoint(number)}"
        assert etcdctl(session, cluster, endpoint, "get", "precious", keys_of=host) == "precious\nwrite\n"
