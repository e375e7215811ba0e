"""The two halves of a restore on one host."""

from tests.support.shell.change_payloads import restore_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.members import PEER_NAMES, kill_peers

MEMBER_DIR = "/var/lib/etcd/member"
DATA_MARKER = f"{MEMBER_DIR}/snap/mine"  # a file by which data is known again


def put_snapshot(host, content=VALID_SNAPSHOT):
    host.path("/media/stick").mkdir(exist_ok=True)
    host.path("/media/stick/snap.db").write_bytes(content)
    return "/media/stick/snap.db"


def run_restore(host, *words, expect=0, **changes):
    done = host.install(restore_payload(VALID_SNAPSHOT, **changes), *words)
    said = done.stdout + done.stderr
    assert done.returncode == expect, said
    return said


def restore_local_member(host):
    """infra0 of three has begun with the snapshot; the others are off. Where the snapshot lies."""
    stick = put_snapshot(host)
    run_restore(host, "stop")
    kill_peers(host, *PEER_NAMES)
    run_restore(host, "--snapshot", stick)
    return stick


def snapshot_host_files(host):
    """All but what the installer keeps for itself, and what is moved aside, whose name has the time in it."""
    own = ("var/lib/bundlegen", "media", "var/log", "run")
    return {
        path: facts for path, facts in host.tree().items() if not path.startswith(own) and ".bundlegen-2" not in path
    }
