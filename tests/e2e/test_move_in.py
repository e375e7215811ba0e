"""Moving a running Kubernetes cluster to new members, with the commands of the change record alone."""

from __future__ import annotations

import base64
import json
import re
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml

from bundlegen.record.bundle_commands import SIGNERS_FILE
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session, at_once
from tests.support import company_pki
from tests.support.e2e import control_planes
from tests.support.e2e.bare_hosts import boot_bare_hosts, release_spec_fields
from tests.support.e2e.clusters import USB_DIR, run_bundlegen
from tests.support.e2e.control_planes import CONTROL_PLANE_ADDRESSES, ENDPOINT_NAME
from tests.support.e2e.old_cluster import ENCRYPTION_SETTINGS, KUBECTL, OldCluster
from tests.support.e2e.record_commands import PrintedCommand, parse_record_commands, run_as_printed
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("tests/shell/test_move_in.py and test_switch.py cover the guards every day")

MEMBERS = {"infra0": "10.0.0.6", "infra1": "10.0.0.7", "infra2": "10.0.0.8"}
ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
SECRET = "a value that only the API server can decrypt"
ROLLBACK_AFTER_SWITCH = "To roll back AFTER"
MEMBER_ROLLBACK = "In any case"
SKIPPED_ADDONS = {"dns": {"disabled": True}, "proxy": {"disabled": True}}
"""What kubeadm stores in the ClusterConfiguration when it skips the add-ons."""


