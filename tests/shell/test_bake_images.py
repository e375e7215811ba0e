"""Container images in an image: kept as they are carried, for the bundles that are installed there later."""

import os

import pytest

from tests.support.shell.image_baking import make_root_tree, run_bake, snapshot_tree
from tests.support.shell.payload import CLUSTER_STATE_DIR, GOLDEN_STATE_DIR, BasePayload, Payload

IMAGES = f"{GOLDEN_STATE_DIR}/images.tar.gz"
ETCD = "registry.k8s.io/etcd:3.5.15-0"


def with_images(made):
    made.add_image("images/etcd.tar", ETCD)
    made.add_image("images/pause.tar", "registry.k8s.io/pause:3.10")
    return made


@pytest.mark.long("test_firstboot.py, without images")
def test_an_image_of_one_host_keeps_what_its_first_boot_imports(host):
    done = host.run(host.unpack(with_images(Payload())), "bake")
    assert done.returncode == 0, done.stderr
    copy = host.path(f"{CLUSTER_STATE_DIR}/bundle/images")
    assert sorted(path.name for path in copy.iterdir()) == ["LIST", "PIECES"]
    host.path("/media/infra0.run").unlink()
    host.set_stub("images", "")
    host.set_stub("enabled", "enabled\n")
    done = host.execute("/bin/bash", "-p", f"{CLUSTER_STATE_DIR}/bundle/install.sh", "firstboot")
    assert done.returncode == 0, done.stdout + done.stderr
    assert ETCD in host.read_stub("images")


def test_damaged_images_are_not_baked(host):
    folder = host.unpack(with_images(BasePayload()))
    before = host.tree(times=True)
    place = host.path("/media/infra0.run")
    place.write_bytes(place.read_bytes()[:-1] + b"?")
    done = host.run(folder, "bake")
    assert done.returncode == 12
    assert host.tree(times=True) == before


def test_images_beside_the_bundle(host):
    payload = with_images(BasePayload())
    payload.conf["IMAGES_FILE"] = "images.tar.gz"
    folder = host.unpack(payload)
    host.path("/media/images.tar.gz").unlink()
    before = host.tree(times=True)
    done = host.run(folder, "bake")
    assert done.returncode == 11
    assert host.tree(times=True) == before
    host.path("/media/images.tar.gz").write_bytes(b"".join(payload.pieces.values())[:-1])
    done = host.run(folder, "bake")
    assert done.returncode == 11
    host.path("/media/images.tar.gz").write_bytes(b"".join(payload.pieces.values()))
    done = host.run(folder, "bake")
    assert done.returncode == 0, done.stderr
    assert host.path(IMAGES).read_bytes() == host.path("/media/images.tar.gz").read_bytes()


def test_a_payload_that_was_unpacked_whole_says_what_to_run(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("baking needs root")
    root = make_root_tree(tmp_path / "image")
    before = snapshot_tree(root)
    done = run_bake(root, with_images(BasePayload()), work=tmp_path / "work", whole=True)
    assert done.returncode == 2
    assert snapshot_tree(root) == before
