"""The life of a cluster on test hosts, with the binaries and images of a user's specification.

    python -m tests.e2e.own_versions SPEC

Only the versions, the downloads, `manifest` and `profile` are taken from the specification.
Its hosts, keys and store are never used.
"""

from __future__ import annotations

import json
import platform
import sys
import tempfile
import traceback
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from bundlegen import __version__
from tests.e2e.rig import machine
from tests.e2e.rig.cgroups import cgroups_are_v2
from tests.e2e.rig.session import Session, at_once
from tests.e2e.rig.writer import keys_of
from tests.support.e2e.bare_hosts import BINARY_DIR, boot_bare_hosts
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.restore import copy_snapshot_to_hosts, take_snapshot
from tests.support.e2e.running_cluster import (
    HEALTH,
    RunningCluster,
    install_all,
    installed_cert_serials,
    served_cert_serials,
)

ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
PATH_FIELDS = ("directory", "kubelet", "kubeadm", "kubectl", "containerd", "runc")
IMAGE_FIELDS = ("imageRepository", "imageTag")
SHOWN_ERROR_LINES = 12
EXIT_FAILED, EXIT_UNUSABLE = 1, 2


class UnusableSpecError(Exception):
    """The specification cannot be read, or does not name any downloads."""


def read_version_fields(spec: Path) -> dict[str, Any]:
    """Return the fields that select the versions and the downloads, with absolute paths.

    The build validates their values. The rest of the specification may refer to files that this machine lacks.
    """
    try:
        document = yaml.safe_load(spec.read_bytes())
    except OSError as error:
        raise UnusableSpecError(f"{error.strerror}; name your specification: make test-versions SPEC=FILE") from error
    except yaml.YAMLError as error:
        raise UnusableSpecError(f"not valid YAML; for details, run: bundlegen plan {spec}") from error
    if not isinstance(document, dict) or not isinstance(document.get("binaries"), dict):
        raise UnusableSpecError(f"no `binaries` section; run the script from: bundlegen downloads {spec}")
    base = spec.absolute().parent
    try:
        binaries = document["binaries"]
        return {
            **{name: document[name] for name in ("manifest", "profile") if name in document},
            "kubernetesVersion": document["kubernetesVersion"],
            "binaries": binaries | {name: str(base / binaries[name]) for name in PATH_FIELDS if binaries.get(name)},
            "images": [str(base / pattern) for pattern in document.get("images") or ()],
            "etcd": {name: value for name, value in (document.get("etcd") or {}).items() if name in IMAGE_FIELDS},
        }
    except (AttributeError, KeyError, TypeError) as error:
        raise UnusableSpecError(f"not a valid specification; for details, run: bundlegen plan {spec}") from error


