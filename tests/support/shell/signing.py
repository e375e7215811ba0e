"""Bundles that are signed, and hosts that demand it: what tests of bundlegen-apply share."""

import hashlib
import subprocess

from bundlegen import layout
from bundlegen.bundle.render import Renderer
from bundlegen.spec import check

SIGNER = "ops@example.net"


class Keys:
    """Two people's keys: of one who may sign, and of one who may not."""

    def __init__(self, folder):
        folder.mkdir(parents=True)
        self.good, self.other = folder / "good", folder / "other"
        for key in (self.good, self.other):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", key], check=True)
        self.allowed = f"{SIGNER} {self.good.with_suffix('.pub').read_text().strip()}\n".encode()

    def sign(self, content, key=None, namespace="bundlegen"):
        argv = ["ssh-keygen", "-q", "-Y", "sign", "-f", key or self.good, "-n", namespace]
        return subprocess.run(argv, input=content, stdout=subprocess.PIPE, check=True).stdout

    def demand(self):
        """What a bundle places on a host of the cluster `test` that demands a signature."""
        cluster = check.parse(
            {"name": "test", "kubernetesVersion": "v1.31.4", "hosts": [{"name": "infra0", "address": "10.0.0.6"}]}
        )
        program = Renderer(cluster, "").text("apply.sh.j2", signer=SIGNER)
        return {layout.APPLY_COMMAND: ("0755", program.encode()), layout.ALLOWED_SIGNERS: ("0644", self.allowed)}


def demanding(payload, keys):
    payload.files |= keys.demand()
    return payload


def sums_of(files):
    return "".join(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in files).encode()


def sign_folder(folder, keys, key=None, namespace="bundlegen"):
    """SHA256SUMS of all bundles in the folder, and its signature."""
    content = sums_of(sorted(folder.glob("*.run*")))
    (folder / layout.SUMS).write_bytes(content)
    (folder / layout.SIGNATURE).write_bytes(keys.sign(content, key, namespace))
