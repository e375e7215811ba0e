"""Container images that `bake` stores in a golden image for later installs."""

import os

import pytest

from tests.support.shell.image_baking import make_root_tree, run_bake, snapshot_tree
from tests.support.shell.payload import CLUSTER_STATE_DIR, GOLDEN_STATE_DIR, BasePayload, Payload

IMAGES = f"{GOLDEN_STATE_DIR}/images.tar.gz"
ETCD = "registry.k8s.io/etcd:3.5.15-0"


def with_images(payload):
    payload.add_image("images/etcd.tar", ETCD)
    payload.add_image("images/pause.tar", "registry.k8s.io/pause:3.10")
    return payload


@pytest.mark.long("test_firstboot.py covers the first boot without container images")
def test_first_boot_imports_images_baked_from_host_bundle(host):
    result = host.run(host.unpack(with_images(Payload())), "bake")
    assert result.returncode == 0, result.stderr
    assert host.path(f"{CLUSTER_STATE_DIR}/bundle/ITEMS").exists()
    host.path("/media/infra0.run").unlink()
    host.set_stub("images", "")
    host.set_stub("enabled", "enabled\n")
    result = host.execute("/bin/bash", "-p", f"{CLUSTER_STATE_DIR}/bundle/install.sh", "firstboot")
    assert result.returncode == 0, result.stdout + result.stderr
    assert ETCD in host.read_stub("images")


def test_bake_refuses_damaged_images(host):
    directory = host.unpack(with_images(BasePayload()))
    before = host.tree(times=True)
    bundle = host.path("/media/infra0.run")
    bundle.write_bytes(bundle.read_bytes()[:-1] + b"?")
    result = host.run(directory, "bake")
    assert result.returncode == 12
    assert host.tree(times=True) == before


def test_bake_requires_intact_external_images_file(host):
    payload = with_images(BasePayload())
    payload.has_images_file = True
    directory = host.unpack(payload)
    host.path("/media/images.tar.gz").unlink()
    before = host.tree(times=True)
    result = host.run(directory, "bake")
    assert result.returncode == 11
    assert host.tree(times=True) == before
    host.path("/media/images.tar.gz").write_bytes(b"".join(payload.pieces.values())[:-1])
    result = host.run(directory, "bake")
    assert result.returncode == 11
    host.path("/media/images.tar.gz").write_bytes(b"".join(payload.pieces.values()))
    result = host.run(directory, "bake")
    assert result.returncode == 0, result.stderr
    assert host.path(IMAGES).read_bytes() == host.path("/media/images.tar.gz").read_bytes()


def test_baking_images_from_unpacked_bundle_is_usage_error(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("baking needs root")
    root = make_root_tree(tmp_path / "image")
    before = snapshot_tree(root)
    result = run_bake(root, with_images(BasePayload()), work=tmp_path / "work", whole=True)
    assert result.returncode == 2
    assert snapshot_tree(root) == before
