"""The life of a cluster on test hosts, with the binaries and images of a user's specification.

    python -m tests.e2e.own_versions SPEC [PREVIOUS]

Only the versions, the downloads, `manifest` and `profile` are taken from the specification.
Its hosts, keys and store are never used. PREVIOUS is a specification with the versions to upgrade from.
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
from subprocess import CompletedProcess
from typing import Any

import yaml

from bundlegen import __version__
from bundlegen.record.schema import ChangeRecord
from bundlegen.upstream import get_default_version
from tests.e2e.rig import binaries as rig_binaries
from tests.e2e.rig import images, machine
from tests.e2e.rig.cgroups import cgroups_are_v2
from tests.e2e.rig.session import Session, at_once
from tests.e2e.rig.writer import keys_of
from tests.support.builds import read_host_bundle
from tests.support.e2e.bare_hosts import BINARY_DIR, boot_bare_hosts
from tests.support.e2e.clusters import USB_DIR, BuiltCluster
from tests.support.e2e.restore import copy_snapshot_to_hosts, take_snapshot
from tests.support.e2e.running_cluster import (
    HEALTH,
    RunningCluster,
    install_all,
    installed_cert_serials,
    served_cert_serials,
)
from tests.support.way_back import go_back_with_broken_member

ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
PATH_FIELDS = ("directory", "kubelet", "kubeadm", "kubectl", "containerd", "runc")
IMAGE_FIELDS = ("imageRepository", "imageTag")
DEBIAN_ETCD_TAG = "3.5.30-0"
SHOWN_ERROR_LINES = 12
EXIT_FAILED, EXIT_UNUSABLE = 1, 2


class UnusableSpecError(Exception):
    """The specification cannot be read, or does not name any downloads."""


class SkippedStageError(Exception):
    """A stage does not apply, and neither do the later ones."""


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


def use_debians_etcd(fields: dict[str, Any], directory: Path) -> dict[str, Any]:
    """Return ``fields`` with etcd 3.5, and with the test suite's Kubernetes, because 1.36 and later need etcd 3.6."""
    binaries = rig_binaries.from_environment()
    archives = {
        directory / "etcd.tar": images.etcd_archive(f"registry.k8s.io/etcd:{DEBIAN_ETCD_TAG}"),
        directory / "pause.tar": images.pause_archive(binaries.pause_image),
    }
    for link, archive in archives.items():
        link.symlink_to(archive)
    return fields | {
        "kubernetesVersion": binaries.version,
        "binaries": fields["binaries"] | {"kubelet": str(binaries.kubelet), "kubeadm": str(binaries.kubeadm)},
        "images": [str(link) for link in archives],
        "etcd": {"imageTag": DEBIAN_ETCD_TAG},
    }


