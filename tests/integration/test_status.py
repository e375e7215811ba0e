"""The read-only ``bundlegen status`` command."""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import call_main, make_environment, make_spec_data, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.spec_changes import HEARTBEAT_200, edit_spec, hosts_with_extra_san, import_fake_receipts

HOST_NAMES = ("infra0", "infra1", "infra2")


@pytest.fixture
def two_clusters(cwd: Path) -> Path:
    """Add a one-host cluster named ``other`` next to ``prod``, which has three changes."""
    write_spec(cwd, make_spec_data(1, name="other"), "other.yaml")
    assert call_main(["build", "other.yaml", "--quiet"]) == 0
    return cwd


@pytest.fixture
def run_status(capsys: pytest.CaptureFixture[str]) -> Callable[..., tuple[str, str]]:
    """Return a function that runs status and returns (stdout, stderr).

    The function asserts the exit status, and that no file other than a metrics file was modified.
    """

    def call(code: int, *arguments: str) -> tuple[str, str]:
        before = read_workdir()
        capsys.readouterr()
        assert call_main(["status", *arguments]) == code
        assert read_workdir() == before
        out, err = capsys.readouterr()
        return out, err

    return call


def read_workdir() -> dict[str, bytes]:
    return {name: text for name, text in read_tree(Path.cwd()).items() if not name.endswith(".prom")}


def parse_clusters(out: str) -> dict[str, Any]:
    return {cluster["cluster"]: cluster for cluster in json.loads(out)["clusters"]}


def read_first_expiry(directory: Path, host: str, change: int) -> str:
    """Return the host's earliest certificate expiry from the record of change number ``change``."""
    [record_path] = (
        (directory / "out/prod").glob(f"{change}-*/change.json")
        if change > 1
        else [directory / "out/prod/create/change.json"]
    )
    hosts = {entry["name"]: entry for entry in json.loads(record_path.read_text())["hosts"]}
    return str(hosts[host]["firstExpiry"])


def test_expiry_follows_the_change_that_each_host_has_run(
    cwd: Path, run_status: Callable[..., tuple[str, str]]
) -> None:
    later = str(int(datetime.now(UTC).timestamp()) + 7200)
    result = run(cwd, "renew", "cluster.yaml", "--quiet", env=make_environment(SOURCE_DATE_EPOCH=later))
    assert result.returncode == 0, result.stderr
    new, old = read_first_expiry(cwd, "infra0", 4), read_first_expiry(cwd, "infra0", 1)
    assert new > old
    # Without receipts, status assumes that the hosts have the newest certificates.
    status = parse_clusters(run_status(0, "--json")[0])["prod"]
    assert [(host["host"], host["ran"], host["firstExpiry"]) for host in status["hosts"]] == [
        (name, None, new) for name in HOST_NAMES
    ]
    assert (status["newestChange"], status["ran"], status["bundles"]) == ("4-renew", [], list(HOST_NAMES))
    import_fake_receipts(cwd, "create", 0, 1)
    import_fake_receipts(cwd, "4-renew", 1)
    status = parse_clusters(run_status(0, "prod", "--json")[0])["prod"]
    assert [(host["ran"], host["firstExpiry"]) for host in status["hosts"]] == [
        ("create", old),
        ("4-renew", new),
        (None, new),
    ]
    assert status["ran"] == ["infra1"]
    assert status["leafExpiry"] == old
    # Only infra0 is due, and change 4-renew already renews it, so status must not suggest another renewal.
    hours = (datetime.fromisoformat(old) - datetime.now(UTC)) // timedelta(hours=1) + 1
    advice = run_status(6, "prod", "--within", f"{hours}h")[0].splitlines()[-1]
    assert "4-renew" in advice
    assert "infra0" in advice
    assert "bundlegen renew" not in advice
    out, err = run_status(6, "prod", "--within", "366d")
    assert out.splitlines()[1].split()[:6] == ["prod", "4-renew", "3", "1", "of", "3"]
    # The test has dated the renewal in the future.
    assert "the clock shows" in err


