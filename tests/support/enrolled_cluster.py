"""A working directory for a cluster with ``pki.keys: host``, whose hosts are simulated."""

from __future__ import annotations

import json
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from bundlegen.pki import host_keys
from tests.support import enrollment
from tests.support.builds import make_spec_data, read_host_bundle, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen
from tests.support.enrollment import Keys

HOST_KEYS = {"keys": "host", "encryptionAlgorithm": "ECDSA-P256"}
MEMBERS = ("infra0", "infra1", "infra2")


@dataclass
class EnrolledCluster:
    """The operator's directory, and every key set that each host has generated, oldest first."""

    directory: Path
    generated: dict[str, list[Keys]] = field(default_factory=dict)

    def copy(self, destination: Path) -> EnrolledCluster:
        shutil.copytree(self.directory, destination)
        return EnrolledCluster(destination, {host: list(sets) for host, sets in self.generated.items()})

    def write_spec(self, hosts: int = 3, **changes: Any) -> None:
        write_spec(self.directory, make_spec_data(hosts, **{"pki": HOST_KEYS, **changes}))

    def run(self, *args: str, expect: int = 0) -> subprocess.CompletedProcess[str]:
        return run_bundlegen(self.directory, *args, expect=expect)

    def build(self, command: str = "build", *args: str) -> tuple[Path, str]:
        """Build a change, and return its directory and its warnings about keys."""
        output = json.loads(self.run(command, "cluster.yaml", *args, "--json").stdout)
        return self.directory / output["folder"], "\n".join(text for text in output["warnings"] if " keys" in text)

    def generate(self, host: str, algorithm: str = "ECDSA-P256") -> Keys:
        self.generated.setdefault(host, []).append(enrollment.generate_keys(host, algorithm))
        return self.generated[host][-1]

    def enroll(self, *hosts: str, algorithm: str = "ECDSA-P256") -> None:
        for host in hosts:
            enrollment.write_enrollment(self.directory / "drive", host, self.generate(host, algorithm))
        self.run("enroll", "cluster.yaml", *(f"drive/{host}.enroll.json" for host in hosts))

    def find_certified(self, change: Path, host: str) -> int:
        """Return the index of the key set that the host's bundle certifies, after checking that it has no key."""
        bundle = read_host_bundle(change, host)
        assert not any(b"PRIVATE KEY-----" in data or name.endswith(".key") for name, data in bundle.files.items())
        certified = host_keys.read_certified_keys(
            "control-plane" if bundle.is_control_plane else "member", bundle.content
        )
        sets = [{name: enrollment.encode_key(key) for name, key in keys.items()} for keys in self.generated[host]]
        return sets.index(dict(certified))

    def install(self, change: Path, *hosts: str) -> None:
        """Import a receipt with new next keys from each host, as if it had run its bundle."""
        receipts = self.directory / "receipts" / change.name
        for host in hosts:
            current = self.generated[host][self.find_certified(change, host)]
            enrollment.write_receipt(receipts / f"{host}.json", change, host, current, self.generate(host))
        result = run_cli_in_process(self.directory, "reconcile", str(change), str(receipts), "--pki", "pki", "--json")
        assert json.loads(result.stdout)["refused"] == []


def create_cluster(directory: Path) -> EnrolledCluster:
    """Enroll three members and build their first change."""
    cluster = EnrolledCluster(directory)
    cluster.write_spec()
    cluster.enroll(*MEMBERS)
    cluster.build()
    return cluster
