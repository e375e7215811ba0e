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
from bundlegen.store.history_file import load_history
from bundlegen.verify.reconstruct import CA_KEY_PATH
from tests.support import records
from tests.support.builds import make_spec_data, read_tree, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen
from tests.support.company_pki import PASSPHRASE, write_private_file
from tests.support.etcd_database import make_snapshot

SNAPSHOT = f"sha256:{'5c' * 32}"
OWN_NAMES = (
    *("snapshot.db", "snapshot.sealed", "payload.tar.gz", "base.run", "SHA256SUMS.sig"),
    *("prod-2-configure.zip", "prod-3-renew.zip.txt", ".unfinished-create-abcdefgh"),
)


def edit_randomly(rng: random.Random, spec: dict[str, Any], number: int) -> None:
    """Apply a random edit, or none, to the specification."""
    hosts = spec["hosts"]
    kind = rng.choice(("nothing", "flag", "version", "add", "remove", "address", "both", "protection"))
    if kind == "protection" or rng.random() < 0.2:
        section, field, value = rng.choice(
            ((spec, "backup", False), (spec["pki"], "seal", False), (spec["pki"], "encryptCaKey", True))
        )
        if section.pop(field, None) is None:
            section[field] = value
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


def choose_command(rng: random.Random, spec: dict[str, Any], latest: str) -> list[str]:
    """Return a random command that builds a change."""
    host = rng.choice(spec["hosts"])["name"]
    command, *words = rng.choice((
        *[["build"]] * 5, ["build", "--by", host], ["build", "--change", latest], ["build", "--base"], ["renew"],
        ["renew", host], ["replace", host], ["rotate-ca"], ["restore", "--snapshot", "backup.db"],
        ["restore", "--snapshot", SNAPSHOT],
    ))  # fmt: skip
    options = (["--ticket", "T1"], ["--split", "200K"], ["--extension", "txt"], ["--replace"], ["--amend", latest])
    words += (word for option in options if rng.random() < 0.2 for word in option)
    # Without the file, only a build asks for a passphrase.
    return [command, "c.yaml", *words, "--ca-passphrase-file", "passphrase"]


def plant_foreign_files(rng: random.Random, site: Path) -> dict[Path, bytes]:
    """Put a file into every directory, under a name that resembles one of bundlegen's, and return the files."""
    planted = {}
    for directory in [site, *sorted(path for path in site.rglob("*") if path.is_dir())]:
        names = [f"{path.name}{suffix}" for path in sorted(directory.iterdir()) for suffix in (".bak", ".001", ".txt")]
        names = rng.choice((names or OWN_NAMES, OWN_NAMES))
        path = directory / rng.choice(names)
        if not path.exists():
            planted[path] = b"foreign %d" % rng.getrandbits(64)
            path.touch(0o600)
            path.write_bytes(planted[path])
    return planted


def list_errors(result: CompletedProcess[str]) -> list[str]:
    return [line for line in result.stderr.splitlines() if line.startswith("bundlegen: error:")]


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
        result = run_bundlegen(tmp_path, *args, *options, expect=code)
        assert "create: was not compared with the store's history: " in result.stdout + result.stderr
    # Another store builds a change that this store does not know.
    write_spec(tmp_path, make_spec_data(2), "c.yaml")
    assert run_cli_in_process(tmp_path, "build", "c.yaml", "--pki", "other", "--output", "elsewhere").returncode == 0
    (tmp_path / "pki/prod/changes.jsonl").chmod(0o600)
    assert [run_cli_in_process(tmp_path, *args, "--pki", pki).returncode for pki in ("other", "pki")] == [0, 6]


