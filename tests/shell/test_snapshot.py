"""A snapshot of this member: whole, or not there."""

import os
import struct

import pytest

from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.etcd_responses import DATABASE, VALID_SNAPSHOT, snapshot_response
from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    host.path("/srv").mkdir(exist_ok=True)
    return host


def take(host, *words):
    return host.run(f"{CLUSTER_STATE_DIR}/bundle", "snapshot", *(words or ("--output", "/srv/x.db")))


def test_without_a_quorum_and_without_a_name(member):
    member.set_stub("snapshot", snapshot_response())
    member.set_stub("etcd-mode", "waiting")
    done = take(member, "--wait", "0")
    assert done.returncode == 0, done.stderr
    folder = member.path(f"{CLUSTER_STATE_DIR}/snapshots")
    [made] = folder.iterdir()
    assert made.name.startswith("test-infra0-20")
    assert made.suffix == ".db"
    assert made.read_bytes() == VALID_SNAPSHOT
    assert folder.stat().st_mode & 0o777 == 0o700


def test_of_the_one_that_is_left_and_was_restarted(member):
    """etcd answers no client before it has had a leader, and the others are lost: what it holds is in its file."""
    member.path("/var/lib/etcd/member/snap/db").write_bytes(DATABASE)
    member.set_stub("etcd-mode", "mute")
    done = take(member)
    assert done.returncode == 0, done.stderr
    assert member.path("/srv/x.db").read_bytes() == VALID_SNAPSHOT


def garbled(text):
    where = text.index('"blob":"') + 500
    return text[:where] + ("A" if text[where] != "A" else "B") + text[where + 1 :]


SPOILT = {
    "cut in a chunk": lambda text: text[: len(text) // 3],
    "cut after a chunk": lambda text: "".join(text.splitlines(keepends=True)[:2]),
    "without its sum": lambda text: "".join(text.splitlines(keepends=True)[:-1]),
    "another byte": garbled,
    "no base64": lambda text: text.replace('"blob":"', '"blob":"*', 1),
    "an error amid": lambda text: text.replace("\n", '\n{"error":{"code":14,"message":"etcdserver: stopped"}}', 1)[
        :70000
    ],
    "a chunk twice": lambda text: text.splitlines(keepends=True)[0] + text,
    "nothing": lambda _: "",
    "something else": lambda _: '{"result":{"blob":"$(id)"}}\n',
}


@pytest.mark.parametrize("case", mark_long_except_sample(SPOILT, 2))
def test_what_is_not_whole_gets_no_name(member, case):
    member.set_stub("snapshot", SPOILT[case](snapshot_response()))
    done = take(member)
    assert done.returncode == 14, done.stdout
    assert list(member.path("/srv").iterdir()) == []


def test_a_line_without_end_takes_no_memory(host):
    """Whoever answers in the place of etcd may send one for an hour. Less memory than usual, for mawk is slow."""
    where = host.unpack(Payload())
    endless = "head -c 300M /dev/zero | tr '\\0' x && touch /run/all-of-it"
    script = f"""source <(sed '$d; /^readonly SNAPSHOT_MEMORY_KIB/s/=[0-9]*/=10240/' {where}/install.sh); set +e
        send_tls_request() {{ printf 'HTTP/1.0 200 OK\\r\\n\\r\\n'; {endless}; }}
        PAYLOAD_DIR={where}; clean_environment; load_bundle; stream_snapshot 1000"""
    done = host.execute("/bin/bash", "-c", script)
    assert (done.returncode != 0, done.stdout) == (True, ""), done.stderr
    assert not host.path("/run/all-of-it").exists()


def test_a_disk_is_never_filled(member):
    member.set_stub("snapshot", snapshot_response())
    member.set_stub("status", '{"header":{},"dbSize":"900000000000000","leader":"1234"}')
    done = take(member)
    assert done.returncode == 11
    member.set_stub("status", "")
    member.execute("/bin/mount", "-t", "tmpfs", "-o", "size=1M", "small", "/srv")
    assert take(member).returncode == 11


def test_no_other_user_reads_it_where_a_folder_gives_rights(member):
    """A default ACL, as for a program that fetches backups, takes the place of the umask."""
    owner, group, others, nobody = 1, 4, 0x20, 0xFFFFFFFF
    acl = struct.pack("<I" + 3 * "HHI", 2, owner, 7, nobody, group, 5, nobody, others, 5, nobody)
    os.setxattr(member.path("/srv"), "system.posix_acl_default", acl)
    member.set_stub("snapshot", snapshot_response())
    assert take(member).returncode == 0
    assert member.path("/srv/x.db").stat().st_mode & 0o007 == 0


def test_nothing_is_overwritten_and_what_was_killed_is_swept(member):
    member.set_stub("snapshot", snapshot_response())
    machine = member.path("/etc/machine-id").read_text().strip()
    # what another host that shares the folder is writing: no process here has that number
    others = [".theirs.db.swp", f".y.db.999999999.{machine[::-1]}"]
    for name in ("x.db", f".old.db.999999999.{machine}", *others):
        member.write(f"/srv/{name}", "theirs")
    done = take(member)
    assert done.returncode == 11
    assert take(member, "--output", "/srv/y.db").returncode == 0
    assert member.path("/srv/x.db").read_text() == "theirs"
    assert sorted(each.name for each in member.path("/srv").iterdir()) == [*others, "x.db", "y.db"]
