"""A production cluster, its renewal and an outage, by a user who follows only the printed steps and carries a drive.

The hosts have sudo-rs, and XFS for /var.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
from collections import Counter
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
import yaml

from bundlegen import layout
from bundlegen.commands.drive import MOUNT_POINT
from tests.e2e.rig.hardening import OPERATOR, Hardening
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.builds import BUNDLEGEN_ARGV, make_environment
from tests.support.e2e.host_keys import only_write_spec
from tests.support.e2e.package_layers import make_package_layer
from tests.support.e2e.site_preparation import prepare_site

pytestmark = pytest.mark.long("shell/test_drive.py and shell/test_host_keys_page.py run these steps on one host")

SUDO_RS = "/usr/lib/cargo/bin/sudo"
# These steps state conditions that do not apply: the hosts have packages, and Kubernetes does not use the cluster.
NEEDLESS = re.compile(r"download\.sh|etcd-client\.tar")


@dataclass
class Operator:
    """Someone who types each printed command, and then those that it prints."""

    workstation: Path
    session: Session
    hosts: dict[str, Host]
    exports: str = ""
    command_count: int = 0
    visits: Counter[str] = field(default_factory=Counter)
    characters: Counter[str] = field(default_factory=Counter)

    def follow(self, output: str) -> None:
        for command in re.findall(r"^  (?!renew )(\S.*)$", output, re.MULTILINE):
            if NEEDLESS.search(command):
                continue
            if command.startswith(("sudo ", "sh -c 'sudo ")):
                for name in [name for name in self.hosts if f"/{name}.run" in command] or self.hosts:
                    self.visit(self.hosts[name], command)
            else:
                self.follow(self.type(command))

    def follow_diagnosis(self, output: str) -> None:
        """Do the steps of a diagnosis that are not optional, and those of each further diagnosis."""
        checksum = ""
        for step in re.split(r"^\d+\. ", output.partition("\nSteps.")[2], flags=re.MULTILINE)[1:]:
            commands = [] if step.startswith("Optional") else re.findall(r"^    (.*)$", step, re.MULTILINE)
            for name in re.findall(r"(\w+) \([\d.]+\)", step) or [""]:
                if name and "On a host that has bundlegen-apply" in step:
                    has_verifier = self.hosts[name].path(layout.APPLY_COMMAND).exists()
                    self.visit(self.hosts[name], commands[not has_verifier].replace("CHECKSUM", checksum))
                    continue
                for command in commands:
                    if name:
                        self.visit(self.hosts[name], command)
                    elif command.startswith("bundlegen diagnose"):
                        self.follow_diagnosis(self.type(command, expect=6))
                    else:
                        checksum = "".join(re.findall(r"SHA-256: (\w{32})", self.type(command))) or checksum

    def type(self, command: str, expect: int = 0) -> str:
        """Run a command on the workstation. The passphrases are given without a prompt."""
        self.command_count += 1
        if command.startswith("export "):
            self.exports += f"{command}\n"
        command = command.replace(MOUNT_POINT, "drive").replace("ssh-keygen ", "ssh-keygen -N '' ")
        script = f'bundlegen() {{ {shlex.join(BUNDLEGEN_ARGV)} "$@"; }}\n{self.exports}{command}'
        env = make_environment(HOME=str(self.workstation), BUNDLEGEN_CA_PASSPHRASE_FILE="passphrase")
        result = subprocess.run(
            ["bash", "-ec", script], cwd=self.workstation, env=env, capture_output=True, text=True, check=False
        )
        assert result.returncode == expect, f"{command}\n{result.stdout}{result.stderr}"
        print(f"$ {command}\n{result.stdout}")
        return result.stdout

    def visit(self, host: Host, command: str) -> None:
        """Take the drive to a host, run one command in a login shell, and take the drive away again."""
        self.command_count += 1
        self.visits[host.name] += 1
        self.characters[host.name] += len(command)
        for record in (self.workstation / "drive").glob("*/change.json"):
            if record.parent.name in command:
                prepare_site(self.session, record.parent)
        shutil.move(self.workstation / "drive", host.path(MOUNT_POINT))
        result = host.exec(["runuser", "--login", OPERATOR, "--command", command], check=False, timeout=400)
        assert result.returncode == 0, f"{host.name}: {command}\n{result.stdout}{result.stderr}"
        print(f"{host.name}$ {command}\n{result.stdout}")
        shutil.move(host.path(MOUNT_POINT), self.workstation / "drive")


def read_public_keys(hosts):
    command = ["openssl", "x509", "-noout", "-pubkey", "-in", layout.pki_path("etcd/peer.crt")]
    return {host.exec(command).stdout for host in hosts}


def switch_to_sudo_rs(host):
    host.exec(["sh", "-ec", f"chmod 4755 {SUDO_RS}; ln -sf {SUDO_RS} /usr/bin/sudo; sudo -V 2>&1 | grep sudo-rs"])


def read_installed_changes(operator):
    status = json.loads(operator.type("bundlegen status cluster.yaml --json"))
    return [host["ran"] for host in status["clusters"][0]["hosts"]]


def test_printed_steps_create_renew_and_recover_a_production_cluster(
    make_cluster, boot, session, kubernetes_version, tmp_path
):
    machines = make_cluster("prod-etcd", built_by=only_write_spec)
    hosts = boot(machines, over=[make_package_layer("sudo-rs", "sudo-rs", ())], hardening=Hardening(has_xfs=True))
    for host in hosts:
        switch_to_sudo_rs(host)
    (tmp_path / "drive").mkdir()
    (tmp_path / "passphrase").touch(0o600)
    (tmp_path / "passphrase").write_text("correct horse battery staple\n")
    operator = Operator(tmp_path, session, {host.name: host for host in hosts})

    operands = " ".join(f"{host.name}={host.address}" for host in machines.hosts)
    steps = operator.type(
        f"bundlegen init {operands} --name prod-etcd --kubernetes-version {kubernetes_version} --production "
        "--file cluster.yaml"
    )
    # The test hosts have only kubeadm's default etcd image, and may need kubelet settings.
    spec, rig_spec = (yaml.safe_load((path / "cluster.yaml").read_text()) for path in (tmp_path, machines.directory))
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(spec | rig_spec | {"etcd": {}}))
    operator.follow(steps)
    assert (list(operator.visits.values()), operator.command_count) == ([2, 2, 2], 17)
    [ca_key] = tmp_path.glob("pki/**/*.key")
    pem_labels = re.findall("BEGIN ([A-Z ]+)", ca_key.read_text())
    assert pem_labels == ["ENCRYPTED PRIVATE KEY"]
    assert hosts[0].exec(["stat", "--file-system", "--format=%T", "/var/lib/etcd"]).stdout == "xfs\n"
    for timer in ("health", "maintain", "snapshot"):
        hosts[0].exec(["systemctl", "is-active", f"bundlegen-{timer}.timer"])

    first_keys = read_public_keys(hosts)
    operator.follow(operator.type("bundlegen renew"))
    assert list(operator.visits.values()) == [3, 3, 3]
    assert len(first_keys | read_public_keys(hosts)) == 6
    hosts[0].exec([layout.HEALTH_COMMAND, "--cluster"])
    assert read_installed_changes(operator) == ["2-renew"] * 3
    assert "pki/prod-etcd/ca/ca.key" in operator.type("tar -tzf prod-etcd-2-renew-backup.tar.gz")

    reinstalled = hosts[1]
    reinstalled.spec = replace(reinstalled.spec, machine="reinstalled")
    reinstalled.reset()
    switch_to_sudo_rs(reinstalled)
    operator = Operator(tmp_path, session, operator.hosts, operator.exports)
    operator.follow_diagnosis(operator.type("bundlegen diagnose cluster.yaml", expect=6))
    print(f"{operator.command_count} commands, visits: {operator.visits}, characters: {operator.characters}")
    assert operator.visits == {"infra0": 1, "infra1": 2, "infra2": 1}
    assert (operator.characters["infra0"] <= 100, operator.characters["infra1"] <= 300) == (True, True)
    reinstalled.exec([layout.HEALTH_COMMAND, "--cluster"])
    assert read_installed_changes(operator) == ["2-renew", "3-replace", "2-renew"]
    assert "pki/prod-etcd/ca/ca.key" in operator.type("tar -tzf prod-etcd-3-replace-backup.tar.gz")
    operator.type("! bundlegen withdraw cluster.yaml")
