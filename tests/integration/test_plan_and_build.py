"""Agreement between ``plan`` and the commands that build: the same change, or the same error."""

from __future__ import annotations

import copy
import json
import random
import shutil
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.verify.reconstruct import CA_KEY_PATH
from tests.support import records
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec

SNAPSHOT = f"sha256:{'5c' * 32}"


def edit_randomly(rng: random.Random, spec: dict[str, Any], number: int) -> None:
    """Apply a random edit, or none, to the specification."""
    hosts = spec["hosts"]
    kind = rng.choice(("nothing", "flag", "version", "add", "remove", "address", "both"))
    if kind in ("flag", "both"):
        spec["etcd"] = {"extraArgs": {"heartbeat-interval": str(rng.randint(100, 200))}}
    if kind == "version":
        spec["kubernetesVersion"] = rng.choice(("v1.31.4", "v1.31.14", "v1.33.1"))
    if kind in ("add", "both") and len(hosts) < 4:
        hosts.append({"name": f"new{number}", "address": f"10.0.1.{number}"})
    if kind == "remove" and len(hosts) > 1:
        hosts.pop(rng.randrange(len(hosts)))
    if kind == "address":
        rng.choice(hosts)["address"] = f"10.0.2.{number}"


def choose_request(rng: random.Random, spec: dict[str, Any]) -> tuple[list[str], list[str]]:
    """Return a random request as arguments for ``plan`` and for the command that builds it."""
    host = rng.choice(spec["hosts"])["name"]
    return rng.choice((
        *[(["plan", "c.yaml"], ["build", "c.yaml"])] * 4,
        (["plan", "c.yaml", "--by", host], ["build", "c.yaml", "--by", host]),
        (["plan", "c.yaml", "renew"], ["renew", "c.yaml"]),
        (["plan", "c.yaml", "renew", host], ["renew", "c.yaml", host]),
        (["plan", "c.yaml", "replace", host], ["replace", "c.yaml", host]),
        (["plan", "c.yaml", "rotate-ca"], ["rotate-ca", "c.yaml"]),
        (["plan", "c.yaml", "restore"], ["restore", "c.yaml", "--snapshot", SNAPSHOT]),
    ))  # fmt: skip


def list_errors(result: CompletedProcess[str]) -> list[str]:
    """Return the error messages, without the snapshot that their remedies repeat, because ``plan`` is given none."""
    lines = result.stderr.replace(f" --snapshot {SNAPSHOT}", "").splitlines()
    return [line for line in lines if line.startswith("bundlegen: error:")]


def list_files_by_host(hosts: list[dict[str, Any]]) -> dict[str, list[tuple[str, str, str]]]:
    """Return the path, mode and description of each host's files."""
    return {host["name"]: [(file["path"], file["mode"], file["what"]) for file in host["files"]] for host in hosts}


def test_plan_exit_code_reports_pending_change(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(), "c.yaml")
    args = ("plan", "c.yaml", "--exit-code")
    assert run_cli_in_process(tmp_path, *args).returncode == 8
    assert run_cli_in_process(tmp_path, "build", "c.yaml").returncode == 0
    assert run_cli_in_process(tmp_path, *args).returncode == 0
    write_spec(tmp_path, make_spec_data(2), "c.yaml")
    assert [
        run_cli_in_process(tmp_path, *args).returncode,
        run_cli_in_process(tmp_path, "plan", "c.yaml").returncode,
    ] == [8, 0]
    # The history alone is enough for a plan, but not for a build.
    (tmp_path / "history/prod").mkdir(0o700, parents=True)
    shutil.copy(tmp_path / "pki/prod/changes.jsonl", tmp_path / "history/prod")
    with_store, history_only = (
        json.loads(run_cli_in_process(tmp_path, *args, "--json", "--pki", pki).stdout) for pki in ("pki", "history")
    )
    assert {name for name in with_store if with_store[name] != history_only[name]} <= {"issue", "warnings"}
    assert (with_store["issue"], history_only["issue"]) == ([], None)
    assert run_cli_in_process(tmp_path, "build", "c.yaml", "--pki", "history").returncode == 4


def test_plan_lists_removed_files(tmp_path: Path) -> None:
    pki = {**make_spec_data()["pki"], "caKeyHost": "infra0"}
    write_spec(tmp_path, make_spec_data(pki=pki), "c.yaml")
    assert run_cli_in_process(tmp_path, "build", "c.yaml").returncode == 0
    write_spec(tmp_path, make_spec_data(backup=False), "c.yaml")
    hosts = json.loads(run_cli_in_process(tmp_path, "plan", "c.yaml", "--json").stdout)["hosts"]
    snapshots = [layout.SNAPSHOT_SERVICE, layout.SNAPSHOT_TIMER, layout.SNAPSHOT_COMMAND]
    assert [host["removes"] for host in hosts] == [[CA_KEY_PATH, *snapshots], snapshots, snapshots]
    assert f"  -     {CA_KEY_PATH} " in run_cli_in_process(tmp_path, "plan", "c.yaml", "--files").stdout
    # A member that leaves removes all of its files.
    write_spec(tmp_path, make_spec_data(2, pki=pki), "c.yaml")
    hosts = json.loads(run_cli_in_process(tmp_path, "plan", "c.yaml", "--json").stdout)["hosts"]
    assert [file["path"] for file in hosts[0]["files"] if file["path"].startswith("/")] == hosts[0]["removes"]
    assert [host["removes"] for host in hosts[1:]] == [[], []]


