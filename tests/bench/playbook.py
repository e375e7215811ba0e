"""The memory that the playbook needs to carry a snapshot from one host to another. Directories stand in for hosts."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

from bundlegen.record.procedure import Action, Procedure, Step
from tests.bench.timing import peak_memory
from tests.support import records
from tests.support.ansible import make_playbook_argv, write_inventory, write_record


def main(work: Path) -> None:
    """Print the peak memory for two sizes, and their ratio."""
    if os.geteuid() != 0 or not shutil.which("ansible-playbook"):
        print("the playbook: skipped, because it needs root and Ansible")
        return
    small, large = (measure_transfer(work / "playbook", size_mib) for size_mib in (200, 2048))
    print(f"the playbook: {small:.0f} MiB of memory for a snapshot of 200 MiB, and {large:.0f} MiB for 2 GiB")
    print(f"  ratio {large / small:.2f} (goal: at most 1.5)")


def measure_transfer(directory: Path, size_mib: int) -> float:
    """Return the peak memory of the largest process, in MiB."""
    actions = (
        Action(host="infra0", command=f"head -c {size_mib}M /dev/urandom > final.db", fetch_files=("final.db",)),
        Action(host="infra1", command="cmp final.db ../infra0/final.db", copy_snapshot="final.db"),
    )
    steps = tuple(Step(place="host", description="Carry the snapshot.", actions=(action,)) for action in actions)
    record = records.make_record_data(records.make_record_cluster())
    record |= {"members": [{"name": "other"}], "operation": "restore"}
    record["procedure"] = Procedure(implementation=steps).to_json_data()
    directory.mkdir()
    change = write_record(directory, record)
    connection = f"ansible_connection=local ansible_become=true ansible_remote_tmp={directory}/tmp"
    write_inventory(directory, dict.fromkeys(("infra0", "infra1"), connection))
    variables = {"accept_downtime": True, "work_dir": f"{directory}/{{{{ inventory_hostname }}}}"}
    peak = peak_memory(make_playbook_argv(directory, *change, "-e", json.dumps(variables)), directory)
    shutil.rmtree(directory)
    return peak
