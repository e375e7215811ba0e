"""Behavior that depends on the version or the presence of a host's tools."""

import re
import subprocess

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.support.etcd_database import make_snapshot
from tests.support.shell.functions import run_with_functions
from tests.support.shell.payload import Payload
from tests.support.shell.preflight_results import preflight_verdict


def test_database_is_read_without_seeking_in_the_od_of_uutils(tmp_path):
    (tmp_path / "db").write_bytes(make_snapshot("3.5.0"))
    script = 'od() { [[ $* != *-j* ]] && command od "$@"; }; print_database_version "$1"'
    assert run_with_functions(build_install_script(), script, tmp_path / "db") == ["3.5.0"]
    offsets = re.findall(r"\bod -An.* -j (\S+)", build_install_script().decode())
    assert offsets == ['"${MAX_WAL_HEADER_BYTES}"']


def test_missing_find_causes_a_warning(host):
    host.execute("/bin/mount", "--bind", "/dev/null", "/usr/bin/find")
    assert preflight_verdict(host, Payload(), "tools") == "warning"


@pytest.mark.parametrize(
    ("log", "cause"),
    [
        ("panic: failed to recover v3 backend from snapshot", "last Raft snapshot"),
        ('{"level":"fatal","msg":"failed to open WAL","error":"wal: file not found"}', "as far back"),
        ('{"level":"fatal","msg":"failed to read WAL","error":"walpb: crc mismatch"}', "If the data is damaged"),
    ],
)
def test_failure_of_onto_names_the_cause_that_etcd_has_logged(tmp_path, log, cause):
    (tmp_path / "log").write_text(f"{log}\n")
    script = 'note_failure_on_copy "etcd does not start" "$1"; print_onto_failure_hint'
    assert cause in run_with_functions(build_install_script(), script, tmp_path)[0]


def test_sandbox_has_the_shell_and_the_awk_of_the_test_run(host):
    """Otherwise, .ci/oldest-shell would pass without having run them."""
    command = ["/bin/bash", "-c", "echo $BASH_VERSION; awk -W version 2>&1 | head -n 1"]
    assert host.execute(*command).stdout == subprocess.run(command, capture_output=True, text=True, check=True).stdout
