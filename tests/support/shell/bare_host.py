"""A sandbox without kubelet and containerd, and payloads that carry the stubs as their binaries."""

import gzip
import io
import shutil
import tarfile

import pytest

from tests.support.shell.payload import DROP_IN
from tests.support.shell.sandbox import SHELL_TESTS_DIR, describe_file

BINARY_DIR = "/opt/bundlegen/bin"
CONTAINERD_UNIT = "/etc/systemd/system/containerd.service"
CONTAINERD_CONFIG = "/etc/bundlegen/containerd.toml"
KUBELET_UNIT = "/etc/systemd/system/kubelet.service"
STUB_NAMES = ("containerd", "ctr", "kubeadm", "kubelet")
UNIT_TEXT = b"[Service]\nExecStart=/x\n[Install]\nWantedBy=multi-user.target\n"


def make_bare(host):
    """Remove kubelet, kubeadm, containerd and all images from a sandbox."""
    if shutil.which("containerd", path="/usr/bin:/usr/sbin") or shutil.which("kubelet", path="/usr/bin:/usr/sbin"):
        pytest.skip("the sandbox shares this machine's /usr, which contains containerd or kubelet")
    for name in STUB_NAMES:
        host.path(f"/var/stub/bin/{name}").unlink()
    systemctl = host.path("/var/stub/bin/systemctl")
    text = systemctl.read_text().replace("/usr/local/sbin/kubelet", f"{BINARY_DIR}/kubelet")
    host.write("/var/stub/systemctl", text).chmod(0o755)
    host.path("/var/stub/bin/systemctl_bare").rename(systemctl)
    host.path("/run/containerd/containerd.sock").rename(host.path("/run/spare.sock"))
    for directory in ("/etc/containerd", "/run/containerd"):
        shutil.rmtree(host.path(directory))
    for directory in ("/opt", "/etc/systemd/system/multi-user.target.wants"):
        host.path(directory).mkdir(exist_ok=True)
    host.set_stub("images", "")
    host.set_stub("active", "inactive\n")


def with_binaries(payload, *, carried=True, **edits):
    """Add the binaries, their units and the images to a payload, and return it.

    Args:
        payload: The payload to modify.
        carried: Whether the bundle embeds the binaries and images, rather than only naming them.
        **edits: Text to append to a binary, by name.
    """
    binaries = {name: (SHELL_TESTS_DIR / "stubs" / name).read_bytes() for name in STUB_NAMES}
    binaries["ctr"] = binaries["ctr"].replace(b"*' version')", b"--version | *' version')")
    binaries["runc"] = b"#!/bin/sh\n"
    payload.add_image("images/etcd.tar", "registry.k8s.io/etcd:3.5.15-0", "registry.k8s.io/pause:3.10")
    for name, stub in binaries.items():
        path, content = f"{BINARY_DIR}/{name}", stub + edits.get(name, "").encode()
        payload.files[path] = ("0755", content)
        payload.pieces[path] = _pack(path, content)
    if not carried:
        payload.places = dict.fromkeys(payload.pieces, "host")
    mode, drop_in = payload.files[DROP_IN]
    payload.files |= {
        DROP_IN: (mode, drop_in.replace(b"/usr/local/sbin/kubelet", f"{BINARY_DIR}/kubelet".encode())),
        CONTAINERD_UNIT: ("0644", UNIT_TEXT),
        KUBELET_UNIT: ("0644", UNIT_TEXT),
        CONTAINERD_CONFIG: (
            "0644",
            b'sandbox_image = "registry.k8s.io/pause:3.10"\n[x.runtimes.runc]\nSystemdCgroup = true\n',
        ),
        "/usr/local/bin/ctr": ("0755", f'#!/bin/sh\nexec {BINARY_DIR}/ctr "$@"\n'.encode()),
    }
    payload.conf["KUBELET_BINARY"] = f"{BINARY_DIR}/kubelet"
    return payload


def _pack(path, content):
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        member = tarfile.TarInfo(f"./files{path}")
        member.size = len(content)
        archive.addfile(member, io.BytesIO(content))
    return gzip.compress(stream.getvalue(), mtime=0)


def describe_host(host):
    """Return the host's files, including those in /opt, and the state of its services.

    The installer's state and etcd's data are left out, because a rollback keeps receipts and moves the data aside.
    """
    tree = {
        path: entry for path, entry in host.tree().items() if not path.startswith(("var/lib/bundlegen", "var/lib/etcd"))
    }
    for top in host.path("/opt").glob("bundlegen*"):
        for path in (top, *top.rglob("*")):
            tree[str(path.relative_to(host.root))] = describe_file(path, times=False)
    return tree, host.read_stub("containerd-running"), host.read_stub("enabled"), host.read_stub("active")
