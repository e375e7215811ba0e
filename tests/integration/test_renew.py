"""New keys and certificates as a change of their own: which hosts, which issue, the same bytes again, and back."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from bundlegen import layout
from tests.older import OldRelease
from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import call_main, make_environment, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.spec_changes import (
    HEARTBEAT_200,
    HEARTBEAT_300,
    edit_spec,
    hosts_with_extra_san,
    import_fake_receipts,
    read_history_entries,
    read_stable_files,
    run_renew,
)

NAMES = ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client")


def pairs(folder: Path, change: str, host: str) -> dict[str, bytes | None]:
    bundle = read_host_bundle(folder / "out/prod" / change, host)
    return {
        f"{name}.{end}": bundle.content(layout.pki_path(f"{name}.{end}")) for name in NAMES for end in ("crt", "key")
    }


def issues(folder: Path) -> dict[str, int]:
    found: dict[str, int] = read_history_entries(folder)[-1]["issues"]
    return found


def test_every_host_is_renewed(here: Path) -> None:
    before = {path: path.read_bytes() for path in (here / "pki/prod").rglob("*.*") if path.suffix in (".crt", ".key")}
    run_renew(here)
    made = read_history_entries(here)[-1]
    assert (made["name"], made["operation"], list(made["hosts"])) == (
        "4-renew",
        "renew",
        ["infra0", "infra1", "infra2"],
    )
    assert issues(here) == {"infra0": 1, "infra1": 1, "infra2": 1}
    for host in made["hosts"]:
        old = "3-configure" if host == "infra1" else "2-configure"
        old_pairs, new_pairs = pairs(here, old, host), pairs(here, "4-renew", host)
        assert all(new_pairs[name] and new_pairs[name] != old_pairs[name] for name in new_pairs)
        # All else is as it was, the CA with it.
        conf = read_host_bundle(here / "out/prod/4-renew", host).conf
        assert (conf["OPERATION"], conf["CHANGE"], conf["AFTER_CHANGE"]) == ("renew", "4-renew", old)
        assert conf["REQUIRED_CHANGE"] == "create"
    # Nothing was overwritten.
    assert {path: path.read_bytes() for path in before} == before
    assert call_main(["verify", str(here / "out/prod/4-renew")]) == 0


def test_an_upgrade_that_is_to_come_can_wait(here: Path) -> None:
    """Its bundles hold certificates that may have expired by now, so a renewal must not ask for it; all others do."""
    edit_spec(here, kubernetesVersion="v1.31.5", **HEARTBEAT_200, **hosts_with_extra_san(1, "etcd1.example.net"))
    build(here)
    run_renew(here)
    assert read_host_bundle(here / "out/prod/5-renew", "infra0").conf["REQUIRED_CHANGE"] == "create"
    edit_spec(here, kubernetesVersion="v1.31.5", **HEARTBEAT_300)
    build(here)
    assert read_host_bundle(here / "out/prod/6-configure", "infra0").conf["REQUIRED_CHANGE"] == "4-upgrade"


def test_some_hosts(here: Path) -> None:
    run_renew(here, "infra2", "infra0")
    assert issues(here) == {"infra0": 1, "infra1": 0, "infra2": 1}
    assert "5-renew" in run_renew(here, "infra1")
    assert issues(here) == {"infra0": 1, "infra1": 1, "infra2": 1}
    # What comes later takes the renewed ones.
    edit_spec(here, **HEARTBEAT_300, **hosts_with_extra_san(1, "etcd1.example.net"))
    build(here)
    assert pairs(here, "6-configure", "infra0") == pairs(here, "4-renew", "infra0")
    assert pairs(here, "6-configure", "infra1") == pairs(here, "5-renew", "infra1")


def test_the_same_again_until_a_host_has_run_it(here: Path) -> None:
    run_renew(here)
    before = read_stable_files(here)
    said = run_renew(here)
    assert "4-renew" in said
    assert run_renew(here, "infra1") != ""
    assert read_stable_files(here) == before
    shutil.rmtree(here / "out/prod/4-renew")
    # As after a run that was killed before its folder appeared.
    run_renew(here, "--within", "9000h")
    assert read_stable_files(here) == before
    import_fake_receipts(here, "4-renew", 0)
    assert "5-renew" in run_renew(here)
    # Days later, without a receipt, it is another one.
    assert "6-renew" in run_renew(here, later=48)


@pytest.mark.long("test_changes.py")
@pytest.mark.parametrize("change", ["create", "3-configure", "4-renew"])
def test_every_change_can_be_made_again(here: Path, change: str) -> None:
    run_renew(here, "--seal")
    expected = read_tree(here / "out/prod" / change)
    edit_spec(here, **HEARTBEAT_300)
    build(here)
    shutil.rmtree(here / "out")
    again = build(here, "--change", change)
    assert read_tree(again) == expected


def test_withdrawn_keys_are_never_used(here: Path) -> None:
    run_renew(here)
    first = pairs(here, "4-renew", "infra0")
    done = run(here, "withdraw", "cluster.yaml")
    assert done.returncode == 0, done.stderr
    assert not (here / "out/prod/4-renew").exists()
    assert "3-configure" in run(here, "plan", "cluster.yaml").stdout
    run_renew(here)
    assert issues(here) == {"infra0": 2, "infra1": 2, "infra2": 2}
    second = pairs(here, "5-renew", "infra0")
    assert not {*first.values()} & {*second.values()}


def test_what_a_killed_run_issued_is_not_taken(here: Path) -> None:
    """It may be as old as one likes when the next run comes."""
    history = here / "pki/prod/changes.jsonl"
    before = history.read_bytes()
    run_renew(here)
    first = pairs(here, "4-renew", "infra0")
    shutil.rmtree(here / "out/prod/4-renew")
    history.write_bytes(before)
    run_renew(here, later=400 * 24)
    assert not {*first.values()} & {*pairs(here, "4-renew", "infra0").values()}


def test_after_everything_has_expired(here: Path) -> None:
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600 * 24 * 400))
    done = run(here, "build", "cluster.yaml", "--source-date", env=env)
    assert done.returncode == 4
    assert "expired on" in done.stderr
    run_renew(here, "infra0", later=24 * 400)
    run_renew(here, "infra1", "infra2", later=24 * 400)
    assert issues(here) == {"infra0": 1, "infra1": 1, "infra2": 1}


def test_an_edit_after_everything_has_expired(here: Path) -> None:
    """Neither build nor renew can do both, and each must not send to the other for ever."""
    approved = (here / "cluster.yaml").read_bytes()
    edit_spec(here, **HEARTBEAT_300, **hosts_with_extra_san(1, "etcd1.example.net"))
    edited = (here / "cluster.yaml").read_bytes()
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600 * 24 * 400))
    import_fake_receipts(here, "3-configure", 0)
    done = run(here, "build", "cluster.yaml", "--source-date", env=env)
    assert done.returncode == 4
    (here / "cluster.yaml").write_bytes(approved)
    run_renew(here, later=24 * 400)
    (here / "cluster.yaml").write_bytes(edited)
    done = run(here, "build", "cluster.yaml", "--source-date", env=env)
    assert done.returncode == 0, done.stderr


def test_after_the_ca_has_expired(here: Path) -> None:
    """Nobody trusts what it signs, certificates or another CA: there is one way on, and each message names it."""
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600 * 24 * 3660))
    for command in ("renew", "rotate-ca"):
        done = run(here, command, "cluster.yaml", "--source-date", env=env)
        assert done.returncode == 4
        [said] = done.stderr.splitlines()
        assert "expired on" in said
        assert "--now" in said
    done = run(here, "rotate-ca", "cluster.yaml", "--now", "--source-date", env=env)
    assert done.returncode == 0, done.stderr


def test_a_store_of_version_0_1_nine_months_old(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data())
    OldRelease(tmp_path / "older").run(["build", "cluster.yaml"], tmp_path)
    done = run(tmp_path, "renew", "cluster.yaml")
    assert done.returncode == 4
    env = make_environment(SOURCE_DATE_EPOCH=str(int(time.time()) + 3600 * 24 * 500))
    # Also when it comes to it only after all has expired.
    done = run(tmp_path, "build", "cluster.yaml", "--source-date", env=env)
    assert done.returncode == 0, done.stderr
    assert "2-renew" in run_renew(tmp_path, later=24 * 500)


def test_what_cannot_be_meant(at: Path, refused: Callable[..., str]) -> None:
    assert "infar1" in refused(2, "renew", "cluster.yaml", "infar1")
    assert "infra0" in refused(2, "renew", "cluster.yaml", "x")
    refused(2, "plan", "cluster.yaml", "configure")
    refused(2, "plan", "cluster.yaml", "renw")
    assert "--within" in refused(2, "plan", "cluster.yaml", "--within", "60d")
    assert "renew needs SPEC" in refused(2, "renew")
    assert "elsewhere/prod" in refused(4, "renew", "cluster.yaml", "--pki", "elsewhere")
    assert call_main(["withdraw", "cluster.yaml"]) == 0
