"""A host that was told whose signature it demands, and what tells if anything else ran."""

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


OWN_PROGRAMS = {
    *("bash", "cat", "cut", "dd", "gzip", "head", "mkdir", "mktemp", "rm", "sha256sum", "ssh-keygen", "stat", "tar"),
    *("tee", "wc"),
}
"""None of them runs what it is given."""


REFUSED, DAMAGED, WRONG_HOST = 11, 12, 10


def started(trace):
    """The programs that were run, as strace tells."""
    return {Path(found).name for found in re.findall(r'execve(?:at)?\("([^"]*)".* = 0$', trace, re.MULTILINE)}


class SignatureRequiringHost:
    """A host that was told whose signature it demands, and a stick with a bundle."""

    def __init__(self, host, stub, keys):
        self.host, self.keys = host, keys
        self._image = BakedHost.__new__(BakedHost)
        self._image.host, self._image.stub = host, stub
        self.stick = host.path(USB_DIR)
        self.require_signature()

    def require_signature(self):
        shutil.rmtree(self.stick, ignore_errors=True)
        for path, (mode, content) in self.keys.signer_policy_files().items():
            place = self.host.path(path)
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_bytes(content)
            place.chmod(int(mode, 8))

    def put_signed_bundle(self, payload=None, name="infra0.run"):
        """A signed bundle whose own code, and whose stub, would be noticed if they ran."""
        payload = payload or with_required_signer(Payload(), self.keys)
        place = self._image.write_bundle(name, payload, USB_DIR)
        place.chmod(0o644)
        sign_directory(self.stick, self.keys)
        return place

    def apply(self, *words):
        return self.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, f"{USB_DIR}/infra0.run", *words)

    def assert_refused(self, code, case=""):
        """Nothing has happened; neither where it is asked whose the bundle is."""
        before = self.host.tree(times=True, receipts=True)
        done = self.apply()
        assert done.returncode == code, case + done.stdout + done.stderr
        assert "PRIVATE KEY" not in done.stdout + done.stderr
        trace = ("/usr/bin/strace", "-f", "-qq", "-e", "trace=execve,execveat", "-o", TRACE)
        done = self.host.execute(*trace, "/bin/bash", "-p", layout.APPLY_COMMAND, "--identify", f"{USB_DIR}/infra0.run")
        assert done.returncode == code, case
        assert started(self.host.path(TRACE).read_text()) <= OWN_PROGRAMS
        self.host.path(TRACE).unlink()
        assert not self.host.path(EXECUTION_MARKER).exists()
        assert not self.host.path(PKI).exists()
        assert self.host.tree(times=True, receipts=True) == before
        assert not list(self.host.path("/run").glob("bundlegen-unpack*"))


def add_execution_marker(place):
    """The file tells if a shell ever runs it."""
    header, newline, rest = place.read_bytes().partition(b"\n")
    place.write_bytes(header + newline + f"touch {EXECUTION_MARKER}\n".encode() + rest)


def numbered_payload(keys, number, **conf):
    after = {"CHANGE_NUMBER": str(number), "CHANGE": f"{number}-configure", **conf}
    return with_required_signer(Payload(conf=after), keys)
