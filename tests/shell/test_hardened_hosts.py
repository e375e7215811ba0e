"""Hardening that must neither block a run without need, nor be mistaken for another fault."""

import hashlib

from bundlegen.bundle.install_script import build_install_script
from tests.support.etcd_database import make_database
from tests.support.shell.change_payloads import renew_payload
from tests.support.shell.decision_tables import NEEDS_ROOT, assert_decisions
from tests.support.shell.functions import run_with_functions
from tests.support.shell.payload import PKI, Payload


def test_locked_file_blocks_only_a_change_that_writes_it(host):
    host.ensure_installed(Payload())
    for name, status in (("ca.crt", 0), ("server.crt", 11)):
        file = f"{PKI}/etcd/{name}"
        assert host.execute("/bin/mount", "--bind", "-o", "ro", file, file).returncode == 0
        host.expect_exit(status, renew_payload(), "preflight")


def test_snapshot_can_be_prepared_on_a_share_that_refuses_chmod(tmp_path):
    script = """
    chmod() { return 1; }; mkdir() { command mkdir "$@" && [[ $1 != -m ]]; }
    PARTIAL_SNAPSHOT=$1/partial
    create_partial_snapshot_dir
    cp "$1/db" "${PARTIAL_SNAPSHOT}/db"
    append_database_checksum "${PARTIAL_SNAPSHOT}/db"
    """
    database = make_database()
    (tmp_path / "db").write_bytes(database)
    run_with_functions(build_install_script(), script, tmp_path)
    assert (tmp_path / "partial/db").read_bytes() == database + hashlib.sha256(database).digest()


@NEEDS_ROOT
def test_blocked_overlay_module_is_not_blamed_on_the_disk():
    setup = """
    given has_managed_binaries; CONF[CONTAINERD_ROOT]=none; stub can_hold_image_store 'printf overlayfs; return 1'
    """
    table = {"grep() { return 1; }": "module", "grep() { return 0; }": "disk"}
    call = "run_checks image-store; if [[ ${CHECK_TEXT[0]} == *module* ]]; then show module; else show disk; fi"
    assert_decisions(call, setup, table)
