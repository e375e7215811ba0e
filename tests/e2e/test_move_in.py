"""Moving a running Kubernetes cluster to new members, with the commands of the change record alone."""

from __future__ import annotations

import base64
import json
import re
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.python import python_layer
from tests.e2e.rig.session import Session
from tests.support.e2e import control_planes
from tests.support.e2e.bare_hosts import bare_layers, boot_bare_hosts
from tests.support.e2e.clusters import USB_DIR
from tests.support.e2e.control_planes import CONTROL_PLANE_ADDRESSES
from tests.support.e2e.move import (
    ETCDCTL,
    MEMBER_ROLLBACK,
    MEMBERS,
    ROLLBACK_AFTER_SWITCH,
    SECRET,
    Move,
    describe_site_with_every_feature,
)
from tests.support.e2e.old_cluster import ENCRYPTION_SETTINGS, HARDENED_SETTINGS, OldCluster
from tests.support.e2e.playbook import connect_ansible, run_playbook_with_pause
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("tests/shell/test_move_in.py and test_switch.py cover the guards every day")


@pytest.fixture(scope="module")
def stacked(
    session: Session, binaries: Binaries, layers: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory
) -> Move:
    """Two control planes with stacked etcd, and three hosts with packages."""
    old = OldCluster.boot(session, binaries, layers, tmp_path_factory.mktemp("kubectl"), 2)
    old.start_with_stacked_etcd()
    members = _boot_members(session, layers, control_planes.member_images(binaries))
    move = Move(old, members, session, tmp_path_factory.mktemp("stacked"))
    move.kubectl(f'create secret generic kept --from-literal key="{SECRET}"')
    return move


def test_preflight_accepts_a_specification_that_lacks_the_encryption(stacked: Move) -> None:
    stacked.write_spec({})
    stacked.build("restore")
    stacked.follow(stacked.read_commands("## Pre-change checks"))


def test_control_plane_saves_a_large_database_with_etcdctl(stacked: Move) -> None:
    """Depends on the previous test. The installer uses etcdctl from 8 MiB, and the later tests keep that size."""
    stacked.old.on("cp0", "head -c 700000 /dev/urandom | base64 > /root/ballast")
    for number in range(10):
        stacked.kubectl(f"create configmap ballast-{number} --from-file /root/ballast")
    host = stacked.hosts["cp0"]
    result = host.exec(["sh", "cp0.run", "--", "snapshot", "/root/large.db"], cwd=USB_DIR, timeout=400)
    assert "HTTP gateway" not in result.stderr
    assert host.path("/root/large.db").stat().st_size > 8 << 20


def test_rehearsal_leaves_production_alone(stacked: Move) -> None:
    def list_processes() -> list[str]:
        return [stacked.old.on(name, "pgrep --exact 'etcd|kube-apiserver'") for name in stacked.old.hosts]

    before = list_processes()
    with stacked.writing():
        stacked.follow(stacked.read_commands("## Rehearsal"))
    assert list_processes() == before


def test_wrong_snapshots_are_refused_and_an_early_rollback_loses_nothing(stacked: Move) -> None:
    commands = stacked.read_commands("## Implementation plan")
    stop_and_snapshot = commands[: -len(stacked.hosts)]
    with stacked.writing():
        stacked.follow(stop_and_snapshot)
        stacked.run("infra0", "--snapshot rehearsal.db")
        assert "restored from a different snapshot" in stacked.refuse("infra1", "--snapshot final.db")
        # The check misses a member that is down. etcd then keeps the two apart, so neither answers a client.
        stacked.members["infra0"].power_off()
        stacked.run("infra1", "--snapshot final.db")
        stacked.members["infra0"].boot()
        stacked.members["infra0"].exec(["timeout", "120", "sh", "-c", "until ss -ltn | grep :2380; do sleep 1; done"])
        assert "restored from a different snapshot" in stacked.refuse("infra2", "--snapshot final.db")
        read = [ETCDCTL, "get", "/registry", "--prefix", "--limit=1", "--consistency=s"]
        for name in ("infra0", "infra1"):
            assert "deadline exceeded" in stacked.members[name].exec(read, check=False).stderr
        stacked.run("infra1", "rollback --yes")
        for name in ("infra1", "infra2"):
            stacked.run(name, "--snapshot rehearsal.db")
        assert "lacks the last write" in stacked.refuse("cp0"), "all members agree, but their snapshot is outdated"
        stacked.follow(stacked.read_commands("## Rollback plan", ROLLBACK_AFTER_SWITCH))
        stacked.follow(stacked.read_commands(MEMBER_ROLLBACK))
    stacked.assert_cluster_works("rolled-back")


def test_stacked_cluster_moves_without_losing_a_write(stacked: Move) -> None:
    with stacked.writing():
        stacked.switch()
    stacked.assert_members_are_in_use("switched")


def test_moved_cluster_survives_a_reboot(stacked: Move) -> None:
    stacked.reboot_control_planes()
    stacked.assert_members_are_in_use("rebooted")


def test_late_rollback_needs_a_confirmation_and_returns_to_stacked_etcd(stacked: Move) -> None:
    stacked.assert_kubeadm_sees_external_etcd()
    assert "--discard-writes" in stacked.refuse("cp0", "rollback")
    stacked.roll_back_after_switch()


