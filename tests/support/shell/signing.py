"""Signing keys and signed directories for the tests of bundlegen-apply."""

import hashlib
import subprocess

from bundlegen import layout
from bundlegen.bundle.render import Renderer
from tests.support.specs import parse_spec

SIGNER = "ops@example.net"


class SigningKeys:
    """Two SSH keys: ``good`` belongs to an allowed signer, and ``other`` does not."""

    def __init__(self, directory):
        directory.mkdir(parents=True)
        self.good, self.other = directory / "good", directory / "other"
        for key in (self.good, self.other):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", key], check=True)
        self.allowed = f"{SIGNER} {self.good.with_suffix('.pub').read_text().strip()}\n".encode()

    def sign(self, content, key=None, namespace="bundlegen"):
        argv = ["ssh-keygen", "-q", "-Y", "sign", "-f", key or self.good, "-n", namespace]
        return subprocess.run(argv, input=content, stdout=subprocess.PIPE, check=True).stdout

    def signer_policy_files(self):
        """Return the files that make a host of the cluster `test` require a signature."""
        cluster = parse_spec(
            {"name": "test", "kubernetesVersion": "v1.31.4", "hosts": [{"name": "infra0", "address": "10.0.0.6"}]}
        )
        program = Renderer(cluster, "").render_template("apply.sh.j2", signer=SIGNER)
        return {layout.APPLY_COMMAND: ("0755", program.encode()), layout.ALLOWED_SIGNERS: ("0644", self.allowed)}


def with_required_signer(payload, keys):
    payload.files |= keys.signer_policy_files()
    return payload


def format_checksums(files):
    return "".join(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in files).encode()


def sign_directory(directory, keys, key=None, namespace="bundlegen"):
    """Write and sign SHA256SUMS for all bundles in a directory."""
    content = format_checksums(sorted(directory.glob("*.run*")))
    (directory / layout.CHECKSUMS_FILE).write_bytes(content)
    (directory / layout.SIGNATURE_FILE).write_bytes(keys.sign(content, key, namespace))
