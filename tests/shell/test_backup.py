"""Scheduled snapshots: the timer, retention and the age check of the health report."""

import json
import os
import re
import time

import pytest

from tests.support.manual import read_example
from tests.support.parametrization import LONG
from tests.support.prerequisites import require_command
from tests.support.shell.change_payloads import configure_payload, renew_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT, snapshot_response
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload
from tests.support.shell.restore import run_restore

UNIT_PREFIX = "/etc/systemd/system/bundlegen-snapshot"
SNAPSHOT_COMMAND = "/usr/local/bin/bundlegen-snapshot"
BACKUP_DIR = "/srv/snapshots"
BACKUP_CONF = {"BACKUP_SCHEDULE": "daily", "BACKUP_KEEP": "2", "BACKUP_DIR": BACKUP_DIR}


def with_backup(payload):
    payload.conf |= BACKUP_CONF
    command = f'#!/bin/bash\nexec /bin/bash -p {CLUSTER_STATE_DIR}/bundle/install.sh snapshot "$@"\n'
    payload.files[SNAPSHOT_COMMAND] = ("0755", command.encode())
    payload.files[f"{UNIT_PREFIX}.service"] = (
        "0644",
        f"[Service]\nExecStart={SNAPSHOT_COMMAND} --scheduled\n".encode(),
    )
    payload.files[f"{UNIT_PREFIX}.timer"] = ("0644", b"[Timer]\nOnCalendar=daily\n")
    return payload


@pytest.fixture
def member(host):
    host.set_stub("snapshot", snapshot_response())
    host.path("/srv").mkdir(exist_ok=True)
    host.ensure_installed(with_backup(Payload()))
    return host


def snapshot_name(day, *, host="infra0", year=2026):
    return f"test-{host}-{year}010{day}T020000Z-scheduled.db"


def list_snapshots(host):
    return sorted(path.name for path in host.path(BACKUP_DIR).glob("*.db"))


def get_backup_verdict(host):
    result = host.execute(HEALTH, "--json")
    assert result.returncode == 0, result.stdout
    (check,) = [check for check in json.loads(result.stdout)["checks"] if check["name"] == "backup"]
    return check["verdict"]


def test_scheduled_snapshot_keeps_newest_and_health_reports_age(member):
    assert (member.read_stub("backup-timer"), get_backup_verdict(member)) == ("on\n", "ok")
    for day in (1, 2, 3):
        member.path(BACKUP_DIR).mkdir(exist_ok=True)
        member.path(f"{BACKUP_DIR}/{snapshot_name(day)}").write_bytes(b"old")
    member.path(f"{BACKUP_DIR}/another.db").write_bytes(b"somebody's")
    result = member.execute(SNAPSHOT_COMMAND, "--scheduled")
    assert result.returncode == 0, result.stdout + result.stderr
    snapshots = list_snapshots(member)
    assert snapshots[0] == "another.db"
    assert snapshots[1] == snapshot_name(3)
    assert len(snapshots) == 3
    assert member.path(f"{BACKUP_DIR}/{snapshots[2]}").read_bytes() == VALID_SNAPSHOT
    assert get_backup_verdict(member) == "ok"
    old = time.time() - 3 * 86400
    os.utime(member.path(f"{BACKUP_DIR}/{snapshots[2]}"), (old, old))
    assert get_backup_verdict(member) == "warning"
    assert member.execute(HEALTH, "--cluster", "--scheduled").returncode == 14
    assert member.execute(HEALTH, "--before-reboot", "--accept-downtime").returncode == 0


def test_scheduled_snapshots_leave_their_reserve_on_the_disk_of_kubelet(member):
    """Of 340 MiB, every snapshot leaves 256."""
    member.path(BACKUP_DIR).mkdir()
    mounts = f"mount -t tmpfs -o size=340m disk {BACKUP_DIR} && mount --mkdir --bind {BACKUP_DIR} /var/lib/kubelet"
    assert member.execute("/bin/sh", "-c", mounts).returncode == 0
    member.path(f"{BACKUP_DIR}/{snapshot_name(1)}").write_bytes(bytes(90 << 20))
    last_good = member.path(f"{BACKUP_DIR}/{snapshot_name(2)}")
    last_good.write_bytes(VALID_SNAPSHOT)
    logs = member.path(f"{BACKUP_DIR}/logs")
    logs.write_bytes(bytes(90 << 20))
    before = list_snapshots(member)
    assert (member.execute(SNAPSHOT_COMMAND, "--scheduled").returncode, list_snapshots(member)) == (11, before)
    assert re.search(r"warning +backup .* not enough space", member.execute(HEALTH).stdout)
    logs.unlink()
    assert member.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 0
    assert list_snapshots(member)[:-1] == [last_good.name]


