"""A cluster that begins anew from a snapshot: with which hosts, under which token, and what is refused."""

from __future__ import annotations

import hashlib
import json
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.builds import call_main, read_host_bundle, read_tree
from tests.support.builds import run_cli_in_process as run
from tests.support.spec_changes import (
    HEARTBEAT_300,
    edit_spec,
    hosts_with_extra_san,
    import_fake_receipts,
    read_history_entries,
)

DATABASE = b"page" * 1024
WHOLE = DATABASE + hashlib.sha256(DATABASE).digest()
SUM = hashlib.sha256(WHOLE).hexdigest()


@pytest.fixture
def stick(here: Path) -> Path:
    (here / "snap.db").write_bytes(WHOLE)
    return here


def restore(folder: Path, *words: str) -> str:
    done = run(folder, "restore", "cluster.yaml", "--snapshot", "snap.db", *words)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def with_hosts(folder: Path, *hosts: tuple[str, str], **more: Any) -> None:
    document = yaml.safe_load((folder / "cluster.yaml").read_text())
    known = {host["name"]: host for host in document["hosts"]}
    document["hosts"] = [{**known.get(name, {}), "name": name, "address": address} for name, address in hosts]
    (folder / "cluster.yaml").write_text(yaml.safe_dump(document | more, sort_keys=False))


def conf(folder: Path, change: str, host: str) -> dict[str, str]:
    return dict(read_host_bundle(folder / "out/prod" / change, host).conf)


def good(folder: Path, change: str) -> None:
    """Verified, and made anew from the store the same, byte for byte, without the snapshot."""
    made = folder / "out/prod" / change
    assert call_main(["verify", str(made)]) == 0
    before = read_tree(made)
    shutil.rmtree(made)
    done = run(folder, "build", "cluster.yaml", "--change", change)
    assert done.returncode == 0, done.stderr
    assert read_tree(made) == before


