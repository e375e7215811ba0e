"""Every operation with every pair of site choices, and ``verify`` after each."""

from __future__ import annotations

from itertools import combinations, product
from pathlib import Path

import pytest

from bundlegen.plan.operations import registry
from tests.support.site_choices import CHOICES, SiteChoices, list_pairwise_sites
from tests.support.sites import Site

SNAPSHOT = ("--snapshot", f"sha256:{'5c' * 32}")


def test_sites_cover_every_pair_of_choices() -> None:
    sites = list_pairwise_sites()
    for first, second in combinations(CHOICES, 2):
        covered = {(getattr(site, first), getattr(site, second)) for site in sites}
        assert covered == set(product(CHOICES[first], CHOICES[second]))


@pytest.mark.parametrize("choices", list_pairwise_sites(), ids=str)
def test_every_operation_builds_a_change_that_verifies(tmp_path: Path, choices: SiteChoices) -> None:
    site, operations = Site(tmp_path, choices), []

    def roll_out(output, *, installs=True):
        site.verify()
        record = output["change"]
        assert (output["outcome"], record["sealed"]) == ("new", choices.keys == "sealed")
        assert record["keyOrigin"] == ("host" if choices.keys == "host" else "workstation")
        operations.append(output["operation"])
        if installs:
            site.install(record["change"])

    roll_out(site.create())
    site.spec["etcd"] = {"extraArgs": {"heartbeat-interval": "200"}}
    roll_out(site.run("build"))
    site.set_version("v1.35.1")
    roll_out(site.run("build"))
    roll_out(site.run("renew"))

    site.spec["hosts"] += [{"name": f"new{number}", "address": f"10.0.1.{number}"} for number in (1, 2)]
    site.enroll("new1", "new2")
    roll_out(site.run("build"))
    site.enroll("new1")
    roll_out(site.run("replace", "new1"))
    del site.spec["hosts"][-2:]
    roll_out(site.run("build"))

    roll_out(site.run("rotate-ca", *site.prepare_new_ca()))
    roll_out(site.run("rotate-ca"))
    roll_out(site.run("rotate-ca", "--now", *site.prepare_new_ca()))
    roll_out(site.run("restore", *SNAPSHOT), installs=False)
    site.run("withdraw")
    site.verify()
    assert site.run("build")["written"] is False
    assert {*operations, "adopt"} == {operation.name for operation in registry.OPERATIONS}


# An adoption needs the cluster's own CA, and neither replaces its software nor applies a profile.
@pytest.mark.parametrize(
    "choices", list_pairwise_sites(ca=["intermediate"], software=["packages"], profile=["default"]), ids=str
)
def test_adoption_builds_a_change_that_verifies(tmp_path: Path, choices: SiteChoices) -> None:
    site = Site(tmp_path, choices)
    site.prepare_new_ca()
    site.enroll()
    assert site.run("adopt")["operation"] == "adopt"
    site.verify()
