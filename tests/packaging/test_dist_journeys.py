"""The command-line integration tests, run against the standalone executable."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.lint.tree import ROOT

pytestmark = pytest.mark.long("builds the executable; the same tests also run against the checkout")

# These cover what packaging can break: lazy imports, templates, the makeself stub, subprocesses, signals, terminals
# and exit codes.
JOURNEYS: dict[str, tuple[str, ...]] = {
    "building": (
        "build::test_the_change_folder_is_private_and_complete",
        "build::test_every_kind_of_cluster_builds_and_verifies[22-kubeadm]",
        "build_mishaps::test_a_signal_leaves_nothing_half_made[2-130]",
        "build_mishaps::test_progress_is_for_terminals",
        "images::test_makeselfs_own_switches_work_and_the_same_bytes_come_again",
    ),
    "after the build": (
        "record_build::test_parts_are_small_private_and_make_the_bundle_again",
        "reconcile::test_reconcile_names_what_is_wrong_in_a_table_and_as_json",
        "trust_sign::test_the_documented_commands",
        "trust_sign::test_the_passphrase_is_asked_for_on_the_terminal",
        "trust_verify::test_audit",
    ),
}


# Only modules that run the command belong here. The others call Python functions directly.
FILES = ("build", "build_mishaps", "images", "reconcile", "record_build", "trust_diff", "trust_seal", "trust_sign")


@pytest.mark.parametrize(
    "names",
    [*JOURNEYS.values(), *((file,) for file in FILES)],
    ids=[*JOURNEYS, *FILES],
)
def test_executable_passes_the_integration_tests(program: Path, names: tuple[str, ...]) -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_") and name != "CI"}
    tests = [
        f"tests/integration/test_{name.replace('::', '.py::') if '::' in name else f'{name}.py'}" for name in names
    ]
    # tmp_path is too long for the Unix sockets that these tests create.
    with tempfile.TemporaryDirectory(prefix="bundlegen-test.") as directory:
        result = subprocess.run(
            [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--basetemp", f"{directory}/t", *tests],
            cwd=ROOT, env={**environment, "BUNDLEGEN_PROGRAM": str(program)}, capture_output=True, text=True,
            check=False,
        )  # fmt: skip
    assert result.returncode == 0, result.stdout[-20_000:] + result.stderr
    passed = re.search(r"([0-9]+) passed", result.stdout)
    assert passed
    assert int(passed[1]) >= len(names)
