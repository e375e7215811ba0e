"""Bundles that were transferred as text."""

import re
import shutil
import subprocess

import pytest

from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.cli import run_bundlegen

DIAGNOSIS = "is damaged: its line ends were converted"


@pytest.fixture(scope="module")
def change(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    write_spec(directory, make_spec_data(1))
    return build_cluster_in_process(directory)


@pytest.mark.parametrize("line_end", [b"\r\n", b"\r", b"\n"])
def test_verify_names_the_conversion(change, tmp_path, line_end):
    original = (change / "infra0.run").read_bytes()
    # The compressed data differs in each build, and may happen to have no CRLF, or one that follows a CR.
    converted = re.sub(b"\r*\n", line_end, original[:-2] + b"\r\n")
    shutil.copytree(change, tmp_path / "create")
    for path in ("infra0.run", "create/infra0.run"):
        (tmp_path / path).write_bytes(converted)
    for path in ("infra0.run", "create/infra0.run", "create"):
        assert DIAGNOSIS in run_bundlegen(tmp_path, "verify", path, expect=6).stdout


def test_verify_does_not_blame_line_ends_for_a_truncation(change, tmp_path):
    (tmp_path / "infra0.run").write_bytes((change / "infra0.run").read_bytes()[:30_000])
    assert "line ends" not in run_bundlegen(tmp_path, "verify", "infra0.run", expect=6).stdout


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_bundle_with_crlf_prints_only_the_cause(change, tmp_path, shell):
    bundle = tmp_path / "infra0.run"
    bundle.write_bytes((change / "infra0.run").read_bytes().replace(b"\n", b"\r\n"))
    result = subprocess.run([shell, bundle, "--check"], capture_output=True, text=True, check=False)
    [line] = result.stderr.splitlines()
    assert (result.returncode, DIAGNOSIS in line) == (12, True)
