"""The `etcdctl` verb, snapshots through etcdctl, and scheduled snapshots on a shared disk or in a shared directory."""

import hashlib
import re

import pytest

from tests.support.shell.etcd_responses import VALID_SNAPSHOT, snapshot_response
from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload

LARGE_STATUS = '{"header":{},"dbSize":"20000000","leader":"1234"}'
BACKUP_DIR = "/srv/snapshots"


@pytest.fixture
def member(host):
    payload = Payload()
    payload.conf |= {"BACKUP_SCHEDULE": "daily", "BACKUP_KEEP": "1", "BACKUP_DIR": BACKUP_DIR}
    host.ensure_installed(payload)
    host.path(BACKUP_DIR).mkdir(parents=True)
    host.set_stub("snapshot", snapshot_response())
    return host


def run(host, *arguments):
    return host.run(f"{CLUSTER_STATE_DIR}/bundle", *arguments)


def test_etcdctl_gets_defaults_and_arguments_and_returns_its_status(member):
    assert run(member, "etcdctl", "unknown", "--json", "--help").returncode == 3
    assert run(member, "etcdctl", "--endpoints=https://10.0.0.7:2379", "get", "x").returncode == 0
    local, remote = member.read_stub("restorer-calls").splitlines()
    assert local.endswith("healthcheck-client.key --endpoints=https://10.0.0.6:2379 unknown --json --help")
    assert remote.endswith("healthcheck-client.key --endpoints=https://10.0.0.7:2379 get x")


def test_etcdctl_tells_the_snapshot_file_from_the_values_of_options(member):
    member.path("/var/stub/etcdctl-snapshot").write_bytes(VALID_SNAPSHOT)
    member.write(f"{BACKUP_DIR}/own.crt")
    environment = {"USER_PWD": BACKUP_DIR}
    arguments = "--command-timeout 60s --cert own.crt --endpoints https://10.0.0.7:2379 --debug snapshot save x.db"
    assert member.run(f"{CLUSTER_STATE_DIR}/bundle", "etcdctl", *arguments.split(), env=environment).returncode == 0
    assert member.path(f"{BACKUP_DIR}/x.db").exists()
    assert f"src={BACKUP_DIR}/own.crt,dst={BACKUP_DIR}/own.crt,options=rbind:ro" in member.read_stub("ctr-calls")
    for words in ("snapshot status -w table {}x.db", "snapshot --dial-timeout 5s status -wjson -- {}x.db --hex"):
        member.run(f"{CLUSTER_STATE_DIR}/bundle", "etcdctl", *words.format("").split(), env=environment)
        assert member.read_stub("restorer-calls").endswith(f":2379 {words.format(f'{BACKUP_DIR}/')}\n")


def test_snapshot_status_uses_etcdutl_since_etcd_3_6(member):
    manifest = member.path("/etc/kubernetes/manifests/etcd.yaml")
    manifest.write_text(re.sub(r"image: \S+", "image: registry.k8s.io/etcd:3.6.5-0", manifest.read_text()))
    member.set_stub("images", "registry.k8s.io/etcd:3.6.5-0\n")
    run(member, "etcdctl", "snapshot", "status", "-w", "table", f"{BACKUP_DIR}/x.db")
    assert member.read_stub("restorer-calls") == f"etcdutl snapshot status {BACKUP_DIR}/x.db --write-out=table\n"


@pytest.mark.long("it checks only messages")
def test_etcdctl_never_fails_without_a_message(member):
    member.set_stub("fail-ctr", "")
    result = run(member, "etcdctl", "get", "x")
    assert (result.returncode, "exited with status 1" in result.stderr) == (1, True)
    member.path("/run/containerd/containerd.sock").unlink()
    result = run(member, "etcdctl", "get", "x")
    assert (result.returncode, "systemctl start containerd" in result.stderr) == (11, True)


@pytest.mark.long("tests/e2e/test_maintain.py saves a snapshot with the real etcdctl")
@pytest.mark.parametrize("file", ["/x.db", "/missing/x.db", "/srv/a,b/x.db"])
def test_etcdctl_refuses_snapshot_directory_that_cannot_be_mounted(member, file):
    member.path("/srv/a,b").mkdir()
    assert run(member, "etcdctl", "snapshot", "save", file).returncode == 2
    assert member.read_stub("restorer-calls") == ""