def test_new_snapshot_is_kept_when_older_ones_are_dated_in_future(member):
    member.path(BACKUP_DIR).mkdir()
    future_names = [snapshot_name(day, year=2099) for day in (1, 2)]
    for file_name in future_names:
        path = member.path(f"{BACKUP_DIR}/{file_name}")
        path.write_bytes(b"old")
        os.utime(path, (time.time() + 9 * 86400,) * 2)
    assert member.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 0
    new, kept = list_snapshots(member)
    assert kept == future_names[1]
    assert member.path(f"{BACKUP_DIR}/{new}").read_bytes() == VALID_SNAPSHOT


def test_retention_ignores_snapshots_of_other_hosts(member):
    """The hosts share the directory, and `infra0` is a prefix of `infra0-2`."""
    member.path(BACKUP_DIR).mkdir()
    others = [snapshot_name(day, host="infra0-2") for day in range(1, 6)]
    for file_name in others:
        member.path(f"{BACKUP_DIR}/{file_name}").write_bytes(b"theirs")
    assert member.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 0
    assert set(others) < set(list_snapshots(member))


@pytest.mark.long("repeats the retention test with the default directory")
def test_retention_ignores_unscheduled_snapshots(host):
    """By default, manual and pre-upgrade snapshots are in the same directory as scheduled ones."""
    host.set_stub("snapshot", snapshot_response())
    payload = with_backup(Payload())
    payload.conf["BACKUP_DIR"] = f"{CLUSTER_STATE_DIR}/snapshots"
    host.ensure_installed(payload)
    # A scheduled snapshot on etcd's file system must leave more space free than the sandbox has by default.
    assert host.execute("/usr/bin/mount", "-o", "remount,size=3g", "/var").returncode == 0
    assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "snapshot").returncode == 0
    (manual_snapshot,) = host.path(f"{CLUSTER_STATE_DIR}/snapshots").iterdir()
    for day in (1, 2):
        (manual_snapshot.parent / snapshot_name(day)).write_bytes(b"old")
    assert host.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 0
    remaining = {path.name for path in manual_snapshot.parent.iterdir()}
    assert len(remaining) == 3
    assert {manual_snapshot.name, snapshot_name(2)} < remaining


def test_scheduled_snapshot_refuses_when_backup_disk_is_not_mounted(member):
    assert member.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 0
    before = list_snapshots(member)
    member.write("/etc/fstab", f"/dev/sdb1 {BACKUP_DIR} ext4 defaults 0 2\n")
    result = member.execute(SNAPSHOT_COMMAND, "--scheduled")
    assert (result.returncode, list_snapshots(member)) == (11, before)


def test_old_snapshots_are_kept_when_new_one_is_truncated(member):
    member.path(BACKUP_DIR).mkdir()
    for day in (1, 2):
        member.path(f"{BACKUP_DIR}/{snapshot_name(day)}").write_bytes(b"old")
    before = list_snapshots(member)
    member.set_stub("snapshot", snapshot_response(VALID_SNAPSHOT[:-1]))
    assert member.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 14
    assert list_snapshots(member) == before


@pytest.mark.parametrize("mode", ["lagging", pytest.param("waiting", marks=LONG)])
def test_member_that_may_be_stale_takes_no_scheduled_snapshot_and_health_says_so(member, mode):
    """A lagging member knows its leader, but cannot answer a read."""
    member.path(BACKUP_DIR).mkdir()
    for day in (1, 2):
        member.path(f"{BACKUP_DIR}/{snapshot_name(day)}").write_bytes(b"good")
    before = list_snapshots(member)
    member.set_stub("etcd-mode", mode)
    assert member.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 14
    assert list_snapshots(member) == before
    assert member.execute(SNAPSHOT_COMMAND, "--output", "/srv/by-hand.db").returncode == 0

    member.set_stub("etcd-mode", "healthy")
    assert re.search(r"warning +backup +the last scheduled snapshot failed .* stale", member.execute(HEALTH).stdout)
    assert member.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 0
    assert get_backup_verdict(member) == "ok"


