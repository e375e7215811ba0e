"""A member whose data was restored by hand to another directory."""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest

from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import BuiltCluster, run_bundle
from tests.support.e2e.record_commands import type_on_host
from tests.support.e2e.running_cluster import HEALTH, PKI, assert_clean, wait_until

pytestmark = pytest.mark.long("tests/shell/test_manual_edits.py covers these checks with stubs")

PREFLIGHT_FAILED = 11
ADDRESS = "10.0.0.6"
KEYS = {"encryptionAlgorithm": "ECDSA-P256"}
ETCDCTL = (
    f"nsenter --mount --target $(pgrep -xo etcd) etcdctl --endpoints=https://{ADDRESS}:2379 --command-timeout 2s"
    f" --cacert={PKI}/etcd/ca.crt --cert={PKI}/etcd/healthcheck-client.crt --key={PKI}/etcd/healthcheck-client.key"
)
RESTORE_BY_HAND = f"""
set -e
{ETCDCTL} put /orders good
{ETCDCTL} snapshot save /var/lib/etcd/s.db
{ETCDCTL} put /orders ruined
{ETCDCTL} snapshot restore /var/lib/etcd/s.db --data-dir /var/lib/etcd/r --name infra0 \\
  --initial-cluster infra0=https://{ADDRESS}:2380 --initial-advertise-peer-urls https://{ADDRESS}:2380
mv /var/lib/etcd/r /var/lib/etcd-second
sed 's#^      path: /var/lib/etcd$#&-second#' /etc/kubernetes/manifests/etcd.yaml > /root/etcd.yaml
cat /root/etcd.yaml > /etc/kubernetes/manifests/etcd.yaml
"""


def read_orders(host: Host) -> str:
    return host.exec(["bash", "-c", f"{ETCDCTL} get /orders --print-value-only"], check=False).stdout.strip()


def test_data_restored_by_hand_survives_a_change_and_the_printed_remedy(
    make_cluster: Callable[..., BuiltCluster], host: Host
) -> None:
    cluster = make_cluster("restored", addresses=[ADDRESS], pki=KEYS)
    run_bundle(host, cluster.bundle(0))
    host.exec(["bash", "-c", RESTORE_BY_HAND])
    wait_until(lambda: read_orders(host) == "good")
    host.exec(["bash", "-c", f"{ETCDCTL} put /orders newest"])
    assert "modified since the install: /etc/kubernetes/manifests/etcd.yaml" in host.exec([HEALTH], check=False).stdout

    change = cluster.edit_and_build(etcd={"extraArgs": {"heartbeat-interval": "200"}})
    refusal = run_bundle(host, change.bundle(0), expect=PREFLIGHT_FAILED).stderr
    assert re.search(r"- +path: /var/lib/etcd-second\n", refusal), refusal
    assert read_orders(host) == "newest"

    (commands,) = re.findall(r"on one host at a time:\n(.*?)\n +To discard it", refusal, re.DOTALL)
    for command in commands.splitlines():
        assert "not permitted" not in type_on_host(host, command).stderr
    assert read_orders(host) == "newest"
    host.exec([HEALTH, "--cluster"])
    assert_clean([host])
