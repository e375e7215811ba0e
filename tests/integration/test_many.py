"""Many specifications in one run: every one is tried, and none is in another's way."""

from __future__ import annotations

import json
import shlex
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from tests.support.builds import BUNDLEGEN_ARGV, make_environment, make_spec_data, read_tree, run_cli, write_spec
from tests.support.prerequisites import DEFAULT_SIGNALS_PREFIX

NAMES = tuple(f"c{number}" for number in range(4))


def sites(folder: Path, names: Sequence[str] = NAMES) -> list[str]:
    """Specifications of clusters with these names."""
    return [write_spec(folder, make_spec_data(2, name=name), f"{name}.yaml").name for name in names]


def test_one_is_broken(tmp_path: Path) -> None:
    specs = sites(tmp_path)
    (tmp_path / "c2.yaml").write_text("name: c2\nkubernetesVersion: v1.31.4\nhosts:\n- name: infra0\n  address: x\n")
    done = run_cli(tmp_path, "build", *specs)
    assert done.returncode == 3
    assert "bundlegen: error: c2.yaml:5: hosts[0].address: " in done.stderr
    rows = [line.split()[:3] for line in done.stdout.splitlines()[1:]]
    assert rows == [[f"{name}.yaml", *(("-", "-") if name == "c2" else (name, "create"))] for name in NAMES]
    made = {path.parent.parent.name for path in tmp_path.glob("out/*/create/SHA256SUMS")}
    assert made == {*NAMES} - {"c2"}
    assert run_cli(tmp_path, "verify", *specs).returncode == 6
    done = run_cli(tmp_path, "plan", *specs, "--json", "--exit-code")
    assert [site["exitCode"] for site in json.loads(done.stdout)["sites"]] == [0, 0, 3, 0]
    assert done.returncode == 3


def test_a_terminal_shows_one_line_for_all(tmp_path: Path) -> None:
    words = [
        "script",
        "--quiet",
        "--return",
        "--command",
        shlex.join([*BUNDLEGEN_ARGV, "build", *sites(tmp_path)]),
        "/dev/null",
    ]
    env = make_environment(TERM="xterm")
    done = subprocess.run(words, cwd=tmp_path, env=env, stdin=subprocess.DEVNULL, capture_output=True, check=True)
    assert b"specifications" in done.stdout
    assert b"generating keys" not in done.stdout


def test_a_cluster_is_named_twice(tmp_path: Path) -> None:
    specs = sites(tmp_path)
    write_spec(tmp_path, make_spec_data(name="c3"), "copy.yaml")
    for more in ("copy.yaml", "c0.yaml"):
        assert run_cli(tmp_path, "build", *specs, more).returncode == 2
    assert not (tmp_path / "pki").exists()


def test_interrupted_it_goes_on(tmp_path: Path) -> None:
    """What is there is whole, also where a signal comes to the first process alone; nothing of it is made anew."""
    specs = sites(tmp_path, [f"c{number}" for number in range(14)])
    words = [*DEFAULT_SIGNALS_PREFIX, *BUNDLEGEN_ARGV, "build", *specs]
    with subprocess.Popen(words, cwd=tmp_path, env=make_environment(), stderr=subprocess.PIPE) as process:
        while process.poll() is None and len(list(tmp_path.glob("out/*/create"))) < 2:
            time.sleep(0.01)
        process.send_signal(signal.SIGTERM)
        assert process.communicate()[1].startswith(b"bundlegen: error: interrupted")
    assert process.returncode == 143
    assert [*tmp_path.rglob(".unfinished-*"), *tmp_path.rglob(".new")] == []
    there = read_tree(tmp_path / "out")
    made = [path.parent.parent.name for path in tmp_path.glob("out/*/create/SHA256SUMS")]
    assert 2 <= len(made) < len(specs)
    assert run_cli(tmp_path, "verify", *(f"out/{name}/create" for name in made)).returncode == 0
    assert run_cli(tmp_path, "build", *specs).returncode == 0
    assert there.items() <= read_tree(tmp_path / "out").items()
    assert run_cli(tmp_path, "verify", *specs).returncode == 0
