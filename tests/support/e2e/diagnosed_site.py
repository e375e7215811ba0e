"""A site that uses every feature, and an operator who only executes what ``diagnose --json`` prints."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from bundlegen.record.bundle_commands import format_bundle_command
from tests.e2e.rig import images
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session, at_once
from tests.e2e.rig.writer import Writer, keys_of
from tests.support import company_pki
from tests.support.e2e import control_planes
from tests.support.e2e.bare_hosts import boot_bare_hosts, release_spec_fields
from tests.support.e2e.running_cluster import HEALTH, assert_clean
from tests.support.e2e.site_preparation import prepare_for_recovery_step
from tests.support.operator import Operator

MEMBERS = {"db1": "10.0.0.41", "db2": "10.0.0.42", "db3": "10.0.0.43"}
CONTROL_PLANE = {"cp1": "10.0.0.21"}
STATE_DIR = "/var/lib/bundlegen/shop"
ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
_WAIT_FOR_EXIT = "while pgrep -x etcd > /dev/null; do sleep 0.2; done"
# After SIGTERM, etcd can wait for many minutes to send to a client that no longer responds.
STOP_ETCD = (
    "systemctl stop kubelet; pkill -x etcd; "
    f"timeout 20 sh -c '{_WAIT_FOR_EXIT}' || pkill -KILL -x etcd; {_WAIT_FOR_EXIT}"
)
CODE_FILES = "*-unlock-codes.txt"  # The steps of a diagnosis write these. No other code is typed during them.
SECRETS = {"--sign-key": "key", "--ca-passphrase-file": "passphrase"}
SIGNER = "ops"
WRITING_SECONDS = 1
"""How long the writer runs before the failure, so that there are recent writes to lose."""


class DiagnosedSite(Operator):
    """The operator of a site with binaries, host keys, an encrypted intermediate CA, signatures and the CIS profile.

    Attributes:
        machines: Every running machine, by the name under which it was booted.
        has_recovered: Whether a recovery has passed all its checks.
    """

    machines: dict[str, Host]

    def __init__(self, directory: Path, session: Session, machines: Iterable[Host], ca: Any) -> None:
        super().__init__(directory, machines, "shop")
        self.session, self.ca, self.has_recovered = session, ca, False

    @classmethod
    def create(
        cls, directory: Path, session: Session, binaries: Binaries, *, has_control_plane: bool = True
    ) -> DiagnosedSite:
        site = cls.prepare(directory, session, binaries, has_control_plane=has_control_plane)
        at_once([partial(site.apply_change, name, "create") for name in MEMBERS])
        if has_control_plane:
            site.on("cp1", "sysctl -w net.ipv4.ip_forward=1")
            site.apply_change("cp1", "create")
            site.on("cp1", f"kubeadm init --config /etc/kubernetes/kubeadmcfg.yaml {control_planes.SKIP_ADDONS}")
        return site

    @classmethod
    def prepare(
        cls, directory: Path, session: Session, binaries: Binaries, *, has_control_plane: bool
    ) -> DiagnosedSite:
        """Boot and enroll the machines, and build the first change."""
        ca = company_pki.make_ca("etcd CA", company_pki.ROOT_CA)
        company_pki.write_private_file(directory / "passphrase", f"{company_pki.PASSPHRASE}\n")
        run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"])
        (directory / "signers").write_text(f"{SIGNER} {(directory / 'key.pub').read_text()}")
        pki = {"keys": "host", "encryptionAlgorithm": "ECDSA-P256", "certificateValidityPeriod": "48h"}
        spec = {
            "name": "shop",
            "kubernetesVersion": binaries.version,
            "hosts": [{"name": name, "address": address} for name, address in MEMBERS.items()],
            "controlPlane": {
                "hosts": [{"name": name, "address": address} for name, address in CONTROL_PLANE.items()],
                "clusterConfiguration": {"encryptionAlgorithm": "ECDSA-P256"},
            },
            "pki": {**pki, "ca": company_pki.write_pkcs12(directory / "ca.p12", ca)},
            "trust": {"signer": SIGNER, "allowedSigners": "signers"},
            "profile": "cis",
            **_write_downloads(directory / "downloads", binaries, has_control_plane=has_control_plane),
        }
        if not has_control_plane:
            del spec["controlPlane"]
        (directory / "cluster.yaml").write_text(yaml.safe_dump(spec, sort_keys=False))
        addresses = [*MEMBERS.items(), *(CONTROL_PLANE.items() if has_control_plane else ())]
        site = cls(directory, session, boot_bare_hosts(session, addresses).values(), ca)
        site.secrets = SECRETS
        site.collect_reports()
        site.type("bundlegen enroll cluster.yaml reports")
        site.build("build", "--thin")
        return site

    @property
    def endpoints(self) -> list[str]:
        return [f"https://{host['address']}:2379" for host in self.spec["hosts"]]

    def export_ca(self) -> None:
        """Write the CA's file again, encrypted with the current content of the passphrase file."""
        passphrase = (self.directory / "passphrase").read_text().rstrip("\n")
        company_pki.write_pkcs12(self.directory / "ca.p12", self.ca, passphrase)

    def renew_ca(self, days: float = 1000) -> None:
        """Replace the CA's file with one that has a new certificate for the same key."""
        self.ca = company_pki.make_ca("etcd CA", company_pki.ROOT_CA, key=self.ca.key, days=days)
        self.export_ca()

    def on(self, machine: str, command: str, exit_codes: Sequence[int] = (0,), typed: str | None = None) -> str:
        """Run a shell command on a machine, in root's home directory, and return its output."""
        result = self.machines[machine].exec(
            ["bash", "-c", command], cwd="/root", stdin=typed, check=False, timeout=600
        )
        output = result.stdout + result.stderr
        assert result.returncode in exit_codes, f"on {machine}: {command}: exit {result.returncode}\n{output}"
        return output

    def on_members(self, command: str) -> None:
        at_once([partial(self.on, name, command) for name in MEMBERS])

    def copy_change(self, name: str, change: str) -> None:
        """Copy a host's bundle to it, with the signature and any payload file of the change."""
        directory = self.directory / "out/shop" / change
        for file in (directory / f"{name}.run", *directory.glob("SHA256SUMS*"), *directory.glob("payload*")):
            self.machines[name].put(file)

    def apply_change(self, name: str, change: str, arguments: str = "") -> str:
        self.copy_change(name, change)
        return self.on(name, format_bundle_command(f"{name}.run", arguments))

    def add_machine(self, name: str, address: str) -> Host:
        self.machines |= boot_bare_hosts(self.session, [(name, address)])
        return self.machines[name]

    def remove_machine(self, name: str) -> None:
        self.session.discard([self.machines.pop(name)])

    def wipe(self, name: str) -> None:
        """Replace a machine with a blank one that has the same address."""
        machine = self.machines[name]
        machine.spec = replace(machine.spec, machine=f"{machine.spec.machine}+")
        machine.reset()

    def follow_diagnosis(
        self, diagnosis: Mapping[str, Any], by_hand: Callable[[Mapping[str, Any]], None] | None = None
    ) -> None:
        """Execute every step. ``by_hand`` does those that have no command."""
        steps = [step for step in diagnosis["steps"] if step["place"] in ("workstation", "host")]
        places = [step["address"] for step in steps]
        visits = sum(
            place is not None and place != previous for previous, place in zip([None, *places], places, strict=False)
        )
        print(*(finding["message"] for finding in diagnosis["findings"]), sep="\n")
        print(f"{diagnosis['strategy']}: {len(steps)} steps, {visits} visits to hosts")
        for step in steps:
            print(f"  {step['address'] or step['place']}: {(step['command'] or step['description'])[-100:]}")
            tag = re.match(r"Set etcd\.imageTag to (\S+) ", step["description"])
            if step["command"] is None and tag:
                # An earlier test has left an etcd section in the file.
                self.edit(etcd=self.spec["etcd"] | {"imageTag": tag[1]})
            elif step["command"] is None and not step["description"].startswith("Allow TCP ports"):
                assert by_hand is not None, step
                by_hand(step)
            if step["place"] == "host":
                self._follow_on_host(step)
            elif step["command"] is not None:
                self.type(step["command"], step["exitCodes"])
        for file in self.directory.glob(CODE_FILES):
            file.unlink()

    def _follow_on_host(self, step: Mapping[str, Any]) -> None:
        (name,) = (name for name, host in self.machines.items() if f"{step['address']}/24" in host.spec.addresses)
        files = [self.directory / file for file in step["copy"]]
        prepare_for_recovery_step(self.session, step, files)
        if step["command"] is None:
            return
        for file in files:
            self.machines[name].put(file, prepares_site=False)
        # The test hosts have no Pod network for the add-ons.
        skipped = f" {control_planes.SKIP_ADDONS}" if step["command"].startswith("kubeadm init --config") else ""
        codes = "".join(file.read_text() for file in self.directory.glob(CODE_FILES))
        self.on(name, step["command"] + skipped, step["exitCodes"], typed=codes)
        for file in step["fetch"]:
            shutil.copyfile(self.machines[name].path(file["source"]), self.directory / file["destination"])

    @contextmanager
    def recovering(
        self, strategy: str, options: str = "", by_hand: Callable[[Mapping[str, Any]], None] | None = None
    ) -> Iterator[None]:
        """Let the block break the site under a writer. Then follow one diagnosis, and check the result."""
        marker = os.urandom(8).hex()
        self.on("db1", f"{ETCDCTL} put marker {marker}")
        credentials = keys_of(self.machines["db1"], self.directory / "client")
        with Writer(self.session, self.endpoints[:1], credentials, may_lose_writes=True) as writer:
            time.sleep(WRITING_SECONDS)
            yield
            diagnosis = self.diagnose(*options.split())
            assert (diagnosis["outcome"], diagnosis["strategy"]) == ("recoverable", strategy), diagnosis
            self.follow_diagnosis(diagnosis, by_hand)
            keys_of(self.machines["db1"], credentials)
            writer.endpoints(self.endpoints)
        print(f"{writer.report.acknowledged} writes acknowledged, {len(writer.report.lost)} lost")
        assert writer.report.acknowledged > 0
        assert writer.report.lost == [] or diagnosis["loss"] is not None
        for name in (host["name"] for host in self.spec["hosts"]):
            assert self.on(name, f"{ETCDCTL} get marker --print-value-only").strip() == marker
        if "cp1" in self.machines:
            self.on("cp1", f"{HEALTH} --wait 420")
        final = self.diagnose()
        assert (final["outcome"], final["steps"]) == ("healthy", []), final
        self.assert_clean()
        self.has_recovered = True

    def assert_clean(self) -> None:
        """Assert that every member passes its health check, and that nothing forbids its reboot."""
        assert_clean(self.machines[host["name"]] for host in self.spec["hosts"])

    def copy_files(self, source: str, paths: str) -> Callable[[str], None]:
        """Save files of a machine, and return a function that puts them on another one."""
        self.on(source, f"tar -C / -cf saved.tar {paths}", (0, 1))
        archive = Path(shutil.move(self.machines[source].path("/root/saved.tar"), self.directory / f"{source}.tar"))

        def unpack(target: str) -> None:
            self.on(target, f"tar -C / --numeric-owner -xf {shlex.quote(self.machines[target].put(archive))}")
            self.on(target, f"rm {archive.name}")

        return unpack


def _write_downloads(directory: Path, binaries: Binaries, *, has_control_plane: bool) -> dict[str, Any]:
    """Link all binaries and images into ``directory``, and return the fields that name them."""
    directory.mkdir()
    paths = release_spec_fields(binaries, directory, etcd_suite=control_planes.ETCD_SUITE)["binaries"]
    if has_control_plane:
        kubectl, servers = control_planes.require_control_plane_binaries(binaries)
        listing = run([binaries.kubeadm, "config", "images", "list", "--kubernetes-version", binaries.version])
        names = [name for name in listing.stdout.split() if name not in (binaries.etcd_image, binaries.pause_image)]
        (directory / "control-plane.tar").symlink_to(images.control_plane_archive(names, servers))
        paths = {**paths, "kubectl": kubectl / "kubectl"}
    for name, path in paths.items():
        (directory / name).symlink_to(path)
    return {"binaries": {name: f"downloads/{name}" for name in paths}, "images": ["downloads/*.tar"]}
