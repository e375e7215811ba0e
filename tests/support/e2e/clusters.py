"""Building clusters for end-to-end tests, and running their bundles on test hosts."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

import yaml

from tests.e2e.rig import etcd_image, images
from tests.e2e.rig.cgroups import cgroups_are_v2
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.cli import run_bundlegen
from tests.support.operator import Operator

GUIDE_ADDRESSES = ("10.0.0.6", "10.0.0.7", "10.0.0.8")
USB_DIR = Host.drive


@dataclass(frozen=True)
class ClusterHost:
    """A host in the specification."""

    name: str
    address: str


@dataclass(frozen=True)
class BuiltCluster:
    """A cluster's working directory and one of its changes.

    The methods that build a change return a copy that refers to the new change.
    """

    name: str
    directory: Path
    hosts: tuple[ClusterHost, ...]
    client_port: int
    change_name: str = "create"

    @classmethod
    def make(
        cls, directory: Path, name: str, version: str, addresses: Sequence[str] = GUIDE_ADDRESSES, **spec: Any
    ) -> Self:
        """Write cluster.yaml to ``directory`` and build it there.

        Keyword arguments are fields of the specification, except for ``build_options`` (extra command-line arguments)
        and ``built_by`` (a function that is called with the arguments and the directory instead of this bundlegen).
        """
        options: Sequence[str] = spec.pop("build_options", ())
        build: Callable[[Sequence[str], Path], object] = spec.pop("built_by", _build_with_this_version)
        hosts = tuple(ClusterHost(f"infra{index}", address) for index, address in enumerate(addresses))
        minor = int(version.split(".")[1])
        kubelet = dict(spec.pop("kubelet", {}))
        if minor >= 35 and not cgroups_are_v2():
            kubelet["extraConfig"] = {"failCgroupV1": False, **kubelet.get("extraConfig", {})}
        document: dict[str, Any] = {
            "name": name,
            "kubernetesVersion": version,
            "hosts": [{"name": host.name, "address": host.address} for host in hosts],
            **({"kubelet": kubelet} if kubelet else {}),
            **spec,
        }
        (directory / "cluster.yaml").write_text(yaml.safe_dump(etcd_image.add_image_tag(document), sort_keys=False))
        build(["build", "cluster.yaml", *options], directory)
        return cls(name, directory, hosts, document.get("ports", {}).get("client", 2379))

    def edit(self, **spec: Any) -> None:
        """Replace top-level fields of the specification."""
        file = self.directory / "cluster.yaml"
        document = etcd_image.add_image_tag(yaml.safe_load(file.read_text()) | spec)
        file.write_text(yaml.safe_dump(document, sort_keys=False))

    def edit_and_build(self, **spec: Any) -> Self:
        """Replace top-level fields of the specification, and build the resulting change."""
        self.edit(**spec)
        return self._build_change("build")

    def restore(self, snapshot: Path | str) -> Self:
        """Build a change that restores the cluster from ``snapshot``."""
        return self._build_change("restore", "--snapshot", str(snapshot))

    def renew(self, *args: str) -> Self:
        """Build a renewal, with optional extra arguments."""
        return self._build_change("renew", *args)

    def build_next(self, *args: str) -> Self:
        """Build the change for the current specification, with optional extra arguments."""
        return self._build_change("build", *args)

    def replace_member(self, host: str, *args: str) -> Self:
        """Build a change that replaces the member on ``host``, with optional extra arguments."""
        return self._build_change("replace", host, *args)

    def rotate_ca(self, *args: str) -> Self:
        """Build the next round of a CA rotation, with optional extra arguments."""
        return self._build_change("rotate-ca", *args)

    def with_change(self, change: str) -> Self:
        """Return a copy that refers to an existing change."""
        return replace(self, change_name=change)

    def import_receipts(self, hosts: Mapping[str, Host]) -> None:
        Operator(self.directory, hosts.values(), self.name).import_receipts(self.change_name)

    def _build_change(self, *args: str) -> Self:
        return self.with_change(Operator(self.directory, cluster=self.name).build(*args))

    @property
    def change_dir(self) -> Path:
        return self.directory / "out" / self.name / self.change_name

    def bundle(self, member: int | str) -> Path:
        """Return the path of a host's bundle, by name or index."""
        name = self.hosts[member].name if isinstance(member, int) else member
        return self.change_dir / f"{name}.run"

    def endpoint(self, member: int) -> str:
        address = self.hosts[member].address
        return f"https://[{address}]:{self.client_port}" if ":" in address else f"https://{address}:{self.client_port}"

    @property
    def endpoints(self) -> str:
        return ",".join(self.endpoint(index) for index in range(len(self.hosts)))


def _build_with_this_version(arguments: Sequence[str], directory: Path) -> None:
    run_bundlegen(directory, *arguments)


def copy_bundle_to_host(host: Host, bundle: Path, directory: str = USB_DIR) -> str:
    """Copy a bundle to a host and return its path there."""
    return host.put(bundle, f"{directory}/")


def run_bundle(
    host: Host, bundle: Path, *arguments: str, expect: int | None = 0, shell: Sequence[str] = ("sh",), **options: Any
) -> subprocess.CompletedProcess[str]:
    """Copy a bundle to a host, run it with sudo, and assert that it exits with ``expect`` (any status if None)."""
    remote_path = copy_bundle_to_host(host, bundle)
    argv = [*shell, remote_path, *(["--", *arguments] if arguments else [])]
    result = host.sudo(argv, check=False, timeout=options.pop("timeout", 400), **options)
    report = f"{host.name}: {' '.join(argv)}: exit {result.returncode}\n{result.stdout}{result.stderr}"
    assert expect is None or result.returncode == expect, report
    assert "PRIVATE KEY" not in result.stdout + result.stderr
    return result


def etcdctl(session: Session, cluster: BuiltCluster, *arguments: str, keys_of: Host, check: bool = True) -> str:
    """Run etcdctl in the hosts' network, with the client certificate installed on ``keys_of``."""
    pki = keys_of.shared_path("/etc/kubernetes/pki/etcd")
    binary = images.etcd_programs() / "usr/bin/etcdctl"
    tls: list[str | Path] = [
        "--cacert",
        pki / "ca.crt",
        "--cert",
        pki / "healthcheck-client.crt",
        "--key",
        pki / "healthcheck-client.key",
    ]
    result = session.run([binary, *tls, *arguments], check=check, timeout=60)
    return result.stdout + ("" if check else result.stderr)
