"""The warning about members that may still have the installer of 0.9."""

import re
import shlex

from tests.support.cli import run_bundlegen
from tests.support.enrollment import write_receipt
from tests.support.frozen import thaw_case, thaw_site

WARNING = "may still have the installer of bundlegen 0.9"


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


def test_warning_lasts_until_receipts_show_the_named_renewal_on_every_member(tmp_path):
    site = thaw_case("0.9.0", "maintained", tmp_path)
    warning = read_warning(site)
    assert f"infra0, infra1, infra2 {WARNING}" in warning
    assert "if you have enabled it" not in warning

    run_bundlegen(site, *shlex.split(re.search(r"bundlegen (renew .*--new)", warning)[1]))
    assert "run the bundles of 3-renew" in read_warning(site)
    import_receipts(site, "3-renew", "infra0", "infra2")
    assert f": infra1 {WARNING}" in read_warning(site)
    import_receipts(site, "3-renew", "infra0", "infra1", "infra2")
    assert read_warning(site) == ""


def test_warning_needs_a_timer_that_may_be_enabled(tmp_path):
    assert "if you have enabled it" in read_warning(thaw_site("0.9.0", "plain", tmp_path))
    assert "if you have enabled it" not in read_warning(thaw_case("0.9.0", "unmaintained", tmp_path))