@pytest.mark.long("test_scheduled_snapshot_keeps_newest_and_health_reports_age covers enabling the timer")
def test_disabling_backups_keeps_snapshots_and_rollback_reenables_timer(host):
    host.set_stub("snapshot", snapshot_response())
    host.ensure_installed(with_backup(Payload()))
    host.path("/srv").mkdir(exist_ok=True)
    assert host.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 0
    disabling_dir = host.unpack(configure_payload(), "off")
    result = host.run(disabling_dir, "install")
    assert result.returncode == 0, result.stdout + result.stderr
    assert host.read_stub("backup-timer") == ""
    assert not host.path(SNAPSHOT_COMMAND).exists()
    assert not host.path(f"{UNIT_PREFIX}.timer").exists()
    assert len(list_snapshots(host)) == 1
    assert "Already installed" in host.run(disabling_dir, "install").stdout
    result = host.run(disabling_dir, "rollback")
    assert result.returncode == 0, result.stdout + result.stderr
    assert host.path(f"{UNIT_PREFIX}.timer").exists()
    assert host.read_stub("backup-timer") == "on\n"


def test_invalid_schedule_fails_preflight(host):
    payload = with_backup(Payload())
    payload.conf["BACKUP_SCHEDULE"] = "every now and then"
    result = host.install(payload)
    assert result.returncode == 11
    assert "backup: " in result.stderr


@pytest.mark.long("repeats test_disabling_backups_keeps_snapshots_and_rollback_reenables_timer with renew")
def test_renew_includes_skipped_backup_change(host):
    """The host skipped the `configure` bundles. A rollback behaves as if it had run them."""
    host.ensure_installed(Payload())
    enabling = renew_payload("3-renew", after="2-configure")
    result = host.install(with_backup(enabling))
    assert result.returncode == 0, result.stdout + result.stderr
    assert host.read_stub("backup-timer") == "on\n"
    disabling_dir = host.unpack(renew_payload("5-renew", after="4-configure", issue=5), "off")
    result = host.run(disabling_dir, "install")
    assert result.returncode == 0, result.stdout + result.stderr
    assert (host.read_stub("backup-timer"), host.path(f"{UNIT_PREFIX}.timer").exists()) == ("", False)
    kubelet = host.read_stub("kubelet-pid")
    assert host.run(disabling_dir, "rollback").returncode == 0
    assert host.read_stub("backup-timer") == "on\n"
    assert host.read_stub("kubelet-pid") == kubelet
    assert host.install(with_backup(enabling), "rollback").returncode == 0
    assert (host.read_stub("backup-timer"), host.path(f"{UNIT_PREFIX}.timer").exists()) == ("", False)


@pytest.mark.long("a rare combination of backup and restore")
def test_timer_does_not_delete_snapshot_after_etcd_stopped_for_restore(member):
    member.path(BACKUP_DIR).mkdir()
    member.path(f"{BACKUP_DIR}/{snapshot_name(1)}").write_bytes(VALID_SNAPSHOT)
    for day in (2, 3):
        member.path(f"{BACKUP_DIR}/{snapshot_name(day)}").write_bytes(b"old")
    run_restore(member, "stop", conf=BACKUP_CONF)
    assert member.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 14
    run_restore(member, conf=BACKUP_CONF)


PROGRAM = "/srv/bin/copy"


def install_with_program(host, text, seconds=60):
    host.set_stub("snapshot", snapshot_response())
    host.write(PROGRAM, text).chmod(0o755)
    for directory in ("/srv", "/srv/bin"):
        host.path(directory).chmod(0o755)
    payload = with_backup(Payload())
    payload.conf |= {"AFTER_SNAPSHOT": PROGRAM, "AFTER_SNAPSHOT_SECONDS": str(seconds)}
    host.expect_exit(0, payload)
    return payload


def test_example_of_the_manual_copies_an_encrypted_snapshot_and_health_warns_while_it_fails(host):
    require_command("age")
    copy = read_example("encrypt-snapshot.sh")
    decrypt = "".join(line[1:] for line in copy.splitlines(keepends=True) if line.startswith("#   "))
    install_with_program(host, copy)
    setup = "age-keygen -o /srv/backup-key.txt && age-keygen -y /srv/backup-key.txt > /etc/etcd-backup-recipients"
    assert host.execute("/bin/sh", "-c", f"mkdir -p /mnt/offsite && {setup}").returncode == 0
    assert host.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 13
    assert (len(list_snapshots(host)), get_backup_verdict(host)) == (1, "warning")

    host.execute("/bin/sh", "-c", "mount -t tmpfs offsite /mnt/offsite && sleep 1")
    assert host.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 0
    assert get_backup_verdict(host) == "ok"
    name = list_snapshots(host)[-1]
    assert VALID_SNAPSHOT[-32:] not in host.path(f"/mnt/offsite/{name}.age").read_bytes()
    result = host.execute("/bin/sh", "-ec", f"cd /srv; cp /mnt/offsite/* .; name={name}\n{decrypt}")
    assert (result.returncode, host.path(f"/srv/{name}").read_bytes()) == (0, VALID_SNAPSHOT), result.stderr


