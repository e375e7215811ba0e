"""Whatever ``plan`` announces, ``build`` does; or both refuse with the same words and exit code."""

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


def edit(dice: random.Random, spec: dict[str, Any], number: int) -> None:
    """Changes the specification, as somebody would between two changes; or not."""
    hosts = spec["hosts"]
    kind = dice.choice(("nothing", "flag", "version", "add", "remove", "address", "both"))
    if kind in ("flag", "both"):
        spec["etcd"] = {"extraArgs": {"heartbeat-interval": str(dice.randint(100, 200))}}
    if kind == "version":
        spec["kubernetesVersion"] = dice.choice(("v1.31.4", "v1.31.14", "v1.33.1"))
    if kind in ("add", "both") and len(hosts) < 4:
        hosts.append({"name": f"new{number}", "address": f"10.0.1.{number}"})
    if kind == "remove" and len(hosts) > 1:
        hosts.pop(dice.randrange(len(hosts)))
    if kind == "address":
        dice.choice(hosts)["address"] = f"10.0.2.{number}"


def request(dice: random.Random, spec: dict[str, Any]) -> tuple[list[str], list[str]]:
    """The same request as words for ``plan`` and for the command that makes it."""
    host = dice.choice(spec["hosts"])["name"]
    return dice.choice((
        *[(["plan", "c.yaml"], ["build", "c.yaml"])] * 4,
        (["plan", "c.yaml", "--by", host], ["build", "c.yaml", "--by", host]),
        (["plan", "c.yaml", "renew"], ["renew", "c.yaml"]),
        (["plan", "c.yaml", "renew", host], ["renew", "c.yaml", host]),
        (["plan", "c.yaml", "replace", host], ["replace", "c.yaml", host]),
        (["plan", "c.yaml", "rotate-ca"], ["rotate-ca", "c.yaml"]),
        (["plan", "c.yaml", "restore"], ["restore", "c.yaml", "--snapshot", SNAPSHOT]),
    ))  # fmt: skip


def errors(done: CompletedProcess[str]) -> list[str]:
    return [line for line in done.stderr.splitlines() if line.startswith("bundlegen: error:")]


def files(hosts: list[dict[str, Any]]) -> dict[str, list[tuple[str, str, str]]]:
    """By host, what its bundle holds, with which mode, and what that is."""
    return {host["name"]: [(file["path"], file["mode"], file["what"]) for file in host["files"]] for host in hosts}


def test_a_pipeline_learns_whether_something_would_change(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(), "c.yaml")
    words = ("plan", "c.yaml", "--exit-code")
    assert run_cli_in_process(tmp_path, *words).returncode == 8
    assert run_cli_in_process(tmp_path, "build", "c.yaml").returncode == 0
    assert run_cli_in_process(tmp_path, *words).returncode == 0
    write_spec(tmp_path, make_spec_data(2), "c.yaml")
    assert [
        run_cli_in_process(tmp_path, *words).returncode,
        run_cli_in_process(tmp_path, "plan", "c.yaml").returncode,
    ] == [8, 0]
    # the history holds no secret, and is enough for a plan; nothing is made with it
    (tmp_path / "history/prod").mkdir(0o700, parents=True)
    shutil.copy(tmp_path / "pki/prod/changes.jsonl", tmp_path / "history/prod")
    whole, alone = (
        json.loads(run_cli_in_process(tmp_path, *words, "--json", "--pki", pki).stdout) for pki in ("pki", "history")
    )
    assert {name for name in whole if whole[name] != alone[name]} <= {"issue", "warnings"}
    assert (whole["issue"], alone["issue"]) == ([], None)
    assert run_cli_in_process(tmp_path, "build", "c.yaml", "--pki", "history").returncode == 4


def test_what_a_host_loses_is_announced(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(backup={"keep": 2}), "c.yaml")
    assert run_cli_in_process(tmp_path, "build", "c.yaml").returncode == 0
    pki = {**make_spec_data()["pki"], "caKeyHost": "none"}
    write_spec(tmp_path, make_spec_data(pki=pki), "c.yaml")
    found = json.loads(run_cli_in_process(tmp_path, "plan", "c.yaml", "--json").stdout)["hosts"]
    snapshots = [layout.SNAPSHOT_SERVICE, layout.SNAPSHOT_TIMER, layout.SNAPSHOT_COMMAND]
    assert [each["removes"] for each in found] == [[CA_KEY_PATH, *snapshots], snapshots, snapshots]
    assert f"  -     {CA_KEY_PATH} " in run_cli_in_process(tmp_path, "plan", "c.yaml", "--files").stdout
    # a member that leaves takes everything with it
    write_spec(tmp_path, make_spec_data(2, backup={"keep": 2}), "c.yaml")
    found = json.loads(run_cli_in_process(tmp_path, "plan", "c.yaml", "--json").stdout)["hosts"]
    assert [file["path"] for file in found[0]["files"] if file["path"].startswith("/")] == found[0]["removes"]
    assert [each["removes"] for each in found[1:]] == [[], []]


