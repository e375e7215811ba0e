"""The README and the production page in one shell, and then a renewal, a restore test and a lost machine.

The operator types the manual's commands and those that they print, and carries a drive. The hosts are bare and
hardened, and have sudo-rs, and XFS for /var.
"""

from __future__ import annotations

import json
import re
import shutil
from collections import Counter
from dataclasses import dataclass, field, replace
from operator import itemgetter

import pytest
import yaml

from bundlegen import layout
from bundlegen.commands.drive import MOUNT_POINT, TYPED_DIGITS
from bundlegen.spec.starter import KUBERNETES_VERSION
from bundlegen.upstream import get_default_version
from tests.e2e.rig.hardening import OPERATOR, Hardening
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.rootfs import rootfs
from tests.e2e.rig.session import Session
from tests.support.download_server import list_release_pages, serve_downloads
from tests.support.e2e.bare_hosts import bare_layers, containerd_archive
from tests.support.e2e.host_keys import only_write_spec
from tests.support.e2e.package_layers import make_package_layer
from tests.support.e2e.running_cluster import assert_clean
from tests.support.e2e.site_preparation import prepare_site
from tests.support.manual import list_protected_steps, read_first_command
from tests.support.reader_shell import ReaderShell, open_reader_shell

pytestmark = pytest.mark.long("integration/test_first_year.py and shell/test_host_keys_page.py cover each side")

SUDO_RS = "/usr/lib/cargo/bin/sudo"
CONTAINERD_VERSION = "1.7.24"
MEMBERS = ("infra0", "infra1", "infra2")
SPARE, SPARE_ADDRESS = "spare", "10.0.0.50"
STORAGE = "/mnt/offsite"
NEEDLESS = "etcd-client.tar"  # These steps apply only if Kubernetes uses the cluster.


@dataclass
class ManualReader:
    """Someone who types commands, and counts them. Consecutive commands on one host are one visit."""

    shell: ReaderShell
    session: Session
    hosts: dict[str, Host]
    commands: list[tuple[str, str]] = field(default_factory=list)

    @property
    def visits(self) -> Counter[str]:
        places = [place for place, _ in self.commands]
        return Counter(
            place for previous, place in zip(["", *places], places, strict=False) if place not in ("", previous)
        )

    def count_characters(self, name: str) -> int:
        return sum(len(command) for place, command in self.commands if place == name)

    def follow(self, output: str) -> None:
        """Do the printed steps of a change. A heading names the hosts of the commands below it."""
        names: list[str] = []
        for line in output.partition("\n1. ")[2].splitlines():
            if not line.startswith("  "):
                names = [name for name in self.hosts if line.startswith("On ") and name in line]
            elif NEEDLESS in line:
                continue
            elif "bundlegen unlock-codes" in line:
                # This shell has no terminal.
                self.type(f"{line.strip()} --file ~/unlock-codes.txt")
            elif names:
                for name in names:
                    self.visit(name, line.strip())
            else:
                self.type(line.strip())

    def follow_diagnosis(self, output: str) -> None:
        """Do the steps of a diagnosis that are not optional, and those of each further diagnosis."""
        checksum = ""
        for step in re.split(r"^\d+\. ", output.partition("\nSteps.")[2], flags=re.MULTILINE)[1:]:
            commands = [] if step.startswith("Optional") else re.findall(r"^    (.*)$", step, re.MULTILINE)
            for name in re.findall(r"(\w+) \([\d.]+\)", step) or [""]:
                selected = commands
                if name and "On a host that has bundlegen-apply" in step:
                    selected = commands[:1] if self.hosts[name].path(layout.APPLY_COMMAND).exists() else commands[1:]
                for command in selected:
                    if name:
                        self.visit(name, command.replace("CHECKSUM", checksum))
                    elif command.startswith("bundlegen diagnose"):
                        self.follow_diagnosis(self.type(command, expect=6))
                    else:
                        checksum = find_checksum(self.type(command)) or checksum

    def type(self, commands: str, expect: int = 0) -> str:
        """Run commands on the workstation."""
        self.commands += [("", command) for command in commands.replace("\\\n", "").splitlines()]
        return self.shell.type(commands, expect)

    def visit(self, name: str, command: str) -> str:
        """Take the drive to a host, run one command in a login shell, and take the drive away again."""
        self.commands.append((name, command))
        host = self.hosts[name]
        for record in self.shell.drive.glob("*/change.json"):
            if record.parent.name in command and name != SPARE:
                prepare_site(self.session, record.parent)
            if record.parent.name in command:
                cluster, change = itemgetter("cluster", "change")(json.loads(record.read_text()))
                host.codes.note_delivery(self.shell.directory / "out" / cluster / change, MOUNT_POINT, name)
        shutil.move(self.shell.drive, host.path(MOUNT_POINT))
        result = host.exec(["runuser", "--login", OPERATOR, "--command", command], check=False, timeout=400)
        assert result.returncode == 0, f"{name}: {command}\n{result.stdout}{result.stderr}"
        print(f"{name}$ {command}\n{result.stdout}")
        shutil.move(host.path(MOUNT_POINT), self.shell.drive)
        return result.stdout

    def start_task(self) -> None:
        """Print the figures of the previous task, and start counting again."""
        longest = max(len(command) for place, command in self.commands if place)
        print(f"{len(self.commands)} commands, {dict(self.visits)}, at most {longest} characters on a host")
        self.commands.clear()


