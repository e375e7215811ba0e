"""The data of the member under test, and peers that report their own identity and position."""

import json

from tests.shell.stubs.wal import ENTRY, STATE, encode_records, list_header_records, varint
from tests.support.shell.members import CLUSTER_ID, LOCAL_MEMBER_ID, PEER_NAMES

DATA_DIR = "/var/lib/etcd"
WAL_FILE = f"{DATA_DIR}/member/wal/0000000000000000-0000000000000000.wal"
OLD_DATABASE = "the old database"
IDENTITY = f"{int(CLUSTER_ID):x}:{int(LOCAL_MEMBER_ID):x}"
POSITION = f"{IDENTITY}:2:50"
"""The value of --expect-data for what ``write_member_data`` writes by default."""


def write_member_data(host, *, member=LOCAL_MEMBER_ID, cluster=CLUSTER_ID, term=2, index=50, commit=50):
    """Give the member a database, and a WAL of a member that has served up to this position."""
    value = b'{"clientURLs":[]}'
    entry = b"\x10" + varint(term) + b"\x18" + varint(index) + b"\x22" + varint(len(value)) + value
    state = b"\x08" + varint(term) + b"\x18" + varint(commit)
    records = [*list_header_records(int(member), int(cluster)), (ENTRY, entry), (STATE, state)]
    host.write(WAL_FILE).write_bytes(b"".join(encode_records(records)) + bytes(64))
    host.write(f"{DATA_DIR}/member/snap/db", OLD_DATABASE)


def set_peer_status(host, name, member_id, *, cluster=CLUSTER_ID, **fields):
    """Make a peer report that it has a leader, and is in term 2 at index 70 unless ``fields`` say otherwise."""
    header = {"cluster_id": cluster, "member_id": str(member_id), "revision": "42"}
    status = {"header": header, "dbSize": "20480", "leader": "1", "raftTerm": "2", "raftIndex": "70"}
    host.set_stub(f"{name}/status", json.dumps(status | fields))


def set_peer_statuses(host, **fields):
    for member_id, name in enumerate(PEER_NAMES, 1):
        set_peer_status(host, name, member_id, **fields)


def list_kept_databases(host):
    """Return the directories that have been moved aside with the database of ``write_member_data``."""
    files = host.path(DATA_DIR).glob("member.bundlegen-*/snap/db")
    return [file.parents[1].name for file in files if file.read_text() == OLD_DATABASE]
