"""Snapshots that a timer takes: on and off with the specification, the newest ones kept, and old ones said."""

import json
import os
import time

import pytest

from tests.support.shell.change_payloads import configure_payload, renew_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT, snapshot_response
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload
from tests.support.shell.restore import run_restore

UNITS = "/etc/systemd/system/bundlegen-snapshot"
COMMAND = "/usr/local/bin/bundlegen-snapshot"
DIR = "/srv/snapshots"
CONF = {"BACKUP_SCHEDULE": "daily", "BACKUP_KEEP": "2", "BACKUP_DIR": DIR}


def with_backup(payload):
    payload.conf |= CONF
    command = f'#!/bin/bash\nexec /bin/bash -p {CLUSTER_STATE_DIR}/bundle/install.sh snapshot "$@"\n'
    payload.files[COMMAND] = ("0755", command.encode())
    payload.files[f"{UNITS}.service"] = ("0644", f"[Service]\nExecStart={COMMAND} --scheduled\n".encode())
    payload.files[f"{UNITS}.timer"] = ("0644", b"[Timer]\nOnCalendar=daily\n")
    return payload


@pytest.fixture
def member(host):
    host.set_stub("snapshot", snapshot_response())
    host.path("/srv").mkdir(exist_ok=True)
    host.ensure_installed(with_backup(Payload()))
    return host


def name(day, *, host="infra0", year=2026):
    return f"test-{host}-{year}010{day}T020000Z-scheduled.db"


def taken(host):
    return sorted(path.name for path in host.path(DIR).glob("*.db"))


def told(host):
    """Whether the health report is content with the snapshots."""
    done = host.execute(HEALTH, "--json")
    assert done.returncode == 0, done.stdout
    (check,) = [check for check in json.loads(done.stdout)["checks"] if check["name"] == "backup"]
    return check["verdict"]


def test_the_newest_are_kept(member):
    assert member.read_stub("backup-timer") == "on\n"
    for day in (1, 2, 3):
        member.path(DIR).mkdir(exist_ok=True)
        member.path(f"{DIR}/{name(day)}").write_bytes(b"old")
    member.path(f"{DIR}/another.db").write_bytes(b"somebody's")
    done = member.execute(COMMAND, "--scheduled")
    assert done.returncode == 0, done.stdout + done.stderr
    found = taken(member)
    assert found[0] == "another.db"
    assert found[1] == name(3)
    assert len(found) == 3
    assert member.path(f"{DIR}/{found[2]}").read_bytes() == VALID_SNAPSHOT
    assert told(member) == "ok"
    old = time.time() - 3 * 86400
    os.utime(member.path(f"{DIR}/{found[2]}"), (old, old))
    assert told(member) == "warning"


def test_a_clock_that_was_ahead(member):
    """What was taken then is older than what is taken now, though its name is later."""
    member.path(DIR).mkdir()
    ahead = [name(day, year=2099) for day in (1, 2)]
    for each in ahead:
        path = member.path(f"{DIR}/{each}")
        path.write_bytes(b"old")
        os.utime(path, (time.time() + 9 * 86400,) * 2)
    assert member.execute(COMMAND, "--scheduled").returncode == 0
    new, kept = taken(member)
    assert kept == ahead[1]
    assert member.path(f"{DIR}/{new}").read_bytes() == VALID_SNAPSHOT


def test_those_of_another_host_stay(member):
    """In a folder that hosts share; `infra0-2` begins as `infra0` does."""
    member.path(DIR).mkdir()
    others = [name(day, host="infra0-2") for day in range(1, 6)]
    for each in others:
        member.path(f"{DIR}/{each}").write_bytes(b"theirs")
    assert member.execute(COMMAND, "--scheduled").returncode == 0
    assert set(others) < set(taken(member))


@pytest.mark.long("the same command in another folder")
def test_those_that_the_timer_has_not_taken_stay(host):
    """By default they are in the same folder: an operator's, and the one that is the way back from an upgrade."""
    host.set_stub("snapshot", snapshot_response())
    payload = with_backup(Payload())
    payload.conf["BACKUP_DIR"] = f"{CLUSTER_STATE_DIR}/snapshots"
    host.ensure_installed(payload)
    assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "snapshot").returncode == 0
    (own,) = host.path(f"{CLUSTER_STATE_DIR}/snapshots").iterdir()
    for day in (1, 2):
        (own.parent / name(day)).write_bytes(b"old")
    assert host.execute(COMMAND, "--scheduled").returncode == 0
    left = {path.name for path in own.parent.iterdir()}
    assert len(left) == 3
    assert {own.name, name(2)} < left