def test_new_member_does_not_inherit_receipts_of_removed_member_with_same_name(cwd: Path) -> None:
    import_fake_receipts(cwd, "create", 0, 1, 2)
    hosts = hosts_with_extra_san(1, "etcd1.example.net")["hosts"]
    for remaining_hosts in (hosts[:2], [*hosts[:2], {"name": "infra2", "address": "10.0.0.99"}]):
        edit_spec(cwd, **HEARTBEAT_200, hosts=remaining_hosts)
        build(cwd)
    host_statuses = json.loads(run(cwd, "status", "prod", "--json").stdout)["clusters"][0]["hosts"]
    assert [host["ran"] for host in host_statuses] == ["create", "create", None]


def _delete(path: str) -> Callable[[Path], object]:
    return lambda store: (store / path).unlink()


def _replace_with_symlink(store: Path) -> None:
    store.rename("moved")
    store.symlink_to("../moved")


def _find_certificate(store: Path) -> Path:
    return sorted(store.glob("hosts/*/*/tls.crt"))[0]


DAMAGE: dict[str, tuple[Callable[[Path], object], str]] = {
    "invalid store.json": (lambda store: (store / "store.json").write_text("{"), "store.json is damaged"),
    "missing store.json": (_delete("store.json"), "store.json is missing"),
    "deeply nested store.json": (lambda store: (store / "store.json").write_text("[" * 200_000), "nested too deeply"),
    "invalid history": (lambda store: (store / "changes.jsonl").write_text("{}\n"), "changes.jsonl:1 is damaged"),
    "missing CA certificate": (_delete("ca/ca.crt"), "ca/ca.crt is missing"),
    "missing CA key": (_delete("ca/ca.key"), "ca/ca.key is missing"),
    "invalid certificate": (
        lambda store: _find_certificate(store).write_text("x\n"),
        "tls.crt is not a PEM certificate",
    ),
    "missing certificate": (lambda store: _find_certificate(store).unlink(), "tls.crt is missing"),
    "insecure mode": (lambda store: store.chmod(0o755), "is accessible to other users (mode 0755)"),
    "wrong cluster": (lambda store: store.rename(store.with_name("else")), "belongs to the cluster 'other'"),
    "symlink": (_replace_with_symlink, "is a symbolic link"),
}


@pytest.mark.parametrize("case", DAMAGE)
def test_damaged_store_is_reported_and_other_stores_are_still_listed(
    case: str, two_clusters: Path, run_status: Callable[..., tuple[str, str]]
) -> None:
    damage, message = DAMAGE[case]
    damage(two_clusters / "pki/other")
    name = "else" if case == "wrong cluster" else "other"
    out, err = run_status(4)
    assert out.splitlines()[1].split()[:2] == [name, "not-ready" if "chmod" in out else "damaged"]
    assert out.splitlines()[2].split()[:2] == ["prod", "3-configure"]
    assert message in err
    assert f"bundlegen: error: {name}: " in err
    clusters = parse_clusters(run_status(4, "--json", "--metrics", "x.prom")[0])
    assert message in clusters[name]["problem"]
    assert clusters["prod"]["problem"] is None
    assert f'bundlegen_store_readable{{cluster="{name}"}} 0\n' in Path("x.prom").read_text()
    assert run_status(0, "prod")[1] == ""


def test_entries_that_are_not_stores_are_skipped_with_a_warning(
    two_clusters: Path, run_status: Callable[..., tuple[str, str]]
) -> None:
    (two_clusters / "pki/notes.txt").write_text("x")
    (two_clusters / "pki/empty").mkdir()
    (two_clusters / "pki/begun").mkdir(mode=0o700)
    (two_clusters / "pki/begun/.lock").touch()
    os.mkfifo(two_clusters / "pki/pipe")
    (two_clusters / "pki/\x1b[31mred").mkdir()
    (two_clusters / "pki/nowhere").symlink_to("gone")
    out, err = run_status(0)
    assert {line.split()[0] for line in out.partition("\n\n")[0].splitlines()} == {"CLUSTER", "prod", "other"}
    assert err.count(": not a PKI store") == 6
    assert "\x1b" not in out + err
    assert run_status(0, "--quiet")[1] == ""


