"""The evidence in a report, on which diagnose bases its claims."""

import hashlib
import json
import os
import shutil
import struct

import pytest

from bundlegen.recovery.assessment.problems import list_foreign_certificates
from bundlegen.recovery.inputs.report import Report
from tests.support.etcd_database import make_database, make_revision
from tests.support.shell.control_plane import ControlPlanePayload
from tests.support.shell.member_data import write_member_data
from tests.support.shell.members import stop_local_member
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, Payload

INSTALLED = f"{CLUSTER_STATE_DIR}/bundle"
MEMBER_DIR = "/var/lib/etcd/member"


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    return host


def call(host, script):
    """Run shell code with the functions and the settings of a bundle, and return its output."""
    directory = host.unpack(Payload())
    prologue = f"source <(sed '$d' {directory}/install.sh); PAYLOAD_DIR={directory}; clean_environment"
    result = host.execute("/bin/bash", "-c", f"{prologue}; load_bundle; load_member_settings; {script} || exit")
    assert result.returncode == 0, result.stderr
    return result.stdout


def list_items(host, function):
    return [json.loads(line) for line in call(host, function).splitlines()]


def read_facts(report):
    return json.loads(report.read_text().split("===== ")[1].removeprefix("Facts =====\n"))


def write_database(host, path, revision, modified_at, *, is_snapshot=False, member_id=b"7"):
    meta = {b"consistent_index": struct.pack(">Q", 2 * revision)}
    keys = {make_revision(2): b"", make_revision(revision): b""}
    content = make_database(key=keys, meta=meta, members={member_id: b"{}"})
    file = host.write(path)
    file.write_bytes(content + (hashlib.sha256(content).digest() if is_snapshot else b""))
    os.utime(file, (modified_at, modified_at))
    return file


def test_report_describes_the_data_and_its_database(member):
    database = write_database(member, f"{MEMBER_DIR}/snap/db", 300, 1700000000)
    member.write("/etc/fstab", "/dev/sdx /var/lib/containerd ext4 nofail 0 0\n/dev/sdy /srv/other ext4 nofail 0 0\n")
    member.set_stub("enabled", "masked")
    member.run(INSTALLED, "health", "--report", "/root/report.txt")
    facts = read_facts(member.path("/root/report.txt"))
    assert "/var/lib/etcd".startswith(facts["dataMount"] or "none")
    assert "kubelet.service" in facts["maskedUnits"]
    assert (facts["data"]["path"], facts["data"]["commit"], facts["data"]["isWalDamaged"]) == (MEMBER_DIR, 0, False)
    assert facts["database"] == {
        "path": f"{MEMBER_DIR}/snap/db",
        "bytes": database.stat().st_size,
        "modifiedAt": 1700000000,
        "revision": 300,
        "appliedIndex": 600,
        "wasChanging": False,
        "isSetAside": False,
    }
    assert (facts["missingMount"], facts["missingMounts"]) == ("", ["/var/lib/containerd"])
    assert facts["installed"]["version"] == Payload().conf["BUNDLEGEN_VERSION"]
    assert (facts["requestedAt"], facts["failedRuns"]) == (None, [])


def test_data_outside_the_data_directory_is_reported_unless_a_bundle_has_moved_it_aside(member):
    write_member_data(member, index=70)
    for directory in ("/var/lib/docker/member", "/var/lib/etcd/member.bundlegen-1"):
        shutil.copytree(member.path(MEMBER_DIR), member.path(directory))
    (other,) = list_items(member, "list_other_data_facts")
    assert (other["path"], other["index"]) == ("/var/lib/docker/member", 70)


