"""What a new cluster may not have, and one that runs with it keeps."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundlegen.errors import SpecError
from bundlegen.spec import canonical
from bundlegen.spec.load import load_spec

BASE = """
name: a
kubernetesVersion: {version}
hosts: [{{name: h0, address: 10.0.0.1}}]
kubelet: {{extraConfig: {extra}}}
"""


def written(folder: Path, extra: str, version: str = "v1.31.4") -> Path:
    path = folder / "cluster.yaml"
    path.write_text(BASE.format(version=version, extra=extra))
    return path


@pytest.mark.parametrize(
    ("runs", "wanted", "version", "refused"),
    [
        ("{maxPod: 10}", "{maxPod: 10}", "v1.31.4", []),
        ("{maxPod: 10}", "{maxPod: 10}", "v1.32.0", []),
        ("{maxPod: 10}", "{maxPod: 11}", "v1.31.4", ["maxPod"]),
        ("{maxPod: 10}", "{maxPod: 10, maxpods: 10}", "v1.31.4", ["maxpods"]),
        ("{maxPods: 1}", '{maxPods: "1"}', "v1.31.4", ["maxPods"]),
        ("{featureGates: {KMSv2: true}}", "{featureGates: {KMSv2: true}}", "v1.32.0", ["featureGates.KMSv2"]),
    ],
)
def test_only_what_runs_already_is_kept(
    tmp_path: Path, runs: str, wanted: str, version: str, refused: list[str]
) -> None:
    there = canonical.spec_to_dict(load_spec(written(tmp_path, runs), running=canonical.spec_to_dict).cluster)
    path = written(tmp_path, wanted, version)
    with pytest.raises(SpecError):
        load_spec(written(tmp_path, "{maxPod: 10}"))  # a new cluster
    path = written(tmp_path, wanted, version)
    if refused:
        with pytest.raises(SpecError) as caught:
            load_spec(path, running=lambda _cluster: there)
        assert [each.field for each in caught.value.problems] == [f"kubelet.extraConfig.{name}" for name in refused]
    else:
        loaded = load_spec(path, running=lambda _cluster: there)
        assert [each.field for each in loaded.warnings if "kubelet" in each.field] == ["kubelet.extraConfig.maxPod"]
