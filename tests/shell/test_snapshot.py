"""The `snapshot` verb, which writes a complete snapshot or none at all."""

import os
import signal
import struct

import pytest

from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.etcd_responses import DATABASE, VALID_SNAPSHOT, snapshot_response
from tests.support.shell.members import stop_local_member
from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    host.path("/srv").mkdir(exist_ok=True)
    return host


def take_snapshot(host, *arguments):
    return host.run(f"{CLUSTER_STATE_DIR}/bundle", "snapshot", *(arguments or ("--output", "/srv/x.db")))


def test_snapshot_without_quorum_is_written_to_the_default_directory(member):
    member.set_stub("snapshot", snapshot_response())
    member.set_stub("etcd-mode", "waiting")
    result = take_snapshot(member, "--wait", "0")
    assert result.returncode == 0, result.stderr
    directory = member.path(f"{CLUSTER_STATE_DIR}/snapshots")
    [snapshot] = directory.iterdir()
    assert snapshot.name.startswith("test-infra0-20")
    assert snapshot.suffix == ".db"
    assert snapshot.read_bytes() == VALID_SNAPSHOT
    assert directory.stat().st_mode & 0o777 == 0o700


def test_snapshot_reads_database_file_when_restarted_member_has_no_leader(member):
    """After a restart, etcd serves no clients until it has had a leader."""
    member.path("/var/lib/etcd/member/snap/db").write_bytes(DATABASE)
    member.set_stub("etcd-mode", "mute")
    result = take_snapshot(member)
    assert result.returncode == 0, result.stderr
    assert member.path("/srv/x.db").read_bytes() == VALID_SNAPSHOT


def test_snapshot_of_installed_member_without_data_ignores_data_that_was_set_aside(member):
    """The data disk may only be unmounted, so that the other data is outdated."""
    stop_local_member(member)
    member.path("/var/lib/etcd/member").rename(member.path("/var/lib/etcd/member.bundlegen-20260101T000000Z"))
    member.write("/var/lib/etcd/member.bundlegen-20260101T000000Z/snap/db", "outdated")
    result = take_snapshot(member)
    assert (result.returncode, "--data-dir" in result.stderr) == (11, True), result.stderr


def test_snapshot_of_damaged_data_leaves_no_file(member):
    stop_local_member(member)
    member.write("/var/lib/etcd/member/snap/db", "damaged")
    assert take_snapshot(member).returncode == 14
    assert list(member.path("/srv").iterdir()) == []


def test_snapshot_refuses_the_bundle_of_another_host(member):
    member.expect_exit(10, Payload(host="infra1", members={"infra1": "10.0.0.7"}), "snapshot")


def change_one_byte(text):
    offset = text.index('"blob":"') + 500
    return text[:offset] + ("A" if text[offset] != "A" else "B") + text[offset + 1 :]