@dataclass
class Move:
    """The old cluster, the new members, and the workstation's directory.

    Attributes:
        service_host: The host on which the old etcd runs as a systemd service, or an empty string.
    """

    old: OldCluster
    members: dict[str, Host]
    session: Session
    directory: Path
    service_host: str = ""
    change: Path = Path()

    @property
    def hosts(self) -> dict[str, Host]:
        return {**self.members, **self.old.hosts}

    def write_spec(self, api_server: dict[str, Any], **fields: Any) -> None:
        control_plane = {
            "endpoint": ENDPOINT_NAME,
            "hosts": [{"name": name, "address": CONTROL_PLANE_ADDRESSES[name]} for name in self.old.hosts],
            "clusterConfiguration": {"encryptionAlgorithm": "ECDSA-P256", "apiServer": api_server, **SKIPPED_ADDONS},
            **fields.pop("controlPlane", {}),
        }
        spec = {
            "name": "moved",
            "kubernetesVersion": self.old.version,
            "hosts": [{"name": name, "address": address} for name, address in MEMBERS.items()],
            "pki": {"encryptionAlgorithm": "ECDSA-P256"},
            "controlPlane": control_plane,
        }
        (self.directory / "cluster.yaml").write_text(yaml.safe_dump(spec | fields))

    def bundlegen(self, *arguments: str) -> str:
        return run_bundlegen(arguments, self.directory).stdout

    def build(self, command: str, *options: str) -> None:
        """Build a change, and copy its files to the hosts."""
        output = self.bundlegen(command, "cluster.yaml", "--json", *options)
        self.change = self.directory / json.loads(output)["folder"]
        for name, host in self.hosts.items():
            for pattern in (f"{name}.run", "SHA256SUMS*", "payload*"):
                for file in self.change.glob(pattern):
                    host.put(file, f"{USB_DIR}/")

    def read_commands(self, start: str, end: str = "\n## ") -> list[PrintedCommand]:
        """Return the commands of the record from the first ``start`` to the next ``end``."""
        text = (self.change / "CHANGE.md").read_text().partition(start)[2].partition(end)[0]
        commands = parse_record_commands(text)
        assert commands
        return commands

    def follow(self, commands: Sequence[PrintedCommand]) -> None:
        """Run commands as printed, and copy each snapshot to the members, as the record says."""
        for command in commands:
            started_at = time.monotonic()
            if command.host in self.hosts:
                run_as_printed(command, self.change, self.hosts)
            elif self.service_host:
                run_as_printed(command, self.change, {command.host: self.hosts[self.service_host]})
            if match := re.search(r" -- snapshot (\S+)$", command.text):
                snapshot = self.hosts[command.host].path(f"{USB_DIR}/{match[1]}")
                for member in self.members.values():
                    member.put(snapshot, f"{USB_DIR}/")
                snapshot.unlink()
            print(f"{time.monotonic() - started_at:5.1f} s  {command.host}: {command.text[-60:]}")

    def run(self, name: str, arguments: str) -> None:
        """Run a host's bundle, and assert that it succeeds."""
        self.hosts[name].exec(["sh", "-c", f"sh {name}.run -- {arguments}"], cwd=USB_DIR, timeout=400)

    def refuse(self, name: str, arguments: str = "") -> str:
        """Run a host's bundle, assert that it refuses, and return its output."""
        result = self.hosts[name].exec(
            ["sh", "-c", f"sh {name}.run -- {arguments}"], cwd=USB_DIR, check=False, timeout=400
        )
        assert result.returncode == 11, result.stdout + result.stderr
        return result.stdout + result.stderr

    def kubectl(self, arguments: str, name: str = "cp0") -> str:
        """Run kubectl until it succeeds, for at most five minutes."""
        return self.old.on(name, f"timeout 300 sh -c 'until {KUBECTL} {arguments}; do sleep 1; done'")

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Write through every API server during the block, and then assert that no acknowledged write was lost."""
        with control_planes.assert_no_lost_writes_through(self.session, list(self.old.hosts.values()), self.directory):
            time.sleep(3)
            yield

    def switch(self) -> None:
        """Follow the implementation plan and the verification."""
        self.follow(self.read_commands("## Implementation plan"))
        self.follow(self.read_commands("## Post-change verification"))

    def assert_cluster_works(self, marker: str) -> None:
        """Assert that the Secret decrypts, and that a controller reacts to a new object."""
        assert base64.b64decode(self.kubectl("get secret kept -o jsonpath={.data.key}")).decode() == SECRET
        self.kubectl(f"create namespace {marker}")
        self.kubectl(f"get serviceaccount default --namespace {marker}")

    def assert_members_are_in_use(self, marker: str) -> None:
        self.assert_cluster_works(marker)
        get = partial(self.members["infra0"].exec, timeout=60)
        assert marker in get([ETCDCTL, "get", f"/registry/namespaces/{marker}", "--keys-only"]).stdout
        stored = json.loads(get([ETCDCTL, "get", "/registry/secrets/default/kept", "--write-out", "json"]).stdout)
        assert base64.b64decode(stored["kvs"][0]["value"]).startswith(b"k8s:enc:aescbc:")
        for host in self.old.hosts.values():
            assert host.exec(["pgrep", "--exact", "etcd"], check=False).returncode == 1

    def reboot_control_planes(self) -> None:
        self.old.reboot()
        for name in self.old.hosts:
            self.old.on(name, f"{HEALTH} --wait 300")

    def assert_kubeadm_sees_external_etcd(self) -> None:
        config = self.kubectl("get configmap kubeadm-config -n kube-system -o jsonpath={.data.ClusterConfiguration}")
        endpoints = [f"https://{address}:2379" for address in MEMBERS.values()]
        assert yaml.safe_load(config)["etcd"]["external"]["endpoints"] == endpoints
        name = list(self.old.hosts)[-1]
        self.old.on(name, f"kubeadm upgrade node phase control-plane && {HEALTH} --wait 300")
        manifest = self.old.hosts[name].read("/etc/kubernetes/manifests/kube-apiserver.yaml")
        assert f"--etcd-servers={','.join(endpoints)}" in manifest
        assert "--encryption-provider-config" in manifest
        assert not self.old.hosts[name].path("/etc/kubernetes/manifests/etcd.yaml").exists()

    def roll_back_after_switch(self) -> None:
        """Return to the old etcd, and assert that it has its data, but not the writes since the switch."""
        self.follow(self.read_commands(ROLLBACK_AFTER_SWITCH))
        self.assert_cluster_works("old-again")
        assert "switched" not in self.kubectl("get namespaces")


@pytest.fixture(scope="module")
def stacked(
    session: Session, binaries: Binaries, layers: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory
) -> Move:
    """Two control planes with stacked etcd, and three hosts with packages."""
    old = OldCluster.boot(session, binaries, layers, tmp_path_factory.mktemp("kubectl"), 2)
    old.start_with_stacked_etcd()
    move = Move(old, _boot_members(session, binaries, layers), session, tmp_path_factory.mktemp("stacked"))
    move.kubectl(f'create secret generic kept --from-literal key="{SECRET}"')
    return move


def test_preflight_names_the_encryption_that_the_specification_lacks(stacked: Move) -> None:
    stacked.write_spec({})
    stacked.build("restore")
    assert "--encryption-provider-config" in stacked.refuse("cp0", "preflight")
    stacked.bundlegen("withdraw", "cluster.yaml")
    stacked.write_spec(ENCRYPTION_SETTINGS)
    stacked.build("restore")
    stacked.follow(stacked.read_commands("## Pre-change checks"))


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
        stacked.run("infra1", "rollback")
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
    secrets = _describe_site_with_every_feature(move, binaries)
    _enroll(move)
    move.build("restore", "--thin", *secrets)
    move.follow(move.read_commands("## Pre-change checks"))
    with move.writing():
        move.follow(move.read_commands("## Rehearsal"))
        move.switch()
    move.assert_members_are_in_use("switched")
    move.reboot_control_planes()
    move.assert_members_are_in_use("rebooted")
    move.assert_kubeadm_sees_external_etcd()

    move.build("renew", *secrets)
    with move.writing():
        move.follow(move.read_commands("## Implementation plan"))
    for name, host in move.hosts.items():
        host.exec([HEALTH, "--report", "/root/report.txt"], timeout=300)
        shutil.copyfile(host.path("/root/report.txt"), tmp_path / f"{name}.report.txt")
    reports = [f"{name}.report.txt" for name in move.hosts]
    assert json.loads(move.bundlegen("diagnose", "cluster.yaml", *reports, "--json", *secrets))["outcome"] == "healthy"


def test_new_control_plane_joins_a_moved_cluster_without_a_stacked_etcd(
    session: Session, binaries: Binaries, layers: tuple[Path, ...], tmp_path: Path
) -> None:
    session.discard(session.hosts)
    both = OldCluster.boot(session, binaries, layers, tmp_path / "kubectl", 2)
    first = replace(both, hosts={"cp0": both.hosts["cp0"]})
    first.start_with_stacked_etcd()
    move = Move(first, _boot_members(session, binaries, layers), session, tmp_path)
    move.kubectl(f'create secret generic kept --from-literal key="{SECRET}"')
    move.write_spec(ENCRYPTION_SETTINGS)
    move.build("restore")
    with move.writing():
        move.switch()

    move.old = both
    move.write_spec(ENCRYPTION_SETTINGS)
    move.build("build")
    move.follow(move.read_commands("## Implementation plan"))
    both.on("cp1", both.on("cp0", "/usr/local/sbin/bundlegen-join cp1"))
    both.on("cp1", f"{HEALTH} --wait 300")
    move.assert_members_are_in_use("joined")
    through_cp1 = f"--server https://{CONTROL_PLANE_ADDRESSES['cp1']}:6443 get secret kept -o jsonpath={{.data.key}}"
    assert base64.b64decode(move.kubectl(through_cp1, "cp1")).decode() == SECRET


def _boot_members(session: Session, binaries: Binaries, layers: tuple[Path, ...]) -> dict[str, Host]:
    specs = [HostSpec(name, (f"{address}/24",)) for name, address in MEMBERS.items()]
    return {host.name: host for host in session.boot(specs, layers, control_planes.member_images(binaries))}


def _describe_site_with_every_feature(move: Move, binaries: Binaries) -> list[str]:
    """Write the specification, and return the options that every build needs."""
    directory = move.directory
    company_pki.write_private_file(directory / "passphrase", f"{company_pki.PASSPHRASE}\n")
    ca = company_pki.write_pkcs12(directory / "ca.p12", company_pki.make_ca("etcd CA", company_pki.ROOT_CA))
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"])
    (directory / "signers").write_text(f"ops {(directory / 'key.pub').read_text()}")
    for host in move.hosts.values():
        host.write(SIGNERS_FILE, (directory / "signers").read_text())
    (directory / "downloads").mkdir()
    move.write_spec(
        ENCRYPTION_SETTINGS,
        controlPlane={"binaries": False},
        pki={"keys": "host", "encryptionAlgorithm": "ECDSA-P256", "ca": ca},
        trust={"signer": "ops", "allowedSigners": "signers"},
        profile="cis",
        **release_spec_fields(binaries, directory / "downloads", etcd_suite=control_planes.ETCD_SUITE),
    )
    return ["--sign-key", "key", "--ca-passphrase-file", "passphrase"]


def _enroll(move: Move) -> None:
    move.bundlegen("enroll", "cluster.yaml", "--sign-key", "key")

    def visit(name: str) -> None:
        host = move.hosts[name]
        host.exec(["sh", host.put(move.directory / "out/moved/enroll/enroll.run")], cwd="/root", timeout=400)
        shutil.copy(host.path(f"/root/{name}.enroll.json"), move.directory)

    at_once([partial(visit, name) for name in move.hosts])
    move.bundlegen("enroll", "cluster.yaml", *(f"{name}.enroll.json" for name in move.hosts))