class ClusterLife:
    """The stages of the test. Each continues from the previous one, and raises an exception if it fails."""

    running: RunningCluster
    _cluster: BuiltCluster
    _upgrade: BuiltCluster

    def __init__(
        self, fields: dict[str, Any], previous_fields: dict[str, Any] | None, directory: Path, session: Session
    ) -> None:
        self._fields, self._previous_fields = fields, previous_fields
        self._directory, self._session = directory, session
        self.versions = self.previous_versions = ""
        self._pause_field: dict[str, str] = {}

    def build(self) -> None:
        self._build(self._fields)
        # The upgraded cluster would keep the previous name of the pause image, which the downloads may not have.
        pause_image = read_host_bundle(self._cluster.change_dir).conf["PAUSE_IMAGE"]
        self._pause_field = {"pauseImageRepository": pause_image.rpartition("/")[0]}

    def create(self) -> None:
        self._start()
        self.versions = self._describe_versions()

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

    def upgrade(self) -> None:
        """Start over with the previous versions, and upgrade to those under test."""
        if self._previous_fields is None and not self.versions.startswith("etcd 3.6."):
            raise SkippedStageError("add PREVIOUS=FILE, a specification with the versions to upgrade from")
        self._session.discard(list(self.running.hosts.values()))
        self._directory /= "upgrade"
        self._directory.mkdir()
        previous = self._previous_fields or use_debians_etcd(self._fields, self._directory)
        # An upgrade cannot add a setting of kubelet, so the previous cluster gets it.
        needs_cgroup_v1 = int(self._fields["kubernetesVersion"].split(".")[1]) >= 35 and not cgroups_are_v2()
        kubelet = {"extraConfig": {"failCgroupV1": False}} if needs_cgroup_v1 else {}
        previous = previous | {"kubelet": kubelet}
        self._build(previous | {name: self._fields[name] for name in ("manifest", "profile") if name in self._fields})
        self._start()
        self.previous_versions = self._describe_versions()
        # Without a tag, an existing cluster would keep its etcd, instead of getting that of a new cluster.
        etcd = {"imageTag": get_default_version("etcd")} | self._fields["etcd"]
        self._cluster.edit(**self._fields | {"etcd": etcd, "kubelet": kubelet | self._pause_field})
        self._upgrade = self._cluster.build_next()
        with self.running.background_writer() as writer:
            for name in self.running.hosts_leader_last():
                self.running.run(self._upgrade, name)
        assert not writer.report.lost, writer.report.harm()
        self._require_marker("created")
        self._require_versions(self.versions)

    def rollback(self) -> None:
        """Delete a follower's WAL, and go back to the previous versions by the record's rollback plan."""
        broken, hosts = self.running.hosts_leader_last()[0], self.running.hosts
        record = ChangeRecord.model_validate_json((self._upgrade.change_dir / "change.json").read_bytes())
        self._run_etcdctl("infra0", "put", "marker", "upgraded")

        def run(name: str, command: str) -> CompletedProcess[str]:
            return hosts[name].sudo(["sh", "-c", command], cwd=USB_DIR, check=False, timeout=400)

        with self.running.background_writer() as writer:
            self.running.run_installed_script(broken, "stop", "--local")
            hosts[broken].exec(["rm", "-r", f"{record.data_dir}/member/wal"])
            go_back_with_broken_member(record.procedure.rollback, run, record.cluster, broken)
        assert not writer.report.lost, writer.report.harm()
        self._require_marker("upgraded")
        self._require_versions(self.previous_versions)
        # etcd admits a member only if no downgrade is left enabled.
        self.running.run_installed_script(broken, "rejoin")

    def _build(self, fields: dict[str, Any]) -> None:
        others = {name: value for name, value in fields.items() if name != "kubernetesVersion"}
        self._cluster = BuiltCluster.make(self._directory, "versions", fields["kubernetesVersion"], **others)

    def _start(self) -> None:
        hosts = boot_bare_hosts(self._session, [(host.name, host.address) for host in self._cluster.hosts])
        install_all(self._cluster, hosts)
        credentials = keys_of(hosts["infra0"], self._directory / "client")
        self.running = RunningCluster(self._cluster, hosts, self._session, credentials)
        self._run_etcdctl("infra0", "put", "marker", "created")
        self._require_marker("created")

    def _require_versions(self, expected: str) -> None:
        for name in self.running.hosts:
            versions = self._describe_versions(name)
            assert versions == expected, f"{name} runs {versions} instead of {expected}"

    def _run_etcdctl(self, name: str, *arguments: str) -> str:
        return self.running.hosts[name].exec([ETCDCTL, *arguments]).stdout

    def _require_marker(self, expected: str) -> None:
        """Wait until the cluster is healthy, and read the marker on every host."""
        at_once([partial(host.exec, [HEALTH, "--cluster", "--wait", "90"]) for host in self.running.hosts.values()])
        for name in self.running.hosts:
            value = self._run_etcdctl(name, "get", "--print-value-only", "marker").strip()
            assert value == expected, f"{name} returns {value!r} instead of {expected!r}"

    def _describe_versions(self, host: str = "infra0") -> str:
        """Return the versions that the running etcd and the installed binaries report."""
        status = json.loads(self._run_etcdctl(host, "endpoint", "status", "--write-out=json"))
        versions = [f"etcd {status[0]['Status']['version']}"]
        for name in ("kubelet", "containerd", "runc"):
            words = self.running.hosts[host].exec([f"{BINARY_DIR}/{name}", "--version"]).stdout.split()
            versions.append(f"{name} {next((word for word in words if word.lstrip('v')[:1].isdigit()), 'unknown')}")
        return ", ".join(versions)


def run_stages(stages: Sequence[Callable[[], None]]) -> bool:
    """Run the stages until one fails, print a line for each, and return whether none has failed."""
    for index, stage in enumerate(stages):
        try:
            stage()
        except SkippedStageError as reason:
            for skipped in stages[index:]:
                print(f"{skipped.__name__:8} not run: {reason}")
            break
        except Exception as error:
            print(f"{stage.__name__:8} FAILED")
            for line in "".join(traceback.format_exception_only(error)).strip().splitlines()[-SHOWN_ERROR_LINES:]:
                print(f"  {line}")
            for skipped in stages[index + 1 :]:
                print(f"{skipped.__name__:8} not run")
            return False
        print(f"{stage.__name__:8} passed", flush=True)
    return True


def main(spec: Path, previous_spec: Path | None = None) -> int:
    fields = {}
    for path in filter(None, (spec, previous_spec)):
        try:
            fields[path] = read_version_fields(path)
        except UnusableSpecError as error:
            print(f"{path}: {error}", file=sys.stderr)
            return EXIT_UNUSABLE
    if reason := machine.reason_against():
        print(f"this machine cannot run test hosts: {reason}", file=sys.stderr)
        return EXIT_UNUSABLE
    cgroups = "v2" if cgroups_are_v2() else "v1"
    print(f"bundlegen {__version__}, three Debian test hosts, Linux {platform.release()}, cgroup {cgroups}", flush=True)
    with tempfile.TemporaryDirectory(prefix="bundlegen-versions-") as directory, Session() as session:
        life = ClusterLife(fields[spec], fields[previous_spec] if previous_spec else None, Path(directory), session)
        stages = [life.build, life.create, life.renew, life.replace, life.restore, life.upgrade, life.rollback]
        has_passed = run_stages(stages)
    if life.previous_versions:
        print(f"The upgrade was from {life.previous_versions}")
    print(f"Result: {'passed' if has_passed else 'FAILED'} with {life.versions or f'the downloads of {spec}'}")
    return 0 if has_passed else EXIT_FAILED


if __name__ == "__main__":
    sys.exit(main(*map(Path, sys.argv[1:3])))