def test_missing_wal_is_found_elsewhere_if_it_has_the_id_of_the_member(member):
    stop_local_member(member)
    member.write(f"{CLUSTER_STATE_DIR}/member", "DATA_DIR='/var/lib/etcd'\nMEMBER_ID='7'\nCLUSTER_ID='9'\n")
    for member_id, index, directory in ((7, 70, "/srv/#12"), (8, 80, "/srv/#13")):
        write_member_data(member, member=member_id, cluster=9, index=index)
        shutil.move(member.path(f"{MEMBER_DIR}/wal"), member.path(directory))
    assert list_items(member, "print_misplaced_wal_facts") == [{"path": "/srv/#12", "index": 70}]


def test_databases_and_snapshots_of_the_member_are_found_under_any_name(member):
    stop_local_member(member)
    member.write(f"{CLUSTER_STATE_DIR}/member", "DATA_DIR='/var/lib/etcd'\nMEMBER_ID='7'\nRAFT_INDEX='90'\n")
    write_database(member, "/srv/#12", 30, 100)
    write_database(member, "/srv/older", 20, 200)
    write_database(member, "/srv/db.tmp.1", 40, 200)
    write_database(member, "/srv/backup of 10:30", 35, 100, is_snapshot=True)
    write_database(member, "/srv/foreign.db", 50, 300, is_snapshot=True, member_id=b"8")
    member.run(INSTALLED, "health", "--report", "/root/report.txt")
    report = Report.model_validate(read_facts(member.path("/root/report.txt")))
    assert (report.misplaced_database.path, report.misplaced_database.index) == ("/srv/#12", 60)
    assert [(item.path, item.is_intact) for item in report.snapshots] == [("/srv/backup of 10:30", True)]
    assert report.recorded_data.index == 90


@pytest.mark.parametrize("mount_point", ["/var/lib/etcd", f"{MEMBER_DIR}/wal"])
def test_data_beneath_a_mount_is_reported_and_the_mount_stays(host, mount_point):
    write_member_data(host, index=70)
    assert call(host, "print_hidden_data_facts || true") == ""
    host.execute("/usr/bin/mount", "-t", "tmpfs", "tmpfs", mount_point)
    facts = json.loads(call(host, "print_hidden_data_facts"))
    assert (facts["mountPoint"], facts["path"], facts["index"]) == (mount_point, MEMBER_DIR, 70)
    assert call(host, "print_data_facts || true") == ""


def test_position_of_a_database_is_unknown_if_it_changes_while_it_is_read(host):
    write_database(host, f"{MEMBER_DIR}/snap/db", 300, 100)
    commit = f"printf x | dd of={MEMBER_DIR}/snap/db bs=1 seek=64 conv=notrunc status=none"
    facts = json.loads(call(host, f"print_database_revision() {{ {commit}; echo 300; }}; print_database_facts"))
    assert (facts["appliedIndex"], facts["revision"], facts["wasChanging"]) == (0, 0, True)


def test_wal_with_a_segment_of_another_cluster_is_damaged_and_has_no_position(host):
    write_member_data(host, cluster=9, index=900)
    (segment,) = host.path(f"{MEMBER_DIR}/wal").iterdir()
    segment.rename(segment.with_name(f"{1:016x}-{5:016x}.wal"))
    write_member_data(host, index=70)
    assert call(host, f"print_wal_summary {MEMBER_DIR}/wal").split() == ["0", "0", "0", "true"]


def test_file_that_etcd_ignores_is_not_taken_for_the_last_wal_segment(host):
    write_member_data(host, index=20)
    (segment,) = host.path(f"{MEMBER_DIR}/wal").iterdir()
    segment.rename(segment.with_name("old-copy.wal"))
    write_member_data(host, index=70)
    assert call(host, f"print_wal_position {MEMBER_DIR}/wal").split()[1] == "70"


