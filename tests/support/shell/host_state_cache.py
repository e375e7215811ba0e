"""Cache of installed host states.

Most tests begin with an install, which takes a second of CPU time. Its result depends only on the host's files, the
stub settings and the bundle, so it runs once per combination, and later tests get a copy of the resulting files.
"""

import hashlib
import os
import shutil
import stat
import subprocess
from pathlib import Path

TRACKED_DIRS = ("etc", "opt", "run", "usr/local/bin", "usr/local/lib/bundlegen", "var")
# Paths that describe the processes of one sandbox, and so cannot be copied to another.
PROCESS_STATE_PATHS = ("var/log/pods", "var/stub/cgroup-", "var/stub/etcd-pid", "var/stub/etcd-pod")
STUB_LOGS = ("calls", "ctr-calls", "guard.log", "kubelet.log")
STOP_SCRIPT = """
cd /var/stub
kill -9 $(cat pid etcd-pid 2> /dev/null)
# Also kill an etcd that kubelet was about to start.
pkill -9 --session "$(< pid)"
rm -rf /var/log/pods pid etcd-pid etcd-pod cgroup-*
"""
START_SCRIPT = """
kubelet=$(PATH=/opt/bundlegen/bin:/usr/local/sbin command -v kubelet)
setsid env --default-signal=HUP,INT,QUIT,TERM "${kubelet}" --run > /var/stub/kubelet.log 2>&1 < /dev/null &
echo $! > /var/stub/pid
"""


class HostCheckpoint:
    """A copy of a host's files, and whether its kubelet and etcd were running."""

    def __init__(self, host):
        self.names = [name for name, _ in _files(host)]
        self.runs = host.path("/var/stub/pid").exists()
        self.serves = self.runs and host.is_listening(host.address, 2380)
        options = ("--format=posix", "--no-recursion", "--null", f"--directory={host.root}", "--files-from=-")
        names = "\0".join(self.names).encode()
        result = subprocess.run(["tar", "--create", *options], input=names, capture_output=True, check=True)
        self.archive = result.stdout

    def restore(self, host):
        """Restore the files on this or another host, and start new kubelet and etcd processes if they were running."""
        if host.path("/var/stub/pid").exists():
            host.execute("/bin/bash", "-c", STOP_SCRIPT)
            # A restarted kubelet may have been about to start another etcd.
            while host.is_listening(host.address, 2380):
                host.execute("/bin/bash", "-c", f"pkill -9 -f '^etcd .*--name={host.name} '; sleep 0.02")
        known = set(self.names)
        for name in reversed([name for name, _ in _files(host) if name not in known]):
            path = host.root / name
            shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
        options = ("--preserve-permissions", "--delay-directory-restore", f"--directory={host.root}")
        subprocess.run(["tar", "--extract", *options], input=self.archive, check=True)
        if self.runs:
            host.execute("/bin/bash", "-c", START_SCRIPT)
        if self.serves:
            host.wait_until(lambda: host.is_listening(host.address, 2380))


_checkpoints = {}


def ensure_installed(host, payload, *arguments):
    """Put the host in the state that a successful run of the bundle produces."""
    directory = host.unpack(payload)
    digest = hashlib.sha256(repr((host.name, host.address, host.stub_env, arguments)).encode())
    for name, entry in _files(host):
        status = entry.stat(follow_symlinks=False)
        digest.update(f"{name}\0{status.st_mode} {status.st_uid}:{status.st_gid}\0".encode())
        if stat.S_ISREG(status.st_mode) and entry.name not in STUB_LOGS:
            digest.update(Path(entry.path).read_bytes())
    key = digest.hexdigest()
    if key not in _checkpoints:
        result = host.run(directory, *arguments)
        assert result.returncode == 0, result.stdout + result.stderr
        _checkpoints[key] = HostCheckpoint(host)
    # Restore after a real run too, so that every test starts from the same state.
    _checkpoints[key].restore(host)


def _files(host):
    """Yield the relative path and entry of everything that a run may change, with parents before children."""
    for top in TRACKED_DIRS:
        yield from _walk(f"{host.root}/{top}", top)


def _walk(directory, relative_path):
    try:
        entries = sorted(os.scandir(directory), key=lambda entry: entry.name)
    except FileNotFoundError:
        return
    for entry in entries:
        name = f"{relative_path}/{entry.name}"
        is_directory = entry.is_dir(follow_symlinks=False)
        is_socket = not (is_directory or entry.is_file(follow_symlinks=False) or entry.is_symlink())
        if not (name.startswith(PROCESS_STATE_PATHS) or entry.name == "pid" or is_socket):
            yield name, entry
        if is_directory:
            yield from _walk(entry.path, name)
