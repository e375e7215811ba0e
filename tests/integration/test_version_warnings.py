"""End-of-life and security advisory warnings in the output of `plan` and `build`."""

import json

from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen


def test_old_versions_are_reported_without_failing_the_build(tmp_path):
    write_spec(tmp_path, make_spec_data(kubernetesVersion="v1.31.4"))
    for command in ("plan", "build"):
        end_of_life, advisory = json.loads(run_bundlegen(tmp_path, command, "cluster.yaml", "--json").stdout)[
            "warnings"
        ]
        assert "end of life on 2025-11-11" in end_of_life
        assert "GHSA-6vch-q96h-7gc3" in advisory
