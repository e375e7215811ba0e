"""The diagnosis of a store that the evidence contradicts, and the protections after its recovery."""

import shutil

import pytest
import yaml

from bundlegen.recovery.inputs import changes as change_summaries
from bundlegen.store.history_file import load_history
from bundlegen.upstream import get_default_version
from tests.support.recovery.workstation import (
    create_site,
    describe_blank_machine,
    describe_member,
    diagnose,
    run_workstation_steps,
    write_reports,
)
from tests.support.site_choices import PLAIN_SITE
from tests.support.sites import OUTPUT, PKI, SPEC_FILE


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
    (site.directory / SPEC_FILE).write_text(yaml.safe_dump(site.spec))
    diagnosis = diagnose(site, "reports")
    assert (diagnosis["findings"][0]["kind"], "2-renew" in diagnosis["findings"][0]["message"]) == ("store", True)
    assert run_workstation_steps(site, diagnosis) == changes
    assert load_history(site.directory / PKI / "prod").latest.cas == theirs.cas
    assert (
        load_history(site.directory / PKI / "prod").latest.spec["etcd"]["imageTag"] == theirs.spec["etcd"]["imageTag"]
    )


def test_change_in_the_output_that_the_store_lacks_is_set_aside_before_a_build(tmp_path):
    site = create_site(tmp_path / "ours", PLAIN_SITE)
    other = site.copy(tmp_path / "theirs")
    other.run("renew")
    shutil.copytree(other.directory / OUTPUT / "prod/2-renew", site.directory / OUTPUT / "prod/2-renew")
    write_reports(site, *(describe_member(site, name) for name in site.host_names[:2]))
    assert run_workstation_steps(site, diagnose(site, "reports", "--lost", "infra2")) == ["create", "2-replace"]


@pytest.mark.parametrize(("tag", "needs_step"), [("3.5.99-0", True), (get_default_version("etcd"), False)])
def test_new_store_keeps_the_etcd_of_the_members_and_gives_every_host_a_new_code(tmp_path, tag, needs_step):
    site = create_site(tmp_path, PLAIN_SITE)
    assert "imageTag" not in site.spec.get("etcd", {})
    reports = [describe_member(site, name) for name in site.host_names]
    for report in reports:
        report["installed"]["etcdImage"] = f"registry.example.com:5000/etcd:{tag}"
    write_reports(site, *reports)
    shutil.rmtree(tmp_path / PKI)
    text = " ".join(step["description"] for step in diagnose(site, "reports")["steps"])
    assert (f"Set etcd.imageTag to {tag} " in text) == needs_step
    assert "unlock codes that infra0, infra1 and infra2 will" in text


def test_only_machines_that_lack_their_code_are_named_and_a_lost_code_blocks_nothing(tmp_path):
    site = create_site(tmp_path, PLAIN_SITE)
    reports = [describe_member(site, name) for name in site.host_names]
    write_reports(site, *reports[:2])
    steps = [step for step in diagnose(site, "reports", "--lost", "infra2")["steps"] if "unlock" in str(step)]
    assert ["code that infra2 will" in step["description"] for step in steps] == [True]
    assert OUTPUT not in steps[0]["command"].split("--file")[1]
    # The data disk has outlived a reinstallation of the machine.
    del reports[2]["installed"], reports[2]["etcd"]
    write_reports(site, *reports)
    (tmp_path / PKI / "prod/unlock/infra2").unlink()
    assert run_workstation_steps(site, diagnose(site, "reports")) == ["create", "2-renew"]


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


def test_only_the_changes_that_the_steps_depend_on_are_planned_again(tmp_path, monkeypatch):
    site = create_site(tmp_path, PLAIN_SITE)
    reports = [describe_member(site, name) for name in site.host_names]
    for _ in range(3):
        site.run("renew", "--new")
    for report in reports:
        report["installed"]["change"] = "4-renew"
    write_reports(site, *reports[:2], describe_blank_machine("infra2", reports[2]["installed"]["address"]))
    planned, decide_rebuild = set(), change_summaries.decide_rebuild
    monkeypatch.setattr(
        change_summaries,
        "decide_rebuild",
        lambda *arguments: planned.add(arguments[1].name) or decide_rebuild(*arguments),
    )
    assert (diagnose(site, "reports")["strategy"], planned) == ("replace", {"4-renew"})
