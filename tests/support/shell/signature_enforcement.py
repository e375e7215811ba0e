"""A host that requires signed bundles, and helpers that detect whether unverified code ran."""

import re
import shutil
from pathlib import Path

from bundlegen import layout
from tests.support.shell.first_boot import BakedHost
from tests.support.shell.payload import PKI, Payload
from tests.support.shell.signing import sign_directory, with_required_signer

USB_DIR = "/media/stick"


EXECUTION_MARKER = "/var/lib/it-ran"


TRACE = "/run/trace"


ALLOWED_TOOLS = {
    *("bash", "cat", "cut", "dd", "gzip", "head", "mkdir", "mktemp", "rm", "sha256sum", "ssh-keygen", "stat", "tar"),
    *("ip", "tee", "wc"),
}
"""The tools that bundlegen-apply may run before the signature is verified."""


REFUSED, DAMAGED, WRONG_HOST = 11, 12, 10


def executed_programs(trace):
    """Return the names of the programs that an strace log shows were executed."""
    return {Path(path).name for path in re.findall(r'execve(?:at)?\("([^"]*)".* = 0$', trace, re.MULTILINE)}


class SignatureRequiringHost:
    """A host that requires a signature, with a USB drive for bundles."""

    def __init__(self, host, stub, keys):
        self.host, self.keys = host, keys
        self._image = BakedHost.__new__(BakedHost)
        self._image.host, self._image.stub = host, stub
        self.stick = host.path(USB_DIR)
        self.require_signature()

    def require_signature(self):
        shutil.rmtree(self.stick, ignore_errors=True)
        for path, (mode, content) in self.keys.signer_policy_files().items():
            file = self.host.path(path)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
            file.chmod(int(mode, 8))

    def put_signed_bundle(self, payload=None, name="infra0.run"):
        """Write a bundle to the USB drive, sign the drive's checksums, and return the bundle's path."""
        payload = payload or with_required_signer(Payload(), self.keys)
        file = self._image.write_bundle(name, payload, USB_DIR)
        file.chmod(0o644)
        sign_directory(self.stick, self.keys)
        return file

    def apply(self, *arguments):
        return self.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, f"{USB_DIR}/infra0.run", *arguments)

    def assert_refused(self, code, case="", path=f"{USB_DIR}/infra0.run"):
        """Assert that bundlegen-apply exits with ``code`` and runs no bundle code, with and without --identify."""
        before = self.host.tree(times=True, receipts=True)
        result = self.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, path)
        assert result.returncode == code, case + result.stdout + result.stderr
        assert "PRIVATE KEY" not in result.stdout + result.stderr
        trace = ("/usr/bin/strace", "-f", "-qq", "-e", "trace=execve,execveat", "-o", TRACE)
        result = self.host.execute(*trace, "/bin/bash", "-p", layout.APPLY_COMMAND, "--identify", path)
        assert result.returncode == code, case
        assert executed_programs(self.host.path(TRACE).read_text()) <= ALLOWED_TOOLS
        self.host.path(TRACE).unlink()
        assert not self.host.path(EXECUTION_MARKER).exists()
        assert not self.host.path(PKI).exists()
        assert self.host.tree(times=True, receipts=True) == before
        assert not list(self.host.path("/run").glob("bundlegen-unpack*"))


def add_execution_marker(file):
    """Modify a bundle so that running it creates ``EXECUTION_MARKER``."""
    header, newline, rest = file.read_bytes().partition(b"\n")
    file.write_bytes(header + newline + f"touch {EXECUTION_MARKER}\n".encode() + rest)


def numbered_payload(keys, number, **conf):
    after = {"CHANGE_NUMBER": str(number), "CHANGE": f"{number}-configure", **conf}
    return with_required_signer(Payload(conf=after), keys)
