"""`bundlegen-health --before-reboot`, and what happens when a host shuts down."""

import re

import pytest

from bundlegen.system.resources import read_template
from tests.support.parametrization import LONG
from tests.support.shell.health_report import read_health_report
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload

SHUTDOWN_UNIT = "/etc/systemd/system/bundlegen-shutdown.service"
ALONE = ("--before-reboot", "--accept-downtime")
MOUNT_DATA = "mount --bind /var/lib/etcd /var/lib/etcd"
MOUNT_UNIT = "[Mount]\\nWhat=/var/lib/etcd\\nWhere=/var/lib/etcd\\nOptions=bind,ro\\n"


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    return host


def test_reboot_is_allowed_only_while_the_other_members_keep_the_quorum(three):
    fsyncs = "etcd_disk_wal_fsync_duration_seconds"
    metrics = (f'{fsyncs}_bucket{{le="0.032"}}', f'{fsyncs}_bucket{{le="0.512"}}', f"{fsyncs}_count")
    three.set_stub("metrics", "".join(f"{name} 9\n" for name in (*metrics, "etcd_mvcc_db_total_size_in_use_in_bytes")))
    three.set_stub("roles", "root")
    result = three.execute(HEALTH, "--before-reboot")
    assert result.returncode == 0, result.stdout
    assert result.stdout.splitlines()[-1].startswith("No check forbids a reboot. ")
    three.execute("/bin/bash", "-c", "kill -9 $(< /var/stub/infra2/pid)")
    report = read_health_report(three, "--before-reboot", "--accept-downtime")
    assert (report.exit_code, report.problems["quorum"]) == (14, "failed")


def test_only_member_needs_the_downtime_to_be_accepted(member):
    assert read_health_report(member, "--before-reboot").problems == {"quorum": "failed"}
    assert read_health_report(member, *ALONE).exit_code == 0


@pytest.mark.parametrize(
    ("command", "check"),
    [
        (f"{MOUNT_DATA}; echo '/var/lib/etcd /var/lib/etcd none bind,ro' > /etc/fstab", "boot"),
        *(
            pytest.param(*case, marks=LONG)
            for case in (
                (f"{MOUNT_DATA}; echo '/var/lib/etcd /var/lib/etcd none bind,noauto' > /etc/fstab", "boot"),
                (f"{MOUNT_DATA}; printf '{MOUNT_UNIT}' > /etc/systemd/system/var-lib-etcd.mount", "boot"),
                ("printf 'tmpfs /var tmpfs defaults,user 0 0' > /etc/fstab", "boot"),
                ("echo 'UUID=1234-abcd /srv/old ext4 defaults 0 2' > /etc/fstab", "boot"),
                ("echo 'tmpfs /var/lib/containerd tmpfs defaults' > /etc/fstab", "boot"),
                ("echo '/dev/sdb /var/lib/etcd ext4 defaults 0 2' > /etc/fstab", "data-dir"),
                ("echo tmpfs > /var/stub/fstype", "data-dir"),
                ("echo '/swap.img none swap sw 0 0' > /etc/fstab", "swap"),
                ("echo disabled > /var/stub/enabled", "kubelet"),
                ("rm /etc/resolv.conf", "kubelet-files"),
                ("echo 2020-01-01 > /var/stub/runtime-started", "cri"),
                (": > /var/stub/images", "boot"),
            )
        ),
    ],
)
def test_warning_about_the_next_start_fails_before_a_reboot(member, command, check):
    assert member.execute("/bin/bash", "-ec", command).returncode == 0
    report = read_health_report(member)
    assert (report.exit_code, report.problems) == (0, {check: "warning"})
    report = read_health_report(member, *ALONE)
    assert (report.exit_code, report.problems) == (14, {check: "failed"})


@pytest.mark.long("a regression would only cause a needless refusal")
def test_harmless_mounts_and_warnings_allow_a_reboot(member):
    entries = (
        "UUID=1234-abcd /srv/old ext4 nofail 0 2",
        "/dev/sr9 /media/cdrom iso9660 ro,user,noauto",
        "#tmpfs /var tmpfs ro",
        "tmpfs /var tmpfs user,exec,errors=remount-ro",
        "/var/lib/etcd /var/lib/etcd none bind,noexec,noauto,x-systemd.automount",
    )
    member.write("/etc/fstab", "\n".join(entries))
    member.execute("/bin/bash", "-c", f"{MOUNT_DATA}; chmod 750 /var/lib/etcd")
    report = read_health_report(member, *ALONE)
    assert (report.exit_code, report.problems) == (0, {"data-dir": "warning"})


@pytest.mark.long("variants of the same failure")
def test_unloaded_unit_files_and_a_manual_address_can_be_ignored(member):
    member.set_stub("NeedDaemonReload", "yes")
    member.execute("/bin/bash", "-c", "rm -r /etc/network* /etc/netplan")
    assert read_health_report(member, *ALONE).problems == {"units": "failed", "address": "failed"}
    assert read_health_report(member, *ALONE, "--ignore", "units", "--ignore", "address").exit_code == 0


@pytest.mark.long("the wording of a failure that the kubelet check reports anyway")
def test_noexec_mount_is_named_with_a_remedy_that_works(member):
    kubelet = "/usr/local/sbin/kubelet"
    mount = f"mount --bind {kubelet} {kubelet}; mount -o remount,bind,noexec {kubelet}"
    assert member.execute("/bin/bash", "-ec", mount).returncode == 0
    output = member.execute(HEALTH, *ALONE).stdout
    assert (f"{kubelet} is mounted with noexec" in output, "Install kubelet" in output) == (True, False), output
    assert member.execute("/bin/bash", "-ec", re.search("mount -o remount,exec .*", output)[0]).returncode == 0
    assert read_health_report(member, *ALONE).exit_code == 0


def test_damaged_wal_of_a_running_member_forbids_a_reboot(member):
    (wal,) = member.path("/var/lib/etcd/member/wal").glob("*.wal")
    wal.write_bytes(wal.read_bytes().replace(b"member ", b"damage ", 1))
    assert read_health_report(member, *ALONE).problems == {"data": "failed"}


def test_shutdown_unit_does_not_make_kubelet_wait_for_a_mount():
    (units,) = re.findall(r"^After=(.*)", read_template("bundlegen-shutdown.service.j2"), re.MULTILINE)
    assert [unit for unit in units.split() if unit == "remote-fs.target" or unit.endswith(".mount")] == []


def test_etcd_is_stopped_at_shutdown_but_not_when_the_unit_is_removed(host):
    payload = Payload()
    payload.files[SHUTDOWN_UNIT] = ("0644", b"[Service]\n")
    host.expect_exit(0, payload)
    assert host.read_stub("shutdown-unit") == "on\n"
    host.execute("/usr/local/sbin/systemctl", "stop", "kubelet")
    for state, keeps_running in (("running", True), ("stopping", False)):
        host.set_stub("system", state)
        assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "shutdown").returncode == 0
        assert host.is_listening(host.address, 2379) == keeps_running
    host.expect_exit(0, payload, "uninstall")
    assert host.read_stub("shutdown-unit") == ""
