"""The shell commands that a diagnosis prints, run on real files."""

import subprocess

from bundlegen.recovery.inputs.disk_facts import MisplacedPart
from tests.support.recovery.broken_sites import break_site, edit_report, list_commands


def test_database_is_put_back_without_deleting_a_directory_in_its_place(tmp_path):
    rehearsal = break_site("all_members_stopped", "data_deleted db1", "data_deleted db2")
    edit_report(rehearsal, "db2", misplaced_database=MisplacedPart(path="/var/lib/etcd/found", index=9000))
    (command,) = (command for command in list_commands(rehearsal.diagnose()) if "/found" in command)
    (tmp_path / "found").write_text("database")
    (tmp_path / "member/snap/db/other").mkdir(parents=True)
    subprocess.run(["sh", "-c", command.replace("/var/lib/etcd", ".")], cwd=tmp_path, check=True)
    assert (tmp_path / "member/snap/db").read_text() == "database"
    assert (tmp_path / "member/snap/db.~1~/other").is_dir()
