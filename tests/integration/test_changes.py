"""Builds one after the other: which change each makes, that none is made otherwise later, and what is refused."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import call_main, make_environment, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.parametrization import mark_long_except_sample
from tests.support.spec_changes import (
    HEARTBEAT_200,
    HEARTBEAT_300,
    edit_spec,
    hosts_with_extra_san,
    import_fake_receipts,
    read_history_entries,
    read_stable_files,
)


def test_each_change_has_its_folder_and_its_line(lived: Path) -> None:
    assert sorted(path.name for path in (lived / "out/prod").iterdir()) == ["2-configure", "3-configure", "create"]
    made = read_history_entries(lived)
    assert [(each["number"], each["name"], each["operation"]) for each in made] == [
        (1, "create", "create"), (2, "2-configure", "configure"), (3, "3-configure", "configure"),
    ]  # fmt: skip
    assert [list(each["hosts"]) for each in made] == [["infra0", "infra1", "infra2"]] * 2 + [["infra1"]]
    for each in made:
        folder = lived / "out/prod" / each["name"]
        sums = dict(reversed(line.split("  ")) for line in (folder / "SHA256SUMS").read_text().splitlines())
        assert {host: sums[f"{host}.run"] for host in each["hosts"]} == {
            host: bundle["sha256"] for host, bundle in each["hosts"].items()
        }
        assert {host: read_host_bundle(folder, host).digest for host in each["hosts"]} == {
            host: bundle["payloadDigest"] for host, bundle in each["hosts"].items()
        }
    assert (lived / "pki/prod/changes.jsonl").stat().st_mode & 0o777 == 0o600


def test_the_history_holds_no_secret(lived: Path) -> None:
    text = (lived / "pki/prod/changes.jsonl").read_text()
    store = json.loads((lived / "pki/prod/store.json").read_text())
    assert "PRIVATE" not in text
    assert store["initialClusterToken"] not in text
    assert store["ca"]["fingerprint"] in text
    assert str(lived) not in text


def test_a_bundle_says_where_it_stands(lived: Path) -> None:
    conf = read_host_bundle(lived / "out/prod/3-configure", "infra1").conf
    told = {name: conf[name] for name in ("OPERATION", "CHANGE", "CHANGE_NUMBER", "AFTER_CHANGE", "REQUIRED_CHANGE")}
    assert told == {
        "OPERATION": "configure",
        "CHANGE": "3-configure",
        "CHANGE_NUMBER": "3",
        "AFTER_CHANGE": "2-configure",
        "REQUIRED_CHANGE": "create",
    }
    first = read_host_bundle(lived / "out/prod/create", "infra1").conf
    assert (first["AFTER_CHANGE"], first["REQUIRED_CHANGE"], first["MEMBERS_BEFORE"]) == ("", "", "")
    assert conf["MEMBERS_BEFORE"] == conf["MEMBERS"] == first["MEMBERS"]
    assert (conf["INITIAL_CLUSTER"], conf["INITIAL_STATE"]) == (first["INITIAL_CLUSTER"], first["INITIAL_STATE"])


@pytest.mark.parametrize("change", mark_long_except_sample(["2-configure", "create", "3-configure"], 1))
def test_every_change_can_be_made_again(here: Path, change: str) -> None:
    """In another folder, at another time, after later changes, whatever the specification says by then."""
    expected = read_tree(here / "out/prod" / change)
    shutil.rmtree(here / "out")
    edit_spec(here, **HEARTBEAT_300)
    env = make_environment(TZ="Pacific/Auckland", SOURCE_DATE_EPOCH="2000000000")
    for _ in range(2):
        again = build(here, "--change", change, "--source-date", env=env)
        assert again.name == change
        assert read_tree(again) == expected
    assert len(read_history_entries(here)) == 3


def test_what_machines_are_told(here: Path) -> None:
    edit_spec(here, **HEARTBEAT_300, **hosts_with_extra_san(1, "etcd1.example.net"))
    planned = json.loads(run(here, "plan", "cluster.yaml", "--json").stdout)
    told = json.loads(run(here, "build", "cluster.yaml", "--json").stdout)
    differences = [{"field": "etcd.extraArgs.heartbeat-interval", "old": "200", "new": "300"}]
    assert planned["differences"] == told["differences"] == told["change"]["differences"] == differences
    assert (planned["change"], planned["operation"], planned["new"]) == ("4-configure", "configure", True)
    assert (told["folder"], told["operation"], told["written"]) == ("out/prod/4-configure", "configure", True)
    assert [host["name"] for host in planned["hosts"]] == [host["name"] for host in told["change"]["hosts"]]
    again = json.loads(run(here, "plan", "cluster.yaml", "--json").stdout)
    assert (again["change"], again["new"]) == ("4-configure", False)


def test_plan_writes_nothing(here: Path) -> None:
    edit_spec(here, **HEARTBEAT_300)
    before = read_tree(here)
    done = run(here, "plan", "cluster.yaml")
    assert "4-configure" in done.stdout
    assert read_tree(here) == before
    # The name that infra1 loses again is in certificates, and those of the first day are found.
    edit_spec(here, **HEARTBEAT_200, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert "3-configure" in run(here, "plan", "cluster.yaml").stdout


def test_the_record_compares_with_the_change_before(here: Path) -> None:
    """From the store alone: the folders of other changes are no matter."""
    shutil.rmtree(here / "out")
    made = json.loads((build(here) / "change.json").read_text())
    found = made["comparedWith"]
    assert found["change"] == "2-configure"
    assert found["sha256"] == read_history_entries(here)[1]["sums"]
    [host] = found["hosts"]
    assert host["name"] == "infra1"
    assert any(each["what"] == "certificate etcd-server, names" for each in host["changes"])


def test_what_was_approved_is_never_overwritten(refused: Callable[..., str], at: Path) -> None:
    said = refused(4, "build", "cluster.yaml", "--seal")
    assert "3-configure" in said
    # Not in another folder either: one name stands for one set of bundles.
    refused(4, "build", "cluster.yaml", "--seal", "--output", "other")
    (at / "out/prod/3-configure/CHANGE.md").write_text("approved")
    assert "out/prod/3-configure" in refused(4, "build", "cluster.yaml")


def test_the_newest_may_be_made_anew_until_a_host_has_run_it(at: Path, refused: Callable[..., str]) -> None:
    assert call_main(["build", "cluster.yaml", "--seal", "--replace"]) == 0
    assert [each["options"]["seal"] for each in read_history_entries(at)] == [False, False, False, True]
    sealed = read_tree(at / "out/prod/3-configure")
    assert b"SEALED='yes'" in read_host_bundle(at / "out/prod/3-configure", "infra1").files["bundle.conf"]
    shutil.rmtree(at / "out/prod/3-configure")
    assert call_main(["build", "cluster.yaml", "--change", "3-configure"]) == 0
    assert read_tree(at / "out/prod/3-configure") == sealed
    assert "infra0.run" not in sealed
    import_fake_receipts(at, "3-configure", 0)
    refused(4, "build", "cluster.yaml", "--replace")


def test_the_ticket_stays_until_another_is_given(at: Path, refused: Callable[..., str]) -> None:
    """It is in the record alone, and no bundle is another one for it."""
    change, ticket = at / "out/prod/3-configure", ("--ticket", "CHG1", "--reason", "two\nlines")
    refused(4, "build", "cluster.yaml", *ticket)
    assert call_main(["build", "cluster.yaml", *ticket, "--replace"]) == 0
    made = read_tree(change)
    assert json.loads(made["change.json"])["ticket"] == {
        "id": "CHG1", "reason": "two lines", "requester": "", "window": "",
    }  # fmt: skip
    shutil.rmtree(change)
    assert call_main(["build", "cluster.yaml"]) == 0
    assert read_tree(change) == made
    assert "--ticket CHG1" in refused(4, "build", "cluster.yaml", "--ticket", "CHG2")
    assert call_main(["build", "cluster.yaml", "--ticket", "CHG2", "--replace"]) == 0
    other = read_tree(change)
    assert {name for name in made if made[name] != other[name]} == {
        "CHANGE.md", "change.html", "change.json", "change.txt", "SHA256SUMS",
    }  # fmt: skip
    assert call_main(["verify", str(change)]) == 0


def test_a_change_whose_keys_are_gone_is_not_made_with_others(refused: Callable[..., str], at: Path) -> None:
    for pair in (at / "pki/prod/hosts/infra0").glob("etcd-peer-*"):
        shutil.rmtree(pair)
    refused(4, "build", "cluster.yaml", "--change", "create", "--output", "again")
    # The newest has no bundle for infra0, and is the same without that.
    assert call_main(["build", "cluster.yaml"]) == 0
    shutil.rmtree(at / "pki/prod/hosts/infra1")
    assert "3-configure" in refused(4, "build", "cluster.yaml")


def test_a_store_from_an_older_backup(refused: Callable[..., str], at: Path) -> None:
    shutil.copytree(at / "pki", at / "backup")
    edit_spec(at, **HEARTBEAT_300, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert call_main(["build", "cluster.yaml"]) == 0
    assert call_main(["renew", "cluster.yaml"]) == 0
    shutil.rmtree(at / "pki")
    (at / "backup").rename(at / "pki")
    refused(4, "build", "cluster.yaml")
    # What comes out the same is written down again; nothing else takes its place.
    shutil.rmtree(at / "out/prod/5-renew")
    edit_spec(at, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert "4-configure" in refused(4, "build", "cluster.yaml", "--replace")
    edit_spec(at, **HEARTBEAT_300, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert call_main(["build", "cluster.yaml"]) == 0
    assert [each["name"] for each in read_history_entries(at)] == [
        "create",
        "2-configure",
        "3-configure",
        "4-configure",
    ]


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (b"", "changes.jsonl is empty, but changes have been built for this cluster (restore it from a backup)"),
        (b'{"entry":"change","for', "changes.jsonl is empty, but changes have been built for this cluster"),
        (b"\n\n\n", "changes.jsonl:1 is damaged (restore it from a backup)"),
        (None, "changes.jsonl is missing, but changes have been built for this cluster (restore it from a backup)"),
    ],
    ids=["emptied", "cut off", "blank lines", "removed"],
)
def test_a_history_that_was_lost_is_no_first_build(
    content: bytes | None, said: str, refused: Callable[..., str], at: Path
) -> None:
    """The folders of changes are carried away; the store alone has to know that the cluster has lived."""
    shutil.rmtree(at / "out")
    history = at / "pki/prod/changes.jsonl"
    history.unlink()
    if content is not None:
        history.write_bytes(content)
        history.chmod(0o600)
    for words in (["build"], ["plan"], ["build", "--change", "create"], ["renew"], ["adopt"], ["withdraw"]):
        assert f"pki/prod/{said}" in refused(4, words[0], "cluster.yaml", *words[1:]), words


@pytest.mark.long("test_every_change_can_be_made_again")
def test_made_again_as_it_was_made(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(2))
    first = build(tmp_path, "--base", "--seal", "--split", "30K", "--extension", "txt")
    expected = read_tree(first)
    write_spec(tmp_path, make_spec_data(2, **HEARTBEAT_200))
    build(tmp_path)
    shutil.rmtree(first)
    assert read_tree(build(tmp_path, "--change", "create")) == expected
    done = run(tmp_path, "build", "cluster.yaml", "--change", "create", "--seal")
    assert done.returncode == 2
    assert "--change" in done.stderr
    done = run(tmp_path, "build", "cluster.yaml", "--change", "create", "--sign-key", "key")
    assert done.returncode == 2


def test_what_another_bundlegen_made_is_left(at: Path, capsys: pytest.CaptureFixture[str]) -> None:
    history = at / "pki/prod/changes.jsonl"
    version = read_history_entries(at)[0]["bundlegen"]
    history.write_text(history.read_text().replace(f'"bundlegen":"{version}"', '"bundlegen":"0.2.99"'))
    before = read_stable_files(at)
    capsys.readouterr()
    assert call_main(["build", "cluster.yaml"]) == 0
    out, err = capsys.readouterr()
    assert "out/prod/3-configure" in err
    assert out == "Change 3-configure of prod is in out/prod/3-configure\n"
    assert read_stable_files(at) == before
    assert call_main(["build", "cluster.yaml", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["madeBy"] == "0.2.99"
    shutil.rmtree(at / "out/prod/3-configure")
    assert call_main(["build", "cluster.yaml"]) == 4
    said = capsys.readouterr().err
    assert "3-configure" in said
    assert "--replace" in said
    assert call_main(["build", "cluster.yaml", "--replace"]) == 0
    assert len(read_history_entries(at)) == 4
