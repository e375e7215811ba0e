"""The playbook's transfer of a snapshot over SSH, for a login user who is not root."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundlegen.record.procedure import Action, Procedure, Step
from tests.e2e.rig import systems
from tests.e2e.rig.host import HostSpec
from tests.e2e.rig.python import python_layer
from tests.e2e.rig.session import Session
from tests.support import records
from tests.support.ansible import make_playbook_argv, write_record
from tests.support.e2e.playbook import connect_ansible

pytestmark = pytest.mark.long("tests/integration/test_playbook.py fetches a snapshot over a local connection")


@pytest.mark.parametrize("transfer_dir", ["/var/tmp", "/run"], ids=["same file system", "another file system"])
def test_snapshot_arrives_and_is_private_again(session: Session, tmp_path: Path, transfer_dir: str) -> None:
    actions = (
        Action(host="infra0", command="umask 077; echo data > final.db", fetch_files=("final.db",)),
        Action(host="infra0", command="stat -c '%U %a %h' final.db > /root/state"),
    )
    steps = tuple(Step(place="host", description="Go on.", actions=(action,)) for action in actions)
    record = records.make_record_data(records.make_record_cluster())
    record |= {"members": [{"name": "other"}], "operation": "restore"}
    record["procedure"] = Procedure(implementation=steps).to_json_data()
    change = write_record(tmp_path, record)
    (host,) = session.boot([HostSpec("infra0", ("10.0.0.6/24",))], [python_layer(), *systems.layers("trixie")])
    try:
        connect_ansible(tmp_path, {"infra0": host}, {"infra0": "10.0.0.6"})
        argv = make_playbook_argv(tmp_path, *change, "-e", f"accept_downtime=true transfer_dir={transfer_dir}")
        session.run(argv, timeout=600)
        assert [file.read_text() for file in tmp_path.glob("snapshots/*/final.db")] == ["data\n"]
        assert host.read("/root/state") == "root 600 1\n"
        assert not list(host.path(transfer_dir).glob("bundlegen-fetch.*"))
    finally:
        session.discard([host])
