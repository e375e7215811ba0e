"""A snapshot that fails because of its directory."""

from tests.support.shell.etcd_responses import snapshot_response
from tests.support.shell.payload import Payload

BACKUP_DIR = "/var/backups"


def test_backup_directory_that_refuses_writes_is_named_as_the_cause(host):
    host.set_stub("snapshot", snapshot_response())
    host.ensure_installed(Payload())
    host.path(BACKUP_DIR).mkdir(exist_ok=True)
    host.execute("/usr/bin/mount", "-o", "remount,size=4g", "/var")
    assert host.execute("/usr/bin/mount", "--bind", "-o", "ro", BACKUP_DIR, BACKUP_DIR).returncode == 0
    output = host.expect_exit(
        14, Payload(conf={"BACKUP_SCHEDULE": "daily", "BACKUP_DIR": BACKUP_DIR}), "snapshot", "--scheduled"
    )
    assert f"error: cannot write to {BACKUP_DIR}/ (Read-only file system)" in output
