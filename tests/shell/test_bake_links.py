"""bake on trees whose folders are links: those that lead out of the tree are refused, others followed."""

import os
import shutil

import pytest

from tests.support.shell.image_baking import MULTI_USER_WANTS, make_root_tree, run_bake, snapshot_tree
from tests.support.shell.payload import BasePayload


@pytest.fixture
def root(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("baking needs root")
    return make_root_tree(tmp_path / "image")


@pytest.mark.parametrize("path", ["etc/systemd/system", "usr/local/lib", "etc", "run", MULTI_USER_WANTS[1:]])
@pytest.mark.parametrize("verb", ["bake", "hygiene"])
def test_a_link_out_of_the_tree_is_not_followed(root, tmp_path, path, verb):
    """It would be the builder's own file: in the image it means another one."""
    (tmp_path / "builder").mkdir()
    shutil.rmtree(root / path, ignore_errors=True)
    (root / path).symlink_to(tmp_path / "builder")
    before = snapshot_tree(root)
    done = run_bake(root, BasePayload(), verb, work=tmp_path / "work")
    assert done.returncode == 11
    assert snapshot_tree(root) == before
    assert list((tmp_path / "builder").iterdir()) == []


def test_a_link_that_stays_in_the_tree_is_followed(root, tmp_path):
    (root / "var/usrlocal").mkdir()
    shutil.rmtree(root / "usr/local")
    (root / "usr/local").symlink_to("../var/usrlocal")
    assert run_bake(root, BasePayload(), work=tmp_path / "work").returncode == 0
    assert (root / "var/usrlocal/lib/bundlegen/bundle/install.sh").is_file()


@pytest.mark.parametrize("content", [None, "a file"])
def test_what_is_no_folder_is_said(root, tmp_path, content):
    place = root / "etc/bundlegen"
    if content is None:
        place.symlink_to("gone")
    else:
        place.write_text(content)
    before = snapshot_tree(root)
    done = run_bake(root, BasePayload(), work=tmp_path / "work")
    assert done.returncode == 13
    assert snapshot_tree(root) == before