def test_missing_store_or_invalid_cluster_name_is_an_error(
    two_clusters: Path, run_status: Callable[..., tuple[str, str]]
) -> None:
    run_status(4, "--pki", "gone")
    (two_clusters / "none").mkdir()
    run_status(4, "--pki", "none")
    out, err = run_status(4, "prod", "typo")
    assert "pki/typo" in err
    assert "3-configure" in out
    assert "../pki/prod" in run_status(2, "../pki/prod")[1]
    assert "missing.yaml" in run_status(3, "missing.yaml")[1]


def test_status_works_while_a_build_holds_the_lock(
    two_clusters: Path, run_status: Callable[..., tuple[str, str]]
) -> None:
    with (two_clusters / "pki/prod/.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "3-configure" in run_status(0)[0]
    with (two_clusters / "pki/prod/changes.jsonl").open("ab") as history:
        history.write(b'{"entry":"change","num')  # Simulate a build that is still appending.
    assert "3-configure" in run_status(0)[0]


def test_status_reads_stores_without_history_or_with_external_ca(
    two_clusters: Path, run_status: Callable[..., tuple[str, str]]
) -> None:
    original = parse_clusters(run_status(0, "--json")[0])["other"]
    (two_clusters / "pki/other/changes.jsonl").unlink()
    assert "changes.jsonl" in run_status(4, "other")[1]
    shutil.rmtree(two_clusters / "pki/other/history-copies")
    store_json = two_clusters / "pki/other/store.json"
    store_json.write_text(store_json.read_text().replace('"history": true', '"history": false'))
    status = parse_clusters(run_status(0, "--json")[0])["other"]
    assert (status["newestChange"], status["leafExpiry"], status["caExpiry"]) == (
        None,
        original["leafExpiry"],
        original["caExpiry"],
    )
    assert [host["host"] for host in status["hosts"]] == ["infra0"]
    run_status(0, "other")
    path = two_clusters / "pki/other/store.json"
    path.write_text(path.read_text().replace('"created"', '"external"').replace('"external":', '"created":'))
    shutil.rmtree(two_clusters / "pki/other/ca")
    assert parse_clusters(run_status(0, "--json")[0])["other"]["caExpiry"] is None


def test_metrics_file_is_world_readable_and_passes_promtool(
    request: pytest.FixtureRequest, two_clusters: Path, run_status: Callable[..., tuple[str, str]]
) -> None:
    Path("x.prom").write_text("before")
    Path("x.prom").chmod(0o600)
    run_status(0, "--metrics", "x.prom")
    assert Path("x.prom").stat().st_mode & 0o777 == 0o644
    text = Path("x.prom").read_text()
    expiry = datetime.fromisoformat(parse_clusters(run_status(0, "--json")[0])["other"]["leafExpiry"])
    line = f'bundlegen_store_certificate_not_after_seconds{{cluster="other",host="infra0"}} {int(expiry.timestamp())}\n'
    assert line in text
    assert list(Path.cwd().glob(".x.prom*")) == []
    assert "nowhere/x.prom" in run_status(7, "--metrics", "nowhere/x.prom")[1]
    promtool = request.getfixturevalue("promtool")
    result = subprocess.run([promtool, "check", "metrics"], input=text, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout + result.stderr) == (0, "")


def test_advice_names_the_specification_only_if_it_is_for_that_cluster(two_clusters: Path) -> None:
    def advise() -> str:
        return run(two_clusters, "status", "other", "--within", "400d").stdout

    assert "run: bundlegen renew other.yaml" in advise()
    (two_clusters / "other.yaml").rename(two_clusters / "elsewhere.yaml")
    assert "bundlegen renew SPEC" in advise()


def test_status_loads_neither_the_planner_nor_the_record_nor_the_rules_of_a_specification(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    assert run(tmp_path, "build").returncode == 0
    script = "import sys; from bundlegen.cli import main; assert main(['status']) == 0; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", script], cwd=tmp_path, text=True).split()
    assert {"bundlegen.plan.decision", "bundlegen.record.schema", "bundlegen.spec.validate"}.isdisjoint(modules)
