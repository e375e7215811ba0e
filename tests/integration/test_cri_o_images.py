"""The warning about image archives that podman cannot import."""

import pytest

from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.image_archives import make_oci_layout_files, write_image_archive


@pytest.mark.parametrize(
    ("runtime", "nested", "warns"), [("crio", False, True), ("crio", True, False), ("containerd", False, False)]
)
def test_oci_layout_with_several_images_is_reported_for_cri_o(tmp_path, runtime, nested, warns):
    write_image_archive(tmp_path / "all.tar", make_oci_layout_files(architectures=("amd64", "arm64"), nested=nested))
    kubelet = {"containerRuntimeEndpoint": f"unix:///run/{runtime}/{runtime}.sock"}
    write_spec(tmp_path, make_spec_data(1, images=["all.tar"], kubelet=kubelet))
    assert ("podman cannot import" in run_bundlegen(tmp_path, "plan", "cluster.yaml").stderr) == warns
