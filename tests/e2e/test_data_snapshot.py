"""Snapshots of the data that a crashed follower left behind, on a host without an installation."""

from __future__ import annotations

import base64
import json
import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from bundlegen.snapshot.etcd_database import read_cluster_version
from tests.e2e.rig import etcd_image
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.e2e.clusters import BuiltCluster, run_bundle
from tests.support.e2e.running_cluster import wait_until

KEYS = {"first", "second", "last"}
NAMES = ("1", "2", "3")


def run_etcdctl(session: Session, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    etcdctl = etcd_image.programs() / "usr/bin/etcdctl"
    return session.run([etcdctl, f"--endpoints=127.0.0.{name}:2379", "--write-out=json", *arguments], check=False)


@contextmanager
def run_until_crash(session: Session, directory: Path, *names: str, extra_flags: Sequence[str] = ()) -> Iterator[None]:
    """Run a plain etcd cluster on the session's loopback interface, and end it with SIGKILL."""
    members = ",".join(f"{name}=http://127.0.0.{name}:2380" for name in names)
    processes = []
    try:
        for name in names:
            flags = [f"--name={name}", f"--data-dir={directory / name}", f"--initial-cluster={members}"]
            flags += [f"--{kind}-peer-urls=http://127.0.0.{name}:2380" for kind in ("listen", "initial-advertise")]
            flags += [f"--{kind}-client-urls=http://127.0.0.{name}:2379" for kind in ("listen", "advertise")]
            argv = session.entering([etcd_image.programs() / "usr/bin/etcd", *flags, *extra_flags])
            processes.append(subprocess.Popen(argv, stderr=subprocess.DEVNULL, process_group=0))
        wait_until(lambda: all(run_etcdctl(session, name, "get", "x").returncode == 0 for name in names))
        yield
    finally:
        # etcd is a child of the process that enters the session.
        for process in processes:
            os.killpg(process.pid, signal.SIGKILL)
        for process in processes:
            process.wait()


@pytest.fixture(scope="module")
def crashed_member(session: Session, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a `member` directory whose database has none of KEYS, and whose commit index precedes the last one."""
    directory = tmp_path_factory.mktemp("crash")
    with run_until_crash(session, directory, *NAMES):
        status = json.loads(run_etcdctl(session, "1", "endpoint", "status").stdout)[0]["Status"]
        follower = "2" if status["leader"] == status["header"]["member_id"] else "1"
        member = directory / follower / "member"
        wait_until(lambda: b"clusterVersion" in (member / "snap/db").read_bytes())
        database = (member / "snap/db").read_bytes()
        for key in ("first", "second", "last"):
            assert run_etcdctl(session, follower, "put", key, "x").returncode == 0
    (member / "snap/db").write_bytes(database)
    return member


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., BuiltCluster], archives: tuple[Path, ...]) -> BuiltCluster:
    pki = {"encryptionAlgorithm": "ECDSA-P256"}
    return make_cluster("saved", addresses=["10.0.0.6"], pki=pki, images=[str(archives[0])])


@pytest.fixture(scope="module")
def module_host(cluster: BuiltCluster, boot: Callable[..., list[Host]]) -> Host:
    return boot(cluster)[0]


def read_keys(session: Session, snapshot: Path) -> set[str]:
    """Restore a snapshot with etcd's own tool, and return its keys."""
    url = "http://127.0.0.1:2380"
    options = ["--name=1", f"--initial-cluster=1={url}", f"--initial-advertise-peer-urls={url}"]
    etcdutl = etcd_image.programs() / "usr/bin/etcdutl"
    session.run([etcdutl, "snapshot", "restore", snapshot, f"--data-dir={snapshot.parent}/1", *options])
    with run_until_crash(session, snapshot.parent, "1"):
        response = json.loads(run_etcdctl(session, "1", "get", "", "--prefix").stdout)
    return {base64.b64decode(item["key"]).decode() for item in response["kvs"]}


@pytest.mark.parametrize(
    ("location", "preparation"),
    [
        ("/var/lib/etcd/member", "ip address delete 10.0.0.6/24 dev host0"),
        ("/var/lib/etcd.bundlegen-20260101T000000Z/member", "systemctl stop containerd"),
    ],
    ids=["address-changed", "uninstalled-without-runtime"],
)
def test_snapshot_has_every_write_in_the_wal(
    host: Host,
    session: Session,
    cluster: BuiltCluster,
    crashed_member: Path,
    tmp_path: Path,
    location: str,
    preparation: str,
) -> None:
    shutil.copytree(crashed_member, host.path(location))
    host.exec(["sh", "-ec", f"mkdir /root/saved; {preparation}"])
    describe_data = ["sh", "-ec", f"ls -lR --full-time {location}; cksum {location}/*/*"]
    before = host.exec(describe_data).stdout

    run_bundle(host, cluster.bundle(0), "snapshot", "--output", "/root/saved/s.db")

    assert host.exec(describe_data).stdout == before
    assert host.exec(["ls", "-A", "/root/saved"]).stdout == "s.db\n"
    assert host.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
    snapshot = Path(shutil.copy(host.path("/root/saved/s.db"), tmp_path))
    assert read_keys(session, snapshot) == KEYS
    assert snapshot.stat().st_size < 1 << 20
    with snapshot.open("rb") as stream:
        assert read_cluster_version(stream) is not None


@pytest.fixture(scope="module")
def stopped_member(session: Session, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a `member` directory whose database has KEYS, at revision 4."""
    directory = tmp_path_factory.mktemp("stopped")
    member = directory / "1/member"
    with run_until_crash(session, directory, "1"):
        for key in ("first", "second", "last"):
            assert run_etcdctl(session, "1", "put", key, f"value-{key}").returncode == 0
        # The request makes etcd commit its pending transaction.
        assert run_etcdctl(session, "1", "snapshot", "save", str(directory / "s.db")).returncode == 0
    return member


def change_value(wal: Path) -> None:
    wal.write_bytes(wal.read_bytes().replace(b"value-first", b"value-wrong"))


def erase_frame_header(wal: Path) -> None:
    """Overwrite the length of the first key's frame with zeros, which etcd takes for the end of the WAL."""
    content, start, end = wal.read_bytes(), 0, 0
    while end < content.index(b"value-first"):
        start, end = end, end + 8 + (int.from_bytes(content[end : end + 4], "little") + 7) // 8 * 8
    wal.write_bytes(content[:start] + bytes(8) + content[start + 8 :])


@pytest.mark.parametrize(
    ("damage", "preparation"),
    [
        (erase_frame_header, "true"),
        pytest.param(change_value, "true", marks=pytest.mark.long("etcd itself refuses this WAL")),
        pytest.param(Path.unlink, "systemctl stop containerd", marks=pytest.mark.long("the same, in a chroot")),
    ],
    ids=["zeros", "changed-value", "gone-without-runtime"],
)
def test_database_of_a_damaged_wal_is_saved_only_on_request(
    host: Host,
    session: Session,
    cluster: BuiltCluster,
    stopped_member: Path,
    tmp_path: Path,
    damage: Callable[[Path], None],
    preparation: str,
) -> None:
    shutil.copytree(stopped_member, host.path("/var/lib/etcd/member"))
    damage(next(host.path("/var/lib/etcd/member/wal").glob("*.wal")))
    host.exec(["sh", "-ec", f"mkdir /root/saved; {preparation}"])
    describe_data = ["sh", "-ec", "ls -lR --full-time /var/lib/etcd; cksum /var/lib/etcd/member/*/*"]
    before = host.exec(describe_data).stdout

    refusal = host.exec(
        ["sh", host.put(cluster.bundle(0)), "--", "snapshot", "--output", "/root/saved/s.db"], check=False
    )
    assert refusal.returncode in (11, 14), refusal.stdout + refusal.stderr
    assert list(host.path("/root/saved").iterdir()) == []
    result = host.exec(["sh", "-c", refusal.stderr.rpartition("only in the WAL: ")[2]])

    assert "ends at revision 4," in result.stderr
    assert host.exec(describe_data).stdout == before
    assert host.exec(["ls", "-A", "/root/saved"]).stdout == "s.db\n"
    assert read_keys(session, Path(shutil.copy(host.path("/root/saved/s.db"), tmp_path))) == KEYS


@pytest.fixture(scope="module")
def member_with_backup(session: Session, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a `member` directory with KEYS and later .snap files than ../../s.db, which has only the first key."""
    directory = tmp_path_factory.mktemp("backup")
    # The address differs from those of the other fixtures, and so does the member ID.
    with run_until_crash(session, directory, "4", extra_flags=["--snapshot-count=2"]):
        assert run_etcdctl(session, "4", "put", "first", "x").returncode == 0
        assert run_etcdctl(session, "4", "snapshot", "save", str(directory / "s.db")).returncode == 0
        for key in ("second", "second", "second", "last"):
            assert run_etcdctl(session, "4", "put", key, "x").returncode == 0
    return directory / "4/member"


def test_wal_without_its_database_is_applied_only_to_a_snapshot_of_its_cluster(
    host: Host, session: Session, cluster: BuiltCluster, member_with_backup: Path, crashed_member: Path, tmp_path: Path
) -> None:
    member = host.path("/var/lib/etcd/member")
    base = host.put(member_with_backup.parents[1] / "s.db")
    command = ["sh", host.put(cluster.bundle(0)), "--", "snapshot", "--onto", base, "--output", "/root/new.db"]
    shutil.copytree(crashed_member, member)
    refusal = host.exec(command, check=False)
    assert (refusal.returncode, "another cluster" in refusal.stderr) == (11, True), refusal.stderr

    shutil.rmtree(member)
    shutil.copytree(member_with_backup, member, ignore=shutil.ignore_patterns("db"))
    host.exec(command)
    assert not (member / "snap/db").exists()
    assert read_keys(session, Path(shutil.copy(host.path("/root/new.db"), tmp_path))) == KEYS


@pytest.mark.long("etcd itself refuses this database")
def test_database_that_etcd_cannot_read_is_not_saved(host: Host, cluster: BuiltCluster, stopped_member: Path) -> None:
    content = (stopped_member / "snap/db").read_bytes()
    host.path("/var/lib/etcd/member/snap").mkdir(parents=True)
    host.path("/var/lib/etcd/member/snap/db").write_bytes(content.replace(b"\x0a\x06second", b"\xff\x06second"))
    command = ["sh", host.put(cluster.bundle(0)), "--", "snapshot", "--without-wal", "--output", "/root/s.db"]
    result = host.exec(command, check=False)
    assert (result.returncode, "unmarshal" in result.stderr) == (14, True), result.stderr
    assert not host.path("/root/s.db").exists()
