"""The first boot of a clone on which a volume is mounted over the store of the running containerd."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.e2e.rig.host import HostSpec
from tests.e2e.rig.session import Session
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.image_baking import (
    FIRSTBOOT_UNIT,
    HEALTH,
    assert_is_member,
    bake_host,
    put_firstboot_bundles,
    read_firstboot_journal,
)

pytestmark = pytest.mark.long("concerns only clones with a late volume; test_next_image.py has one with `binaries`")

MOUNT_VOLUME = "mount -t tmpfs volume /var/lib/containerd"
MOUNT_BEFORE_IMPORT = f"""#!/bin/sh
case "$*" in *" import "*) ! mkdir /run/mounted 2> /dev/null || {MOUNT_VOLUME} ;; esac
exec /usr/bin/ctr "$@"
"""


@pytest.fixture(scope="module")
def cluster(
    make_cluster: Callable[..., BuiltCluster], archives: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory
) -> BuiltCluster:
    directory = tmp_path_factory.mktemp("images")
    for archive in archives:
        (directory / f"{archive.parent.name}.tar").symlink_to(archive)
    fields = {"pki": {"encryptionAlgorithm": "ECDSA-P256"}, "images": [f"{directory}/*.tar"]}
    return make_cluster("volume", addresses=["10.0.0.6"], build_options=["--base", "--thin"], **fields)


@pytest.mark.parametrize("moment", ["before the install", "during the install"])
def test_member_starts_with_its_images_on_the_volume(
    cluster: BuiltCluster, session: Session, layers: tuple[Path, ...], moment: str
) -> None:
    session.discard(session.hosts)
    [clone] = session.boot([HostSpec("infra0", ("10.0.0.6/24",))], layers)
    bake_host(clone, cluster.change_dir / "base.run", wait="60")
    if moment == "before the install":
        clone.exec(MOUNT_VOLUME.split())
    else:
        clone.write("/usr/local/sbin/ctr", MOUNT_BEFORE_IMPORT, 0o755)
    put_firstboot_bundles(clone, cluster.bundle(0))
    clone.exec(["systemctl", "start", "--no-block", FIRSTBOOT_UNIT])
    result = clone.exec([HEALTH, "--wait", "120"], check=False, timeout=200)
    assert result.returncode == 0, read_firstboot_journal(clone)
    assert_is_member(clone)
    assert "etcd" in clone.exec(["ctr", "--namespace", "k8s.io", "images", "list", "--quiet"]).stdout
    assert clone.path("/var/lib/containerd/io.containerd.metadata.v1.bolt/meta.db").exists()
