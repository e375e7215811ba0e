"""Helpers for the two phases of a restore on one host."""

import hashlib
import io

from bundlegen.pki.sealed_keys import format_unlock_code
from bundlegen.snapshot.sealed_file import read_plain_snapshot, seal_snapshot
from tests.support.shell.change_payloads import restore_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.members import PEER_NAMES, kill_peers

MEMBER_DIR = "/var/lib/etcd/member"
DATA_MARKER = f"{MEMBER_DIR}/snap/mine"  # Tests create this file to recognize a data directory later.


def put_snapshot(host, content=VALID_SNAPSHOT):
    host.path("/media/stick").mkdir(exist_ok=True)
    host.path("/media/stick/snap.db").write_bytes(content)
    return "/media/stick/snap.db"


def put_sealed_snapshot(
    host, content=VALID_SNAPSHOT, path="/media/stick/snapshot.sealed", members=("infra0", *PEER_NAMES)
):
    """Write a snapshot that is sealed for ``members``, and return the options that give it to infra0."""
    codes = {name: format_unlock_code(2**129 + number) for number, name in enumerate(members)}
    blocks = seal_snapshot(read_plain_snapshot(io.BytesIO(content)), hashlib.sha256(content).hexdigest(), codes)
    host.path(path).parent.mkdir(exist_ok=True)
    host.path(path).write_bytes(b"".join(blocks))
    host.write("/root/snapshot-code", codes["infra0"])
    return "--snapshot", path, "--unlock-file", "/root/snapshot-code"


def run_restore(host, *arguments, expect=0, **changes):
    result = host.install(restore_payload(VALID_SNAPSHOT, **changes), *arguments)
    output = result.stdout + result.stderr
    assert result.returncode == expect, output
    return output


def restore_local_member(host):
    """Stop the three-member cluster, restore infra0, and return the path of the snapshot."""
    snapshot = put_snapshot(host)
    run_restore(host, "stop")
    kill_peers(host, *PEER_NAMES)
    run_restore(host, "--snapshot", snapshot)
    return snapshot


def snapshot_host_files(host):
    """Describe the host's files, except the installer's state and the timestamped directories that it set aside."""
    excluded = ("var/lib/bundlegen", "media", "var/log", "run")
    return {
        path: description
        for path, description in host.tree().items()
        if not path.startswith(excluded) and ".bundlegen-2" not in path
    }
