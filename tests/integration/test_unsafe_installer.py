"""The warning about members that may still have the installer of 0.9."""

import re
import shlex

import pytest

from tests.older import OldRelease
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.enrollment import write_receipt

WARNING = "may still have the installer of bundlegen 0.9"


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return OldRelease(tmp_path_factory.mktemp("release"), "0.9.0")


def read_warning(site):
    """Return the warning of `status`, after checking that `plan` agrees."""
    status, plan = (" ".join(run_bundlegen(site, command).stderr.split()) for command in ("status", "plan"))
    assert (WARNING in status) == (WARNING in plan)
    return status if WARNING in status else ""


def import_receipts(site, change, *hosts, **fields):
    for host in hosts:
        write_receipt(site / f"receipts/{host}.json", site / "out/prod" / change, host, **fields)
    run_bundlegen(
        site, "reconcile", f"out/prod/{change}", "receipts", "--pki", "pki", expect=0 if len(hosts) == 3 else 6
    )


def test_warning_lasts_until_receipts_show_the_named_renewal_on_every_member(release, tmp_path):
    write_spec(tmp_path, make_spec_data(3, maintenance={"timer": True}))
    release.run(["build"], tmp_path)
    release.run(["renew", "cluster.yaml"], tmp_path)
    warning = read_warning(tmp_path)
    assert f"infra0, infra1, infra2 {WARNING}" in warning
    assert "if you have enabled it" not in warning

    run_bundlegen(tmp_path, *shlex.split(re.search(r"bundlegen (renew .*--new)", warning)[1]))
    assert "run the bundles of 3-renew" in read_warning(tmp_path)
    import_receipts(tmp_path, "3-renew", "infra0", "infra2")
    assert f": infra1 {WARNING}" in read_warning(tmp_path)
    import_receipts(tmp_path, "3-renew", "infra0", "infra1", "infra2")
    assert read_warning(tmp_path) == ""


@pytest.mark.parametrize(("fields", "expected"), [({}, True), ({"maintenance": {"timer": False}}, False)])
def test_warning_needs_a_timer_that_may_be_enabled(release, tmp_path, fields, expected):
    write_spec(tmp_path, make_spec_data(1, **fields))
    release.run(["build"], tmp_path)
    assert ("if you have enabled it" in read_warning(tmp_path)) == expected
