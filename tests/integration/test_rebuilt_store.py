"""What a store supersedes that ``diagnose`` has rebuilt, whatever the clocks show."""

import json
import shutil
from datetime import timedelta

import pytest

from tests.support.frozen import thaw_case
from tests.support.team import Host, Workstation


@pytest.fixture
def team(tmp_path):
    """Return Ann with the current store, Bob with an outdated copy, and a host that has run her 2-renew."""
    ann, host = Workstation(tmp_path / "ann/site"), Host(tmp_path)
    ann.edit()
    ann.run("build")
    bob = ann.clone(tmp_path / "bob/site")
    ann.run("renew")
    host.clock_offset = timedelta(days=9)
    for change in ("create", "2-renew"):
        host.install(ann.output / change)
    return ann, bob, host


def reconcile(station, host, expect=0):
    host.copy_receipts(station.path)
    return station.run("reconcile receipts", expect)


def test_diagnosis_of_an_outdated_store_has_the_ways_out_of_any_other_evidence(team):
    ann, bob, host = team
    finding = bob.diagnose([host])["findings"][0]["message"]
    reconcile(bob, host, 6)
    for start in ("In Git", "With that copy"):
        assert bob.find_commands(finding, start) == bob.find_commands(bob.run("renew", 4), start)
    bob.follow(finding, "With that copy", ann.store)
    reconcile(bob, host)


@pytest.mark.parametrize("has_ca_key", [True, False])
def test_rebuilt_store_supersedes_the_earlier_changes_in_spite_of_a_slow_clock(team, has_ca_key):
    ann, bob, host = team
    ann.run("renew --new")  # No host runs it, so the rebuild cannot know it.
    if not has_ca_key:
        shutil.rmtree(bob.store)
        bob.clock_offset = timedelta(days=-3)
    host.token = "prod-0123456789abcdef-5-0123456789abcdef"
    bob.rebuild_store([host])
    assert json.loads((bob.store / "store.json").read_text())["initialClusterToken"] == host.token
    change = "4-renew" if has_ca_key else "4-rotate-ca"
    assert "2-renew" in reconcile(bob, host, 6)
    bob.run("status")
    assert host.judge(bob.output / change) == "ok"
    host.install(bob.output / change)
    reconcile(bob, host)
    assert host.judge(ann.output / "3-renew") == "failed"

    ann.take_store(bob.store)
    ann.run("status")
    ann.run("renew")
    host.install(ann.output / "5-renew")
    reconcile(ann, host)
    ann.take_store(bob.store)
    assert "contains 5-renew" in ann.run("renew", 4)


@pytest.mark.parametrize("has_ca_key", [True, False])
def test_rebuilt_store_keeps_the_bootstrap_settings_of_members_that_joined_later(tmp_path, has_ca_key):
    ann, hosts = Workstation(tmp_path / "ann/site"), [Host(tmp_path, f"infra{index}") for index in range(3)]
    ann.edit()
    ann.run("build")
    bob = ann.clone(tmp_path / "bob/site")
    for station in (ann, bob):
        station.host_count = 3
        station.edit()
    ann.run("build")
    ann.run("renew")
    for host in hosts:
        host.install(ann.output / "3-renew")
    if not has_ca_key:
        shutil.rmtree(bob.store)
    bob.rebuild_store(hosts)
    change = "5-renew" if has_ca_key else "5-rotate-ca"
    expected = ann.read_record("3-renew")["members"]
    assert [member["state"] for member in expected] == ["new", "existing", "existing"]
    assert bob.read_record(change)["members"] == expected
    bob.run(f"verify out/prod/{change}")


def test_rebuilt_store_that_was_never_rolled_out_does_not_override_later_changes(team):
    ann, bob, host = team
    bob.clock_offset = timedelta(days=20)
    bob.rebuild_store([host])
    ann.run("renew --new")
    host.install(ann.output / "3-renew")
    assert [host.judge(bob.output / change) for change in ("3-adopt", "4-renew")] == ["failed", "failed"]
    assert "infra0 ran 3-renew" in reconcile(bob, host, 6)
    ann.take_store(bob.store)
    shutil.rmtree(ann.store / "unknown-receipts")
    assert "contains 3-renew" in ann.run("renew", 4)


@pytest.mark.long("test_store_adopted_by_hand_is_no_fork_but_the_lost_one_is_outdated has such a store daily")
def test_store_that_an_earlier_release_has_rebuilt_keeps_working(tmp_path):
    case, host = thaw_case("0.7.0", "rebuilt", tmp_path), Host(tmp_path)
    ann, bob = Workstation(case / "lost"), Workstation(case / "new")
    for change in ("create", "2-renew"):
        host.install(ann.output / change)
    bob.run("renew --new")
    assert host.judge(bob.output / "3-renew") == "ok"
    host.install(bob.output / "3-renew")
    reconcile(bob, host)
    ann.take_store(bob.store)
    ann.run("status")
    ann.run("renew")
