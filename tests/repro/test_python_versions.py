"""Reproducibility across the supported versions of Python."""

import gzip
import shutil
import subprocess
from unittest.mock import patch

import pytest

from bundlegen.bundle import pieces
from tests.support import pythons
from tests.support.builds import TIMEOUT, make_environment, make_spec_data, read_tree, write_spec
from tests.support.cli import run_bundlegen
from tests.support.frozen import thaw_case, thaw_site
from tests.support.site_choices import FULL_SITE
from tests.support.sites import OUTPUT, SPEC_FILE, Site

# Python 3.11 does not know the last character, which is from Unicode 15.
REASON = "jährliche Erneuerung \U0001fae8"
NEEDS_DOWNLOADS = pytest.mark.long("it installs two Pythons, and another test here imitates the known difference")


def run_with(python, directory, *words, **variables):
    argv = [python, "-P", "-m", "bundlegen", *words]
    env = make_environment(**variables)
    result = subprocess.run(argv, cwd=directory, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.fixture(scope="module")
def interpreters():
    pair = pythons.obtain_oldest_python(), pythons.obtain_newest_python()
    assert len({python.resolve().name for python in pair}) == 2
    return pair


def test_gzip_header_of_python_3_13_changes_no_bundle(tmp_path):
    write_spec(tmp_path, make_spec_data(1))
    compress, trees = gzip.compress, []
    for system in (b"\x03", b"\xff"):

        def imitate(*args, system=system, **options):
            member = compress(*args, **options)
            return member[:9] + system + member[10:]

        pieces._compress_shared_script.cache_clear()
        with patch("gzip.compress", imitate):
            run_bundlegen(tmp_path, "build")
        trees.append(read_tree(tmp_path / "out"))
    assert trees[0] == trees[1]


@NEEDS_DOWNLOADS
def test_oldest_and_newest_python_build_the_same_bytes_from_one_store(interpreters, tmp_path):
    site = Site(tmp_path, FULL_SITE)
    options = site.prepare_new_ca()
    site.enroll()
    write_spec(tmp_path, site.spec, SPEC_FILE)
    commands = {"create": ("build", "--base", *options), "2-renew": ("renew", "--reason", REASON, "--split", "1M")}
    for (change, command), (first, second) in zip(commands.items(), (interpreters, interpreters[::-1]), strict=True):
        run_with(first, tmp_path, *site.complete(*command))
        directory = tmp_path / OUTPUT / "prod" / change
        before = read_tree(directory)
        run_with(second, tmp_path, *site.complete(*command))
        shutil.rmtree(directory)
        run_with(second, tmp_path, *site.complete("build", "--change", change))
        assert read_tree(directory) == before


@NEEDS_DOWNLOADS
def test_change_that_either_python_built_with_release_0_8_verifies_and_is_kept(interpreters, tmp_path):
    sites = thaw_case("0.8.0", "newer-python", tmp_path), thaw_site("0.8.0", "plain", tmp_path)
    for site, python in zip(sites, interpreters, strict=True):
        before = read_tree(site / "out")
        for command in (
            ("verify", "cluster.yaml"),
            ("verify", "out/prod/create"),
            ("build", "cluster.yaml", "--change", "create"),
        ):
            run_with(python, site, *command)
        assert read_tree(site / "out") == before