def preview_and_build(site: Path, command: list[str]) -> dict[str, Any] | None:
    """Preview a command, run it and repeat it. Return the output of the build, or None if it was refused."""
    name, spec, *words = command
    before = read_tree(site)
    planned = run_cli_in_process(site, "plan", spec, *[name] * (name != "build"), *words, "--json")
    assert read_tree(site) == before
    result = run_cli_in_process(site, *command, "--json")
    print(command, result.returncode, result.stderr)
    assert (planned.returncode, list_errors(planned)) == (result.returncode, list_errors(result))
    if result.returncode != 0:
        assert read_tree(site) == before
        return None
    plan, built = json.loads(planned.stdout), json.loads(result.stdout)
    record = built["change"]
    for key in ("operation", "outcome", "outcomeReason", "differences", "folder"):
        assert plan[key] == built[key]
    assert (plan["change"], plan["issue"]) == (record["change"], built["issued"])
    assert all(path.startswith(plan["archive"]) for path in built["attachments"])
    assert list_files_by_host(plan["hosts"]) == list_files_by_host(record["hosts"])
    if built["operation"] in ("configure", "upgrade", "rotate-ca", "renew"):
        compared = {host["name"]: host["restarts"] for host in record["comparedWith"]["hosts"]}
        assert {host["name"]: host["restarts"] for host in plan["hosts"]} == compared
    # Repeating round 1 of a rotation is the documented way to build round 2.
    if built["caRound"] != "1":
        after = read_tree(site)
        assert run_cli_in_process(site, *command).returncode == 0
        assert read_tree(site) == after
    return built


@pytest.mark.parametrize("seed", [1, 2, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(3, 60))])
def test_plan_predicts_builds_that_can_be_repeated_and_keep_foreign_files(tmp_path: Path, seed: int) -> None:
    rng, spec, site = random.Random(seed), make_spec_data(), tmp_path / "site"
    site.mkdir()
    (site / "backup.db").write_bytes(make_snapshot("3.5.0"))
    write_private_file(site / "passphrase", PASSPHRASE)
    last_valid_spec, foreign_files = copy.deepcopy(spec), dict[Path, bytes]()
    for number in range(1, 11):
        write_spec(site, spec, "c.yaml")
        foreign_files |= plant_foreign_files(rng, site)
        latest = load_history(site / "pki/prod").latest
        if number > 2 and rng.random() < 0.15:
            assert run_cli_in_process(site, "withdraw", "c.yaml").returncode != 1
        elif built := preview_and_build(
            site, choose_command(rng, spec, latest.name) if latest else ["build", "c.yaml"]
        ):
            last_valid_spec = copy.deepcopy(spec)
            ran = [index for index in range(len(built["change"]["hosts"])) if rng.random() < 0.9]
            receipts = [tmp_path / f"receipt-{number}-{index}.json" for index in ran]
            for index, receipt in zip(ran, receipts, strict=True):
                receipt.write_bytes(records.make_receipt_json(built["change"], index))
            if ran and rng.random() < 0.5:
                run_cli_in_process(site, "reconcile", built["folder"], *map(str, receipts), "--pki", "pki")
        elif rng.random() < 0.8:
            spec = copy.deepcopy(last_valid_spec)
        assert {path: path.read_bytes() for path in foreign_files} == foreign_files
        edit_randomly(rng, spec, number)


def test_plan_refuses_a_readable_ca_key_as_the_build_does(tmp_path: Path) -> None:
    spec = make_spec_data(1)
    write_spec(tmp_path, spec, "c.yaml")
    assert preview_and_build(tmp_path, ["build", "c.yaml"])
    edits = {"pki": {**spec["pki"], "encryptCaKey": True}, "etcd": {"extraArgs": {"snapshot-count": "5000"}}}
    write_spec(tmp_path, spec | edits, "c.yaml")
    assert preview_and_build(tmp_path, ["build", "c.yaml"]) is None


@pytest.mark.parametrize("members", [2, 4])
def test_retried_change_of_members_leaves_a_default_pending(tmp_path: Path, members: int) -> None:
    write_spec(tmp_path, make_spec_data(backup=False), "c.yaml")
    assert preview_and_build(tmp_path, ["build", "c.yaml"])
    write_spec(tmp_path, make_spec_data(members), "c.yaml")
    assert preview_and_build(tmp_path, ["build", "c.yaml"])
    assert "backup.keep are pending" in run_cli_in_process(tmp_path, "plan", "c.yaml").stderr
