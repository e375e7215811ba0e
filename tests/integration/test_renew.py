"""The ``renew`` command: host selection, certificate generations, repeated runs and expired certificates."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest

from bundlegen import layout
from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import (
    call_main,
    forget_last_build,
    make_environment,
    make_spec_data,
    read_host_bundle,
    read_installed_file,
    read_tree,
)
from tests.support.builds import run_cli_in_process as run
from tests.support.frozen import BUILT_AT, thaw_case
from tests.support.spec_changes import (
    HEARTBEAT_150,
    HEARTBEAT_200,
    edit_spec,
    hosts_with_extra_san,
    import_fake_receipts,
    read_history_entries,
    read_stable_files,
    run_renew,
)

NAMES = ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client")


def read_key_pairs(directory: Path, change: str, host: str) -> dict[str, bytes | None]:
    names = [f"{name}.{extension}" for name in NAMES for extension in ("crt", "key")]
    files = {name: read_installed_file(directory / "out/prod" / change, host, layout.pki_path(name)) for name in names}
    assert all(files.values())
    return files


def read_cert_generations(directory: Path) -> dict[str, int]:
    generations: dict[str, int] = read_history_entries(directory)[-1]["issues"]
    return generations


def test_renew_issues_new_key_pairs_for_every_host(workdir: Path) -> None:
    before = {
        path: path.read_bytes() for path in (workdir / "pki/prod").rglob("*.*") if path.suffix in (".crt", ".key")
    }
    run_renew(workdir)
    entry = read_history_entries(workdir)[-1]
    assert (entry["name"], entry["operation"], list(entry["hosts"])) == (
        "4-renew",
        "renew",
        ["infra0", "infra1", "infra2"],
    )
    assert read_cert_generations(workdir) == {"infra0": 1, "infra1": 1, "infra2": 1}
    for host in entry["hosts"]:
        old = "3-configure" if host == "infra1" else "2-configure"
        old_pairs, new_pairs = read_key_pairs(workdir, old, host), read_key_pairs(workdir, "4-renew", host)
        assert all(new_pairs[name] != old_pairs[name] for name in new_pairs)
        # Apart from the key pairs, only the position in the history changes.
        conf = read_host_bundle(workdir / "out/prod/4-renew", host).conf
        assert (conf["OPERATION"], conf["CHANGE"], conf["AFTER_CHANGE"]) == ("renew", "4-renew", old)
        assert conf["REQUIRED_CHANGE"] == "create"
    # No key or certificate in the store was overwritten.
    assert {path: path.read_bytes() for path in before} == before
    assert call_main(["verify", str(workdir / "out/prod/4-renew")]) == 0


def test_renew_does_not_require_pending_upgrade(workdir: Path) -> None:
    """The upgrade's bundles may contain expired certificates. Other operations do require the upgrade."""
    edit_spec(workdir, kubernetesVersion="v1.31.5", **HEARTBEAT_200, **hosts_with_extra_san(1, "etcd1.example.net"))
    build(workdir)
    run_renew(workdir)
    assert read_host_bundle(workdir / "out/prod/5-renew", "infra0").conf["REQUIRED_CHANGE"] == "create"
    edit_spec(workdir, kubernetesVersion="v1.31.5", **HEARTBEAT_150)
    build(workdir)
    assert read_host_bundle(workdir / "out/prod/6-configure", "infra0").conf["REQUIRED_CHANGE"] == "4-upgrade"


def test_renew_affects_only_named_hosts(workdir: Path) -> None:
    run_renew(workdir, "infra2", "infra0")
    assert read_cert_generations(workdir) == {"infra0": 1, "infra1": 0, "infra2": 1}
    assert "5-renew" in run_renew(workdir, "infra1")
    assert read_cert_generations(workdir) == {"infra0": 1, "infra1": 1, "infra2": 1}
    # Later changes use the renewed key pairs.
    edit_spec(workdir, **HEARTBEAT_150, **hosts_with_extra_san(1, "etcd1.example.net"))
    build(workdir)
    assert read_key_pairs(workdir, "6-configure", "infra0") == read_key_pairs(workdir, "4-renew", "infra0")
    assert read_key_pairs(workdir, "6-configure", "infra1") == read_key_pairs(workdir, "5-renew", "infra1")


def test_repeated_renew_reuses_change_until_it_is_run_or_old(workdir: Path) -> None:
    run_renew(workdir)
    before = read_stable_files(workdir)
    output = run_renew(workdir)
    assert "4-renew" in output
    assert run_renew(workdir, "infra1") != ""
    assert read_stable_files(workdir) == before
    shutil.rmtree(workdir / "out/prod/4-renew")
    # The missing directory simulates a run that was killed before it published the change.
    run_renew(workdir, "--within", "9000h")
    assert read_stable_files(workdir) == before
    import_fake_receipts(workdir, "4-renew", 0)
    assert "5-renew" in run_renew(workdir)
    # After a day, renew builds a new change even without a receipt.
    assert "6-renew" in run_renew(workdir, later=48)


@pytest.mark.long("test_changes.py covers rebuilds without a renewal")
@pytest.mark.parametrize("change", ["create", "3-configure", "4-renew"])
def test_any_change_rebuilds_identically_after_renewal(workdir: Path, change: str) -> None:
    run_renew(workdir)
    expected = read_tree(workdir / "out/prod" / change)
    edit_spec(workdir, **HEARTBEAT_150)
    build(workdir)
    shutil.rmtree(workdir / "out")
    rebuilt = build(workdir, "--change", change)
    assert read_tree(rebuilt) == expected


