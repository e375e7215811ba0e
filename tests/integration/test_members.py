"""Adding, removing and replacing members: which hosts get bundles, and with which keys."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest
import yaml

from bundlegen import layout
from bundlegen.reader.bundle_file import Bundle
from tests.support.builds import call_main, read_host_bundle, read_installed_file, read_tree
from tests.support.builds import run_cli_in_process as run
from tests.support.bundle_tampering import set_conf_values
from tests.support.bundle_verification import fatal_messages, repack_bundle, replace_bundle
from tests.support.spec_changes import import_fake_receipts

SPEC = {"name": "prod", "kubernetesVersion": "v1.31.4"}
FIRST, SECOND, THIRD, FOURTH = ({"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(4))
CA_KEY = layout.pki_path("etcd/ca.key")


@pytest.fixture
def cluster_dir(tmp_path: Path) -> Path:
    write_hosts(tmp_path, FIRST, SECOND, THIRD)
    assert run(tmp_path, "build", "cluster.yaml").returncode == 0
    return tmp_path


def write_hosts(directory: Path, *hosts: dict[str, str], **pki: str) -> None:
    spec = {**SPEC, "pki": {"encryptionAlgorithm": "ECDSA-P256", **pki}, "hosts": [*hosts]}
    (directory / "cluster.yaml").write_text(yaml.safe_dump(spec, sort_keys=False))


def build(directory: Path, *args: str) -> str:
    result = run(directory, *(args or ("build",))[:1], "cluster.yaml", *args[1:])
    assert result.returncode == 0, result.stderr
    return result.stdout


def read_bundles(directory: Path, change: str) -> dict[str, Bundle]:
    change_dir = directory / "out/prod" / change
    return {path.stem: read_host_bundle(change_dir, path.stem) for path in sorted(change_dir.glob("*.run"))}


def list_ca_key_hosts(bundles: dict[str, Bundle]) -> list[str]:
    return [host for host, bundle in bundles.items() if CA_KEY in {line.destination for line in bundle.manifest}]


def read_server_key(directory: Path, change: str, host: str) -> bytes:
    key = read_installed_file(directory / "out/prod" / change, host, layout.pki_path("etcd/server.key"))
    assert key
    return key


def assert_valid_and_reproducible(directory: Path, change: str) -> None:
    before = read_tree(directory / "out/prod" / change)
    shutil.rmtree(directory / "out/prod" / change)
    build(directory, "build", "--change", change)
    assert read_tree(directory / "out/prod" / change) == before
    assert call_main(["verify", str(directory / "out/prod" / change)]) == 0


def test_added_hosts_join_one_at_a_time_without_ca_key(cluster_dir: Path) -> None:
    new = [{"name": f"new{number}", "address": f"10.0.0.{20 + number}"} for number in range(2)]
    write_hosts(cluster_dir, new[0], FIRST, SECOND, THIRD, new[1])
    output = build(cluster_dir)
    assert [line.split()[0] for line in output.splitlines() if ".run  " in line and "KiB" in line] == [
        *("new0", "new1", "infra0", "infra1", "infra2")
    ]
    bundles = read_bundles(cluster_dir, "2-add")
    assert list_ca_key_hosts(bundles) == []
    assert bundles["new0"].conf["INITIAL_CLUSTER"].count("=") == 4
    assert bundles["new1"].conf["INITIAL_CLUSTER"].count("=") == 5
    assert {bundle.conf["INITIAL_STATE"] for host, bundle in bundles.items() if "new" in host} == {"existing"}
    assert {bundle.conf["MEMBERS"].count("=") for bundle in bundles.values()} == {5}
    assert (cluster_dir / "out/prod/2-add/CHANGE.md").read_text()
    assert_valid_and_reproducible(cluster_dir, "2-add")


def test_plan_starts_the_services_of_an_added_or_replaced_host(cluster_dir: Path) -> None:
    def list_effects(*args: str) -> dict[str, str]:
        rows = re.findall(r"^(infra\d) +\S+ +\d+ +(.*)$", build(cluster_dir, "plan", *args), re.MULTILINE)
        return {host: effect for host, effect in rows if effect != "restarts nothing"}

    assert list_effects("replace", "infra1") == {"infra1": "starts kubelet and etcd"}
    write_hosts(cluster_dir, FIRST, SECOND, THIRD, FOURTH)
    assert list_effects() == {"infra3": "starts kubelet and etcd"}


@pytest.mark.parametrize("pki", [{}, {"caKeyHost": "infra1"}], ids=["default", "named"])
def test_removing_ca_key_host_moves_key_only_to_a_named_host(tmp_path: Path, pki: dict[str, str]) -> None:
    cluster_dir = tmp_path
    write_hosts(cluster_dir, FIRST, SECOND, THIRD, caKeyHost="infra0")
    build(cluster_dir)
    assert list_ca_key_hosts(read_bundles(cluster_dir, "create")) == ["infra0"]
    write_hosts(cluster_dir, SECOND, THIRD, **pki)
    build(cluster_dir)
    bundles = read_bundles(cluster_dir, "2-remove")
    assert sorted(bundles) == ["infra0", "infra1", "infra2"]
    assert list_ca_key_hosts(bundles) == [*pki.values()]
    assert {host: bundle.conf["REMOVES"] for host, bundle in bundles.items()} == {
        "infra0": "infra0",
        "infra1": "",
        "infra2": "",
    }
    first = read_host_bundle(cluster_dir / "out/prod/create", "infra0")
    server = layout.pki_path("etcd/server.crt")
    assert bundles["infra0"].content(server) == first.content(server)
    assert_valid_and_reproducible(cluster_dir, "2-remove")
    result = run(cluster_dir, "build", "cluster.yaml", "--by", "infra1")
    assert result.returncode == 4


def test_by_option_lets_remaining_member_remove_lost_host(cluster_dir: Path) -> None:
    write_hosts(cluster_dir, FIRST, THIRD)
    for args, message in (
        (("--by", "infra1"), "--by infra1: not one of the remaining members (choose one of: infra0, infra2)"),
        (("--by", "x"), "--by x: not one of the remaining members"),
    ):
        result = run(cluster_dir, "build", "cluster.yaml", *args)
        assert (result.returncode, message in result.stderr) == (2, True), result.stderr
    build(cluster_dir, "build", "--by", "infra2")
    bundles = read_bundles(cluster_dir, "2-remove")
    assert {host: bundle.conf["REMOVES"] for host, bundle in bundles.items()} == {"infra0": "", "infra2": "infra1"}
    assert (cluster_dir / "out/prod/2-remove/CHANGE.md").read_text()
    assert_valid_and_reproducible(cluster_dir, "2-remove")
    write_hosts(cluster_dir, FIRST, SECOND, THIRD)
    result = run(cluster_dir, "build", "cluster.yaml", "--by", "infra2")
    assert result.returncode in (2, 4)


def test_by_option_removes_host_that_missed_its_removal(cluster_dir: Path) -> None:
    """Two hosts were to remove themselves, but one was lost before it ran its bundle."""
    write_hosts(cluster_dir, FIRST)
    build(cluster_dir)
    assert (cluster_dir / "out/prod/2-remove/CHANGE.md").read_text()
    result = run(cluster_dir, "build", "cluster.yaml", "--by", "infra0")
    assert result.returncode == 4
    import_fake_receipts(cluster_dir, "2-remove", 0, outcome="removed")
    for _ in range(2):
        build(cluster_dir, "build", "--by", "infra0")
    bundles = read_bundles(cluster_dir, "3-remove")
    assert {host: bundle.conf["REMOVES"] for host, bundle in bundles.items()} == {"infra0": "infra2"}
    assert bundles["infra0"].conf["MEMBERS_BEFORE"] == "infra0=10.0.0.6 infra2=10.0.0.8"
    assert_valid_and_reproducible(cluster_dir, "3-remove")
    import_fake_receipts(cluster_dir, "3-remove", 0)
    assert "3-remove" in build(cluster_dir, "build", "--by", "infra0")


def test_by_option_removes_host_added_by_withdrawn_change(cluster_dir: Path) -> None:
    write_hosts(cluster_dir, FIRST, SECOND, THIRD, FOURTH)
    build(cluster_dir)
    assert run(cluster_dir, "withdraw", "cluster.yaml").returncode == 0
    write_hosts(cluster_dir, FIRST, SECOND, THIRD)
    build(cluster_dir, "build", "--by", "infra1")
    bundles = read_bundles(cluster_dir, "3-remove")
    assert {host: bundle.conf["REMOVES"] for host, bundle in bundles.items()} == {"infra1": "infra3"}
    assert_valid_and_reproducible(cluster_dir, "3-remove")


def test_readded_host_gets_new_keys(cluster_dir: Path) -> None:
    write_hosts(cluster_dir, FIRST, SECOND)
    build(cluster_dir)
    write_hosts(cluster_dir, FIRST, SECOND, FOURTH)
    build(cluster_dir)
    write_hosts(cluster_dir, FIRST, SECOND, THIRD, FOURTH)
    build(cluster_dir)
    readded = read_bundles(cluster_dir, "4-add")["infra2"]
    assert read_server_key(cluster_dir, "4-add", "infra2") != read_server_key(cluster_dir, "2-remove", "infra2")
    # A returning host starts from scratch, so it depends on no earlier change.
    assert (readded.conf["AFTER_CHANGE"], readded.conf["REQUIRED_CHANGE"]) == ("", "")
    assert_valid_and_reproducible(cluster_dir, "4-add")


def test_replace_issues_new_keys_and_allows_new_address(cluster_dir: Path) -> None:
    build(cluster_dir, "replace", "infra1")
    bundles = read_bundles(cluster_dir, "2-replace")
    assert list(bundles) == ["infra1"]
    assert (bundles["infra1"].conf["REPLACED"], bundles["infra1"].conf["INITIAL_STATE"]) == ("infra1", "existing")
    assert read_server_key(cluster_dir, "2-replace", "infra1") != read_server_key(cluster_dir, "create", "infra1")
    assert_valid_and_reproducible(cluster_dir, "2-replace")
    write_hosts(cluster_dir, FIRST, SECOND, {**THIRD, "address": "10.0.0.18"})
    result = run(cluster_dir, "build", "cluster.yaml")
    assert result.returncode == 3
    result = run(cluster_dir, "replace", "cluster.yaml", "infra0")
    assert result.returncode == 3
    build(cluster_dir, "replace", "infra2")
    bundles = read_bundles(cluster_dir, "3-replace")
    assert sorted(bundles) == ["infra0", "infra1", "infra2"]
    assert "infra2=https://10.0.0.18:2380" in bundles["infra2"].conf["INITIAL_CLUSTER"]
    assert_valid_and_reproducible(cluster_dir, "3-replace")


def test_replace_accepts_new_machine_id_of_replaced_host(cluster_dir: Path) -> None:
    """No bundle could run on the new machine while the old machine ID is pinned."""
    machine = "0f4e1a5c9be64b0e8a3d3c1f7a2b4c6d"
    write_hosts(cluster_dir, FIRST, {**SECOND, "machineID": machine}, THIRD)
    assert run(cluster_dir, "replace", "cluster.yaml", "infra2").returncode == 3
    build(cluster_dir, "replace", "infra1")
    bundles = read_bundles(cluster_dir, "2-replace")
    assert {name: bundle.conf["MACHINE_ID"] for name, bundle in bundles.items()} == {"infra1": machine}
    assert_valid_and_reproducible(cluster_dir, "2-replace")


def test_replace_refuses_single_member_cluster(cluster_dir: Path) -> None:
    write_hosts(cluster_dir, FIRST, SECOND)
    build(cluster_dir)
    build(cluster_dir, "replace", "infra1")
    write_hosts(cluster_dir, FIRST)
    build(cluster_dir)
    result = run(cluster_dir, "replace", "cluster.yaml", "infra0")
    assert result.returncode == 2
    assert not (cluster_dir / "out/prod/5-replace").exists()


def test_verify_detects_wrong_members_before(cluster_dir: Path) -> None:
    write_hosts(cluster_dir, FIRST, SECOND, THIRD, FOURTH)
    build(cluster_dir)
    directory = cluster_dir / "out/prod/2-add"
    for host, wrong in (
        ("infra3", "infra0=10.0.0.6 infra1=10.0.0.7 infra2=10.0.0.9"),
        ("infra3", "infra0=10.0.0.6 infra1=10.0.0.7 infra5=10.0.0.8"),
        ("infra1", "infra0=10.0.0.6 infra1=10.0.0.7"),
    ):
        path, original = directory / f"{host}.run", (directory / f"{host}.run").read_bytes()
        replace_bundle(directory, path.name, repack_bundle(path, set_conf_values(MEMBERS_BEFORE=wrong)))
        assert fatal_messages(directory)
        if host == "infra3":
            assert any("cannot change the members from MEMBERS_BEFORE" in message for message in fatal_messages(path))
        replace_bundle(directory, path.name, original)
