"""The cgroup driver from Kubernetes 1.38, whose kubelet takes it only from the runtime."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundlegen.bundle.member import build_kubelet_configuration
from bundlegen.spec.validate import parse_spec
from tests.support.binaries import make_containerd_files, make_tar_gz, write_release_files
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec


@pytest.mark.parametrize(
    ("version", "gates", "has_driver"),
    [("v1.37.0", {}, True), ("v1.38.0", {}, False), ("v1.38.0", {"LegacyCgroupDriverFallback": True}, True)],
)
def test_containerd_1_is_accepted_only_while_kubelet_has_its_own_driver(
    tmp_path: Path, version: str, gates: dict[str, bool], has_driver: bool
) -> None:
    data = make_spec_data(kubernetesVersion=version, kubelet={"extraConfig": {"featureGates": gates}})
    assert ("cgroupDriver" in build_kubelet_configuration(parse_spec(data))) == has_driver
    write_spec(tmp_path, data | {"binaries": write_release_files(tmp_path, version)})
    (tmp_path / "downloads/containerd").write_bytes(make_tar_gz(make_containerd_files("v1.7.24")))
    result = run_cli_in_process(tmp_path, "plan", "cluster.yaml")
    assert (result.returncode, "needs containerd 2.0" in result.stderr) == ((0, False) if has_driver else (3, True))
    assert "remove it" not in result.stderr