def test_keys_of_withdrawn_renewal_are_not_reused(workdir: Path) -> None:
    run_renew(workdir)
    first = read_key_pairs(workdir, "4-renew", "infra0")
    result = run(workdir, "withdraw", "cluster.yaml")
    assert result.returncode == 0, result.stderr
    assert not (workdir / "out/prod/4-renew").exists()
    assert "3-configure" in run(workdir, "plan", "cluster.yaml").stdout
    run_renew(workdir)
    assert read_cert_generations(workdir) == {"infra0": 2, "infra1": 2, "infra2": 2}
    second = read_key_pairs(workdir, "5-renew", "infra0")
    assert not {*first.values()} & {*second.values()}


def test_keys_of_killed_renewal_are_not_reused(workdir: Path) -> None:
    """They can be arbitrarily old by the time of the next run."""
    run_renew(workdir)
    first = read_key_pairs(workdir, "4-renew", "infra0")
    shutil.rmtree(workdir / "out/prod/4-renew")
    forget_last_build(workdir / "pki/prod")
    run_renew(workdir, later=400 * 24)
    assert not {*first.values()} & {*read_key_pairs(workdir, "4-renew", "infra0").values()}


def test_renew_works_after_certificates_have_expired(workdir: Path) -> None:
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600 * 24 * 400))
    result = run(workdir, "build", "cluster.yaml", "--source-date", env=env)
    assert result.returncode == 4
    assert "expired on" in result.stderr
    run_renew(workdir, "infra0", later=24 * 400)
    run_renew(workdir, "infra1", "infra2", later=24 * 400)
    assert read_cert_generations(workdir) == {"infra0": 1, "infra1": 1, "infra2": 1}


def test_edit_can_be_built_after_renewing_expired_certificates(workdir: Path) -> None:
    """Neither command can do both, so there must be an order in which both succeed."""
    approved = (workdir / "cluster.yaml").read_bytes()
    edit_spec(workdir, **HEARTBEAT_150, **hosts_with_extra_san(1, "etcd1.example.net"))
    edited = (workdir / "cluster.yaml").read_bytes()
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600 * 24 * 400))
    import_fake_receipts(workdir, "3-configure", 0)
    result = run(workdir, "build", "cluster.yaml", "--source-date", env=env)
    assert result.returncode == 4
    (workdir / "cluster.yaml").write_bytes(approved)
    run_renew(workdir, later=24 * 400)
    (workdir / "cluster.yaml").write_bytes(edited)
    result = run(workdir, "build", "cluster.yaml", "--source-date", env=env)
    assert result.returncode == 0, result.stderr


def test_expired_ca_allows_only_single_round_rotation(workdir: Path) -> None:
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600 * 24 * 3660))
    for command in ("renew", "rotate-ca"):
        result = run(workdir, command, "cluster.yaml", "--source-date", env=env)
        assert result.returncode == 4
        [message] = result.stderr.splitlines()
        assert "expired on" in message
        assert "--now" in message
    result = run(workdir, "rotate-ca", "cluster.yaml", "--now", "--source-date", env=env)
    assert result.returncode == 0, result.stderr


@pytest.mark.long("test_legacy_store.py covers stores of version 0.1, and this module covers expiry")
@pytest.mark.parametrize("builds_first", [True, False])
def test_expired_legacy_store_can_be_renewed(tmp_path: Path, builds_first: bool) -> None:
    site, expired_at = thaw_case("0.1.0", "one-year", tmp_path), (BUILT_AT + timedelta(days=8 * 365)).timestamp()
    if builds_first:
        # Recording the first change works even after all certificates have expired.
        env = make_environment(SOURCE_DATE_EPOCH=str(int(expired_at)))
        result = run(site, "build", "cluster.yaml", "--source-date", env=env)
        assert result.returncode == 0, result.stderr
    assert "2-renew" in run_renew(site, later=int(expired_at - time.time()) // 3600)


def test_invalid_renew_arguments_are_refused(cwd: Path, run_refused: Callable[..., str]) -> None:
    assert "infar1" in run_refused(2, "renew", "cluster.yaml", "infar1")
    assert "infra0" in run_refused(2, "renew", "cluster.yaml", "x")
    run_refused(2, "plan", "cluster.yaml", "configure")
    run_refused(2, "plan", "cluster.yaml", "renw")
    assert "--within" in run_refused(2, "plan", "cluster.yaml", "--within", "60d")
    assert "elsewhere/prod" in run_refused(4, "renew", "cluster.yaml", "--pki", "elsewhere")
    assert call_main(["withdraw", "cluster.yaml"]) == 0


def test_renew_accepts_the_new_machine_id_of_a_reinstalled_host(tmp_path: Path) -> None:
    hosts = make_spec_data()["hosts"]
    hosts[1]["machineID"] = "a" * 32
    edit_spec(tmp_path, hosts=hosts)
    build(tmp_path)
    hosts[1]["machineID"] = "b" * 32
    edit_spec(tmp_path, hosts=hosts)
    run_renew(tmp_path, "infra1")
    change = tmp_path / "out/prod/2-renew"
    assert read_host_bundle(change, "infra1").conf["MACHINE_ID"] == "b" * 32
    assert call_main(["verify", str(change)]) == 0
