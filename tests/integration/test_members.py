"""Hosts that come, go and are replaced: who gets which bundle, with which keys, the same bytes again."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import yaml

from bundlegen import layout
from bundlegen.verify.reader import Bundle
from tests.support.builds import call_main, read_host_bundle, read_tree
from tests.support.builds import run_cli_in_process as run
from tests.support.bundle_tampering import set_conf_values
from tests.support.bundle_verification import fatal_messages, repack_bundle, replace_bundle
from tests.support.spec_changes import import_fake_receipts

SPEC = {"name": "prod", "kubernetesVersion": "v1.31.4", "pki": {"encryptionAlgorithm": "ECDSA-P256"}}
FIRST, SECOND, THIRD, FOURTH = ({"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(4))
CA_KEY = layout.pki_path("etcd/ca.key")


@pytest.fixture
def three(tmp_path: Path) -> Path:
    edit(tmp_path, FIRST, SECOND, THIRD)
    assert run(tmp_path, "build", "cluster.yaml").returncode == 0
    return tmp_path


def edit(folder: Path, *hosts: dict[str, str]) -> None:
    (folder / "cluster.yaml").write_text(yaml.safe_dump({**SPEC, "hosts": [*hosts]}, sort_keys=False))


def build(folder: Path, *words: str) -> str:
    done = run(folder, *(words or ("build",))[:1], "cluster.yaml", *words[1:])
    assert done.returncode == 0, done.stderr
    return done.stdout


def bundles(folder: Path, change: str) -> dict[str, Bundle]:
    made = folder / "out/prod" / change
    return {path.stem: read_host_bundle(made, path.stem) for path in sorted(made.glob("*.run"))}


def same_again(folder: Path, change: str) -> None:
    """Made anew from the store it is the same, byte for byte."""
    before = read_tree(folder / "out/prod" / change)
    shutil.rmtree(folder / "out/prod" / change)
    build(folder, "build", "--change", change)
    assert read_tree(folder / "out/prod" / change) == before
    assert call_main(["verify", str(folder / "out/prod" / change)]) == 0


def test_hosts_that_come(three: Path) -> None:
    """Named first, the new one is not given the CA's key; each is born into the list as it is then."""
    new = [{"name": f"new{number}", "address": f"10.0.0.{20 + number}"} for number in range(2)]
    edit(three, new[0], FIRST, SECOND, THIRD, new[1])
    said = build(three)
    assert [line.split()[0] for line in said.splitlines() if ".run  " in line and "KiB" in line] == [
        *("new0", "new1", "infra0", "infra1", "infra2")
    ]
    made = bundles(three, "2-add")
    assert {host for host, bundle in made.items() if bundle.content(CA_KEY)} == {"infra0"}
    assert made["new0"].conf["INITIAL_CLUSTER"].count("=") == 4
    assert made["new1"].conf["INITIAL_CLUSTER"].count("=") == 5
    assert {bundle.conf["INITIAL_STATE"] for host, bundle in made.items() if "new" in host} == {"existing"}
    assert {bundle.conf["MEMBERS"].count("=") for bundle in made.values()} == {5}
    (three / "out/prod/2-add/CHANGE.md").read_text()
    same_again(three, "2-add")


def test_hosts_that_go(three: Path) -> None:
    """The one with the CA's key too: it is not given it again, and the next one has it."""
    edit(three, SECOND, THIRD)
    build(three)
    made = bundles(three, "2-remove")
    assert sorted(made) == ["infra0", "infra1", "infra2"]
    assert {host for host, bundle in made.items() if bundle.content(CA_KEY)} == {"infra1"}
    assert {host: bundle.conf["REMOVES"] for host, bundle in made.items()} == {
        "infra0": "infra0",
        "infra1": "",
        "infra2": "",
    }
    first = read_host_bundle(three / "out/prod/create", "infra0")
    server = layout.pki_path("etcd/server.crt")
    assert made["infra0"].content(server) == first.content(server)
    same_again(three, "2-remove")
    done = run(three, "build", "cluster.yaml", "--by", "infra1")
    assert done.returncode == 4


def test_a_host_that_is_gone(three: Path) -> None:
    edit(three, FIRST, THIRD)
    for words, said in (
        (("--by", "infra1"), "--by infra1: not a member that stays in the cluster (choose one of: infra0, infra2)"),
        (("--by", "x"), "--by x: not a member that stays in the cluster"),
    ):
        done = run(three, "build", "cluster.yaml", *words)
        assert (done.returncode, said in done.stderr) == (2, True), done.stderr
    build(three, "build", "--by", "infra2")
    made = bundles(three, "2-remove")
    assert {host: bundle.conf["REMOVES"] for host, bundle in made.items()} == {"infra0": "", "infra2": "infra1"}
    (three / "out/prod/2-remove/CHANGE.md").read_text()
    same_again(three, "2-remove")
    edit(three, FIRST, SECOND, THIRD)
    done = run(three, "build", "cluster.yaml", "--by", "infra2")
    assert done.returncode in (2, 4)