CORRUPTIONS = {
    "truncated within a chunk": lambda text: text[: len(text) // 3],
    "truncated after a chunk": lambda text: "".join(text.splitlines(keepends=True)[:2]),
    "missing checksum": lambda text: "".join(text.splitlines(keepends=True)[:-1]),
    "changed byte": change_one_byte,
    "invalid base64": lambda text: text.replace('"blob":"', '"blob":"*', 1),
    "inline error": lambda text: text.replace("\n", '\n{"error":{"code":14,"message":"etcdserver: stopped"}}', 1)[
        :70000
    ],
    "duplicate chunk": lambda text: text.splitlines(keepends=True)[0] + text,
    "empty": lambda _: "",
    "shell code": lambda _: '{"result":{"blob":"$(id)"}}\n',
}


@pytest.mark.parametrize("case", mark_long_except_sample(CORRUPTIONS, 2))
def test_corrupt_snapshot_stream_leaves_no_file(member, case):
    member.set_stub("snapshot", CORRUPTIONS[case](snapshot_response()))
    result = take_snapshot(member)
    assert result.returncode == 14, result.stdout
    assert list(member.path("/srv").iterdir()) == []


def test_endless_response_line_is_cut_off_by_the_memory_limit(host):
    """The test lowers the limit because mawk is slow."""
    directory = host.unpack(Payload())
    endless = "head -c 300M /dev/zero | tr '\\0' x && touch /run/all-of-it"
    script = f"""source <(sed '$d; /^readonly SNAPSHOT_MEMORY_KIB/s/=[0-9]*/=10240/' {directory}/install.sh); set +e
        send_tls_request() {{ printf 'HTTP/1.0 200 OK\\r\\n\\r\\n'; {endless}; }}
        PAYLOAD_DIR={directory}; clean_environment; load_bundle; stream_snapshot 1000"""
    result = host.execute("/bin/bash", "-c", script)
    assert (result.returncode != 0, result.stdout) == (True, ""), result.stderr
    assert not host.path("/run/all-of-it").exists()


def test_snapshot_refuses_when_disk_space_is_insufficient(member):
    member.set_stub("snapshot", snapshot_response())
    member.set_stub("status", '{"header":{},"dbSize":"900000000000000","leader":"1234"}')
    result = take_snapshot(member)
    assert result.returncode == 11
    member.set_stub("status", "")
    member.execute("/bin/mount", "-t", "tmpfs", "-o", "size=1M", "small", "/srv")
    assert take_snapshot(member).returncode == 11


def test_snapshot_is_private_despite_a_default_acl(member):
    """A default ACL, such as one for a backup agent, overrides the umask."""
    owner, group, others, undefined_id = 1, 4, 0x20, 0xFFFFFFFF
    acl = struct.pack("<I" + 3 * "HHI", 2, owner, 7, undefined_id, group, 5, undefined_id, others, 5, undefined_id)
    os.setxattr(member.path("/srv"), "system.posix_acl_default", acl)
    member.set_stub("snapshot", snapshot_response())
    assert take_snapshot(member).returncode == 0
    assert member.path("/srv/x.db").stat().st_mode & 0o007 == 0


def test_snapshot_never_overwrites_and_removes_only_own_partial_files(member):
    member.set_stub("snapshot", snapshot_response())
    machine = member.path("/etc/machine-id").read_text().strip()
    # Another host that shares the directory is writing the second file, so its PID does not exist on this host.
    others = [".theirs.db.swp", f".y.db.999999999.{machine[::-1]}"]
    for name in ("x.db", f".old.db.999999999.{machine}", *others):
        member.write(f"/srv/{name}", "theirs")
    result = take_snapshot(member)
    assert result.returncode == 11
    assert take_snapshot(member, "--output", "/srv/y.db").returncode == 0
    assert member.path("/srv/x.db").read_text() == "theirs"
    assert sorted(path.name for path in member.path("/srv").iterdir()) == [*others, "x.db", "y.db"]


BUSY_ETCD = """
import itertools, os
file = os.open("/srv/member/snap/db", os.O_WRONLY)
for transaction in itertools.count():
    for offset in (0, 4 << 20):
        os.pwrite(file, b"%16d" % transaction, offset)
"""


def test_database_of_a_busy_etcd_is_copied_consistently_and_etcd_resumes(host):
    """With expired certificates, etcd cannot be asked for a snapshot, but still serves earlier connections."""
    database = host.write("/srv/member/snap/db", "0".rjust(16) * (1 << 19))
    host.write("/srv/member/wal/0.wal", "x")
    host.spawn("etcd", "-c", BUSY_ETCD, "--name=infra0", "--data-dir=/var/lib/etcd")

    def read_transactions(file):
        content = file.read_bytes()
        return int(content[:16]), int(content[4 << 20 :][:16])

    host.wait_until(lambda: read_transactions(database)[1] > 0)
    directory = host.unpack(Payload())
    script = f"""source <(sed '$d' {directory}/install.sh); PAYLOAD_DIR={directory}; clean_environment; load_bundle
        copy_member_data /srv/member /srv/member/wal /srv/copy || exit"""
    try:
        assert host.execute("/bin/bash", "-c", script).returncode == 0
        first, second = read_transactions(host.path("/srv/copy/member/snap/db"))
        assert first - second in (0, 1)
        host.wait_until(lambda: read_transactions(database)[0] > first or host.spawned[-1].poll() is not None)
        assert host.spawned[-1].poll() is None
    finally:
        # nsenter stops itself when its child is stopped.
        host.spawned[-1].send_signal(signal.SIGCONT)
