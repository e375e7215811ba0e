"""The snapshot timer that the ``backup`` section installs."""

from __future__ import annotations

from pathlib import Path

from bundlegen import layout
from tests.support.builds import call_main, read_host_bundle
from tests.support.builds import run_cli_in_process as run
from tests.support.spec_changes import HEARTBEAT_200, edit_spec, hosts_with_extra_san

SNAPSHOT_FILES = {layout.SNAPSHOT_COMMAND, layout.SNAPSHOT_SERVICE, layout.SNAPSHOT_TIMER}


def test_backup_section_adds_snapshot_timer_in_configure_change(workdir: Path) -> None:
    spec = (workdir / "cluster.yaml").read_text()
    edit_spec(
        workdir,
        **HEARTBEAT_200,
        **hosts_with_extra_san(1, "etcd1.example.net"),
        backup={"schedule": "Mon *-*-* 02:00", "keep": 3},
    )
    assert run(workdir, "build", "cluster.yaml").returncode == 0
    bundle = read_host_bundle(workdir / "out/prod/4-configure", "infra1")
    assert bundle.destinations >= SNAPSHOT_FILES
    assert b"OnCalendar=Mon *-*-* 02:00\n" in (bundle.content(layout.SNAPSHOT_TIMER) or b"")
    conf = bundle.conf
    assert (conf["BACKUP_SCHEDULE"], conf["BACKUP_KEEP"]) == ("Mon *-*-* 02:00", "3")
    assert conf["BACKUP_DIR"] == "/var/lib/bundlegen/prod/snapshots"
    assert call_main(["verify", str(workdir / "out/prod/4-configure")]) == 0
    (workdir / "cluster.yaml").write_text(spec)
    result = run(workdir, "build", "cluster.yaml", "--replace")
    assert result.returncode == 4
    assert run(workdir, "withdraw", "cluster.yaml").returncode == 0
    assert not SNAPSHOT_FILES & read_host_bundle(workdir / "out/prod/3-configure", "infra1").destinations


def test_record_shows_the_program_that_runs_as_root(tmp_path: Path) -> None:
    edit_spec(tmp_path, backup={"afterSnapshot": "/usr/local/sbin/copy", "afterSnapshotTimeout": "5m"})
    assert run(tmp_path, "build", "cluster.yaml").returncode == 0
    change = tmp_path / "out/prod/create"
    conf = read_host_bundle(change).conf
    assert (conf["AFTER_SNAPSHOT"], conf["AFTER_SNAPSHOT_SECONDS"]) == ("/usr/local/sbin/copy", "300")
    for name in ("change.json", "CHANGE.md", "change.txt"):
        assert "/usr/local/sbin/copy" in (change / name).read_text()
    assert call_main(["verify", str(change)]) == 0
