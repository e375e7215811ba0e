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

# These cover what packaging can break: lazy imports, templates, the makeself stub, subprocesses, signals, terminals
# and exit codes.
JOURNEYS: dict[str, tuple[str, ...]] = {
    "building": (
        "test_build.py::test_change_directory_is_private_and_complete",
        "test_build.py::test_each_version_and_manifest_mode_builds_and_verifies[22-kubeadm]",
        "test_build_failures.py::test_signal_leaves_no_partial_output[2-130]",
        "test_build_failures.py::test_progress_and_color_appear_only_on_terminal",
        "test_images.py::test_bundle_with_images_supports_makeself_options_and_is_reproducible",
    ),
    "after the build": (
        "test_record_build.py::test_split_parts_are_private_and_concatenate_to_bundle",
        "test_reconcile.py::test_altered_receipt_is_reported_in_table_and_json",
        "test_signed_changes.py::test_printed_command_accepts_only_an_intact_signed_change",
        "test_signed_changes.py::test_encrypted_key_prompts_for_its_passphrase_on_the_terminal",
        "test_verify.py::test_audit_reports_a_key_that_is_in_two_bundles",
    ),
}

# Only modules that run the command belong here. The others call Python functions directly.
FILES = (
    "test_build.py",
    "test_build_failures.py",
    "test_diff.py",
    "test_images.py",
    "test_reconcile.py",
    "test_record_build.py",
    "test_sealed_changes.py",
    "test_signed_changes.py",
)
SELECTIONS = JOURNEYS | {file: (file,) for file in FILES}


@pytest.mark.parametrize("names", SELECTIONS.values(), ids=SELECTIONS)
def test_selected_integration_tests_exist(names: tuple[str, ...]) -> None:
    """Without this, only the long test below would notice a renamed test."""
    for name in names:
        file, _, test = name.partition("::")
        source = (ROOT / "tests/integration" / file).read_text(encoding="utf-8")
        assert not test or f"def {test.partition('[')[0]}(" in source, name


@pytest.mark.long("builds the executable; the same tests also run against the checkout")
@pytest.mark.parametrize("names", SELECTIONS.values(), ids=SELECTIONS)
def test_executable_passes_the_integration_tests(program: Path, names: tuple[str, ...]) -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_") and name != "CI"}
    tests = [f"tests/integration/{name}" for name in names]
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