def find_checksum(output):
    return "".join(re.findall(rf"SHA-256: (\w{{{TYPED_DIGITS}}})", output))


def prepare_machine(host):
    """Switch to sudo-rs, and provide the backup storage and the page's program that copies snapshots to it."""
    host.exec(["sh", "-ec", f"chmod 4755 {SUDO_RS}; ln -sf {SUDO_RS} /usr/bin/sudo; sudo -V 2>&1 | grep sudo-rs"])
    host.exec(["sh", "-ec", f"mkdir -p {STORAGE}; mount -t tmpfs storage {STORAGE}"])
    [program] = (text for kind, text in list_protected_steps() if kind == "sh script")
    host.write("/usr/local/sbin/copy-snapshot", program, 0o755)


@pytest.fixture
def reader(session, binaries, archives, tmp_path):
    """Boot the members and a spare machine, and open a shell whose downloads are those that the hosts can run."""
    addresses = [f"10.0.0.{6 + index}" for index in range(len(MEMBERS))]
    specs = [
        HostSpec(name, (f"{address}/24",))
        for name, address in zip((*MEMBERS, SPARE), (*addresses, SPARE_ADDRESS), strict=True)
    ]
    layers = (make_package_layer("sudo-rs", "sudo-rs", ()), *bare_layers())
    hosts = session.boot(specs, layers, hardening=Hardening(has_xfs=True))
    for host in hosts:
        prepare_machine(host)
    paths = {"kubelet": binaries.kubelet, "kubeadm": binaries.kubeadm, "runc": rootfs() / "usr/sbin/runc"}
    files = {name: path.read_bytes() for name, path in (paths | {"containerd": containerd_archive()}).items()}
    with (
        serve_downloads(tmp_path) as server,
        open_reader_shell(tmp_path, CONTAINERD_VERSION=CONTAINERD_VERSION, **server.environment) as shell,
    ):
        server.files |= list_release_pages(files, binaries.version, CONTAINERD_VERSION)
        tags = {"etcd": get_default_version("etcd"), "pause": binaries.pause_image.rpartition(":")[2]}
        for (name, tag), archive in zip(tags.items(), archives, strict=True):
            server.publish_archive(name, tag, archive)
        yield ManualReader(shell, session, {host.name: host for host in hosts})
    session.discard(hosts)