@pytest.mark.parametrize("status", [LARGE_STATUS, pytest.param("404", marks=pytest.mark.long("a variant"))])
def test_large_database_or_refusing_gateway_is_saved_by_etcdctl(member, status):
    member.set_stub("status", status)
    member.set_stub("snapshot", "")
    member.path("/var/stub/etcdctl-snapshot").write_bytes(VALID_SNAPSHOT)
    result = run(member, "snapshot", "--output", f"{BACKUP_DIR}/x.db")
    assert (result.returncode, result.stderr) == (0, "")
    assert hashlib.sha256(VALID_SNAPSHOT).hexdigest() in result.stdout
    assert {path.name: path.read_bytes() for path in member.path(BACKUP_DIR).iterdir()} == {"x.db": VALID_SNAPSHOT}


def test_etcdctl_never_writes_to_a_drive_that_might_hang(member):
    """The gateway refuses, as it does with authentication."""
    member.set_stub("status", "404")
    member.path("/var/stub/etcdctl-snapshot").write_bytes(VALID_SNAPSHOT)
    assert run(member, "snapshot", "--output", "/media/x.db").returncode == 0
    assert member.path("/media/x.db").read_bytes() == VALID_SNAPSHOT
    assert "/media" not in member.read_stub("ctr-calls")
    assert [*member.path("/var/lib/bundlegen/test/snapshots").iterdir()] == []


@pytest.mark.long("test_snapshot.py covers the gateway and the verification")
@pytest.mark.parametrize("saved", [None, b"x" + VALID_SNAPSHOT[1:]], ids=["refused", "corrupt"])
def test_gateway_is_used_when_etcdctl_fails(member, saved):
    member.set_stub("status", LARGE_STATUS)
    if saved:
        member.path("/var/stub/etcdctl-snapshot").write_bytes(saved)
    result = run(member, "snapshot", "--output", f"{BACKUP_DIR}/x.db")
    assert result.returncode == 0, result.stderr
    assert ("permission denied" in result.stderr) == (saved is None)
    assert {path.name: path.read_bytes() for path in member.path(BACKUP_DIR).iterdir()} == {"x.db": VALID_SNAPSHOT}


def test_retention_keeps_snapshots_of_another_cluster_with_the_same_names(member):
    marked, unmarked, own = (f"test-infra0-2026010{day}T020000Z-scheduled.db" for day in (1, 2, 3))
    member.write(f"{BACKUP_DIR}/{marked}", "theirs")
    member.write(f"{BACKUP_DIR}/.{marked}.owner", f"test infra0 10.0.0.6 {'f' * 32}\n")
    member.write(f"{BACKUP_DIR}/{unmarked}", '\0{"peerURLs":["https://10.9.0.6:2380"]}')
    member.write(f"{BACKUP_DIR}/{own}", '\0{"peerURLs":["https://10.0.0.6:2380"]}')
    assert run(member, "snapshot", "--scheduled").returncode == 0
    *kept, new = sorted(path.name for path in member.path(BACKUP_DIR).glob("*.db"))
    assert kept == [marked, unmarked]
    assert member.path(f"{BACKUP_DIR}/.{new}.owner").read_text().startswith("test infra0 10.0.0.6 ")


@pytest.mark.long("test_snapshot.py covers the space check")
def test_scheduled_snapshot_leaves_more_room_on_the_disk_of_etcd(member):
    member.execute("/bin/mount", "-t", "tmpfs", "-o", "size=500M", "small", BACKUP_DIR)
    assert run(member, "snapshot", "--scheduled").returncode == 0
    script = f"mkdir {BACKUP_DIR}/data && cp -a /var/lib/etcd/. {BACKUP_DIR}/data && sleep 1"
    assert member.execute("/bin/sh", "-c", f"{script} && mount --bind {BACKUP_DIR}/data /var/lib/etcd").returncode == 0
    result = run(member, "snapshot", "--scheduled")
    assert (result.returncode, "not enough space" in result.stderr) == (11, True)
    assert run(member, "snapshot", "--output", f"{BACKUP_DIR}/x.db").returncode == 0
