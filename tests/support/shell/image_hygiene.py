"""Fixtures and helpers for image hygiene tests."""

import os
import shutil

import pytest

from tests.support.shell.image_baking import bake, image
from tests.support.shell.payload import Authority, Base, private

KEY = private(Authority().key).decode()


@pytest.fixture(scope="module")
def baked_once(tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("baking needs root")
    folder = tmp_path_factory.mktemp("baked")
    root = image(folder / "image")
    assert bake(root, Base(), work=folder / "work").returncode == 0
    return root


@pytest.fixture
def baked(baked_once, tmp_path):
    return shutil.copytree(baked_once, tmp_path / "image", symlinks=True)


def hygiene(root, work, *words):
    return bake(root, Base(), *(words or ("hygiene",)), work=work)
