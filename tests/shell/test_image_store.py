"""containerd's image store: the trial of its file system, leftovers of packages, and damage that health must notice."""

import re

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.bare_host import describe_host, make_bare, with_binaries
from tests.support.shell.health_report import read_health_report
from tests.support.shell.payload import Payload

MISSING_LAYER = "ctr: failed to mount /run/containerd/x/rootfs: no such file or directory\n"


@pytest.fixture
def bare(host):
    make_bare(host)
    return host


@pytest.mark.long("a rare problem")
def test_file_system_that_overlayfs_cannot_use_is_refused_unless_the_snapshotter_is_native(bare):
    for name in ("lower", "upper", "work"):
        bare.path(f"/var/{name}").mkdir()
    options = "lowerdir=/var/lower,upperdir=/var/upper,workdir=/var/work"
    assert (
        bare.execute("/bin/mount", "--mkdir", "-t", "overlay", "-o", options, "overlay", "/var/images").returncode == 0
    )
    conf = {"CONTAINERD_ROOT": "/var/images/containerd"}
    assert "overlayfs cannot use it" in bare.expect_exit(11, with_binaries(Payload(conf=conf)), "preflight")
    bare.expect_exit(0, with_binaries(Payload(conf=conf | {"CONTAINERD_SNAPSHOTTER": "native"})), "preflight")
    assert not list(bare.path("/var/upper").iterdir())


@pytest.mark.long("a rare problem")
def test_mask_of_a_removed_package_is_refused_with_a_remedy_that_works(bare):
    payload, before = with_binaries(Payload()), describe_host(bare)
    bare.path("/etc/systemd/system/kubelet.service").symlink_to("/dev/null")
    (remedy,) = re.findall(r"rm /etc.*", bare.expect_exit(11, payload))
    assert bare.execute("/bin/sh", "-c", f"PATH=/usr/local/sbin:$PATH; {remedy}").returncode == 0
    assert describe_host(bare) == before


@pytest.mark.parametrize(
    ("error", "verdict"), [(MISSING_LAYER, "failed"), pytest.param("ctr: cgroup is frozen\n", "warning", marks=LONG)]
)
def test_health_reports_a_container_that_does_not_start(bare, error, verdict):
    bare.expect_exit(0, with_binaries(Payload()))
    bare.set_stub("refuse-container", error)
    assert read_health_report(bare).problems == {"containers": verdict}


def test_damaged_store_of_the_hosts_own_containerd_is_reported_and_left_alone(host):
    host.ensure_installed(Payload())
    host.set_stub("refuse-container", MISSING_LAYER)
    pid = host.read_stub("etcd-pid")
    assert read_health_report(host).problems == {"containers": "warning"}
    assert "cannot start a container" in host.expect_exit(0, Payload())
    assert host.read_stub("etcd-pid") == pid
