"""Canceling each operation after each of its steps. The rollback plan must lead to a cluster that can be renewed.

The tests of a running cluster share it, and each depends on the previous ones.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from tests.e2e.rig import etcd_image
from tests.e2e.rig.session import at_once
from tests.e2e.rig.writer import keys_of
from tests.support.cli import run_bundlegen
from tests.support.e2e.cancellation import (
    collect_receipts,
    deliver,
    follow_rollback_plan,
    list_stopping_points,
    run_actions,
)
from tests.support.e2e.clusters import ClusterHost, run_bundle
from tests.support.e2e.restore import copy_snapshot_to_hosts, read_all_keys, run_etcdctl, take_snapshot
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, install_all

pytestmark = pytest.mark.long("integration/test_canceled_changes.py follows the plans on the workstation")

KEYS = {"encryptionAlgorithm": "ECDSA-P256"}
SPARE = ClusterHost("infra3", "10.0.0.9")


@pytest.fixture(scope="module")
def running(make_cluster, boot, session, tmp_path_factory):
    """Three members, and a spare host that is not among ``cluster.hosts``."""
    cluster = make_cluster("canceled", pki=KEYS)
    hosts = {host.name: host for host in boot(replace(cluster, hosts=(*cluster.hosts, SPARE)))}
    install_all(cluster, {member.name: hosts[member.name] for member in cluster.hosts})
    return RunningCluster(cluster, hosts, session, keys_of(hosts["infra0"], tmp_path_factory.mktemp("client")))


def run_change(change, hosts):
    """Run every step of a change, and import the receipts."""
    deliver(change, hosts)
    *_, actions = list_stopping_points(change)
    run_actions([action.model_copy(update={"command": add_write_back(action.command)}) for action in actions], hosts)
    run_bundlegen(change.directory, "reconcile", "cluster.yaml", collect_receipts(change, hosts))


def add_write_back(command):
    return f"{command} --write-back" if " -- " in command else f"{command} -- --write-back"


def renew(cluster, hosts):
    change = cluster.renew("--new")
    members = {bundle.stem: hosts[bundle.stem] for bundle in change.change_dir.glob("*.run")}
    at_once([partial(run_bundle, host, change.bundle(name), "--write-back") for name, host in members.items()])
    run_bundlegen(change.directory, "reconcile", "cluster.yaml", collect_receipts(change, hosts))
    hosts["infra0"].exec([HEALTH, "--cluster", "--wait", "60"])


def cancel_after_each_step(running, build, *, then=lambda: None):
    """Build a change again and again, and cancel it one step later each time. No earlier write may be lost."""
    spec = running.cluster.directory / "cluster.yaml"
    original_spec = spec.read_text()
    for point in count():
        change = build()
        points = list(list_stopping_points(change))
        run_etcdctl(running, "put", change.change_name, "written before the change")
        keys = read_all_keys(running)
        deliver(change, running.hosts)
        run_actions(points[point], running.hosts)
        follow_rollback_plan(change, running.hosts)
        spec.write_text(original_spec)
        then()
        renew(running.cluster, running.hosts)
        assert read_all_keys(running) == keys
        if point == len(points) - 1:
            return


def describe_hosts(*members):
    return [{"name": member.name, "address": member.address} for member in members]


def test_restore(running, tmp_path):
    snapshot = take_snapshot(running, tmp_path)
    copy_snapshot_to_hosts(running.hosts, snapshot)
    cancel_after_each_step(running, partial(running.cluster.restore, snapshot))


def test_renew(running):
    cancel_after_each_step(running, partial(running.cluster.renew, "--new"))


def test_configure(running):
    cancel_after_each_step(running, partial(running.build_with_etcd_flags, **{"snapshot-count": "9999"}))


def test_upgrade(running, binaries):
    image = f"{etcd_image.name_default_image(binaries.etcd_image)}.1"
    for member in running.cluster.hosts:
        host = running.hosts[member.name]
        host.exec(["ctr", "--namespace=k8s.io", "images", "import", host.put(etcd_image.archive(image))])
    cancel_after_each_step(running, partial(running.cluster.edit_and_build, etcd={"imageTag": image.split(":")[-1]}))


def test_replace(running):
    def build():
        running.run_installed_script("infra2", "stop", "--local")
        return running.cluster.replace_member("infra2", "--new")

    follow_rollback_plan(deliver_and_return(build(), running), running.hosts)
    running.hosts["infra2"].exec(["systemctl", "start", "kubelet"])
    running.hosts["infra2"].exec([HEALTH, "--cluster", "--wait", "120"])
    renew(running.cluster, running.hosts)

    def replace_again():
        """Do what the plan says if the bundle has removed the old member."""
        run_change(running.cluster.replace_member("infra2", "--new"), running.hosts)

    cancel_after_each_step(running, build, then=replace_again)


def deliver_and_return(change, running):
    deliver(change, running.hosts)
    return change


def test_add(running):
    add = partial(running.cluster.edit_and_build, hosts=describe_hosts(*running.cluster.hosts, SPARE))
    cancel_after_each_step(running, add)
    run_change(add(), running.hosts)


def test_remove(running):
    remove = partial(running.cluster.edit_and_build, hosts=describe_hosts(*running.cluster.hosts))
    follow_rollback_plan(deliver_and_return(remove(), running), running.hosts)
    running.cluster.edit(hosts=describe_hosts(*running.cluster.hosts, SPARE))
    renew(running.cluster, running.hosts)
    # Once the member is removed, the plan says to finish the change.
    run_change(remove(), running.hosts)
    renew(running.cluster, running.hosts)


def test_rotation_in_one_round(running):
    cancel_after_each_step(running, partial(running.cluster.rotate_ca, "--now", "--new"))


def test_rotation_in_two_rounds(running):
    rotate = partial(running.cluster.rotate_ca, "--new")
    cancel_after_each_step(running, rotate)
    run_change(rotate(), running.hosts)
    cancel_after_each_step(running, rotate)


@pytest.mark.parametrize("operation", ["create", "move-in"])
def test_first_change(running, make_cluster, boot, tmp_path, operation):
    """Without a cluster to go back to, the way forward is another first change."""
    snapshot = running.cluster.directory / "snap.db"
    if not snapshot.exists():
        take_snapshot(running, snapshot.parent)
    command = (
        ["build", "cluster.yaml"] if operation == "create" else ["restore", "cluster.yaml", "--snapshot", str(snapshot)]
    )
    cluster = make_cluster("first", pki=KEYS, built_by=lambda _, directory: run_bundlegen(directory, *command))
    hosts = {host.name: host for host in boot(cluster)}
    copy_snapshot_to_hosts(hosts, snapshot)

    def find_change():
        (directory,) = cluster.change_dir.parent.iterdir()
        return cluster.with_change(directory.name)

    for point in range(len(list(list_stopping_points(find_change())))):
        deliver(find_change(), hosts)
        run_actions(list(list_stopping_points(find_change()))[point], hosts)
        follow_rollback_plan(find_change(), hosts)
        run_bundlegen(cluster.directory, *command)
    run_change(find_change(), hosts)
    renew(cluster, hosts)
