"""A member that has lived never starts on an empty directory."""

import re
import shutil

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.members import LOCAL_MEMBER_ID, compute_cluster_id
from tests.support.shell.payload import CLUSTER_STATE_DIR, GUARD, HEALTH, Payload

DATA = "/var/lib/etcd"
WRITTEN = f"{CLUSTER_STATE_DIR}/member"


@pytest.fixture
def lived(host):
    """A host whose member has served."""
    host.ensure_installed(Payload())
    return host


def empty(host):
    """As a host comes back whose data disk is not there."""
    host.execute("/bin/bash", "-c", "kill -9 $(cat /var/stub/etcd-pid /var/stub/pid); rm -f /var/stub/pid")
    shutil.rmtree(host.path(f"{DATA}/member"))


def guard(host):
    done = host.execute("/bin/bash", "-p", GUARD)
    return done.returncode, done.stderr


def written(host):
    return dict(re.findall(r"^([A-Z_]+)='([^']*)'$", host.path(WRITTEN).read_text(), re.MULTILINE))


@pytest.mark.long("the guard's other tests need it")
def test_what_it_was_is_written_down(lived):
    assert written(lived) | {"TIME": ""} == {
        "CLUSTER_ID": compute_cluster_id("10.0.0.6"),
        "MEMBER_ID": LOCAL_MEMBER_ID,
        "REVISION": "42",
        "RAFT_INDEX": "70",
        "NAME": "infra0",
        "DATA_DIR": DATA,
        "WAL_DIR": "",
        "TIME": "",
    }
    assert lived.path(WRITTEN).stat().st_mode & 0o7777 == 0o600
    assert guard(lived) == (0, "")


def test_data_emptied_while_kubelet_runs(lived):
    shutil.rmtree(lived.path(f"{DATA}/member"))
    lived.execute("/bin/bash", "-c", "kill -9 $(cat /var/stub/etcd-pid)")
    lived.wait_until(lambda: lived.path(f"{DATA}/member/snap/db").exists())
    assert not list(lived.path(DATA).rglob("*.wal"))
    assert lived.execute(HEALTH).returncode == 14


@pytest.mark.parametrize(
    "state",
    [
        pytest.param("fresh folder", marks=LONG),
        pytest.param("only snap", marks=LONG),
        "dangling link",
        "absent mount",
        pytest.param("no folder", marks=LONG),
    ],
)
def test_kubelet_does_not_start_without_the_log(lived, state):
    empty(lived)
    if state == "only snap":
        lived.write(f"{DATA}/member/snap/db")
    elif state == "dangling link":
        lived.path(DATA).rmdir()
        lived.path(DATA).symlink_to("/data/\x1b[2J\netcd")
    elif state == "absent mount":
        lived.write("/etc/fstab", "# disks\n/dev/disk/by-label/etcd /var/lib/etcd ext4 defaults,nofail 0 2\n")
    elif state == "no folder":
        lived.path(DATA).rmdir()
    assert guard(lived)[0] == 1
    lived.execute("/usr/local/sbin/systemctl", "restart", "kubelet.service")
    assert lived.read_stub("active").strip() == "activating"
    assert not list(lived.path("/var/lib").rglob("*.wal"))
    assert "data-dir" in lived.expect_refusal(Payload())


def test_the_disk_of_another_member(lived):
    log = next(lived.path(f"{DATA}/member/wal").iterdir())
    first = int(LOCAL_MEMBER_ID) % 128 + 128
    content = log.read_bytes()
    assert bytes([8, first]) in content
    log.write_bytes(content.replace(bytes([8, first]), bytes([8, first ^ 1]), 1))
    assert guard(lived)[0] == 1
    assert "data-dir" in lived.expect_refusal(configure_payload())


def test_where_nobody_has_lived_the_guard_lets_kubelet_start(host):
    host.path(CLUSTER_STATE_DIR).mkdir(parents=True)
    host.write(GUARD, Payload().files[GUARD][1].decode())
    assert guard(host) == (0, "")
    host.write(WRITTEN, "torn")
    assert guard(host) == (0, "")


@pytest.mark.parametrize("verb", [pytest.param("uninstall", marks=LONG), "rollback"])
def test_wal_dir_is_moved_aside_too(host, verb):
    host.path(DATA).mkdir(mode=0o700)
    payload = Payload(etcd_argument=f"--wal-dir={DATA}/wal", conf={"WAL_DIR": f"{DATA}/wal"})
    host.ensure_installed(payload)
    assert list(host.path(f"{DATA}/wal").glob("*.wal"))
    assert written(host)["WAL_DIR"] == f"{DATA}/wal"
    assert guard(host) == (0, "")
    host.ensure_installed(payload, verb)
    left = sorted(path.name.split(".")[0] for path in host.path(DATA).iterdir() if ".bundlegen-" in path.name)
    assert left == ["member", "wal"]
    assert [path for path in host.path(DATA).iterdir() if ".bundlegen-" not in path.name] == []