def test_onto_the_same_hosts(stick: Path) -> None:
    """All are members anew, under a token that was never used; what comes later is made for that."""
    restore(stick)
    before = conf(stick, "3-configure", "infra1")["INITIAL_CLUSTER_TOKEN"]
    token = conf(stick, "4-restore", "infra0")["INITIAL_CLUSTER_TOKEN"]
    assert re.fullmatch(f"{before}-4-[0-9a-f]{{16}}", token)
    for host in ("infra0", "infra1", "infra2"):
        found = conf(stick, "4-restore", host)
        assert found["SNAPSHOT_SHA256"] == SUM
        assert found["REQUIRED_CHANGE"] == ""
        assert found["INITIAL_CLUSTER_TOKEN"] == token
        assert (found["INITIAL_STATE"], found["REPLACED"], found["REMOVES"]) == ("new", "", "")
        assert found["INITIAL_CLUSTER"].count("https://") == 3
    good(stick, "4-restore")
    good(stick, "3-configure")
    assert run(stick, "renew", "cluster.yaml").returncode == 0
    assert conf(stick, "5-renew", "infra0")["INITIAL_CLUSTER_TOKEN"] == token
    assert conf(stick, "5-renew", "infra0")["REQUIRED_CHANGE"] == "4-restore"
    good(stick, "5-renew")
    edit_spec(stick, **HEARTBEAT_300, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert run(stick, "build", "cluster.yaml").returncode == 0
    assert conf(stick, "6-configure", "infra0")["INITIAL_CLUSTER_TOKEN"] == token


@pytest.mark.parametrize(
    "hosts",
    [
        [("infra1", "10.0.0.7")],
        [(f"new{number}", f"10.0.1.{number}") for number in range(1, 6)],
        [("infra0", "10.0.0.6"), ("infra1", "10.0.9.7"), ("infra3", "10.0.0.9")],
    ],
    ids=["one", "five-fresh", "mixed"],
)
def test_onto_other_hosts(stick: Path, hosts: list[tuple[str, str]]) -> None:
    with_hosts(stick, *hosts)
    restore(stick)
    made = read_history_entries(stick)[-1]
    assert list(made["hosts"]) == [name for name, _ in hosts]
    assert [each["name"] for each in made["membersBefore"]] == ["infra0", "infra1", "infra2"]
    record = (stick / "out/prod/4-restore/CHANGE.md").read_text()
    gone = [name for name in ("infra0", "infra1", "infra2") if name not in dict(hosts)]
    for name in gone:
        assert name in record
    good(stick, "4-restore")
    done = run(stick, "build", "cluster.yaml")
    assert "is up to date; nothing was written" in done.stderr + done.stdout


def test_who_may_not_have_left_yet_is_to_stop(stick: Path) -> None:
    """infra1 and infra2 are to leave. Until they have run their bundles they are a quorum, and serve clients."""
    with_hosts(stick, ("infra0", "10.0.0.6"))
    assert run(stick, "build", "cluster.yaml").returncode == 0
    restore(stick)
    assert conf(stick, "5-restore", "infra0")["MEMBERS_BEFORE"] == "infra0=10.0.0.6 infra1=10.0.0.7 infra2=10.0.0.8"
    (stick / "out/prod/5-restore/CHANGE.md").read_text()
    good(stick, "5-restore")
    assert run(stick, "withdraw", "cluster.yaml").returncode == 0
    left = [each["name"] for each in json.loads((stick / "out/prod/4-remove/change.json").read_text())["hosts"]]
    import_fake_receipts(stick, "4-remove", left.index("infra1"), verb="install", outcome="removed")
    restore(stick)
    assert conf(stick, "6-restore", "infra0")["MEMBERS_BEFORE"] == "infra0=10.0.0.6 infra2=10.0.0.8"


def test_what_is_no_snapshot(at: Path, refused: Callable[..., str]) -> None:
    assert "--snapshot" in refused(2, "restore", "cluster.yaml")
    said = refused(2, "restore", "cluster.yaml", "--snapshot", "x.db")
    assert "--snapshot" in said
    for content in (WHOLE[:-1], DATABASE, WHOLE[:-32] + bytes(32), b"", WHOLE + b"x"):
        (at / "x.db").write_bytes(content)
        assert "--snapshot" in refused(2, "restore", "cluster.yaml", "--snapshot", "x.db")
    for text in ("sha256:", f"sha256:{SUM[1:]}", f"sha256:{SUM}0", "sha256:" + "x" * 64, f"sha256:{SUM}\n"):
        said = refused(2, "restore", "cluster.yaml", "--snapshot", text)


def test_one_that_is_on_the_hosts(stick: Path, tmp_path: Path) -> None:
    """Named by its sum alone, it makes the same change as the file does. From two copies of one store, as when a backup
    comes back that does not know of the first restore, only the token is another: else hosts took this one for done."""
    other = Path(shutil.copytree(stick, tmp_path / "other"))
    (other / "snap.db").unlink()
    restore(stick)
    done = run(other, "restore", "cluster.yaml", "--snapshot", f"sha256:{SUM.upper()}")
    assert done.returncode == 0, done.stderr
    assert conf(other, "4-restore", "infra0")["SNAPSHOT_SHA256"] == SUM
    for host in ("infra0", "infra1", "infra2"):
        one, two = (conf(folder, "4-restore", host) for folder in (stick, other))
        assert one.pop("INITIAL_CLUSTER_TOKEN") != two.pop("INITIAL_CLUSTER_TOKEN")
        assert one == two
    good(other, "4-restore")


def test_a_token_of_ones_own_is_refused(tmp_path: Path) -> None:
    (tmp_path / "snap.db").write_bytes(WHOLE)
    edit_spec(tmp_path, etcd={"initialClusterToken": "mine"})
    assert run(tmp_path, "build", "cluster.yaml").returncode == 0
    done = run(tmp_path, "restore", "cluster.yaml", "--snapshot", "snap.db")
    assert done.returncode == 3
    assert "etcd.initialClusterToken" in done.stderr
    edit_spec(tmp_path)
    assert run(tmp_path, "restore", "cluster.yaml", "--snapshot", "snap.db").returncode == 0
    assert "-2-" in conf(tmp_path, "2-restore", "infra0")["INITIAL_CLUSTER_TOKEN"]
    assert run(tmp_path, "renew", "cluster.yaml").returncode == 0


def test_another_snapshot_is_another_change(stick: Path) -> None:
    restore(stick)
    assert "4-restore" in restore(stick)
    assert "4-restore" in run(stick, "plan", "cluster.yaml", "restore").stdout
    other = DATABASE + b"page" * 128
    (stick / "snap.db").write_bytes(other + hashlib.sha256(other).digest())
    done = run(stick, "restore", "cluster.yaml", "--snapshot", "snap.db")
    assert done.returncode == 4
    assert "4-restore" in done.stderr
    assert run(stick, "withdraw", "cluster.yaml").returncode == 0
    assert "5-restore" in restore(stick)
    # And so are other hosts.
    with_hosts(stick, ("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"))
    done = run(stick, "restore", "cluster.yaml", "--snapshot", "snap.db")
    assert done.returncode == 4
    assert "5-restore" in done.stderr
