"""What the record says about the effects of a change beyond the hosts that get a bundle."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.etcd_database import read_real_snapshot


def make_spec(*addresses: str) -> dict[str, Any]:
    hosts = [{"name": f"cp{number}", "address": address} for number, address in enumerate(addresses)]
    return make_spec_data(1, controlPlane={"endpoint": "k8s.test", "hosts": hosts})


def build_record(directory: Path, spec: dict[str, Any], command: str, *options: str) -> str:
    write_spec(directory, spec)
    run_bundlegen(directory, command, "cluster.yaml", *options)
    record = max(directory.glob("out/*/*/CHANGE.md"), key=lambda path: path.parent.name.replace("create", "1"))
    return " ".join(record.read_text().split())


def test_record_states_the_downtime_of_a_new_address_and_the_clients_that_a_rotation_cuts_off(tmp_path: Path) -> None:
    build_record(tmp_path, make_spec("10.0.0.21"), "build")
    record = build_record(tmp_path, make_spec("10.0.0.23"), "build")
    assert re.search(r"Risk\W+High: cp0 ", record)
    assert re.search(r"Downtime\W+THE KUBERNETES API IS UNAVAILABLE", record)
    for warning in ("The second round cuts them off", "This round cuts them off"):
        record = build_record(tmp_path, make_spec("10.0.0.23"), "rotate-ca", "--new")
        assert re.search(rf"Calico.*Prometheus.*{warning}", record)


def test_record_of_a_restore_names_the_nodes_that_the_snapshot_does_not_know(tmp_path: Path) -> None:
    spec = make_spec("10.0.0.21", "10.0.0.22", "10.0.0.23")
    build_record(tmp_path, spec, "build")
    (tmp_path / "old.db").write_bytes(read_real_snapshot(has_ids=False))
    record = build_record(tmp_path, spec, "restore", "--snapshot", "old.db")
    assert re.search(r"does not know the nodes that joined after .* UTC, including cp2\.", record)
