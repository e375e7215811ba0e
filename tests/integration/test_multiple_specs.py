"""Commands that process several specifications in one run."""

from __future__ import annotations

import json
import shlex
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

import pytest

from bundlegen.system.files import file_sha256
from tests.support.builds import (
    BUNDLEGEN_ARGV,
    load_unlock_codes,
    make_environment,
    make_spec_data,
    read_tree,
    run_cli,
    run_cli_in_process,
    write_spec,
)
from tests.support.prerequisites import DEFAULT_SIGNALS_PREFIX

NAMES = tuple(f"c{number}" for number in range(4))


def write_specs(directory: Path, names: Sequence[str] = NAMES) -> list[str]:
    """Write one specification per cluster name, and return the file names."""
    return [write_spec(directory, make_spec_data(2, name=name), f"{name}.yaml").name for name in names]


def test_invalid_spec_does_not_stop_the_others(tmp_path: Path) -> None:
    specs = write_specs(tmp_path)
    (tmp_path / "c2.yaml").write_text("name: c2\nkubernetesVersion: v1.31.4\nhosts:\n- name: infra0\n  address: x\n")
    result = run_cli(tmp_path, "build", *specs)
    assert result.returncode == 3
    assert "bundlegen: error: c2.yaml:5: hosts[0].address: " in result.stderr
    rows = [line.split()[:3] for line in result.stdout.splitlines()[1:]]
    assert rows == [[f"{name}.yaml", *(("-", "-") if name == "c2" else (name, "create"))] for name in NAMES]
    built_clusters = {path.parent.parent.name for path in tmp_path.glob("out/*/create/SHA256SUMS")}
    assert built_clusters == {*NAMES} - {"c2"}
    assert run_cli(tmp_path, "verify", *specs).returncode == 6
    result = run_cli(tmp_path, "plan", *specs, "--json", "--exit-code")
    assert [site["exitCode"] for site in json.loads(result.stdout)["sites"]] == [0, 0, 3, 0]
    assert result.returncode == 3


@pytest.mark.long("a regression would affect only the progress bar")
def test_terminal_shows_one_progress_bar_for_all_specs(tmp_path: Path) -> None:
    args = [
        "script",
        "--quiet",
        "--return",
        "--command",
        shlex.join([*BUNDLEGEN_ARGV, "build", *write_specs(tmp_path)]),
        "/dev/null",
    ]
    env = make_environment(TERM="xterm")
    result = subprocess.run(args, cwd=tmp_path, env=env, stdin=subprocess.DEVNULL, capture_output=True, check=True)
    assert b"specifications" in result.stdout
    assert b"generating keys" not in result.stdout


def test_duplicate_cluster_name_exits_2_and_writes_nothing(tmp_path: Path) -> None:
    specs = write_specs(tmp_path)
    write_spec(tmp_path, make_spec_data(name="c3"), "copy.yaml")
    for duplicate in ("copy.yaml", "c0.yaml"):
        assert run_cli(tmp_path, "build", *specs, duplicate).returncode == 2
    assert not (tmp_path / "pki").exists()


@pytest.mark.long("test_build_failures.py covers a signal during a single build")
def test_interrupted_run_leaves_intact_changes_and_can_be_resumed(tmp_path: Path) -> None:
    """Only the parent process receives the signal."""
    specs = write_specs(tmp_path, [f"c{number}" for number in range(14)])
    args = [*DEFAULT_SIGNALS_PREFIX, *BUNDLEGEN_ARGV, "build", *specs]
    with subprocess.Popen(args, cwd=tmp_path, env=make_environment(), stderr=subprocess.PIPE) as process:
        while process.poll() is None and len(list(tmp_path.glob("out/*/create"))) < 2:
            time.sleep(0.01)
        process.send_signal(signal.SIGTERM)
        assert process.communicate()[1].startswith(b"bundlegen: error: interrupted")
    assert process.returncode == 143
    assert [*tmp_path.rglob(".unfinished-*"), *tmp_path.rglob(".new")] == []
    before = read_tree(tmp_path / "out")
    built_clusters = [path.parent.parent.name for path in tmp_path.glob("out/*/create/SHA256SUMS")]
    assert 2 <= len(built_clusters) < len(specs)
    assert run_cli(tmp_path, "verify", *(f"out/{name}/create" for name in built_clusters)).returncode == 0
    assert run_cli(tmp_path, "build", *specs).returncode == 0
    assert before.items() <= read_tree(tmp_path / "out").items()
    assert run_cli(tmp_path, "verify", *specs).returncode == 0


def test_rotation_reports_and_codes_of_several_clusters_go_on_after_a_failure(tmp_path: Path) -> None:
    first, unbuilt, last = specs = write_specs(tmp_path, NAMES[:3])
    assert run_cli_in_process(tmp_path, "build", first, last, "--jobs", "1").returncode == 0
    result = run_cli_in_process(tmp_path, "rotate-ca", *specs, "--jobs", "1")
    assert (result.returncode, result.stdout.count("round 1 of 2")) == (4, 2)
    assert f"repeat it only for {unbuilt}" in result.stderr

    rows = [line.split() for line in run_cli_in_process(tmp_path, "report", *specs).stdout.splitlines()[1:]]
    assert [(spec, file_sha256(tmp_path / script)) for spec, script, _ in rows] == [(row[0], row[2]) for row in rows]
    assert [row[0] for row in rows] == specs

    assert run_cli_in_process(tmp_path, "unlock-codes", *specs, "--file", "codes").returncode == 4
    listed = [line.split() for line in (tmp_path / "codes").read_text().splitlines()[1:]]
    stored = [[name, *row] for name in NAMES[:3:2] for row in load_unlock_codes(tmp_path / "pki" / name).items()]
    has_same_codes = sorted(listed) == sorted(stored)
    assert (len(listed), has_same_codes) == (4, True)