class ClusterLife:
    """The stages of the test. Each continues from the previous one, and raises an exception if it fails."""

    running: RunningCluster
    _cluster: BuiltCluster

    def __init__(self, fields: dict[str, Any], directory: Path, session: Session) -> None:
        self._fields, self._directory, self._session = dict(fields), directory, session
        self.versions = ""

    def build(self) -> None:
        version = self._fields.pop("kubernetesVersion")
        self._cluster = BuiltCluster.make(self._directory, "versions", version, **self._fields)

    def create(self) -> None:
        hosts = boot_bare_hosts(self._session, [(host.name, host.address) for host in self._cluster.hosts])
        install_all(self._cluster, hosts)
        credentials = keys_of(hosts["infra0"], self._directory / "client")
        self.running = RunningCluster(self._cluster, hosts, self._session, credentials)
        self.versions = self._describe_versions()
        self._run_etcdctl("infra0", "put", "marker", "created")
        self._require_marker("created")

    def renew(self) -> None:
        change, hosts = self._cluster.renew(), self.running.hosts
        previous_serials = {name: served_cert_serials(host) for name, host in hosts.items()}
        with self.running.background_writer() as writer:
            for name in hosts:
                self.running.run(change, name)
        assert not writer.report.harm(), writer.report.harm()
        for name, host in hosts.items():
            serials = served_cert_serials(host)
            assert previous_serials[name] != serials == installed_cert_serials(host), (
                f"{name} serves an old certificate"
            )

    def replace(self) -> None:
        """Wipe a follower's host, and bring it back as a new member."""
        name = self.running.hosts_leader_last()[0]
        change = self._cluster.replace_member(name, "--embed-payload")
        with self.running.background_writer() as writer:
            self.running.hosts[name].reset()
            self.running.run(change, name)
        assert not writer.report.lost, writer.report.harm()
        self._require_marker("created")

    def restore(self) -> None:
        snapshot = take_snapshot(self.running, self._directory)
        self._run_etcdctl("infra0", "put", "marker", "written after the snapshot")
        change = self._cluster.restore(snapshot)
        copy_snapshot_to_hosts(self.running.hosts, snapshot)
        for arguments in (["stop"], []):
            for name in self.running.hosts:
                self.running.run(change, name, *arguments)
        self._require_marker("created")

    def _run_etcdctl(self, name: str, *arguments: str) -> str:
        return self.running.hosts[name].exec([ETCDCTL, *arguments]).stdout

    def _require_marker(self, expected: str) -> None:
        """Wait until the cluster is healthy, and read the marker on every host."""
        at_once([partial(host.exec, [HEALTH, "--cluster", "--wait", "90"]) for host in self.running.hosts.values()])
        for name in self.running.hosts:
            value = self._run_etcdctl(name, "get", "--print-value-only", "marker").strip()
            assert value == expected, f"{name} returns {value!r} instead of {expected!r}"

    def _describe_versions(self) -> str:
        """Return the versions that the running etcd and the installed binaries report."""
        status = json.loads(self._run_etcdctl("infra0", "endpoint", "status", "--write-out=json"))
        versions = [f"etcd {status[0]['Status']['version']}"]
        for name in ("kubelet", "containerd", "runc"):
            words = self.running.hosts["infra0"].exec([f"{BINARY_DIR}/{name}", "--version"]).stdout.split()
            versions.append(f"{name} {next((word for word in words if word.lstrip('v')[:1].isdigit()), 'unknown')}")
        return ", ".join(versions)


def run_stages(stages: Sequence[Callable[[], None]]) -> bool:
    """Run the stages until one fails, print a line for each, and return whether all have passed."""
    for index, stage in enumerate(stages):
        try:
            stage()
        except Exception as error:
            print(f"{stage.__name__:8} FAILED")
            for line in "".join(traceback.format_exception_only(error)).strip().splitlines()[-SHOWN_ERROR_LINES:]:
                print(f"  {line}")
            for skipped in stages[index + 1 :]:
                print(f"{skipped.__name__:8} not run")
            return False
        print(f"{stage.__name__:8} passed", flush=True)
    return True


def main(spec: Path) -> int:
    try:
        fields = read_version_fields(spec)
    except UnusableSpecError as error:
        print(f"{spec}: {error}", file=sys.stderr)
        return EXIT_UNUSABLE
    if reason := machine.reason_against():
        print(f"this machine cannot run test hosts: {reason}", file=sys.stderr)
        return EXIT_UNUSABLE
    cgroups = "v2" if cgroups_are_v2() else "v1"
    print(f"bundlegen {__version__}, three Debian test hosts, Linux {platform.release()}, cgroup {cgroups}", flush=True)
    with tempfile.TemporaryDirectory(prefix="bundlegen-versions-") as directory, Session() as session:
        life = ClusterLife(fields, Path(directory), session)
        has_passed = run_stages([life.build, life.create, life.renew, life.replace, life.restore])
    print(f"Result: {'passed' if has_passed else 'FAILED'} with {life.versions or f'the downloads of {spec}'}")
    return 0 if has_passed else EXIT_FAILED


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
