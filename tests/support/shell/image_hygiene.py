"""Fixtures and helpers for image hygiene tests."""

import os
import shutil

import pytest

from tests.support.shell.image_baking import make_root_tree, run_bake
from tests.support.shell.payload import BasePayload, FakeCA, encode_key_pem

PRIVATE_KEY_PEM = encode_key_pem(FakeCA().key).decode()


@pytest.fixture(scope="module")
def baked_once(tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("baking needs root")
    directory = tmp_path_factory.mktemp("baked")
    root = make_root_tree(directory / "image")
    assert run_bake(root, BasePayload(), work=directory / "work").returncode == 0
    return root


@pytest.fixture
def baked(baked_once, tmp_path):
    return shutil.copytree(baked_once, tmp_path / "image", symlinks=True)


def run_hygiene(root, work, *arguments):
    return run_bake(root, BasePayload(), *(arguments or ("hygiene",)), work=work)