def test_whom_no_specification_has_any_more(three: Path) -> None:
    """Two were to leave with their own bundles, and one cannot: its host is gone, and the store has dropped it."""
    edit(three, FIRST)
    build(three)
    (three / "out/prod/2-remove/CHANGE.md").read_text()
    done = run(three, "build", "cluster.yaml", "--by", "infra0")
    assert done.returncode == 4
    import_fake_receipts(three, "2-remove", 0, outcome="removed")
    for _ in range(2):
        build(three, "build", "--by", "infra0")
    made = bundles(three, "3-remove")
    assert {host: bundle.conf["REMOVES"] for host, bundle in made.items()} == {"infra0": "infra2"}
    assert made["infra0"].conf["MEMBERS_BEFORE"] == "infra0=10.0.0.6 infra2=10.0.0.8"
    same_again(three, "3-remove")
    import_fake_receipts(three, "3-remove", 0)
    assert "3-remove" in build(three, "build", "--by", "infra0")


def test_who_came_by_a_change_that_was_withdrawn(three: Path) -> None:
    edit(three, FIRST, SECOND, THIRD, FOURTH)
    build(three)
    assert run(three, "withdraw", "cluster.yaml").returncode == 0
    edit(three, FIRST, SECOND, THIRD)
    build(three, "build", "--by", "infra1")
    made = bundles(three, "3-remove")
    assert {host: bundle.conf["REMOVES"] for host, bundle in made.items()} == {"infra1": "infra3"}
    same_again(three, "3-remove")


def test_who_has_left_comes_with_new_keys(three: Path) -> None:
    edit(three, FIRST, SECOND)
    build(three)
    old = bundles(three, "2-remove")["infra2"]
    edit(three, FIRST, SECOND, FOURTH)
    build(three)
    edit(three, FIRST, SECOND, THIRD, FOURTH)
    build(three)
    again = bundles(three, "4-add")["infra2"]
    key = layout.pki_path("etcd/server.key")
    assert again.content(key) != old.content(key)
    # it has nothing of before, and needs no change that it had then
    assert (again.conf["AFTER_CHANGE"], again.conf["REQUIRED_CHANGE"]) == ("", "")
    same_again(three, "4-add")


def test_a_host_that_is_replaced(three: Path) -> None:
    build(three, "replace", "infra1")
    made = bundles(three, "2-replace")
    assert list(made) == ["infra1"]
    assert (made["infra1"].conf["REPLACED"], made["infra1"].conf["INITIAL_STATE"]) == ("infra1", "existing")
    key = layout.pki_path("etcd/server.key")
    assert made["infra1"].content(key) != read_host_bundle(three / "out/prod/create", "infra1").content(key)
    same_again(three, "2-replace")
    edit(three, FIRST, SECOND, {**THIRD, "address": "10.0.0.18"})
    done = run(three, "build", "cluster.yaml")
    assert done.returncode == 3
    done = run(three, "replace", "cluster.yaml", "infra0")
    assert done.returncode == 3
    build(three, "replace", "infra2")
    made = bundles(three, "3-replace")
    assert sorted(made) == ["infra0", "infra1", "infra2"]
    assert "infra2=https://10.0.0.18:2380" in made["infra2"].conf["INITIAL_CLUSTER"]
    same_again(three, "3-replace")


def test_a_host_that_is_replaced_may_be_another_machine(three: Path) -> None:
    """Its pinned machine-id is edited with it, for no bundle could run on the new machine before."""
    machine = "0f4e1a5c9be64b0e8a3d3c1f7a2b4c6d"
    edit(three, FIRST, {**SECOND, "machineID": machine}, THIRD)
    assert run(three, "replace", "cluster.yaml", "infra2").returncode == 3
    build(three, "replace", "infra1")
    made = bundles(three, "2-replace")
    assert {name: each.conf["MACHINE_ID"] for name, each in made.items()} == {"infra1": machine}
    same_again(three, "2-replace")


def test_who_is_lost_without_a_quorum(three: Path) -> None:
    """The only member has nobody to come back from; of two, the one that is left takes nobody out of the list."""
    edit(three, FIRST, SECOND)
    build(three)
    build(three, "replace", "infra1")
    edit(three, FIRST)
    build(three)
    done = run(three, "replace", "cluster.yaml", "infra0")
    assert done.returncode == 2
    assert not (three / "out/prod/5-replace").exists()


def test_who_was_a_member_before_is_proven(three: Path) -> None:
    """It follows from who is one now, and from what the change does."""
    edit(three, FIRST, SECOND, THIRD, FOURTH)
    build(three)
    folder = three / "out/prod/2-add"
    for host, wrong in (
        ("infra3", "infra0=10.0.0.6 infra1=10.0.0.7 infra2=10.0.0.9"),
        ("infra3", "infra0=10.0.0.6 infra1=10.0.0.7 infra5=10.0.0.8"),
        ("infra1", "infra0=10.0.0.6 infra1=10.0.0.7"),
    ):
        path, whole = folder / f"{host}.run", (folder / f"{host}.run").read_bytes()
        replace_bundle(folder, path.name, repack_bundle(path, set_conf_values(MEMBERS_BEFORE=wrong)))
        assert fatal_messages(folder)
        if host == "infra3":
            assert any("cannot change the members from MEMBERS_BEFORE" in each for each in fatal_messages(path))
        replace_bundle(folder, path.name, whole)
