"""Folders and files that may not be read, entered or written: each command says which one, and none ends as a bug."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.builds import TIMEOUT, make_environment, make_spec_data, run_cli_in_process, write_spec
from tests.support.parametrization import mark_long_except_sample
from tests.support.prerequisites import require_command

SHUT = "shut"
COMMANDS = (
    "init a=10.0.0.1 --file shut/new.yaml",
    "build shut/cluster.yaml",
    "build cluster.yaml --output shut/out",
    "build cluster.yaml --output shut",
    "build cluster.yaml --pki shut/pki",
    "build cluster.yaml --sign-key shut/id --output new",
    "build cluster.yaml --previous shut/create --output new",
    "build cluster.yaml --base --require-signer ops --allowed-signers shut/signers --output new",
    "renew shut/cluster.yaml",
    "renew cluster.yaml --pki shut/pki",
    "restore cluster.yaml --snapshot shut/snapshot",
    "withdraw shut/cluster.yaml",
    "withdraw cluster.yaml --pki shut/pki",
    "plan shut/cluster.yaml",
    "plan cluster.yaml --pki shut/pki",
    "images shut/cluster.yaml",
    "packer shut/cluster.yaml",
    "packer cluster.yaml --output shut/out",
    "inspect shut/create/infra0.run",
    "extract shut/create/infra0.run unpacked",
    "extract create/infra0.run shut/new",
    "verify shut/create",
    "verify shut/create/infra0.run",
    "verify create --allowed-signers shut/signers --signer ops",
    "audit shut",
    "audit shut/create",
    "diff shut/create create",
    "diff create shut/create",
    "unlock-codes prod --pki shut/pki --file new",
    "unlock-codes prod --file shut/new",
    "reconcile shut/create receipts",
    "reconcile create shut/receipts",
    "reconcile create receipts --metrics shut/metrics",
    "reconcile create receipts --pki shut/pki",
    "status --pki shut/pki",
    "status prod --pki shut/pki",
    "status --metrics shut/metrics",
)
ALL_IN_ONE = """
import contextlib, io, json, sys
from bundlegen.cli import main
found = []
for words in json.load(sys.stdin):
    with contextlib.redirect_stderr(io.StringIO()) as said, contextlib.redirect_stdout(said):
        code = main(words.split())
    found.append((words, code, said.getvalue()))
json.dump(found, sys.stdout)
"""


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("place")
    write_spec(folder, make_spec_data(2))
    assert run_cli_in_process(folder, "build", "cluster.yaml", "--seal").returncode == 0
    shutil.copytree(folder / "out/prod/create", folder / "create")
    (folder / "receipts").mkdir()
    (folder / "receipts/infra0.json").write_text("{}")
    for name in ("id", "signers", "snapshot"):
        (folder / name).write_text("x\n")
    shutil.copytree(folder, folder / SHUT, symlinks=True, ignore=shutil.ignore_patterns(SHUT))
    return folder


def outcomes(folder: Path) -> list[tuple[str, int, str]]:
    """What each command ends with and says, by a process that permissions hold for, as they do not for root."""
    before = []
    if os.geteuid() == 0:
        require_command("setpriv")
        before = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"]
    done = subprocess.run(
        [*before, sys.executable, "-c", ALL_IN_ONE], cwd=folder, env=make_environment(), input=json.dumps(COMMANDS),
        capture_output=True, text=True, timeout=TIMEOUT, check=False,
    )  # fmt: skip
    return [(words, code, said) for words, code, said in json.loads(done.stdout)]


@pytest.mark.parametrize("mode", mark_long_except_sample([0o500, 0o400, 0o000], 1), ids=["read-only", "listed", "shut"])
def test_a_folder_is_named(place: Path, tmp_path: Path, mode: int) -> None:
    folder = Path(shutil.copytree(place, tmp_path / "here"))
    (folder / SHUT).chmod(mode)
    try:
        found = outcomes(folder)
    finally:
        (folder / SHUT).chmod(0o700)
    assert [words for words, code, said in found if "this is a bug" in said or code not in (0, *range(1, 8))] == []
    if mode != 0o500:
        assert [each for each in found if each[1] < 2 or SHUT not in each[2]] == []


def test_files_are_named(place: Path, tmp_path: Path) -> None:
    folder = Path(shutil.copytree(place, tmp_path / "here"))
    for file in [path for path in (folder / SHUT).rglob("*") if path.is_file()]:
        file.chmod(0)
    assert [(words, said) for words, code, said in outcomes(folder) if "this is a bug" in said or code == 1] == []
