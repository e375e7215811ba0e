"""A member without data votes only on evidence. tests/shell/test_vote_orders.py has all the other orders."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session, at_once
from tests.support.e2e.clusters import BuiltCluster, etcdctl, run_bundle
from tests.support.e2e.image_baking import bake_host, power_cycle, put_firstboot_bundles, read_firstboot_journal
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


@pytest.mark.long("tests/shell/test_vote_orders.py has the decision of five members")
def test_five_clones_form_a_cluster_unattended(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]], session: Session
) -> None:
    session.discard(session.hosts)
    addresses = [f"10.0.0.{number}" for number in range(6, 11)]
    cluster = make_cluster(
        "clones", addresses=addresses, pki={"encryptionAlgorithm": "ECDSA-P256"}, build_options=["--base"]
    )
    hosts = boot(cluster)

    def start_clone(host: Host) -> None:
        bake_host(host, cluster.change_dir / "base.run")
        put_firstboot_bundles(host, cluster.bundle(host.name))
        power_cycle(host)

    at_once([partial(start_clone, host) for host in hosts[:2]])
    assert ["has no vote yet" in read_firstboot_journal(host) for host in hosts[:2]] == [True, True]
    at_once([partial(start_clone, host) for host in hosts[2:]])
    hosts[0].exec([HEALTH, "--cluster", "--wait", "60"])
