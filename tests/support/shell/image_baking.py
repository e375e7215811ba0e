"""Helpers for baking a golden image into a directory tree."""

import shutil
import subprocess

from tests.support.shell.sandbox import describe_file

MULTI_USER_WANTS = "/etc/systemd/system/multi-user.target.wants"


KUBELET_UNIT = (
    "[Unit]\nDescription=kubelet\n[Service]\nExecStart=/usr/local/sbin/kubelet\n[Install]\nWantedBy=multi-user.target\n"
)


def make_root_tree(directory, *, kubelet=True):
    """Create a directory tree that resembles a newly installed system."""
    for path in ("etc/systemd/system", "usr/lib/systemd/system", "var/lib", "usr/local/lib", "usr/local/sbin", "root"):
        (directory / path).mkdir(parents=True)
    if kubelet:
        (directory / "usr/lib/systemd/system/kubelet.service").write_text(KUBELET_UNIT)
    return directory


def snapshot_tree(directory, *, times=True):
    """Describe every entry of a tree. Directory times are omitted, because adding a file changes them."""
    entries = {}
    for path in sorted(directory.rglob("*")):
        entries[f"/{path.relative_to(directory)}"] = describe_file(
            path, times=times and not (path.is_dir() and not path.is_symlink())
        )
    return entries


def run_bake(directory, payload, *arguments, work, whole=False):
    """Run the payload's installer with ``--root directory``. The default verb is `bake`."""
    shutil.rmtree(work, ignore_errors=True)
    command = [
        "/bin/bash",
        "-p",
        str(payload.write(work, whole=whole) / "install.sh"),
        *(arguments or ("bake",)),
        "--root",
        str(directory),
    ]
    return subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=300, check=False)
