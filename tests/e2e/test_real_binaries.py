"""The build's checks of binaries, applied to real ones. No host is booted."""

from __future__ import annotations

import re

import pytest

from bundlegen.addresses import InvalidValueError
from bundlegen.binaries.elf import identify_executable
from tests.e2e.rig import kubernetes
from tests.e2e.rig.rootfs import rootfs

pytestmark = pytest.mark.long("integration/test_binaries.py covers the same checks with small files")


@pytest.mark.parametrize("name", ["kubelet", "kubeadm", "kubectl"])
def test_kubernetes_binary_reveals_its_version_and_truncation(name: str) -> None:
    fetch = kubernetes.kubectl if name == "kubectl" else kubernetes.node_programs
    content = (fetch(kubernetes.NEWEST) / name).read_bytes()
    assert identify_executable(name, [content]).version == kubernetes.NEWEST
    with pytest.raises(InvalidValueError, match="is truncated"):
        identify_executable(name, [content[: len(content) * 9 // 10]])


@pytest.mark.parametrize("path", ["bin/containerd", "bin/containerd-shim-runc-v2", "bin/ctr", "sbin/runc"])
def test_runtime_binary_reveals_its_version(path: str) -> None:
    file = rootfs() / "usr" / path
    assert re.fullmatch(r"v[12]\.\d+\.\d+", identify_executable(file.name, [file.read_bytes()]).version)