def follow_production_page(reader, rig_spec):
    output = ""
    for kind, text in list_protected_steps():
        if kind == "sh":
            output += reader.type(text.replace(KUBERNETES_VERSION[1:], rig_spec["kubernetesVersion"]))
        elif kind == "sh host":
            for name in MEMBERS[-1:] if "bundlegen-snapshot" in text else MEMBERS:
                for command in text.splitlines():
                    reader.visit(name, command.replace("CHECKSUM", find_checksum(output)))
        if "bundlegen init" in text:
            # The test hosts may need kubelet settings.
            file = reader.shell.directory / "cluster.yaml"
            spec = yaml.safe_load(file.read_text().replace("#  afterSnapshot:", "  afterSnapshot:"))
            file.write_text(yaml.safe_dump(spec | rig_spec | {"etcd": {}}))


def read_public_keys(hosts):
    command = ["openssl", "x509", "-noout", "-pubkey", "-in", layout.pki_path("etcd/peer.crt")]
    return {host.exec(command).stdout for host in hosts}


def list_backup(shell, name):
    return shell.type(f'(cd "$(mktemp -dp ~)" && bundlegen backup --restore ~/{name}.backup && find pki)')


def read_installed_changes(shell):
    status = json.loads(shell.type("bundlegen status cluster.yaml --json"))
    return [host["ran"] for host in status["clusters"][0]["hosts"]]


def test_manual_creates_renews_tests_and_repairs_a_production_cluster(reader, make_cluster):
    shell, members = reader.shell, [reader.hosts[name] for name in MEMBERS]
    rig_spec = yaml.safe_load(
        (make_cluster("prod-etcd", built_by=only_write_spec).directory / "cluster.yaml").read_text()
    )
    shell.follow_readme()
    follow_production_page(reader, rig_spec)
    assert (reader.visits, len(reader.commands)) == (dict.fromkeys(MEMBERS, 2), 19)
    [snapshot] = members[-1].path(STORAGE).iterdir()
    [ca_key] = (path for path in shell.directory.glob("pki/**/*.key") if path.parent.name != "signing")
    assert re.findall("BEGIN ([A-Z ]+)", ca_key.read_text()) == ["ENCRYPTED PRIVATE KEY"]
    assert members[0].exec(["stat", "--file-system", "--format=%T", "/var/lib/etcd"]).stdout == "xfs\n"
    for timer in ("health", "maintain", "snapshot"):
        members[0].exec(["systemctl", "is-active", f"bundlegen-{timer}.timer"])

    reader.start_task()
    first_keys = read_public_keys(members)
    reader.follow(reader.type(read_first_command("operations.md", "Renew")))
    assert reader.visits == dict.fromkeys(MEMBERS, 1)
    assert len(first_keys | read_public_keys(members)) == 6
    members[0].exec([layout.HEALTH_COMMAND, "--cluster"])
    assert read_installed_changes(shell) == ["2-renew"] * 3
    assert "pki/prod-etcd/ca/ca.key" in list_backup(shell, "prod-etcd")

    reader.start_task()
    history = (shell.directory / "pki/prod-etcd/changes.jsonl").read_text()
    shutil.copy(snapshot, shell.directory / "snapshot.db")
    reader.follow(reader.type(read_first_command("backups.md", "Test a restore")))
    assert reader.visits == {SPARE: 1}
    assert (shell.directory / "pki/prod-etcd/changes.jsonl").read_text() == history
    assert "a restore was last proven" in shell.type("bundlegen status cluster.yaml")

    reader.start_task()
    reinstalled = members[1]
    reinstalled.spec = replace(reinstalled.spec, machine="reinstalled")
    reinstalled.reset()
    prepare_machine(reinstalled)
    reader.follow_diagnosis(reader.type("bundlegen diagnose cluster.yaml", expect=6))
    assert reader.visits == {"infra0": 1, "infra1": 2, "infra2": 1}
    assert (reader.count_characters("infra0") <= 100, reader.count_characters("infra1") <= 300) == (True, True)
    reader.start_task()
    reinstalled.exec([layout.HEALTH_COMMAND, "--cluster"])
    assert read_installed_changes(shell) == ["2-renew", "3-replace", "2-renew"]
    assert "pki/prod-etcd/ca/ca.key" in list_backup(shell, "prod-etcd-3-replace")
    shell.type("bundlegen withdraw cluster.yaml", expect=4)
    assert_clean(members)