def test_foreign_key_and_ca_are_listed_beside_a_missing_file_and_replaced_once_they_are_moved_aside(member):
    foreign = [f"{PKI}/etcd/ca.crt", f"{PKI}/etcd/peer.key"]
    for path in foreign:
        member.path(path).write_text("another file")
    member.path(f"{PKI}/etcd/server.crt").unlink()
    stop_local_member(member)
    member.run(INSTALLED, "health", "--report", "/root/report.txt")
    report = Report.model_validate(read_facts(member.path("/root/report.txt")))
    assert sorted(list_foreign_certificates(report)) == foreign
    for path in foreign:
        member.path(path).rename(member.path(f"{path}.bundlegen-1"))
    member.expect_exit(0, Payload())
    assert member.path(f"{foreign[1]}.bundlegen-1").read_text() != member.path(foreign[1]).read_text()


def test_database_without_a_wal_is_the_current_one_or_else_the_newest_that_was_set_aside(host):
    for path, modified_at in ((f"{MEMBER_DIR}.bundlegen-1", 300), ("/var/lib/etcd.bundlegen-2/member", 200)):
        write_database(host, f"{path}/snap/db", 5, modified_at)
    facts = json.loads(call(host, "print_database_facts"))
    assert (facts["path"], facts["isSetAside"]) == (f"{MEMBER_DIR}.bundlegen-1/snap/db", True)
    write_database(host, f"{MEMBER_DIR}/snap/db", 5, 100)
    assert json.loads(call(host, "print_database_facts"))["path"] == f"{MEMBER_DIR}/snap/db"


@pytest.mark.long("a variant of the revision in the first test")
def test_revision_of_a_compacted_database_is_that_of_the_compaction(host):
    buckets = {"key": {make_revision(7): b""}, "meta": {b"finishedCompactRev": make_revision(2**33)}}
    host.path("/root/db").write_bytes(make_database(**buckets))
    assert call(host, "print_database_revision /root/db") == str(2**33)


def test_snapshots_are_verified_until_the_newest_intact_one_by_time_and_by_revision(host):
    for time, revision in enumerate((90, 10, 20, 30)):
        file = write_database(
            host, f"{CLUSTER_STATE_DIR}/snapshots/test-infra0-{time}.db", revision, time, is_snapshot=True
        )
    file.write_bytes(file.read_bytes()[:-1] + b"!")
    facts = [(item["revision"], item["isIntact"]) for item in list_items(host, "list_snapshot_facts")]
    assert facts == [(90, True), (10, None), (20, True), (30, False)]


@pytest.mark.parametrize(
    ("hint", "remedy"),
    [
        ("Check this host's clock. If it is correct", "Check this host's clock."),
        ("Run: mount /a.b\nOtherwise", "Run: mount /a.b"),
        ("If the problem remains", ""),
    ],
)
@pytest.mark.long("wording")
def test_pointer_to_diagnose_is_left_out(host, hint, remedy):
    pointer = ", write a report for `bundlegen diagnose`: sh infra0.run -- report"
    host.write("/root/hint", hint + pointer)
    facts = json.loads("{" + call(host, 'print_hint_fields "$(cat /root/hint)"')[1:] + "}")
    assert facts == {"hint": remedy, "hasRemedy": bool(remedy)}


def test_missing_mount_is_found_through_links_and_a_mounted_link_is_not_missing(host):
    host.path("/srv/volume").mkdir(parents=True)
    host.path("/var/lib/etcd").symlink_to("/srv/volume")
    host.write("/etc/fstab", "a /srv/volume ext4 nofail\n#b /var/lib ext4\nc /var/lib/etc ext4\nd /var/lib/etcd ext4")
    assert call(host, "list_missing_host_mounts").split() == ["/srv/volume", "/var/lib/etcd"]
    host.execute("/usr/bin/mount", "-t", "tmpfs", "tmpfs", "/srv/volume")
    assert call(host, "list_missing_host_mounts") == ""


