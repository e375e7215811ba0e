"""A host that was told whose signature it demands, and what tells if anything else ran."""

import re
import shutil
from pathlib import Path

from bundlegen import layout
from tests.support.shell.first_boot import Image
from tests.support.shell.payload import PKI, Payload
from tests.support.shell.signing import demanding, sign_folder

STICK = "/media/stick"


RAN = "/var/lib/it-ran"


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


class Demanding:
    """A host that was told whose signature it demands, and a stick with a bundle."""

    def __init__(self, host, stub, keys):
        self.host, self.keys = host, keys
        self._image = Image.__new__(Image)
        self._image.host, self._image.stub = host, stub
        self.stick = host.path(STICK)
        self.demand()

    def demand(self):
        shutil.rmtree(self.stick, ignore_errors=True)
        for path, (mode, content) in self.keys.demand().items():
            place = self.host.path(path)
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_bytes(content)
            place.chmod(int(mode, 8))

    def carry(self, payload=None, name="infra0.run"):
        """A signed bundle whose own code, and whose stub, would be noticed if they ran."""
        payload = payload or demanding(Payload(), self.keys)
        place = self._image.bundle(name, payload, STICK)
        place.chmod(0o644)
        sign_folder(self.stick, self.keys)
        return place

    def apply(self, *words):
        return self.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, f"{STICK}/infra0.run", *words)

    def refused(self, code, case=""):
        """Nothing has happened; neither where it is asked whose the bundle is."""
        before = self.host.tree(times=True, receipts=True)
        done = self.apply()
        assert done.returncode == code, case + done.stdout + done.stderr
        assert "PRIVATE KEY" not in done.stdout + done.stderr
        trace = ("/usr/bin/strace", "-f", "-qq", "-e", "trace=execve,execveat", "-o", TRACE)
        done = self.host.execute(*trace, "/bin/bash", "-p", layout.APPLY_COMMAND, "--identify", f"{STICK}/infra0.run")
        assert done.returncode == code, case
        assert started(self.host.path(TRACE).read_text()) <= OWN_PROGRAMS
        self.host.path(TRACE).unlink()
        assert not self.host.path(RAN).exists()
        assert not self.host.path(PKI).exists()
        assert self.host.tree(times=True, receipts=True) == before
        assert not list(self.host.path("/run").glob("bundlegen-unpack*"))


def betray(place):
    """The file tells if a shell ever runs it."""
    header, newline, rest = place.read_bytes().partition(b"\n")
    place.write_bytes(header + newline + f"touch {RAN}\n".encode() + rest)


def numbered(keys, number, **conf):
    after = {"CHANGE_NUMBER": str(number), "CHANGE": f"{number}-configure", **conf}
    return demanding(Payload(conf=after), keys)
