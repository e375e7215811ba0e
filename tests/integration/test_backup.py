"""Snapshots by a timer: what a specification with ``backup`` puts on the hosts, and one without it takes away."""

from __future__ import annotations

from pathlib import Path

from bundlegen import layout
from tests.support.builds import call_main, read_host_bundle
from tests.support.builds import run_cli_in_process as run
from tests.support.spec_changes import HEARTBEAT_200, edit_spec, hosts_with_extra_san

FILES = {layout.SNAPSHOT_COMMAND, layout.SNAPSHOT_SERVICE, layout.SNAPSHOT_TIMER}


def test_on_and_off(here: Path) -> None:
    """It is a change of the kind configure; nothing restarts."""
    spec = (here / "cluster.yaml").read_text()
    edit_spec(
        here,
        **HEARTBEAT_200,
        **hosts_with_extra_san(1, "etcd1.example.net"),
        backup={"schedule": "Mon *-*-* 02:00", "keep": 3},
    )
    assert run(here, "build", "cluster.yaml").returncode == 0
    bundle = read_host_bundle(here / "out/prod/4-configure", "infra1")
    assert bundle.destinations >= FILES
    assert b"OnCalendar=Mon *-*-* 02:00\n" in (bundle.content(layout.SNAPSHOT_TIMER) or b"")
    conf = bundle.conf
    assert (conf["BACKUP_SCHEDULE"], conf["BACKUP_KEEP"]) == ("Mon *-*-* 02:00", "3")
    assert conf["BACKUP_DIR"] == "/var/lib/bundlegen/prod/snapshots"
    assert call_main(["verify", str(here / "out/prod/4-configure")]) == 0
    (here / "cluster.yaml").write_text(spec)
    done = run(here, "build", "cluster.yaml", "--replace")
    assert done.returncode == 4
    assert run(here, "withdraw", "cluster.yaml").returncode == 0
    assert not FILES & read_host_bundle(here / "out/prod/3-configure", "infra1").destinations