def test_verify_compares_valid_change_with_history(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(), "c.yaml")
    for pki, output in (("other", "elsewhere"), ("pki", "out")):
        assert run_cli_in_process(tmp_path, "build", "c.yaml", "--pki", pki, "--output", output).returncode == 0
    args = ("verify", "c.yaml", "--output", "elsewhere")
    assert [run_cli_in_process(tmp_path, *args, "--pki", pki).returncode for pki in ("other", "none", "pki")] == [
        0,
        6,
        6,
    ]
    assert run_cli_in_process(tmp_path, "verify", "elsewhere/prod/create", "--pki", "pki").returncode == 6
    assert run_cli_in_process(tmp_path, "verify", "elsewhere/prod/create", "--pki", "other").returncode == 0
    # An unusable history proves nothing.
    (tmp_path / "pki/prod/changes.jsonl").chmod(0o644)
    for options, code in (((), 6), (("--pki", "pki"), 6)):
        result = run_cli_in_process(tmp_path, *args, *options)
        assert result.returncode == code
        assert "create: was not compared with the store's history: " in result.stdout + result.stderr
    # Another store builds a change that this store does not know.
    write_spec(tmp_path, make_spec_data(2), "c.yaml")
    assert run_cli_in_process(tmp_path, "build", "c.yaml", "--pki", "other", "--output", "elsewhere").returncode == 0
    (tmp_path / "pki/prod/changes.jsonl").chmod(0o600)
    assert [run_cli_in_process(tmp_path, *args, "--pki", pki).returncode for pki in ("other", "pki")] == [0, 6]


@pytest.mark.parametrize("seed", [1, 2, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(3, 30))])
def test_plan_matches_build_over_random_history(tmp_path: Path, seed: int) -> None:
    rng, spec, build_count = random.Random(seed), make_spec_data(), 0
    last_valid_spec = copy.deepcopy(spec)
    for number in range(1, 9):
        write_spec(tmp_path, spec, "c.yaml")
        args, command = choose_request(rng, spec) if build_count else (["plan", "c.yaml"], ["build", "c.yaml"])
        if (tmp_path / "pki").exists():
            shutil.copytree(tmp_path / "pki", tmp_path / f"pki-{number}")
        plan_result = run_cli_in_process(tmp_path, *args, "--json")
        build_result = run_cli_in_process(tmp_path, *command, "--json")
        assert (plan_result.returncode, list_errors(plan_result)) == (
            build_result.returncode,
            list_errors(build_result),
        ), command
        if build_result.returncode == 0:
            build_count += 1
            last_valid_spec = copy.deepcopy(spec)
            plan, built = json.loads(plan_result.stdout), json.loads(build_result.stdout)
            record = built["change"]
            assert (plan["change"], plan["operation"]) == (record["change"], built["operation"])
            assert plan["differences"] == built["differences"]
            assert plan["issue"] == built["issued"]
            assert list_files_by_host(plan["hosts"]) == list_files_by_host(record["hosts"])
            assert run_cli_in_process(tmp_path, "verify", "c.yaml").returncode == 0
            compared = {host["name"]: host["restarts"] for host in (record["comparedWith"] or {"hosts": []})["hosts"]}
            planned_restarts = {host["name"]: host["restarts"] for host in plan["hosts"]}
            if built["operation"] in ("configure", "upgrade", "rotate-ca", "renew"):
                assert planned_restarts == compared
            if rng.random() < 0.7:
                ran = [index for index in range(len(record["hosts"])) if rng.random() < 0.9]
                for index in ran:
                    (tmp_path / f"receipt-{number}-{index}.json").write_bytes(records.make_receipt_json(record, index))
                if ran:
                    receipts = [f"receipt-{number}-{index}.json" for index in ran]
                    run_cli_in_process(tmp_path, "reconcile", built["folder"], *receipts, "--pki", "pki")
        elif rng.random() < 0.8:
            spec = copy.deepcopy(last_valid_spec)
        if number > 2 and rng.random() < 0.15:  # Restore the store from an older backup.
            shutil.rmtree(tmp_path / "pki")
            shutil.copytree(tmp_path / f"pki-{rng.randint(2, number)}", tmp_path / "pki")
        edit_randomly(rng, spec, number)
    assert build_count
