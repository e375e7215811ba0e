"""Paths on a share whose server is gone. A process that touches one blocks, and cannot be killed."""

import json
import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.support import dead_share
from tests.support.shell import payload as payloads
from tests.support.shell.change_payloads import renew_payload
from tests.support.shell.etcd_responses import snapshot_response
from tests.support.shell.functions import run_with_functions
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload

SHARE = "/media/share"
INSTALLER = ("/bin/bash", "-p", f"{CLUSTER_STATE_DIR}/bundle/install.sh")
BACKUP = {"BACKUP_SCHEDULE": "daily", "BACKUP_KEEP": "2", "BACKUP_DIR": f"{SHARE}/etcd"}
PROGRAM = {"AFTER_SNAPSHOT": f"{SHARE}/copy", "AFTER_SNAPSHOT_SECONDS": "60"}
LIMITS = {"PATH_READ_TIME_LIMIT": 2, "PATH_WRITE_TIME_LIMIT": 2, "CHILD_GRACE_SECONDS": 1}


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr(payloads, "SHORT_TIMEOUTS", payloads.SHORT_TIMEOUTS | LIMITS)
    payloads.fast_install_script.cache_clear()
    yield
    payloads.fast_install_script.cache_clear()


@contextmanager
def lost_share(host):
    if not Path("/dev/fuse").exists():
        pytest.skip("this kernel has no FUSE")
    host.path(SHARE).mkdir(exist_ok=True)
    host.write("/var/stub/dead_share.py", Path(dead_share.__file__).read_text())
    argv = [host.read_stub("python").strip(), "-BS", "/var/stub/dead_share.py", SHARE]
    with host.start(["/bin/sh", "-c", 'echo $$ && exec "$@"', "sh", *argv], stdout=subprocess.PIPE) as server:
        pid = server.stdout.readline().strip()
        try:
            assert server.stdout.readline() == "mounted\n"
            yield
        finally:
            host.execute("/bin/bash", "-c", f"kill -9 {pid}; umount --lazy --no-canonicalize {SHARE}")


def install(host, conf):
    payload = Payload()
    payload.conf |= conf
    host.set_stub("snapshot", snapshot_response())
    host.expect_exit(0, payload)


def read_warnings(result):
    return " ".join(check["text"] for check in json.loads(result.stdout)["checks"] if check["verdict"] == "warning")


@pytest.mark.usefixtures("impatient")
def test_health_and_the_snapshot_end_and_name_the_path_while_a_bundle_still_runs(host):
    install(host, BACKUP)
    renewal = renew_payload()
    renewal.conf |= BACKUP | PROGRAM
    with lost_share(host):
        argv = [*INSTALLER, "snapshot", "--scheduled"]
        with host.start(argv, stderr=subprocess.PIPE) as snapshot:
            _, errors = snapshot.communicate(timeout=60)
        assert (snapshot.returncode, f"{SHARE}/etcd does not respond" in errors) == (13, True)
        host.expect_exit(0, renewal)
        result = host.execute(HEALTH, "--json", "--metrics", f"{SHARE}/etcd.prom", timeout=60)
    assert result.returncode == 0
    for text in ("snapshot failed at", "etcd does not respond, so no", "copy is on a", "etcd.prom, because its"):
        assert text in read_warnings(result)


@pytest.mark.long("the test above covers the child process that all these use")
@pytest.mark.usefixtures("impatient")
def test_report_names_the_share_and_still_searches_the_local_disks(host):
    install(host, BACKUP)
    host.write("/var/zz/etcd-backup.db.age", "encrypted")
    host.set_stub("etcd-mode", "waiting")
    with lost_share(host):
        host.execute(HEALTH, "--report", "/root/report.txt", timeout=100)
        on_share = host.execute(HEALTH, "--report", f"{SHARE}/report.txt", timeout=60)
        by_hand = host.execute(*INSTALLER, "snapshot", "--output", f"{SHARE}/a.db", timeout=60)
    report = host.path("/root/report.txt").read_text()
    assert re.search(rf'"name": "backup".*{SHARE}/etcd does not respond', report)
    assert '"path": "/var/zz/etcd-backup.db.age"' in report
    for result in (on_share, by_hand):
        assert (result.returncode, f"{SHARE}/ does not respond" in result.stderr) == (13, True)


def run_impatiently(script, *arguments):
    installer = re.sub(rb"(CHILD_GRACE_SECONDS|PATH_WRITE_TIME_LIMIT)=\d+", rb"\1=1", build_install_script())
    return run_with_functions(installer, script, *arguments)


def test_child_passes_on_its_output_and_status_and_inherits_no_other_file(tmp_path):
    script = """
    exec 9> "$1"
    job() { echo out; echo error >&2; ls -l "/proc/${BASHPID}/fd" | grep -c lock; return 7; }
    run_detached 60 job 9>&- 2>&1 || echo "$?"
    """
    assert sorted(run_impatiently(script, tmp_path / "lock")) == ["0", "7", "error", "out"]


def test_child_that_continues_the_run_stops_at_an_error_and_runs_only_its_own_exit_handlers():
    script = """
    parent() { echo parent; }; child() { echo child; }
    job() { at_exit child; false; echo continued; }
    TRANSACTION_STATE=none; install_traps; at_exit parent
    run_detached 60 start_snapshot_job job 2> /dev/null || echo "$?"
    """
    assert run_impatiently(script) == ["child", "1", "parent"]


@pytest.mark.parametrize(("probe", "expected"), [("true", ["done", "0"]), ("sleep 60", ["124"])])
def test_long_job_is_given_up_only_if_its_path_stops_responding(probe, expected):
    seconds = 2.5 if probe == "true" else 60
    script = f"""
    job() {{ sleep {seconds} && echo done; }}; LIVENESS_PROBE=({probe}) status=0
    run_detached 100 job 2> /dev/null || status=$?; echo "${{status}}"
    """
    assert run_impatiently(script) == expected
