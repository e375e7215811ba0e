"""Successive builds: the history, reproducible rebuilds, and protection of changes that were already built."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from bundlegen.pki.sealed_keys import parse_unlock_code
from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import (
    call_main,
    find_unlock_code,
    make_environment,
    make_spec_data,
    read_host_bundle,
    read_tree,
    write_spec,
)
from tests.support.builds import run_cli_in_process as run
from tests.support.parametrization import mark_long_except_sample
from tests.support.spec_changes import (
    HEARTBEAT_150,
    HEARTBEAT_200,
    edit_spec,
    hosts_with_extra_san,
    import_fake_receipts,
    read_history_entries,
    read_stable_files,
)


def test_each_change_has_directory_and_history_entry(configured_cluster: Path) -> None:
    assert sorted(path.name for path in (configured_cluster / "out/prod").iterdir()) == [
        "2-configure",
        "3-configure",
        "create",
    ]
    entries = read_history_entries(configured_cluster)
    assert [(entry["number"], entry["name"], entry["operation"]) for entry in entries] == [
        (1, "create", "create"), (2, "2-configure", "configure"), (3, "3-configure", "configure"),
    ]  # fmt: skip
    assert [list(entry["hosts"]) for entry in entries] == [["infra0", "infra1", "infra2"]] * 2 + [["infra1"]]
    for entry in entries:
        directory = configured_cluster / "out/prod" / entry["name"]
        checksums = dict(reversed(line.split("  ")) for line in (directory / "SHA256SUMS").read_text().splitlines())
        assert {host: checksums[f"{host}.run"] for host in entry["hosts"]} == {
            host: bundle["sha256"] for host, bundle in entry["hosts"].items()
        }
        assert {host: read_host_bundle(directory, host).digest for host in entry["hosts"]} == {
            host: bundle["payloadDigest"] for host, bundle in entry["hosts"].items()
        }
    assert (configured_cluster / "pki/prod/changes.jsonl").stat().st_mode & 0o777 == 0o600


def test_history_contains_no_secret_or_local_path(configured_cluster: Path) -> None:
    text = (configured_cluster / "pki/prod/changes.jsonl").read_text()
    store = json.loads((configured_cluster / "pki/prod/store.json").read_text())
    assert "PRIVATE" not in text
    code = find_unlock_code(configured_cluster / "pki/prod", "infra0", "create")
    assert not any(form in text for form in (code, parse_unlock_code(code)))
    assert store["initialClusterToken"] not in text
    assert store["ca"]["fingerprint"] in text
    assert str(configured_cluster) not in text


def test_bundle_conf_records_position_in_history(configured_cluster: Path) -> None:
    conf = read_host_bundle(configured_cluster / "out/prod/3-configure", "infra1").conf
    position = {
        name: conf[name] for name in ("OPERATION", "CHANGE", "CHANGE_NUMBER", "AFTER_CHANGE", "REQUIRED_CHANGE")
    }
    assert position == {
        "OPERATION": "configure",
        "CHANGE": "3-configure",
        "CHANGE_NUMBER": "3",
        "AFTER_CHANGE": "2-configure",
        "REQUIRED_CHANGE": "create",
    }
    first = read_host_bundle(configured_cluster / "out/prod/create", "infra1").conf
    assert (first["AFTER_CHANGE"], first["REQUIRED_CHANGE"], first["MEMBERS_BEFORE"]) == ("", "", "")
    assert conf["MEMBERS_BEFORE"] == conf["MEMBERS"] == first["MEMBERS"]
    assert (conf["INITIAL_CLUSTER"], conf["INITIAL_STATE"]) == (first["INITIAL_CLUSTER"], first["INITIAL_STATE"])


@pytest.mark.parametrize("change", mark_long_except_sample(["2-configure", "create", "3-configure"], 1))
def test_any_change_rebuilds_identically(workdir: Path, change: str) -> None:
    """The time, the time zone, later changes and edits to the specification have no effect."""
    expected = read_tree(workdir / "out/prod" / change)
    shutil.rmtree(workdir / "out")
    edit_spec(workdir, **HEARTBEAT_150)
    env = make_environment(TZ="Pacific/Auckland", SOURCE_DATE_EPOCH="2000000000")
    for _ in range(2):
        repeated = build(workdir, "--change", change, "--source-date", env=env)
        assert repeated.name == change
        assert read_tree(repeated) == expected
    assert len(read_history_entries(workdir)) == 3


def test_plan_and_build_json_describe_same_change(workdir: Path) -> None:
    edit_spec(workdir, **HEARTBEAT_150, **hosts_with_extra_san(1, "etcd1.example.net"))
    planned = json.loads(run(workdir, "plan", "cluster.yaml", "--json").stdout)
    built = json.loads(run(workdir, "build", "cluster.yaml", "--json").stdout)
    differences = [{"field": "etcd.extraArgs.heartbeat-interval", "old": "200", "new": "150"}]
    assert planned["differences"] == built["differences"] == built["change"]["differences"] == differences
    assert (planned["change"], planned["operation"], planned["new"]) == ("4-configure", "configure", True)
    assert (built["folder"], built["operation"], built["written"]) == ("out/prod/4-configure", "configure", True)
    assert [host["name"] for host in planned["hosts"]] == [host["name"] for host in built["change"]["hosts"]]
    repeated = json.loads(run(workdir, "plan", "cluster.yaml", "--json").stdout)
    assert (repeated["change"], repeated["new"]) == ("4-configure", False)


def test_plan_writes_nothing(workdir: Path) -> None:
    edit_spec(workdir, **HEARTBEAT_150)
    before = read_tree(workdir)
    result = run(workdir, "plan", "cluster.yaml")
    assert "4-configure" in result.stdout
    assert read_tree(workdir) == before
    # Reverting the edit makes 3-configure the matching change again.
    edit_spec(workdir, **HEARTBEAT_200, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert "3-configure" in run(workdir, "plan", "cluster.yaml").stdout


def test_record_compares_with_previous_change_using_only_store(workdir: Path) -> None:
    shutil.rmtree(workdir / "out")
    record = json.loads((build(workdir) / "change.json").read_text())
    comparison = record["comparedWith"]
    assert comparison["change"] == "2-configure"
    assert comparison["sha256"] == read_history_entries(workdir)[1]["sums"]
    [host] = comparison["hosts"]
    assert host["name"] == "infra1"
    assert any(difference["what"] == "certificate etcd-server, names" for difference in host["changes"])


def replace_with_unsealed_build(cwd: Path) -> None:
    """Give the latest change other bundles. Of the options that need no payload, only sealing affects them."""
    pki = make_spec_data()["pki"] | {"seal": False}
    edit_spec(cwd, **HEARTBEAT_200, **hosts_with_extra_san(1, "etcd1.example.net"), pki=pki)
    assert call_main(["build", "cluster.yaml", "--replace"]) == 0


def test_build_refuses_to_alter_existing_change(run_refused: Callable[..., str], cwd: Path) -> None:
    replace_with_unsealed_build(cwd)
    message = run_refused(4, "build", "cluster.yaml", "--seal")
    assert "3-configure" in message
    # Another output directory is refused too, because a change name identifies one set of bundles.
    run_refused(4, "build", "cluster.yaml", "--seal", "--output", "other")
    (cwd / "out/prod/3-configure/CHANGE.md").write_text("approved")
    assert "out/prod/3-configure" in run_refused(4, "build", "cluster.yaml")


def test_latest_change_can_be_replaced_until_host_runs_it(cwd: Path, run_refused: Callable[..., str]) -> None:
    replace_with_unsealed_build(cwd)
    assert call_main(["build", "cluster.yaml", "--seal", "--replace"]) == 0
    assert [entry["options"]["seal"] for entry in read_history_entries(cwd)] == [True, True, True, False, True]
    sealed = read_tree(cwd / "out/prod/3-configure")
    assert b"SEALED='yes'" in read_host_bundle(cwd / "out/prod/3-configure", "infra1").files["bundle.conf"]
    shutil.rmtree(cwd / "out/prod/3-configure")
    assert call_main(["build", "cluster.yaml", "--change", "3-configure"]) == 0
    assert read_tree(cwd / "out/prod/3-configure") == sealed
    assert "infra0.run" not in sealed
    import_fake_receipts(cwd, "3-configure", 0)
    run_refused(4, "build", "cluster.yaml", "--replace", "--base")


def test_ticket_persists_until_replaced_and_affects_only_record(cwd: Path, run_refused: Callable[..., str]) -> None:
    change, ticket = cwd / "out/prod/3-configure", ("--ticket", "CHG1", "--reason", "two\nlines")
    run_refused(4, "build", "cluster.yaml", *ticket)
    assert call_main(["build", "cluster.yaml", *ticket, "--replace"]) == 0
    original = read_tree(change)
    assert json.loads(original["change.json"])["ticket"] == {
        "id": "CHG1", "reason": "two lines", "requester": "", "window": "",
    }  # fmt: skip
    shutil.rmtree(change)
    assert call_main(["build", "cluster.yaml"]) == 0
    assert read_tree(change) == original
    assert "--ticket CHG1" in run_refused(4, "build", "cluster.yaml", "--ticket", "CHG2")
    assert call_main(["build", "cluster.yaml", "--ticket", "CHG2", "--replace"]) == 0
    other = read_tree(change)
    assert {name for name in original if original[name] != other[name]} == {
        "CHANGE.md", "change.html", "change.json", "change.txt", "SHA256SUMS", "SHA256SUMS.store.sig",
    }  # fmt: skip
    assert call_main(["verify", str(change)]) == 0


def test_rebuild_refuses_when_original_keys_are_missing(run_refused: Callable[..., str], cwd: Path) -> None:
    for pair in (cwd / "pki/prod/hosts/infra0").glob("etcd-peer-*"):
        shutil.rmtree(pair)
    run_refused(4, "build", "cluster.yaml", "--change", "create", "--output", "again")
    # The latest change has no bundle for infra0, so it does not need those keys.
    assert call_main(["build", "cluster.yaml"]) == 0
    shutil.rmtree(cwd / "pki/prod/hosts/infra1")
    assert "3-configure" in run_refused(4, "build", "cluster.yaml")


def test_outdated_store_accepts_only_identical_rebuild(run_refused: Callable[..., str], cwd: Path) -> None:
    shutil.copytree(cwd / "pki", cwd / "backup")
    edit_spec(cwd, **HEARTBEAT_150, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert call_main(["build", "cluster.yaml"]) == 0
    assert call_main(["renew", "cluster.yaml"]) == 0
    shutil.rmtree(cwd / "pki")
    (cwd / "backup").rename(cwd / "pki")
    run_refused(4, "build", "cluster.yaml")
    # A change that rebuilds identically is recorded again. A different one cannot take its name.
    shutil.rmtree(cwd / "out/prod/5-renew")
    edit_spec(cwd, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert "4-configure" in run_refused(4, "build", "cluster.yaml", "--replace")
    edit_spec(cwd, **HEARTBEAT_150, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert call_main(["build", "cluster.yaml"]) == 0
    assert [entry["name"] for entry in read_history_entries(cwd)] == [
        "create",
        "2-configure",
        "3-configure",
        "4-configure",
    ]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "changes.jsonl is empty, but changes have been built for this cluster (restore it from a backup)"),
        (b'{"entry":"change","for', "changes.jsonl is empty, but changes have been built for this cluster"),
        (b"\n\n\n", "changes.jsonl is empty, but changes have been built for this cluster"),
        (None, "changes.jsonl is missing, but changes have been built for this cluster (restore it from a backup)"),
    ],
    ids=["emptied", "cut off", "blank lines", "removed"],
)
def test_commands_refuse_when_history_is_lost(
    content: bytes | None, message: str, run_refused: Callable[..., str], cwd: Path
) -> None:
    """The store alone must show that the cluster exists, because change directories are often moved away."""
    shutil.rmtree(cwd / "out")
    history = cwd / "pki/prod/changes.jsonl"
    history.unlink()
    if content is not None:
        history.write_bytes(content)
        history.chmod(0o600)
    for args in (["build"], ["plan"], ["build", "--change", "create"], ["renew"], ["adopt"], ["withdraw"]):
        assert f"pki/prod/{message}" in run_refused(4, args[0], "cluster.yaml", *args[1:]), args


@pytest.mark.long("test_any_change_rebuilds_identically covers the default options")
def test_rebuild_uses_original_options_and_rejects_others(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(2))
    first = build(tmp_path, "--base", "--split", "30K", "--extension", "txt")
    expected = read_tree(first)
    write_spec(tmp_path, make_spec_data(2, **HEARTBEAT_200))
    build(tmp_path)
    shutil.rmtree(first)
    assert read_tree(build(tmp_path, "--change", "create")) == expected
    result = run(tmp_path, "build", "cluster.yaml", "--change", "create", "--seal")
    assert result.returncode == 2
    assert "--change" in result.stderr
    result = run(tmp_path, "build", "cluster.yaml", "--change", "create", "--sign-key", "key")
    assert result.returncode == 2


def test_change_built_by_other_version_is_kept_without_replace(cwd: Path, capsys: pytest.CaptureFixture[str]) -> None:
    history = cwd / "pki/prod/changes.jsonl"
    version = read_history_entries(cwd)[0]["bundlegen"]
    earlier = re.sub(r'(?<="entry":"change",)"format":\d+,', "", history.read_text())
    history.write_text(earlier.replace(f'"bundlegen":"{version}"', '"bundlegen":"0.2.99"'))
    record = cwd / "out/prod/3-configure/change.json"
    record.write_text(record.read_text().replace(f'"bundlegen": "{version}"', '"bundlegen": "0.2.99"'))
    before = read_stable_files(cwd)
    capsys.readouterr()
    assert call_main(["build", "cluster.yaml"]) == 0
    out, err = capsys.readouterr()
    assert "out/prod/3-configure" in err
    assert out == "Change 3-configure of prod is in out/prod/3-configure\n"
    assert read_stable_files(cwd) == before
    assert call_main(["build", "cluster.yaml", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["madeBy"] == "0.2.99"
    shutil.rmtree(cwd / "out/prod/3-configure")
    assert call_main(["build", "cluster.yaml"]) == 0
    assert "0.2.99" in capsys.readouterr().err
    assert (cwd / "out/prod/3-configure/infra1.run").exists()
    assert len(read_history_entries(cwd)) == 4
