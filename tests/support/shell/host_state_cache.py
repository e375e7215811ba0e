"""Moments of a test host that others go on from.

An install takes a second of processor time, and most tests begin with one. What it makes of a host follows from the
host's files, how its stand-ins behave, and the bundle: it runs once for each such state, and the others get its files.
"""

import hashlib
import os
import shutil
import stat
import subprocess
from pathlib import Path

TOPS = ("etc", "run", "usr/local/bin", "usr/local/lib/bundlegen", "var")
# which each host has of its own: sockets, and what stand-ins say of processes
OWN = ("var/log/pods", "var/stub/cgroup-", "var/stub/etcd-pid", "var/stub/etcd-pod")
NOTES = ("calls", "ctr-calls", "guard.log", "kubelet.log")
STOP = """
cd /var/stub
kill -9 $(cat pid etcd-pid 2> /dev/null)
# and an etcd that it was just about to start
pkill -9 --session "$(< pid)"
rm -rf /var/log/pods pid etcd-pid etcd-pod cgroup-*
"""
START = """
setsid env --default-signal=HUP,INT,QUIT,TERM /usr/local/sbin/kubelet --run > /var/stub/kubelet.log 2>&1 < /dev/null &
echo $! > /var/stub/pid
"""


class HostCheckpoint:
    """All that a host's files are, and whether its kubelet and its etcd run."""

    def __init__(self, host):
        self.names = [name for name, _ in _files(host)]
        self.runs = host.path("/var/stub/pid").exists()
        self.serves = self.runs and host.is_listening(host.address, 2380)
        options = ("--format=posix", "--no-recursion", "--null", f"--directory={host.root}", "--files-from=-")
        names = "\0".join(self.names).encode()
        done = subprocess.run(["tar", "--create", *options], input=names, capture_output=True, check=True)
        self.archive = done.stdout

    def restore(self, host):
        """The host, this or another one, is as it was then, but for the processes, which are new."""
        if host.path("/var/stub/pid").exists():
            host.execute("/bin/bash", "-c", STOP)
            # a kubelet that was restarted may have been about to start one as well
            while host.is_listening(host.address, 2380):
                host.execute("/bin/bash", "-c", f"pkill -9 -f '^etcd .*--name={host.name} '; sleep 0.02")
        known = set(self.names)
        for name in reversed([name for name, _ in _files(host) if name not in known]):
            path = host.root / name
            shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
        options = ("--preserve-permissions", "--delay-directory-restore", f"--directory={host.root}")
        subprocess.run(["tar", "--extract", *options], input=self.archive, check=True)
        if self.runs:
            host.execute("/bin/bash", "-c", START)
        if self.serves:
            host.wait_until(lambda: host.is_listening(host.address, 2380))


_after = {}


def ensure_installed(host, payload, *words):
    """Leaves the host as a successful run of this bundle does."""
    folder = host.unpack(payload)
    digest = hashlib.sha256(repr((host.name, host.address, host.stub_env, words)).encode())
    for name, entry in _files(host):
        found = entry.stat(follow_symlinks=False)
        digest.update(f"{name}\0{found.st_mode} {found.st_uid}:{found.st_gid}\0".encode())
        if stat.S_ISREG(found.st_mode) and entry.name not in NOTES:
            digest.update(Path(entry.path).read_bytes())
    key = digest.hexdigest()
    if key not in _after:
        done = host.run(folder, *words)
        assert done.returncode == 0, done.stdout + done.stderr
        _after[key] = HostCheckpoint(host)
    # after the run itself as well: what is tested goes on from the same then
    _after[key].restore(host)


def _files(host):
    """Each file, folder and link that a run may change, by its path from the root, folders before what is in them."""
    for top in TOPS:
        yield from _below(f"{host.root}/{top}", top)


def _below(folder, shown):
    try:
        found = sorted(os.scandir(folder), key=lambda entry: entry.name)
    except FileNotFoundError:
        return
    for entry in found:
        name = f"{shown}/{entry.name}"
        is_folder = entry.is_dir(follow_symlinks=False)
        is_socket = not (is_folder or entry.is_file(follow_symlinks=False) or entry.is_symlink())
        if not (name.startswith(OWN) or entry.name == "pid" or is_socket):
            yield name, entry
        if is_folder:
            yield from _below(entry.path, name)
