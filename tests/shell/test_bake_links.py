"""Handling of symbolic links in the directory tree that `bake` works on."""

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
def test_symlink_out_of_tree_is_refused(root, tmp_path, path, verb):
    """An absolute link resolves to a file of the build machine instead of a file in the image."""
    (tmp_path / "builder").mkdir()
    shutil.rmtree(root / path, ignore_errors=True)
    (root / path).symlink_to(tmp_path / "builder")
    before = snapshot_tree(root)
    result = run_bake(root, BasePayload(), verb, work=tmp_path / "work")
    assert result.returncode == 11
    assert snapshot_tree(root) == before
    assert list((tmp_path / "builder").iterdir()) == []


def test_symlink_within_tree_is_followed(root, tmp_path):
    (root / "var/usrlocal").mkdir()
    shutil.rmtree(root / "usr/local")
    (root / "usr/local").symlink_to("../var/usrlocal")
    assert run_bake(root, BasePayload(), work=tmp_path / "work").returncode == 0
    assert (root / "var/usrlocal/lib/bundlegen/bundle/install.sh").is_file()


@pytest.mark.parametrize("content", [None, "a file"])
def test_bake_fails_when_destination_parent_is_not_directory(root, tmp_path, content):
    config_dir = root / "etc/bundlegen"
    if content is None:
        config_dir.symlink_to("gone")
    else:
        config_dir.write_text(content)
    before = snapshot_tree(root)
    result = run_bake(root, BasePayload(), work=tmp_path / "work")
    assert result.returncode == 13
    assert snapshot_tree(root) == before
