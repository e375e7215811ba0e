"""The v2 requests in a generated WAL that keep etcd 3.6 or 3.7 from starting after an upgrade."""

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.shell.stubs.wal import ENTRY, encode_records, list_header_records, varint
from tests.support.shell.functions import run_with_functions

CHECK_V2_REQUESTS = """
is_starting_upgrade() { :; }
print_steps_before_upgrade() { :; }
fail_check() { verdict=refused; }
export LC_ALL=C
ETCD_CLUSTER_VERSION=$1 CONF[ETCD_IMAGE]=registry.k8s.io/etcd:$2-0
for dir in "${@:3}"; do
  CONF[DATA_DIR]=${dir} LOCAL_WAL_DIR=${dir}/member/wal verdict=accepted
  check_v2_requests
  echo "${verdict}"
done
"""
METHODS = ("QGET", "PUT", "POST", "SYNC", "DELETE")
REQUEST_INDEX = 300


def encode_request(method):
    """Return an ``etcdserverpb.Request`` with an ID, a method and a path."""
    return b"\x08" + varint(2**62) + b"\x12" + varint(len(method)) + method.encode() + b"\x1a\x02/0"


def write_data_dir(directory, data, snapshot_index=0):
    """Write a WAL with one entry that contains ``data``, and optionally a Raft snapshot."""
    entry = b"\x08\x00\x10\x02\x18" + varint(REQUEST_INDEX) + b"\x22" + varint(len(data)) + data
    for name in ("wal", "snap"):
        (directory / "member" / name).mkdir(parents=True)
    records = encode_records([*list_header_records(1, 2), (ENTRY, entry)])
    (directory / f"member/wal/{0:016x}-{0:016x}.wal").write_bytes(b"".join(records))
    if snapshot_index:
        (directory / f"member/snap/{2:016x}-{snapshot_index:016x}.snap").touch()
    return directory


def list_refused(cluster_version, target_version, data_dirs):
    """Return the names of the data directories on which the upgrade is refused."""
    verdicts = run_with_functions(
        build_install_script(), CHECK_V2_REQUESTS, cluster_version, target_version, *data_dirs
    )
    return {directory.name for directory, verdict in zip(data_dirs, verdicts, strict=True) if verdict == "refused"}


@pytest.mark.parametrize(
    ("cluster_version", "target_version", "refused_methods"),
    [
        ("3.4.0", "3.5.26", set()),
        ("3.5.0", "3.6.16", {"QGET"}),
        ("3.6.0", "3.6.16", set()),
        ("3.6.0", "3.7.1", set(METHODS)),
        ("3.7.0", "3.7.1", set()),
    ],
)
def test_upgrade_is_refused_for_the_requests_that_the_new_version_cannot_replay(
    tmp_path, cluster_version, target_version, refused_methods
):
    data_dirs = [write_data_dir(tmp_path / method, encode_request(method)) for method in METHODS]
    assert list_refused(cluster_version, target_version, data_dirs) == refused_methods


@pytest.mark.parametrize(("cluster_version", "target_version"), [("3.5.0", "3.6.16"), ("3.6.0", "3.7.1")])
def test_request_in_a_raft_snapshot_or_in_user_data_is_ignored(tmp_path, cluster_version, target_version):
    request = encode_request("QGET")
    data_dirs = [
        write_data_dir(tmp_path / "after the snapshot", request, REQUEST_INDEX - 1),
        write_data_dir(tmp_path / "in the snapshot", request, REQUEST_INDEX),
        write_data_dir(tmp_path / "user data", b"/registry/secrets/default/name" + request),
    ]
    assert list_refused(cluster_version, target_version, data_dirs) == {"after the snapshot"}
