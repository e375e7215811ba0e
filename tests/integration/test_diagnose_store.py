"""The diagnosis of a store that the evidence contradicts, and the protections after its recovery."""

import shutil

import pytest

from bundlegen.store.history_file import load_history
from tests.support.recovery.workstation import (
    create_site,
    describe_member,
    diagnose,
    run_workstation_steps,
    write_reports,
)
from tests.support.site_choices import PLAIN_SITE
from tests.support.sites import OUTPUT, PKI


@pytest.mark.parametrize(
    ("evidence", "changes"), [("report", ["3-adopt", "4-renew"]), ("history", ["2-adopt", "3-renew"])]
)
def test_forked_store_is_rebuilt_with_the_ca_of_the_hosts(tmp_path, evidence, changes):
    site = create_site(tmp_path / "ours", PLAIN_SITE)
    other = site.copy(tmp_path / "theirs")
    reports = [describe_member(site, name) for name in site.host_names]
    site.run("renew")
    other.run("renew")
    theirs = load_history(other.directory / PKI / "prod").latest
    if evidence == "report":
        reports[0]["installed"] |= {"change": theirs.name, "changeId": theirs.id}
    else:
        files = [item.directory / PKI / "prod/changes.jsonl" for item in (site, other)]
        files[0].write_text(files[0].read_text() + files[1].read_text().splitlines(keepends=True)[-1])
    write_reports(site, *reports)
    diagnosis = diagnose(site, "reports")
    assert (diagnosis["findings"][0]["kind"], "2-renew" in diagnosis["findings"][0]["message"]) == ("store", True)
    assert run_workstation_steps(site, diagnosis) == changes
    assert load_history(site.directory / PKI / "prod").latest.cas == theirs.cas


def test_change_in_the_output_that_the_store_lacks_is_set_aside_before_a_build(tmp_path):
    site = create_site(tmp_path / "ours", PLAIN_SITE)
    other = site.copy(tmp_path / "theirs")
    other.run("renew")
    shutil.copytree(other.directory / OUTPUT / "prod/2-renew", site.directory / OUTPUT / "prod/2-renew")
    write_reports(site, *(describe_member(site, name) for name in site.host_names[:2]))
    assert run_workstation_steps(site, diagnose(site, "reports", "--lost", "infra2")) == ["create", "2-replace"]


def test_new_store_keeps_sealing_and_names_the_protections_that_are_off(tmp_path):
    site = create_site(tmp_path, PLAIN_SITE)
    reports = [describe_member(site, name) for name in site.host_names]
    reports[0]["installed"] |= {"sealed": True, "hasVerifier": True, "hasCaKey": True}
    write_reports(site, *reports)
    (tmp_path / PKI).rename(tmp_path / "backup")
    diagnosis = diagnose(site, "reports")
    run_workstation_steps(site, diagnosis)
    assert load_history(tmp_path / PKI / "prod").latest.request.seal
    encryption, trust = diagnosis["notes"][-2:]
    assert ("bundlegen encrypt-ca-key prod" in encryption, "put trust back" in trust) == (True, True)
