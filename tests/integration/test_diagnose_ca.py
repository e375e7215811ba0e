"""The steps of diagnose for each state of the CA's files. The workstation's steps run as they are printed."""

import getpass
import shutil
import sys
from datetime import timedelta

import pytest
import yaml

from bundlegen.system import clock
from tests.support import company_pki
from tests.support.recovery.workstation import (
    create_site,
    describe_member,
    diagnose,
    run_workstation_steps,
    write_reports,
)
from tests.support.site_choices import PLAIN_SITE
from tests.support.sites import PKI, SPEC_FILE, Site

CA = company_pki.make_ca("etcd CA", company_pki.ROOT_CA)
RENEWED_CA = company_pki.make_ca("etcd CA", company_pki.ROOT_CA, key=CA.key, days=2000)
ENDING_CA = company_pki.make_ca("etcd CA", company_pki.ROOT_CA, key=CA.key, days=1)
OTHER_CA = company_pki.make_ca("another CA", company_pki.ROOT_CA)
LOST_HOST = ("reports", "--lost", "infra2")


@pytest.fixture(scope="module")
def original_site(tmp_path_factory):
    """A site whose CA is in an encrypted PKCS #12 file, with the reports of two of its three members."""
    site = Site(tmp_path_factory.mktemp("external") / "site", PLAIN_SITE._replace(ca="intermediate"))
    site.spec["pki"]["ca"] = company_pki.write_pkcs12(site.directory / "ca.p12", CA)
    site.spec["pki"]["certificateValidityPeriod"] = "48h"
    site.run("build")
    (site.directory / SPEC_FILE).write_text(yaml.safe_dump(site.spec))
    write_reports(site, describe_member(site, "infra0"), describe_member(site, "infra1"))
    return site


@pytest.fixture
def site(original_site, tmp_path):
    return original_site.copy(tmp_path / "site")


def hand_out(site, ca, passphrase=company_pki.PASSPHRASE):
    company_pki.write_pkcs12(site.directory / "ca.p12", ca, passphrase)


def assert_steps_are_withheld(diagnosis, cause):
    assert (diagnosis["outcome"], diagnosis["steps"]) == ("needs-input", [])
    assert diagnosis["findings"][-1]["kind"] == "unusable-ca"
    assert cause in diagnosis["findings"][-1]["message"]


def test_expired_certificates_are_issued_under_the_renewed_ca(site, monkeypatch):
    later = clock.now() + timedelta(hours=49)
    reports = [describe_member(site, name, has_leader=False) for name in site.host_names]
    for facts in reports:
        facts["installed"]["notAfter"] = int(later.timestamp()) - 3600
    write_reports(site, *reports)
    hand_out(site, RENEWED_CA)
    with monkeypatch.context() as patch:
        patch.setattr(clock, "now", lambda: later)
        diagnosis = diagnose(site, "reports")
    assert run_workstation_steps(site, diagnosis) == ["create", "2-rotate-ca"]


@pytest.mark.parametrize(
    ("ca", "changes"),
    [(CA, ["2-replace"]), (RENEWED_CA, ["2-rotate-ca", "3-replace"]), (OTHER_CA, ["2-rotate-ca", "3-replace"])],
    ids=["exported-again", "renewed", "replaced"],
)
def test_steps_match_an_encrypted_file_that_no_build_has_read(site, ca, changes):
    hand_out(site, ca)
    diagnosis = diagnose(site, *LOST_HOST)
    assert any("--now" in (step["command"] or "") for step in diagnosis["steps"]) == (ca is OTHER_CA)
    assert run_workstation_steps(site, diagnosis) == ["create", *changes]
    site.verify()


def test_ca_that_ends_too_soon_is_sent_to_its_issuer(site):
    hand_out(site, ENDING_CA)
    diagnosis = diagnose(site, *LOST_HOST)
    assert next(step for step in diagnosis["steps"] if step["place"] == "workstation")["command"] is None


@pytest.mark.parametrize(("ca", "changes"), [(CA, ["2-adopt", "3-renew"]), (RENEWED_CA, ["2-create", "3-rotate-ca"])])
def test_lost_store_is_adopted_only_with_the_certificate_of_the_hosts(site, ca, changes):
    write_reports(site, describe_member(site, "infra2"))
    shutil.rmtree(site.directory / PKI)
    hand_out(site, ca)
    assert run_workstation_steps(site, diagnose(site, "reports")) == changes
    site.verify()


def test_renewal_that_no_host_has_run_is_built_again_after_its_withdrawal(site):
    hand_out(site, RENEWED_CA)
    site.run("rotate-ca")
    assert run_workstation_steps(site, diagnose(site, *LOST_HOST)) == ["create", "3-rotate-ca", "4-replace"]


def test_passphrase_is_needed_only_for_steps_that_depend_on_an_unread_file(site, monkeypatch):
    del site.options["--ca-passphrase-file"]
    assert diagnose(site, *LOST_HOST)["outcome"] == "recoverable"
    hand_out(site, RENEWED_CA)
    assert_steps_are_withheld(diagnose(site, *LOST_HOST), "--ca-passphrase-file")

    prompts = []
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr(getpass, "getpass", lambda text: prompts.append(text) or company_pki.PASSPHRASE)
    write_reports(site, describe_member(site, "infra2"))
    assert (diagnose(site, "reports")["outcome"], prompts) == ("healthy", [])
    (site.directory / "reports/infra2.report.txt").unlink()
    assert "bundlegen rotate-ca" in str(diagnose(site, *LOST_HOST)["steps"])
    assert len(prompts) == 1


def test_wrong_passphrase_withholds_the_steps(site):
    company_pki.write_private_file(site.directory / "passphrase", "another passphrase\n")
    assert_steps_are_withheld(diagnose(site, *LOST_HOST), "wrong passphrase")
    assert diagnose(site, *LOST_HOST, "--lost-passphrase")["outcome"] == "recoverable"


@pytest.mark.long("test_wrong_passphrase_withholds_the_steps covers an external CA")
def test_wrong_passphrase_of_a_generated_ca_withholds_the_steps(tmp_path):
    site = create_site(tmp_path, PLAIN_SITE._replace(ca="encrypted"))
    write_reports(site, describe_member(site, "infra0"), describe_member(site, "infra1"))
    company_pki.write_private_file(tmp_path / "passphrase", "another passphrase\n")
    assert_steps_are_withheld(diagnose(site, *LOST_HOST), "wrong passphrase")


@pytest.mark.parametrize("content", [b"not a CA", None], ids=["damaged", "missing"])
def test_unusable_file_withholds_only_the_steps_that_need_it(site, content):
    file = site.directory / "ca.p12"
    file.unlink()
    if content is not None:
        company_pki.write_private_file(file, content)
    assert_steps_are_withheld(diagnose(site, *LOST_HOST), "ca.p12")
    site.run("report")
    write_reports(site, describe_member(site, "infra2"))
    assert diagnose(site, "reports")["outcome"] == "healthy"
