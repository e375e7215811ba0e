"""The record's "Downtime" for a change that keeps etcd available, but restarts the API servers."""

import re
from pathlib import Path

import pytest

from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen


def build_and_read_downtime(directory: Path, members: int, control_planes: int, change: str) -> str:
    hosts = [{"name": f"cp{number}", "address": f"10.0.0.{20 + number}"} for number in range(control_planes)]
    fields = {"controlPlane": {"endpoint": "k8s.example.com", "hosts": hosts}} if hosts else {}
    write_spec(directory, make_spec_data(members, **fields))
    run_bundlegen(directory, "build", "cluster.yaml")
    (downtime,) = re.findall(r"\| Downtime \| (.*) \|", (directory / "out/prod" / change / "CHANGE.md").read_text())
    return downtime


@pytest.mark.parametrize(
    ("control_planes", "expected"),
    [
        (0, r"None for etcd\. If there is only one control plane, the Kubernetes API is unavailable .*"),
        (1, r"The Kubernetes API is unavailable while the API server restarts.* kubelet restarts .* None for etcd\."),
        (2, r"None\."),
    ],
)
def test_restart_of_the_only_api_server_counts_as_downtime(tmp_path: Path, control_planes: int, expected: str) -> None:
    assert "API" not in build_and_read_downtime(tmp_path, 3, control_planes, "create")
    assert re.fullmatch(expected, build_and_read_downtime(tmp_path, 5, control_planes, "2-add"))