def test_a_folder_that_is_right_in_itself_is_compared_with_the_history(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(), "c.yaml")
    for pki, output in (("other", "elsewhere"), ("pki", "out")):
        assert run_cli_in_process(tmp_path, "build", "c.yaml", "--pki", pki, "--output", output).returncode == 0
    words = ("verify", "c.yaml", "--output", "elsewhere")
    assert [run_cli_in_process(tmp_path, *words, "--pki", pki).returncode for pki in ("other", "none", "pki")] == [
        0,
        6,
        6,
    ]
    assert run_cli_in_process(tmp_path, "verify", "elsewhere/prod/create", "--pki", "pki").returncode == 2
    # another user cannot read it, and is refused only where the store is asked for
    (tmp_path / "pki/prod/changes.jsonl").chmod(0o644)
    for more, code in (((), 0), (("--pki", "pki"), 6)):
        done = run_cli_in_process(tmp_path, *words, *more)
        assert done.returncode == code
        assert "SHA256SUMS: was not compared with the store's history: " in done.stdout + done.stderr
    # a copy of the store has made a change that this one does not know
    write_spec(tmp_path, make_spec_data(2), "c.yaml")
    assert run_cli_in_process(tmp_path, "build", "c.yaml", "--pki", "other", "--output", "elsewhere").returncode == 0
    (tmp_path / "pki/prod/changes.jsonl").chmod(0o600)
    assert [run_cli_in_process(tmp_path, *words, "--pki", pki).returncode for pki in ("other", "pki")] == [0, 6]


@pytest.mark.parametrize("seed", [1, 2, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(3, 30))])
def test_what_is_announced_is_done(tmp_path: Path, seed: int) -> None:
    dice, spec, done = random.Random(seed), make_spec_data(), 0
    good = copy.deepcopy(spec)
    for number in range(1, 9):
        write_spec(tmp_path, spec, "c.yaml")
        words, command = request(dice, spec) if done else (["plan", "c.yaml"], ["build", "c.yaml"])
        if (tmp_path / "pki").exists():
            shutil.copytree(tmp_path / "pki", tmp_path / f"pki-{number}")
        told = run_cli_in_process(tmp_path, *words, "--json")
        made = run_cli_in_process(tmp_path, *command, "--json")
        assert (told.returncode, errors(told)) == (made.returncode, errors(made)), command
        if made.returncode == 0:
            done += 1
            good = copy.deepcopy(spec)
            plan, built = json.loads(told.stdout), json.loads(made.stdout)
            record = built["change"]
            assert (plan["change"], plan["operation"]) == (record["change"], built["operation"])
            assert plan["differences"] == built["differences"]
            assert plan["issue"] == built["issued"]
            assert files(plan["hosts"]) == files(record["hosts"])
            assert run_cli_in_process(tmp_path, "verify", "c.yaml").returncode == 0
            compared = {host["name"]: host["restarts"] for host in (record["comparedWith"] or {"hosts": []})["hosts"]}
            told_restarts = {host["name"]: host["restarts"] for host in plan["hosts"]}
            if built["operation"] in ("configure", "upgrade", "rotate-ca", "renew"):
                assert told_restarts == compared
            if dice.random() < 0.7:
                ran = [index for index in range(len(record["hosts"])) if dice.random() < 0.9]
                for index in ran:
                    (tmp_path / f"receipt-{number}-{index}.json").write_bytes(records.make_receipt_json(record, index))
                if ran:
                    receipts = [f"receipt-{number}-{index}.json" for index in ran]
                    run_cli_in_process(tmp_path, "reconcile", built["folder"], *receipts, "--pki", "pki")
        elif dice.random() < 0.8:
            spec = copy.deepcopy(good)
        if number > 2 and dice.random() < 0.15:  # somebody brings back an older backup
            shutil.rmtree(tmp_path / "pki")
            shutil.copytree(tmp_path / f"pki-{dice.randint(2, number)}", tmp_path / "pki")
        edit(dice, spec, number)
    assert done
