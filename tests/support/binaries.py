"""Small stubs for the release files of kubelet, kubeadm, kubectl, containerd and runc."""

from __future__ import annotations

import io
import struct
import tarfile
from collections.abc import Mapping
from pathlib import Path

X86_64, AARCH64 = 62, 183
CONTAINERD_BINARIES = ("containerd", "containerd-shim-runc-v2", "ctr", "containerd-stress")
_GO_BUILD_INFO = bytes.fromhex("3077af0c9274080241e1c107e6d618e6")


def make_executable(name: str, version: str, machine: int = X86_64, padding: bytes = b"") -> bytes:
    """Return an ELF file with the version string and the main package of a Go program. It cannot be run."""
    body = b"%b\0%b\0%bpath\texample.org/cmd/%b\n" % (padding, version.encode(), _GO_BUILD_INFO, name.encode())
    size = 64 + 56 + len(body)
    header = struct.pack("<4s5B7xHHIQQQI6H", b"\x7fELF", 2, 1, 1, 0, 0, 2, machine, 1, 0, 64, 0, 0, 64, 56, 1, 64, 0, 0)
    return header + struct.pack("<II6Q", 1, 5, 0, 0, 0, size, size, 4096) + body


def make_tar_gz(files: Mapping[str, bytes]) -> bytes:
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w:gz", compresslevel=1) as archive:
        for name, data in files.items():
            info = tarfile.TarInfo(name)
            info.size, info.mode = len(data), 0o755
            archive.addfile(info, io.BytesIO(data))
    return content.getvalue()


def make_containerd_files(version: str = "v2.1.5", machine: int = X86_64) -> dict[str, bytes]:
    """Return the files in a release archive of containerd, by path."""
    return {f"bin/{name}": make_executable(name, version, machine) for name in CONTAINERD_BINARIES}


def write_release_files(directory: Path, kubernetes_version: str, machine: int = X86_64) -> dict[str, str]:
    """Write all five release files to ``directory``/downloads and return the ``binaries`` section for them."""
    files = {name: make_executable(name, kubernetes_version, machine) for name in ("kubelet", "kubeadm", "kubectl")}
    files["containerd"] = make_tar_gz(make_containerd_files(machine=machine))
    files["runc"] = make_executable("runc", "v1.3.4-0-gd6d73eb8", machine)
    (directory / "downloads").mkdir(exist_ok=True)
    for name, content in files.items():
        (directory / "downloads" / name).write_bytes(content)
    return {name: f"downloads/{name}" for name in files}
