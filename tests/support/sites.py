"""The working directory of a site with given choices, whose hosts are simulated."""

from __future__ import annotations

import copy
import hashlib
import json
import shutil
import subprocess
from pathlib import Path
from typing import Any, Final

from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.images.required import list_required_images
from bundlegen.pki import host_keys
from bundlegen.record.further_steps import list_further_steps
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.etcd_version import with_etcd_tag
from bundlegen.spec.model import Cluster
from tests.support import binaries, company_pki, enrollment, image_archives
from tests.support.builds import make_spec_data, read_host_bundle, run_cli_in_process, write_spec
from tests.support.site_choices import SiteChoices

# No path is the default one, and each needs quoting, so that a hint that loses the user's context fails.
SPEC_FILE: Final = "my site.yaml"
PKI: Final = "my pki"
OUTPUT: Final = "my out"
SIGNER: Final = "ops@example.net"
KUBERNETES_VERSION: Final = "v1.34.3"


class Site:
    """An operator's directory. Edit ``spec`` freely: it is written before every command.

    Attributes:
        options: The value of each option that the operator types wherever a command accepts it. None is a flag.
        host_keys: Every key set that each host has generated, oldest first.
    """

    def __init__(self, directory: Path, choices: SiteChoices) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory, self.choices = directory, choices
        self.spec = make_spec_data(choices.members, manifest=choices.manifest)
        self.options: dict[str, str | None] = {"--pki": PKI, "--output": OUTPUT}
        self.host_keys: dict[str, list[enrollment.Keys]] = {}
        self._ca_count = 0
        if choices.software == "thin":
            self.options["--thin"] = None
        if choices.keys == "host":
            self.spec["pki"]["keys"] = "host"
        elif choices.keys == "plain":
            self.spec["pki"]["seal"] = False
        if choices.ca != "generated":
            company_pki.write_private_file(directory / "passphrase", f"{company_pki.PASSPHRASE}\n")
            self.options["--ca-passphrase-file"] = "passphrase"
        if choices.signatures == "signed":
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key"], cwd=directory, check=True)
            (directory / "signers").write_text(f"{SIGNER} {(directory / 'key.pub').read_text()}")
            self.spec["trust"] = {"signer": SIGNER, "allowedSigners": "signers"}
            self.options["--sign-key"] = "key"
        if choices.profile == "cis":
            self.spec["profile"] = "cis"
        if choices.control_planes:
            self.spec["controlPlane"] = {"hosts": [{"name": "cp0", "address": "10.0.0.20"}]}
        self.set_version(KUBERNETES_VERSION)

    @property
    def host_names(self) -> list[str]:
        """The members and control planes in the specification."""
        return [host["name"] for host in (*self.spec["hosts"], *self.spec.get("controlPlane", {}).get("hosts", ()))]

    def copy(self, directory: Path) -> Site:
        """Return an independent copy of the site in a new directory."""
        clone = copy.copy(self)
        clone.directory = shutil.copytree(self.directory, directory)
        clone.spec, clone.options = copy.deepcopy(self.spec), dict(self.options)
        clone.host_keys = {host: list(key_sets) for host, key_sets in self.host_keys.items()}
        return clone

    def set_version(self, version: str) -> None:
        """Set the Kubernetes version, and download what it needs if the bundles install the software."""
        self.spec["kubernetesVersion"] = version
        if self.choices.software != "packages":
            self.spec["binaries"] = binaries.write_release_files(self.directory, version)
            self.spec["images"] = ["downloads/*.tar"]
            cluster = Cluster.model_validate(self.spec)
            cluster = cluster if cluster.etcd.image_tag else with_etcd_tag(cluster, ())
            for number, image in enumerate(list_required_images(cluster)):
                files = image_archives.make_docker_archive_files(image)
                image_archives.write_image_archive(self.directory / f"downloads/{number}.tar", files)

    def prepare_new_ca(self) -> tuple[str, ...]:
        """Prepare the first CA or a rotation, and return the options that the command needs for it."""
        if self.choices.ca == "intermediate":
            self._ca_count += 1
            ca = company_pki.make_ca(f"etcd CA {self._ca_count}", company_pki.ROOT_CA)
            files = company_pki.write_pkcs12(self.directory / f"ca{self._ca_count}.p12", ca)
            if current := self.spec["pki"].get("ca"):
                files["previous"] = {"certificate": current["certificate"]}
            self.spec["pki"]["ca"] = files
        return ("--encrypt-ca-key",) if self.choices.ca == "encrypted" else ()

    def type(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run bundlegen with exactly these arguments."""
        write_spec(self.directory, self.spec, SPEC_FILE)
        return run_cli_in_process(self.directory, *words)

    def complete(self, command: str, *words: str) -> list[str]:
        """Return the arguments for a command on the specification, with the site's options that it accepts."""
        arguments = [command, SPEC_FILE, *words]
        for option, value in self.options.items():
            if option in list_options(COMMAND_DEFINITIONS[command]):
                arguments += [option] if value is None else [option, value]
        return arguments

    def run(self, command: str, *words: str) -> Any:
        """Run a command on the specification, require success, and return its JSON output."""
        result = self.type(*self.complete(command, *words), "--json")
        assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
        return json.loads(result.stdout)

    def verify(self) -> None:
        """Verify the latest change against the store, and its signature if the site signs."""
        is_signed = self.choices.signatures == "signed"
        self.run("verify", *(("--allowed-signers", "signers", "--signer", SIGNER) if is_signed else ()))

    def enroll(self, *hosts: str) -> None:
        """Import new keys from ``hosts``, by default all, if the site generates its keys on the hosts."""
        if self.choices.keys != "host":
            return
        shutil.rmtree(self.directory / "drive", ignore_errors=True)
        for host in hosts or self.host_names:
            enrollment.write_enrollment(self.directory / "drive", host, self._generate_keys(host))
        result = self.type("enroll", SPEC_FILE, "drive", "--pki", PKI, "--output", OUTPUT)
        assert result.returncode == 0, result.stderr

    def write_receipts(self, change: str) -> None:
        """Fill ``receipts/`` as if every host had run its bundle of ``change``, and the verbs that follow it."""
        directory, receipts = self.directory / OUTPUT / "prod" / change, self.directory / "receipts"
        shutil.rmtree(receipts, ignore_errors=True)
        for host in json.loads((directory / "change.json").read_text())["hosts"]:
            name, key_sets = host["name"], ()
            if self.choices.keys == "host" and name in self.host_names:
                key_sets = (self._find_certified_keys(directory, name, host["role"]), self._generate_keys(name))
            enrollment.write_receipt(receipts / f"{name}.json", directory, name, *key_sets)
        newest = {path.stem: path for path in receipts.iterdir()}
        for step in list_further_steps(ChangeRecord.model_validate_json((directory / "change.json").read_bytes())):
            if step.verb:
                previous = hashlib.sha256(newest[step.where].read_bytes()).hexdigest()
                path = newest[step.where] = receipts / f"{step.where}-{step.verb}.json"
                fields = {"verb": step.verb, "outcome": step.outcome, "previousReceiptDigest": previous}
                enrollment.write_receipt(path, directory, step.where, **fields)

    def install(self, change: str) -> None:
        """Import a receipt of ``change`` from each of its hosts."""
        self.write_receipts(change)
        result = self.type("reconcile", f"{OUTPUT}/prod/{change}", "receipts", "--pki", PKI)
        assert result.returncode == 0, result.stdout + result.stderr

    def create(self) -> Any:
        """Build the first change, and return the JSON output."""
        options = self.prepare_new_ca()
        self.enroll()
        return self.run("build", *options)

    def _generate_keys(self, host: str) -> enrollment.Keys:
        self.host_keys.setdefault(host, []).append(enrollment.generate_keys(host))
        return self.host_keys[host][-1]

    def _find_certified_keys(self, change: Path, host: str, role: Any) -> enrollment.Keys:
        certified = dict(host_keys.read_certified_keys(role, read_host_bundle(change, host).content))
        return next(
            keys
            for keys in self.host_keys[host]
            if certified == {name: enrollment.encode_key(key) for name, key in keys.items()}
        )
