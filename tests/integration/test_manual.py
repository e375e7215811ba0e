"""The manual does what it says: each command for the workstation runs as printed, page by page, in a folder of its own.

tests/support/manual.py says which tests run all others.
"""

from __future__ import annotations

import hashlib
import json
import re
import shlex
import shutil
import subprocess
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from bundlegen.commands import definitions
from tests.support import records
from tests.support.builds import (
    BUNDLEGEN_ARGV,
    build_cluster_in_process,
    make_environment,
    make_spec_data,
    run_cli_in_process,
    write_spec,
)
from tests.support.manual import PAGES, PRINTED_STEP_PAGES, inline_commands_for, read_code_blocks

# Where readers begin with nothing, or with a cluster that nobody has built yet. All others have one that runs.
FROM_NOTHING = {"README.md", "getting-started.md", "pipeline.md"}
NOT_BUILT = {"security.md", "golden-images.md"}
ELSEWHERE = {"air-gap.md"}  # tests/e2e/test_air_gap_guide.py, which has images to fetch

# After the certificates were made.
RAN: dict[str, Any] = {"startedAt": "2099-01-01T00:00:00Z", "endedAt": "2099-01-01T00:01:00Z"}


def has_commands(name: str) -> bool:
    return name not in ELSEWHERE and (
        any(block.kind == "sh" for block in read_code_blocks(name)) or bool(in_text(name))
    )


def in_text(name: str) -> list[str]:
    """The commands in the page's sentences and tables. One that lacks what it needs is only a name: it gets --help."""
    needy = {
        f"bundlegen {page.command}"
        for page in definitions.COMMAND_DEFINITIONS.values()
        if page.operands[:1] not in ("", "[")
    }
    return [
        f"{command} --help" if command in needy else command for command in inline_commands_for("workstation", name)
    ]


@pytest.fixture(scope="module")
def workstation(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with what the pages take for granted, and no cluster yet."""
    folder = tmp_path_factory.mktemp("workstation")
    programs = {
        "bundlegen": f'exec {shlex.join(BUNDLEGEN_ARGV)} "$@"',
        "make": "exit 0",  # the packaging tests' business
        "xorriso": "exit 0",  # seldom installed
    }
    if shutil.which("packer") is None:
        programs["packer"] = "exit 0"  # Debian 13 has none; test_packer_accepts.py asks the real one
    (folder / "bin").mkdir()
    for name, script in programs.items():
        (folder / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / "bin" / name).chmod(0o755)
    (folder / ".ssh").mkdir(mode=0o700)
    key = folder / ".ssh/id_ed25519"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    (folder / "allowed_signers").write_text(f"ops@example.net {key.with_suffix('.pub').read_text()}")
    (folder / "snapshot.db").write_bytes(b"page" * 1024 + hashlib.sha256(b"page" * 1024).digest())
    return folder


@pytest.fixture(scope="module")
def running(workstation: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The same with a cluster that runs on three hosts, whose receipts are there, and one that was made by hand."""
    folder = tmp_path_factory.mktemp("running") / "here"
    shutil.copytree(workstation, folder)
    write_spec(folder, make_spec_data(name="prod-etcd"))
    build_cluster_in_process(folder)
    made = json.loads((folder / "out/prod-etcd/create/change.json").read_text())
    (folder / "receipts").mkdir()
    for host in range(3):
        (folder / f"receipts/{host}.json").write_bytes(records.make_receipt_json(made, host, **RAN))
    done = run_cli_in_process(folder, "reconcile", "out/prod-etcd/create", "receipts", "--pki", "pki")
    assert done.returncode == 0, done.stdout
    for name in ("ca.crt", "ca.key"):
        shutil.copy(folder / "pki/prod-etcd/ca" / name, folder)
    own = {"certificate": "ca.crt", "key": "ca.key"}
    write_spec(
        folder, make_spec_data(name="by-hand", pki={"encryptionAlgorithm": "ECDSA-P256", "ca": own}), "existing.yaml"
    )
    return folder


@pytest.mark.parametrize("name", [name for name in PAGES if has_commands(name)])
def test_the_commands_of_a_page(name: str, workstation: Path, running: Path, tmp_path: Path) -> None:
    here = tmp_path / "here"
    shutil.copytree(workstation if name in FROM_NOTHING | NOT_BUILT else running, here)
    if name in NOT_BUILT:
        write_spec(here, make_spec_data(name="prod-etcd"))
    page = list(read_code_blocks(name))
    lines = {line for kind, text in page if kind == "sh" for line in text.splitlines()}
    output = ""
    for kind, text in page:
        if kind == "yaml":
            merge(here / "cluster.yaml", text)
        elif kind == "sh":
            output = type_in(here, text)
        elif kind == "sh host" and name in PRINTED_STEP_PAGES:
            # The block must be one of the steps that the preceding workstation command printed.
            assert textwrap.indent(text, "  ") in output
        elif kind == "yaml other":
            for command in set(steps(yaml.safe_load(text))) - lines:
                type_in(here, command)
    for command in in_text(name):
        type_in(here, command)


def test_control_planes_are_told_what_the_record_says(running: Path, tmp_path: Path) -> None:
    """The record's commands are typed on real hosts by tests/e2e/test_control_plane.py."""
    here = shutil.copytree(running, tmp_path / "here")
    page = list(read_code_blocks("control-plane.md"))
    merge(here / "cluster.yaml", next(text for kind, text in page if kind == "yaml"))
    record = (build_cluster_in_process(here) / "CHANGE.md").read_text()
    told = [text.strip() for kind, text in page if kind == "sh host" and re.match(r"sh |kubeadm |bundlegen-", text)]
    assert told
    assert [command for command in told if command not in record] == []


def steps(job: Any) -> Iterator[str]:
    """The commands of a pipeline, as GitLab and GitHub take them."""
    if isinstance(job, dict):
        yield from job.get("script", [])
        yield from filter(None, [job.get("run")])
    for part in job.values() if isinstance(job, dict) else job if isinstance(job, list) else ():
        yield from steps(part)


def type_in(here: Path, text: str) -> str:
    """Require the commands to succeed, and return the final output. Plain bundlegen calls run in-process for speed."""
    if all(re.fullmatch(r"bundlegen [^~|&;<>$*]*", line) for line in text.splitlines()):
        for line in text.splitlines():
            done = run_cli_in_process(here, *shlex.split(line, comments=True)[1:])
            if done.returncode:
                break
    else:
        own = {"HOME": str(here), "PATH": f"{here}/bin:/usr/bin:/bin", "GITHUB_STEP_SUMMARY": "summary"}
        env = make_environment(**own, CHECKPOINT_DISABLE="1")
        done = subprocess.run(["bash", "-euc", text], cwd=here, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{text}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def merge(path: Path, text: str) -> None:
    """Put these fields into cluster.yaml, as its editor would."""
    document = yaml.safe_load(path.read_text())
    path.write_text(yaml.safe_dump(merged(document, yaml.safe_load(text)), sort_keys=False))


def merged(old: Any, new: Any) -> Any:
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    return old | {name: merged(old.get(name), value) for name, value in new.items()}
