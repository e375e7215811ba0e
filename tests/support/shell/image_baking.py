"""A file tree like that of a fresh system, and the installer baking it."""

import shutil
import subprocess

from tests.support.shell.sandbox import describe_file

MULTI_USER_WANTS = "/etc/systemd/system/multi-user.target.wants"


KUBELET_UNIT = (
    "[Unit]\nDescription=kubelet\n[Service]\nExecStart=/usr/local/sbin/kubelet\n[Install]\nWantedBy=multi-user.target\n"
)


def make_root_tree(folder, *, kubelet=True):
    """A file tree like that of a fresh system."""
    for path in ("etc/systemd/system", "usr/lib/systemd/system", "var/lib", "usr/local/lib", "usr/local/sbin", "root"):
        (folder / path).mkdir(parents=True)
    if kubelet:
        (folder / "usr/lib/systemd/system/kubelet.service").write_text(KUBELET_UNIT)
    return folder


def snapshot_tree(folder, *, times=True):
    """Every file, with its time; every folder, without, since what is placed in it sets it."""
    found = {}
    for path in sorted(folder.rglob("*")):
        found[f"/{path.relative_to(folder)}"] = describe_file(
            path, times=times and not (path.is_dir() and not path.is_symlink())
        )
    return found


def run_bake(folder, payload, *words, work, whole=False):
    """Run the payload's installer on the file tree ``folder``."""
    shutil.rmtree(work, ignore_errors=True)
    command = [
        "/bin/bash",
        "-p",
        str(payload.write(work, whole=whole) / "install.sh"),
        *(words or ("bake",)),
        "--root",
        str(folder),
    ]
    return subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=300, check=False)
