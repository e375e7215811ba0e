"""Command-line handling: options, help pages, ``init``, closed pipes and ``--quiet``."""

from __future__ import annotations

import re
import resource
import subprocess
from pathlib import Path

import pytest

from bundlegen.commands import definitions, options
from bundlegen.commands.definitions import COMMAND_DEFINITIONS
from bundlegen.commands.options import OPERANDS
from bundlegen.plan.defaults import apply_defaults
from bundlegen.spec.load import load_spec
from tests.support.builds import BUNDLEGEN_ARGV, call_main, make_environment, make_spec_data, write_spec

HOSTS = ("infra0=10.0.0.6", "infra1=10.0.0.7", "infra2=10.0.0.8")
OPTIONS = sorted(options.OPTIONS)


@pytest.fixture(autouse=True)
def _chdir_to_tmp_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def test_every_option_and_operand_is_used_by_a_command() -> None:
    used = {name for definition in COMMAND_DEFINITIONS.values() for name in definitions.list_options(definition)}
    assert used == set(OPTIONS)
    assert {
        name for definition in COMMAND_DEFINITIONS.values() for name in definitions.list_operands(definition)
    } == set(OPERANDS)


@pytest.mark.parametrize("command", COMMAND_DEFINITIONS)
@pytest.mark.parametrize("args", [("--help",), ("-h",), ("--json", "--help", "x")])
def test_command_help_fits_one_page_and_lists_its_options(
    command: str, args: tuple[str, ...], capsys: pytest.CaptureFixture[str]
) -> None:
    assert call_main([command, *args]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert max(map(len, lines)) <= 80
    assert len(lines) <= 63
    assert lines[0].startswith(f"bundlegen {command}: ")
    shown = [line.split()[0] for line in lines if line.startswith("  --")]
    shown += re.findall(r"--[a-z-]+", " ".join(lines).partition("Also accepted:")[2].partition(".")[0])
    assert sorted(shown) == sorted(definitions.list_options(COMMAND_DEFINITIONS[command]))


def test_init_refuses_existing_or_unwritable_file(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    assert call_main(["init", *HOSTS, "--file", "cluster.yaml", "--name", "prod-etcd"]) == 0
    assert capsys.readouterr().err == (
        "bundlegen: wrote cluster.yaml; next: bundlegen build cluster.yaml\n"
        "bundlegen: if the hosts have no kubelet and containerd, first run the script from: "
        "bundlegen downloads cluster.yaml\n"
    )
    text = (tmp_path / "cluster.yaml").read_text()
    assert "\nname: prod-etcd\n" in text
    assert call_main(["init", *HOSTS, "--file", "cluster.yaml"]) == 4
    assert "cluster.yaml" in capsys.readouterr().err
    assert (tmp_path / "cluster.yaml").read_text() == text
    assert call_main(["init", *HOSTS, "--file", "no/cluster.yaml"]) == 7
    assert "no/cluster.yaml" in capsys.readouterr().err


def test_init_leaves_no_half_written_file() -> None:
    limit = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (100, limit[1]))
    try:
        code = call_main(["init", *HOSTS, "--file", "cluster.yaml"])
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limit)
    assert (code, Path("cluster.yaml").exists()) == (7, False)


@pytest.mark.parametrize("name", ["Prod", "a.b", "", "a b", "-a", "x" * 64])
def test_init_rejects_invalid_cluster_name(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert call_main(["init", *HOSTS, "--name", name]) == 2
    assert "bundlegen: error: --name: " in capsys.readouterr().err


@pytest.mark.parametrize(
    ("args", "code"), [("verify bad.run bad.run", 6), ("build cluster.yaml 2>&1", 0), ("build no.yaml 2>&1", 3)]
)
def test_exit_status_survives_closed_pipe(tmp_path: Path, args: str, code: int) -> None:
    (tmp_path / "bad.run").write_bytes(b"#!/bin/sh\n" + b"x" * 1000)
    write_spec(tmp_path, make_spec_data())
    script = f"{' '.join(BUNDLEGEN_ARGV)} {args} | true; exit ${{PIPESTATUS[0]}}"
    result = subprocess.run(
        ["bash", "-c", script], cwd=tmp_path, env=make_environment(), capture_output=True, check=False
    )
    assert result.returncode == code
    assert b"Traceback" not in result.stderr
    assert b"Exception ignored" not in result.stderr
    assert (tmp_path / "out/prod/create/SHA256SUMS").is_file() == (code == 0)


def test_quiet_prints_nothing_but_errors(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_spec(tmp_path, make_spec_data(2))
    capsys.readouterr()
    for args in (
        ["build", "cluster.yaml", "--quiet"],
        ["build", "cluster.yaml", "--quiet"],
        ["verify", "out/prod/create", "--quiet"],
        ["extract", "out/prod/create/infra0.run", "unpacked", "--quiet"],
        ["packer", "cluster.yaml", "--quiet"],
    ):
        assert call_main(args) == 0
        assert capsys.readouterr() == ("", ""), args


def test_init_production_writes_the_recommended_setup_and_its_first_step_completes_it(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert call_main(["init", *HOSTS, "--production", "--file", "cluster.yaml"]) == 0
    commands = re.findall(r"^  (.*)", capsys.readouterr().out, re.MULTILINE)
    subprocess.run(["sh", "-ec", f"{commands[0]} -q -N ''\n{commands[1]}"], check=True)
    cluster = apply_defaults(load_spec(Path("cluster.yaml")).cluster)
    assert (cluster.pki.has_host_keys, cluster.ca_key_host) == (True, None)
    assert cluster.backup is not None
    assert cluster.health is not None
    assert cluster.health.timer
    assert cluster.trust is not None
    assert Path("signing-key.pub").read_text().split()[1] in cluster.trust.signers[0]