def test_cluster_moves_from_a_systemd_service_to_a_site_with_every_feature(
    session: Session, binaries: Binaries, layers: tuple[Path, ...], tmp_path: Path
) -> None:
    session.discard(session.hosts)
    old = OldCluster.boot(session, binaries, layers, tmp_path / "kubectl", 1)
    old.start_with_etcd_service()
    move = Move(old, boot_bare_hosts(session, list(MEMBERS.items())), session, tmp_path, service_host="cp0")
    move.kubectl(f'create secret generic kept --from-literal key="{SECRET}"')
    describe_site_with_every_feature(move, binaries)
    move.operator.enroll(*move.hosts)
    move.build("restore", "--thin")
    move.follow(move.read_commands("## Pre-change checks"))
    with move.writing():
        move.follow(move.read_commands("## Rehearsal"))
        move.switch()
    move.assert_members_are_in_use("switched")
    move.reboot_control_planes()
    move.assert_members_are_in_use("rebooted")
    move.assert_kubeadm_sees_external_etcd()

    move.build("renew")
    move.follow(move.read_commands("## Pre-change checks"))
    with move.writing():
        move.follow(move.read_commands("## Implementation plan"))
    for name, host in move.hosts.items():
        host.exec([HEALTH, "--report", "/root/report.txt"], timeout=300)
        shutil.copyfile(host.path("/root/report.txt"), tmp_path / f"{name}.report.txt")
    reports = [f"{name}.report.txt" for name in move.hosts]
    assert json.loads(move.operator.run("diagnose", *reports, "--json").stdout)["outcome"] == "healthy"


def test_playbook_moves_a_hardened_and_edited_control_plane_after_the_remedies_of_its_preflight(
    session: Session, binaries: Binaries, layers: tuple[Path, ...], tmp_path: Path
) -> None:
    session.discard(session.hosts)
    old = OldCluster.boot(session, binaries, (python_layer(), *layers), tmp_path / "kubectl", 1)
    old.start_hardened()
    move = Move(old, _boot_members(session, (python_layer(), *bare_layers())), session, tmp_path)
    move.kubectl(f'create secret generic kept --from-literal key="{SECRET}"')
    describe_site_with_every_feature(move, binaries, HARDENED_SETTINGS)
    move.operator.enroll(*move.hosts)
    move.build("restore", "--thin")

    refusal = move.refuse("cp0", "preflight")
    print(refusal)
    assert set(re.findall(r"failed +(\S+) ", refusal)) == {"static-pods", "etcd-settings"}
    old.on("cp0", re.findall(r"restart the Pod: (.*)", refusal)[0])
    move.operator.edit(etcd={"extraArgs": yaml.safe_load(re.findall(r"affect clients: (.*)", refusal)[0].join("{}"))})
    move.build("restore", "--amend", "1-restore", "--thin")

    def assert_only_the_switch_is_left(output: str) -> None:
        assert "SHA-256: " in output, "the operator sees the output of the steps"
        assert old.hosts["cp0"].exec(["pgrep", "--exact", "kube-apiserver"], check=False).returncode == 1
        old.on("cp0", "pgrep --exact etcd")
        move.members["infra0"].exec([HEALTH, "--cluster"], timeout=300)

    connect_ansible(tmp_path, move.hosts, MEMBERS | CONTROL_PLANE_ADDRESSES)
    variables = f"change={move.change} accept_downtime=true allowed_signers=signers"
    with move.writing():
        run_playbook_with_pause(session, tmp_path, "-e", variables, during_pause=assert_only_the_switch_is_left)
    move.assert_members_are_in_use("switched")
    move.operator.type("bundlegen reconcile out/moved receipts/moved --pki pki")


def test_new_control_plane_joins_a_moved_cluster_without_a_stacked_etcd(
    session: Session, binaries: Binaries, layers: tuple[Path, ...], tmp_path: Path
) -> None:
    session.discard(session.hosts)
    both = OldCluster.boot(session, binaries, layers, tmp_path / "kubectl", 2)
    first = replace(both, hosts={"cp0": both.hosts["cp0"]})
    first.start_with_stacked_etcd()
    move = Move(first, _boot_members(session, layers, control_planes.member_images(binaries)), session, tmp_path)
    move.kubectl(f'create secret generic kept --from-literal key="{SECRET}"')
    move.write_spec(ENCRYPTION_SETTINGS)
    move.build("restore")
    with move.writing():
        move.switch()  # Without `prepare`, as the records of 0.5 have it.

    move.old = both
    move.write_spec(ENCRYPTION_SETTINGS)
    move.build("build")
    move.follow(move.read_commands("## Implementation plan"))
    both.on("cp1", both.on("cp0", "/usr/local/sbin/bundlegen-join cp1"))
    both.on("cp1", f"{HEALTH} --wait 300")
    move.assert_members_are_in_use("joined")
    through_cp1 = f"--server https://{CONTROL_PLANE_ADDRESSES['cp1']}:6443 get secret kept -o jsonpath={{.data.key}}"
    assert base64.b64decode(move.kubectl(through_cp1, "cp1")).decode() == SECRET


def _boot_members(session: Session, layers: tuple[Path, ...], archives: tuple[Path, ...] = ()) -> dict[str, Host]:
    specs = [HostSpec(name, (f"{address}/24",)) for name, address in MEMBERS.items()]
    return {host.name: host for host in session.boot(specs, layers, archives)}
