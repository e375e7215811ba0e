"""OCI layouts with several images, which podman imports only if they have a manifest.json."""

import json
import tarfile

import pytest

from tests.support.builds import build_cluster_in_process, make_spec_data, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen
from tests.support.image_archives import ETCD, PAUSE, make_oci_layout_files, merge_oci_layouts, write_image_archive


@pytest.mark.parametrize(
    ("runtime", "nested", "warns"), [("crio", False, True), ("crio", True, False), ("containerd", False, False)]
)
def test_oci_layout_with_one_tag_on_several_images_is_reported_for_cri_o(tmp_path, runtime, nested, warns):
    write_image_archive(tmp_path / "all.tar", make_oci_layout_files(architectures=("amd64", "arm64"), nested=nested))
    kubelet = {"containerRuntimeEndpoint": f"unix:///run/{runtime}/{runtime}.sock"}
    write_spec(tmp_path, make_spec_data(1, images=["all.tar"], kubelet=kubelet))
    assert ("podman cannot import" in run_bundlegen(tmp_path, "plan", "cluster.yaml").stderr) == warns


@pytest.mark.long("tests/e2e/test_distribution_tools.py imports such an archive with podman")
@pytest.mark.parametrize("runtime", ["crio", "containerd"])
def test_bundle_adds_a_docker_manifest_only_for_cri_o(tmp_path, runtime):
    source = write_image_archive(tmp_path / "all.tar", merge_oci_layouts(*map(make_oci_layout_files, (ETCD, PAUSE))))
    kubelet = {"containerRuntimeEndpoint": f"unix:///run/{runtime}/{runtime}.sock"}
    write_spec(tmp_path, make_spec_data(1, images=["all.tar"], kubelet=kubelet))
    assert "podman" not in run_cli_in_process(tmp_path, "plan", "cluster.yaml").stderr
    change = build_cluster_in_process(tmp_path)
    assert run_cli_in_process(tmp_path, "verify", str(change)).returncode == 0
    assert run_cli_in_process(tmp_path, "extract", str(change / "infra0.run"), "unpacked").returncode == 0
    bundled = tmp_path / "unpacked/images/all.tar"
    if runtime == "containerd":
        assert bundled.read_bytes() == source.read_bytes()
        return
    with tarfile.open(bundled) as tar:
        manifest = json.load(tar.extractfile("./manifest.json"))
        assert [item["RepoTags"] for item in manifest] == [[ETCD], [PAUSE]]
        assert {name for item in manifest for name in (item["Config"], *item["Layers"])} < set(tar.getnames())
