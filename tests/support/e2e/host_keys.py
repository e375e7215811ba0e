"""A cluster with `pki.keys: host` on test hosts, which records everything that leaves them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session, at_once
from tests.e2e.rig.writer import Writer, keys_of
from tests.support import fault_injection
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import BuiltCluster, copy_bundle_to_host, run_bundle
from tests.support.e2e.fault_recovery import kill_installer
from tests.support.e2e.running_cluster import HEALTH, PKI
from tests.support.operator import Operator
from tests.support.private_key_scan import find_private_keys

HOST_KEYS = {"keys": "host", "encryptionAlgorithm": "ECDSA-P256"}
"""The `pki` section of a specification."""

KILL_POINTS = (f".peer.key.bundlegen {PKI}/etcd/peer.key", "/keys/.new /var/lib/")
"""Between the installation of a certificate and that of its key, and while the next keys are being generated."""


def only_write_spec(args: Sequence[str], directory: Path) -> None:
    """Build nothing. Pass this as ``built_by``, because the hosts must enroll before the first build."""


@dataclass
class HostKeyCluster:
    """A cluster and its hosts.

    Attributes:
        change: The newest change.
        output: Everything that the commands on the workstation and on the hosts have printed.
        host_keys: Every private key that has been seen in the key directory of a host.
        workstation_keys: The keys that the workstation generated before the cluster switched.
    """

    change: BuiltCluster
    hosts: dict[str, Host]
    session: Session
    output: list[str] = field(default_factory=list)
    host_keys: set[bytes] = field(default_factory=set)
    workstation_keys: set[bytes] = field(default_factory=set)

    @property
    def state_dir(self) -> str:
        return f"/var/lib/bundlegen/{self.change.name}"

    @property
    def members(self) -> dict[str, str]:
        """The address of each member in the specification."""
        return {host["name"]: host["address"] for host in self._operator.spec["hosts"]}

    @property
    def _operator(self) -> Operator:
        return Operator(self.change.directory, self.hosts.values(), self.change.name)

    def run_bundlegen(self, *args: str) -> str:
        result = run_bundlegen(self.change.directory, *args)
        self.output.append(result.stdout + result.stderr)
        return self.output[-1]

    def build(self, command: str, *args: str, **spec: Any) -> str:
        """Edit top-level fields of the specification, build the next change with ``command``, and return the output."""
        self.change.edit(**spec)
        changes = self.change.change_dir.parent
        before = set(changes.iterdir())
        output = self.run_bundlegen(command, "cluster.yaml", *args)
        (directory,) = set(changes.iterdir()) - before
        self.change = self.change.with_change(directory.name)
        return output

    def enroll(self, *names: str, is_ready: bool = True) -> None:
        """Enroll hosts. If ``is_ready`` is true, no check may fail."""
        for name, run in self._operator.enroll(*names).items():
            self._record_run(name, run.stdout + run.stderr)
            assert not is_ready or "not ready" not in run.stderr, run.stdout

    def run(self, name: str, *args: str, expect: int = 0) -> str:
        """Run a host's bundle of the newest change, and return its output."""
        result = run_bundle(self.hosts[name], self.change.bundle(name), *args, expect=expect)
        self._record_run(name, result.stdout + result.stderr)
        return result.stdout + result.stderr

    def run_in_parallel(self, *names: str) -> None:
        at_once([partial(self.run, name) for name in names])

    def run_with_kills(self, name: str, *args: str, points: Sequence[str] = KILL_POINTS) -> None:
        """Run a host's bundle and kill it, once for each of ``points``, and then run it to completion."""
        host = self.hosts[name]
        argv = ["sh", copy_bundle_to_host(host, self.change.bundle(name)), "--", *args]
        for point in points:
            result = fault_injection.run_with_fault(host, argv, point, kill_installer)
            assert result.fault_injected, f"{point}: {result.output}"
            self._record_run(name, result.output)
        self.run(name, *args)

    def _record_run(self, name: str, output: str) -> None:
        self.output.append(output)
        self.host_keys |= {file.read_bytes() for file in self.hosts[name].path(f"{self.state_dir}/keys").glob("*.key")}

    def import_receipts(self) -> None:
        self.output.append(self._operator.import_receipts(self.change.change_name))

    def read_installed_keys(self) -> set[bytes]:
        """Return the private keys with which the hosts connect to etcd or serve it."""
        pki_dirs = [host.path(PKI) for host in self.hosts.values()]
        patterns = ("etcd/*.key", "apiserver-etcd-client.key")
        return {file.read_bytes() for pki in pki_dirs for pattern in patterns for file in pki.glob(pattern)}

    @contextmanager
    def assert_all_keys_are_replaced(self) -> Iterator[None]:
        """Assert that the block replaces every installed key with one that was generated on its host."""
        previous_keys = self.read_installed_keys()
        yield
        # Only counts are compared, because pytest would print the keys.
        installed_keys = self.read_installed_keys()
        kept_count = len(installed_keys & previous_keys)
        foreign_count = len(installed_keys - (self.host_keys - self.workstation_keys))
        assert (kept_count, foreign_count) == (0, 0)

    @contextmanager
    def assert_no_lost_writes(self, directory: Path, *names: str) -> Iterator[None]:
        """Write through these members, or all, during the block. The client's credentials go to ``directory``."""
        endpoints = [f"https://{self.members[name]}:2379" for name in names or self.members]
        with Writer(self.session, endpoints, keys_of(self.hosts["infra0"], directory)) as writer:
            yield
        print(f"{self.change.change_name}: {writer.report.acknowledged} acknowledged, {len(writer.report.lost)} lost")
        assert writer.report.acknowledged > 0
        assert writer.report.lost == []

    def assert_healthy(self) -> None:
        for name in self.members:
            result = self.hosts[name].exec([HEALTH, "--cluster", "--wait", "120"], timeout=200)
            self.output.append(result.stdout + result.stderr)
            assert re.search(r"^ +ok +files ", result.stdout, re.MULTILINE), result.stdout

    def assert_no_key_has_left_its_host(self) -> None:
        """Search the change directories, the store, the receipts and all output for the hosts' private keys."""
        keys = self.host_keys - self.workstation_keys
        files = {str(path): path.read_bytes() for path in self.change.directory.rglob("*") if path.is_file()}
        for name, host in self.hosts.items():
            receipts = host.path(f"{self.state_dir}/receipts").glob("*")
            files |= {f"{name}: {receipt.name}": receipt.read_bytes() for receipt in receipts}
        # The control shows that the search can succeed.
        contents = files | {"output": "".join(self.output).encode(), "control": min(keys)}
        leaks = find_private_keys(keys, contents)
        print(f"searched {len(files)} files and {len(self.output)} outputs for {len(keys)} keys")
        assert leaks == ["control"]
