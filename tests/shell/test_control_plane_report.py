"""The search of a control plane's report for etcd snapshots."""

import hashlib
import json
import os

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
