"""The verification of a snapshot while etcdctl writes it."""

import hashlib

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.functions import run_with_functions

# Like etcdctl, the stub writes to another name in several steps, and then renames the file.
SAVE = """
cd "$1"
run_etcdctl() {
  { head -c 50000 source && sleep 0.3 && tail -c +50001 source; } > "${*: -1}.${SUFFIX}"
  mv "${*: -1}.${SUFFIX}" "${*: -1}"
}
eval "$(declare -f is_snapshot_intact | sed '2a echo read again')"
SUFFIX=$2
if write_snapshot_with_etcdctl ./saved.db; then echo "${SAVED_SNAPSHOT_CHECKSUM}"; fi
"""
CHECKSUM = hashlib.sha256(VALID_SNAPSHOT).hexdigest()


@pytest.mark.parametrize(
    ("content", "suffix", "expected"),
    [
        pytest.param(VALID_SNAPSHOT, "part", [CHECKSUM], id="intact"),
        pytest.param(VALID_SNAPSHOT, "other", ["read again", CHECKSUM], id="not followed"),
        pytest.param(b"x" + VALID_SNAPSHOT[1:], "part", ["read again"], id="damaged"),
        pytest.param(VALID_SNAPSHOT[:-512], "part", ["read again"], id="truncated"),
    ],
)
def test_snapshot_is_read_again_only_if_it_was_not_seen_to_be_intact(tmp_path, content, suffix, expected):
    (tmp_path / "source").write_bytes(content)
    assert run_with_functions(build_install_script(), SAVE, tmp_path, suffix) == expected
    saved = {file.name: file.read_bytes() for file in tmp_path.iterdir() if file.name != "source"}
    assert saved == ({"saved.db": content} if CHECKSUM in expected else {})