def test_refusal_below_a_missing_mount_is_a_failed_run_until_an_install_succeeds(host):
    host.write("/etc/fstab", f"/dev/sdx {PKI} ext4 nofail 0 0\n")
    assert host.expect_refusal(Payload()) == {"destinations"}
    host.expect_exit(2, Payload(), "--ignore", "unknown")
    (run,) = list_items(host, "list_failed_run_facts")
    assert (run["verb"], run["change"], run["exitCode"]) == ("install", "create", 11)
    assert run["error"].startswith(f"destinations: {PKI} ")
    assert run["hint"].endswith(f"mount {PKI}")
    host.path("/etc/fstab").unlink()
    host.expect_exit(0, Payload())
    assert list_items(host, "list_failed_run_facts") == []


@pytest.mark.long("a regression would only repeat a step that rolls back")
def test_install_that_was_rolled_back_is_listed_once_and_survives_a_reboot(host):
    host.set_stub("etcd-mode", "mute")
    host.expect_exit(13, Payload(), "--wait", "0")
    (run,) = list_items(host, "list_failed_run_facts")
    host.path("/run/bundlegen-failed-runs.test").unlink()
    assert list_items(host, "list_failed_run_facts") == [run | {"hint": "", "hasRemedy": False}]


@pytest.mark.long("a regression would only repeat or skip a step that changes nothing")
def test_only_snapshots_of_the_reported_data_on_disk_are_failed_runs(member):
    assert member.run(INSTALLED, "snapshot", "--output", "/root/s.db").returncode == 14
    stop_local_member(member)
    for directory in (MEMBER_DIR, "/srv/other"):
        member.write(f"{directory}/snap/db", "damaged")
    for options in ([], ["--without-wal"], ["--without-wal", "--data-dir", "/srv/other"]):
        assert member.run(INSTALLED, "snapshot", *options).returncode == 14
    runs = list_items(member, "list_failed_run_facts")
    assert [(run["verb"], run["exitCode"]) for run in runs] == [("snapshot", 14), ("snapshot-without-wal", 14)]


@pytest.mark.long("members use the same code")
def test_control_plane_refuses_to_write_below_a_missing_mount_and_reports_it(host):
    payload = ControlPlanePayload(mode="kubeadm", with_image_script=False).drop_member_parts("infra0=10.0.0.6")
    host.write("/etc/fstab", f"/dev/sdx {PKI} ext4 nofail 0 0\n")
    assert "destinations" in host.expect_refusal(payload)
    assert host.install(payload, "report", env={"USER_PWD": "/root"}).returncode == 0
    facts = read_facts(host.path("/root/infra0.report.txt"))
    assert (facts["missingMounts"], [run["exitCode"] for run in facts["failedRuns"]]) == ([PKI], [11])


def test_unreadable_host_key_is_not_listed(member):
    before = call(member, "list_held_key_ids").split()
    member.write(f"{CLUSTER_STATE_DIR}/keys/{'a' * 64}.key", "damaged")
    assert call(member, "list_held_key_ids").split() == before != []


@pytest.mark.parametrize(
    ("fault", "is_saved"), [("mv /srv/old snap/db", True), ("rm -r snap wal", True), ("true", False)]
)
def test_stop_saves_a_database_that_only_etcd_still_has_open(member, fault, is_saved):
    content = write_database(member, f"{MEMBER_DIR}/snap/db", 300, 1700000000).read_bytes()
    write_database(member, "/srv/old", 100, 1600000000)
    script = f"""
        cd {MEMBER_DIR}
        {{ sleep 60 & }} 7< snap/db 8> wal/1.wal &> /dev/null
        holder=$!
        find_etcd_processes() {{ ETCD_PIDS=("$holder"); }}
        stop_member_processes() {{ :; }}
        is_local_member_serving() {{ false; }}
        require_safe_stop() {{ kill -KILL "$holder"; wait "$holder" || true; }}
        {fault}
        stop_locally"""
    call(member, script.strip())
    saved = [file.read_bytes() for file in member.path(CLUSTER_STATE_DIR).glob("snapshots/*.db")]
    assert saved == ([content + hashlib.sha256(content).digest()] if is_saved else [])