@pytest.mark.parametrize(
    "command",
    [
        "chmod g+w /srv/bin",
        pytest.param(f"chown 1000 {PROGRAM}", marks=LONG),
        pytest.param(f"chmod o+w {PROGRAM}", marks=LONG),
        pytest.param(
            f"mkdir -m 777 /srv/open && mv {PROGRAM} /srv/real && ln -s /srv/real /srv/open/link"
            f" && ln -s ../open/link {PROGRAM}",
            marks=LONG,
        ),
    ],
)
def test_program_that_others_can_modify_is_not_run(host, command):
    payload = install_with_program(host, "#!/bin/sh\ntouch /srv/ran\n")
    assert host.execute("/bin/sh", "-c", command).returncode == 0
    result = host.execute(SNAPSHOT_COMMAND, "--scheduled")
    assert (result.returncode, len(list_snapshots(host)), host.path("/srv/ran").exists()) == (13, 1, False)
    assert re.search(r"failed +backup ", host.expect_exit(11, payload, "preflight"))
    host.execute("/bin/sh", "-c", f"{re.search('chown root .*', result.stderr)[0]}; sleep 1")
    assert (host.execute(SNAPSHOT_COMMAND, "--scheduled").returncode, host.path("/srv/ran").exists()) == (0, True)


@pytest.mark.long("waits for the time limit")
def test_program_and_its_children_are_stopped_at_the_time_limit(host):
    text = "#!/bin/sh\ntest -e /run/bundlegen/lock && exit 5\n/bin/sleep 600 &\necho $! > /srv/child\nwait\n"
    install_with_program(host, text, seconds=2)
    result = host.execute(SNAPSHOT_COMMAND, "--scheduled", timeout=100)
    assert (result.returncode, "within 2 s" in result.stderr) == (13, True)
    assert not host.execute("/bin/sh", "-c", "cat /proc/$(cat /srv/child)/cmdline").stdout
    assert get_backup_verdict(host) == "warning"


@pytest.mark.long("a variant of a failed run")
def test_health_warns_after_a_run_that_was_killed(host):
    install_with_program(host, "#!/bin/bash\nread -r _ _ _ run _ < /proc/$PPID/stat\nkill -9 $run\n")
    host.execute(SNAPSHOT_COMMAND, "--scheduled")
    assert get_backup_verdict(host) == "warning"


def read_last_snapshot_time(host):
    host.execute(HEALTH, "--metrics", "/srv/m.prom")
    return int(
        re.search(r"^bundlegen_health_last_snapshot_seconds.* (\d+)$", host.path("/srv/m.prom").read_text(), re.M)[1]
    )


@pytest.mark.parametrize(
    ("command", "extensions"),
    [
        ('gzip "$1"', [".db.gz"] * 2),
        pytest.param('mv "$1" /srv/bin/', [], marks=LONG),
        pytest.param('mv "$1" "${1%.db}.enc" && touch "$1.sha256"', [".db.sha256", ".enc"] * 2, marks=LONG),
        pytest.param('gzip -k "$1"', [".db.gz", ".db", ".db.gz", ".db", ".db.gz"], marks=LONG),
    ],
    ids=["compresses", "moves", "renames", "keeps the original"],
)
def test_retention_and_health_follow_a_program_that_replaces_the_snapshot(host, command, extensions):
    install_with_program(host, f"#!/bin/sh\n{command} && /bin/sleep 1\n")
    foreign = host.write(f"{BACKUP_DIR}/{snapshot_name(1)}.gz", "of another machine")
    started_at = int(time.time())
    for _ in range(3):
        assert host.execute(SNAPSHOT_COMMAND, "--scheduled").returncode == 0
    foreign.unlink()
    names = sorted(path.name for path in host.path(BACKUP_DIR).iterdir())
    assert [name.partition("-scheduled")[2] for name in names if name[0] != "."] == extensions
    assert len(names) - len(extensions) == (2 if extensions else 0)
    assert get_backup_verdict(host) == "ok"
    assert started_at <= read_last_snapshot_time(host) <= time.time()


@pytest.mark.long("a variant of a failed run")
def test_snapshot_that_a_failing_program_removed_is_not_a_good_one(host):
    install_with_program(host, '#!/bin/sh\nmv "$1" "$1.part"\nexit 1\n')
    result = host.execute(SNAPSHOT_COMMAND, "--scheduled")
    assert (result.returncode, "was kept" in result.stderr, read_last_snapshot_time(host)) == (13, False, 0)
