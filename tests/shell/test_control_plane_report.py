"""The snapshots and the API server settings that a control plane's report names."""

import hashlib
import json
import os
import tarfile

import pytest

from bundlegen.bundle.install_script import build_control_plane_script
from tests.support.shell.functions import run_with_functions


def test_newest_intact_snapshot_is_reported(tmp_path):
    pages = bytes(8 * 4096)
    intact = pages + hashlib.sha256(pages).digest()
    for time, (name, content) in enumerate([("old", intact), ("new one", intact), ("damaged", pages + bytes(32))]):
        (tmp_path / name).write_bytes(content)
        os.utime(tmp_path / name, (time, time))
    script = r"""
        DIR=$1
        find_local_files() { find "${DIR}" "$@" -type f -printf '%T@ %s %p\n'; }
        print_other_snapshot_facts
    """
    (line,) = run_with_functions(build_control_plane_script(), script, tmp_path)
    assert json.loads(line) == {"path": f"{tmp_path}/new one", "takenAt": 1}


@pytest.mark.parametrize(
    ("flag", "advice"),
    [
        ("--secure-port=6443", []),
        ("--etcd-cafile=/pki/ca.crt", ["Run: install.sh link"]),
        ("--etcd-servers-overrides=/events#https://old:2379", ["Check that --etcd-servers-overrides is intended."]),
    ],
)
def test_hint_for_a_failing_api_server_covers_only_what_differs_from_the_bundle(flag, advice, tmp_path):
    script = r"""
        FLAG=$1 PKI=$2 INSTALLED_COMMAND=install.sh MEMBERS=(a) MEMBER_ADDRESS=([a]=10.0.0.6)
        CONF=([PKI_DIR]=$PKI [CLIENT_PORT]=2379)
        mkdir "$PKI/etcd" && touch "$PKI"/{etcd/ca.crt,apiserver-etcd-client.{crt,key}}
        list_pod_mounts() { :; }
        list_api_server_flags() {
          printf '%s\n' --etcd-servers=https://10.0.0.6:2379 "--etcd-cafile=$PKI/etcd/ca.crt" \
            "--etcd-certfile=$PKI/apiserver-etcd-client.crt" "--etcd-keyfile=$PKI/apiserver-etcd-client.key" "$FLAG"
        }
        print_api_server_hint
    """
    *lines, _log_hint = run_with_functions(build_control_plane_script(), script, flag, tmp_path)
    assert [line.partition(". ")[2] for line in lines] == advice


def test_only_archives_that_may_hold_data_are_reported(tmp_path):
    for name, entry in [("host.tgz", "member/snap/db"), ("etcd.tar", "manifest.json")]:
        with tarfile.open(tmp_path / name, "w:gz" if name.endswith("gz") else "w") as archive:
            archive.addfile(tarfile.TarInfo(entry))
    for name in ("0-0.wal.gz", "0-0.wal", "etcd.log.1.gz", "notes.gz"):
        (tmp_path / name).write_text("content")
    script = r"""
        DIR=$1
        find_local_files() { find "${DIR}" "$@" -type f -printf '%T@ %s %p\n'; }
        list_archive_facts
    """
    lines = run_with_functions(build_control_plane_script(), script, tmp_path)
    assert {json.loads(line)["path"] for line in lines} == {f"{tmp_path}/host.tgz", f"{tmp_path}/0-0.wal.gz"}
