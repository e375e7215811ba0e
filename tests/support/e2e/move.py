"""A move of a running Kubernetes cluster to new members, by the commands of the change record."""

from __future__ import annotations

import base64
import json
import re
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Any

import yaml

from bundlegen.record.bundle_commands import SIGNERS_FILE
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session, at_once
from tests.support import company_pki
from tests.support.e2e import control_planes
from tests.support.e2e.bare_hosts import release_spec_fields
from tests.support.e2e.clusters import USB_DIR
from tests.support.e2e.control_planes import CONTROL_PLANE_ADDRESSES, ENDPOINT_NAME
from tests.support.e2e.old_cluster import ENCRYPTION_SETTINGS, KUBECTL, OldCluster
from tests.support.e2e.record_commands import PrintedCommand, parse_record_commands, run_as_printed
from tests.support.e2e.running_cluster import HEALTH
from tests.support.operator import Operator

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
    secrets: dict[str, str] = field(default_factory=dict)

    @property
    def hosts(self) -> dict[str, Host]:
        return {**self.members, **self.old.hosts}

    @property
    def operator(self) -> Operator:
        operator = Operator(self.directory, self.hosts.values(), "moved")
        operator.secrets = self.secrets
        return operator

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

    def build(self, command: str, *options: str) -> None:
        """Build a change, and copy its files to the hosts."""
        self.change = self.operator.locate(self.operator.build(command, *options))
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
        """Run commands as printed. The members do each of their steps at the same time, as the record allows."""

        def identify_step(command: PrintedCommand) -> object:
            if command.host in self.members and "restore" in self.change.name:
                return command.text.replace(command.host, "")
            return id(command)

        for _, step in groupby(commands, identify_step):
            at_once([partial(self._run_command, command) for command in step])

    def _run_command(self, command: PrintedCommand) -> None:
        """Run a command, and copy the snapshot that it takes to the members."""
        started_at = time.monotonic()
        if command.host in self.hosts:
            run_as_printed(command, self.change, self.hosts)
        elif self.service_host:
            run_as_printed(command, self.change, {command.host: self.hosts[self.service_host]})
        if command.host in self.old.hosts and (match := re.search(r"snapshot (\S+)$", command.text)):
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
    def writing(self) -> Iterator[dict[str, Any]]:
        """Write through every API server during the block, and then assert that no acknowledged write was lost.

        Yields:
            The writer's report, which is empty until the block has ended.
        """
        hosts = list(self.old.hosts.values())
        with control_planes.assert_no_lost_writes_through(self.session, hosts, self.directory) as report:
            time.sleep(3)
            yield report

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


def describe_site_with_every_feature(
    move: Move, binaries: Binaries, api_server: dict[str, Any] = ENCRYPTION_SETTINGS
) -> None:
    """Write the specification, and the secrets that every build needs."""
    directory = move.directory
    company_pki.write_private_file(directory / "passphrase", f"{company_pki.PASSPHRASE}\n")
    ca = company_pki.write_pkcs12(directory / "ca.p12", company_pki.make_ca("etcd CA", company_pki.ROOT_CA))
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"])
    (directory / "signers").write_text(f"ops {(directory / 'key.pub').read_text()}")
    for host in move.hosts.values():
        host.write(SIGNERS_FILE, (directory / "signers").read_text())
    (directory / "downloads").mkdir()
    move.write_spec(
        api_server,
        controlPlane={"binaries": False},
        pki={"keys": "host", "encryptionAlgorithm": "ECDSA-P256", "ca": ca},
        trust={"signer": "ops", "allowedSigners": "signers"},
        profile="cis",
        **release_spec_fields(binaries, directory / "downloads", etcd_suite=control_planes.ETCD_SUITE),
    )
    move.secrets = {"--sign-key": "key", "--ca-passphrase-file": "passphrase"}
