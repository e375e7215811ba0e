"""What a cluster's first build says before its steps."""

from tests.support.binaries import write_release_files
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen


def test_first_build_lists_its_bundles_and_its_way_to_binaries_works(tmp_path):
    write_spec(tmp_path, make_spec_data())
    first, second, *_ = run_bundlegen(tmp_path, "build").stdout.splitlines()
    assert first.endswith("infra0.run, infra1.run, infra2.run")
    assert "bundlegen downloads cluster.yaml" in second

    write_spec(tmp_path, make_spec_data(binaries=write_release_files(tmp_path, "v1.31.4")))
    output = run_bundlegen(tmp_path, *second.rpartition("run: bundlegen ")[2].split()).stdout
    assert ("with kubelet and containerd" in output, "bundlegen downloads" in output) == (True, False)
