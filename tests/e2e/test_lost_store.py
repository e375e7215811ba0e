"""The way from a lost store to a healthy cluster, for a cluster that has the defaults and so no CA key on any host."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable

import pytest

from tests.e2e.rig.writer import keys_of
from tests.support.e2e.diagnosed_site import DiagnosedSite
from tests.support.e2e.running_cluster import RunningCluster, assert_clean


@pytest.mark.long("the model in tests/unit/test_recovery_model.py covers the plan")
def test_steps_replace_the_ca_with_only_the_codes_that_they_name(run_three: Callable[..., RunningCluster]) -> None:
    running = run_three("shop")
    directory = running.cluster.directory
    site = DiagnosedSite(directory, running.session, running.hosts.values(), ca=None)

    with running.background_writer() as writer:
        time.sleep(1)
        shutil.rmtree(directory / "pki")
        diagnosis = site.diagnose()
        assert (diagnosis["outcome"], diagnosis["loss"]) == ("recoverable", None), diagnosis
        site.follow_diagnosis(diagnosis)
        keys_of(running.hosts["infra0"], running.credentials)
        writer.endpoints(running.cluster.endpoints.split(","))
    print(writer.report)
    assert (writer.report.acknowledged > 0, writer.report.lost) == (True, [])
    assert site.diagnose()["outcome"] == "healthy"
    assert "unlock" not in site.type("bundlegen renew cluster.yaml")
    assert_clean(running.hosts.values())