def test_a_disk_that_is_not_mounted(member):
    """Nothing goes to the disk below, whatever is there already."""
    assert member.execute(COMMAND, "--scheduled").returncode == 0
    before = taken(member)
    member.write("/etc/fstab", f"/dev/sdb1 {DIR} ext4 defaults 0 2\n")
    done = member.execute(COMMAND, "--scheduled")
    assert (done.returncode, taken(member)) == (11, before)


def test_an_old_one_goes_only_when_the_new_one_is_whole(member):
    member.path(DIR).mkdir()
    for day in (1, 2):
        member.path(f"{DIR}/{name(day)}").write_bytes(b"old")
    before = taken(member)
    member.set_stub("snapshot", snapshot_response(VALID_SNAPSHOT[:-1]))
    assert member.execute(COMMAND, "--scheduled").returncode == 14
    assert taken(member) == before


@pytest.mark.long("test_the_newest_are_kept switches it on")
def test_on_and_off_and_back(host):
    """What turns it off leaves the snapshots; a rollback turns it on again."""
    host.set_stub("snapshot", snapshot_response())
    host.ensure_installed(with_backup(Payload()))
    host.path("/srv").mkdir(exist_ok=True)
    assert host.execute(COMMAND, "--scheduled").returncode == 0
    off = host.unpack(configure_payload(), "off")
    done = host.run(off, "install")
    assert done.returncode == 0, done.stdout + done.stderr
    assert host.read_stub("backup-timer") == ""
    assert not host.path(COMMAND).exists()
    assert not host.path(f"{UNITS}.timer").exists()
    assert len(taken(host)) == 1
    assert "Already installed" in host.run(off, "install").stdout
    done = host.run(off, "rollback")
    assert done.returncode == 0, done.stdout + done.stderr
    assert host.path(f"{UNITS}.timer").exists()
    assert host.read_stub("backup-timer") == "on\n"


def test_what_systemd_does_not_understand(host):
    payload = with_backup(Payload())
    payload.conf["BACKUP_SCHEDULE"] = "every now and then"
    done = host.install(payload)
    assert done.returncode == 11
    assert "backup: " in done.stderr


@pytest.mark.long("test_on_and_off_and_back, by another operation")
def test_renew_makes_up_for_what_began_or_ended_them(host):
    """The bundle of `configure` was skipped here; the way back is as after that one."""
    host.ensure_installed(Payload())
    on = renew_payload("3-renew", after="2-configure")
    done = host.install(with_backup(on))
    assert done.returncode == 0, done.stdout + done.stderr
    assert host.read_stub("backup-timer") == "on\n"
    off = host.unpack(renew_payload("5-renew", after="4-configure", issue=5), "off")
    done = host.run(off, "install")
    assert done.returncode == 0, done.stdout + done.stderr
    assert (host.read_stub("backup-timer"), host.path(f"{UNITS}.timer").exists()) == ("", False)
    kubelet = host.read_stub("kubelet-pid")
    assert host.run(off, "rollback").returncode == 0
    assert host.read_stub("backup-timer") == "on\n"
    assert host.read_stub("kubelet-pid") == kubelet
    assert host.install(with_backup(on), "rollback").returncode == 0
    assert (host.read_stub("backup-timer"), host.path(f"{UNITS}.timer").exists()) == ("", False)


@pytest.mark.long("a warning")
def test_one_that_is_to_be_restored(member):
    """The timer may remove it as long as etcd runs, which is said, and not any more once that is stopped."""
    member.path(DIR).mkdir()
    member.path(f"{DIR}/{name(1)}").write_bytes(VALID_SNAPSHOT)
    for day in (2, 3):
        member.path(f"{DIR}/{name(day)}").write_bytes(b"old")
    run_restore(member, "stop", conf=CONF)
    assert member.execute(COMMAND, "--scheduled").returncode == 14
    run_restore(member, conf=CONF)
