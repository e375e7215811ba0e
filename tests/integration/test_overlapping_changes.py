"""Tickets that wait while other changes are built and run, and the files of their closing pages."""

import json
import re
import shutil
from hashlib import sha256
from unittest import mock

import pytest

from bundlegen.host_files import reader
from tests.support.enrollment import write_receipt
from tests.support.frozen import thaw_site
from tests.support.team import Workstation

HOSTS = "infra0 infra1 infra2"


class Site(Workstation):
    def receive(self, change, hosts, drive="usb", **fields):
        for host in hosts.split():
            name = f"{len(list(self.path.rglob('*.json')))}.json"
            write_receipt(self.path / drive / name, self.output / change, host, **fields)

    def find_page(self, change):
        return self.path / f"out/prod-{change}.closing.txt"

    def list_states(self, change):
        [cluster] = json.loads(self.attempt("status prod --json").stdout)["clusters"]
        return [host["state"] for item in cluster["changes"] if item["change"] == change for host in item["hosts"]]


@pytest.fixture(scope="module")
def created(tmp_path_factory):
    site = Site(tmp_path_factory.mktemp("created"), 3)
    site.edit()
    site.run("build --ticket CHG1")
    site.receive("create", HOSTS, "first")
    site.run("reconcile cluster.yaml first")
    return site


@pytest.fixture
def site(created, tmp_path):
    return Site(created.clone(tmp_path / "site").path, 3)


def test_renewal_is_open_until_its_hosts_have_run_it_or_were_replaced(site):
    site.run("renew --ticket CHG2")
    site.run("replace cluster.yaml infra2")
    shutil.copytree(site.output / "2-renew", site.path / "renewal")
    output = site.run("reconcile cluster.yaml renewal", 6)
    assert "The change 2-renew is NOT complete" in output
    assert "prod-2-renew/infra2.run" not in output

    site.receive("3-replace", "infra2", "replacement")
    output = site.run("reconcile cluster.yaml replacement")
    assert ("also open, but not among these receipts: 2-renew" in output, "NOT" in output) == (True, False)
    assert "change 2-renew of the ticket CHG2 is open on infra0, infra1" in site.run("status")
    site.receive("2-renew", "infra0", "renewal/receipts")
    lines = site.run("reconcile cluster.yaml renewal", 6).splitlines()
    assert lines.index("The change 3-replace is complete.") < lines.index("The change 2-renew is NOT complete.")
    assert [line.split(":")[0] for line in lines if line.startswith("* ")] == ["* infra1"]
    assert "infra2" not in site.run("build cluster.yaml --change 2-renew").partition("\n1. ")[2].partition("Send")[0]

    site.receive("2-renew", "infra1", "renewal/receipts")
    site.run("reconcile cluster.yaml renewal")
    page = site.find_page("2-renew").read_text()
    assert "NOT" not in page
    assert "* infra2: superseded (3-replace has done this work)" in page

    site.receive("3-replace", "infra2", "replacement", verb="rollback", outcome="rolled-back", undone=["3-replace"])
    site.run("reconcile cluster.yaml replacement", 6)
    assert "NOT complete" in site.find_page("2-renew").read_text()


@pytest.mark.parametrize(("verdict", "state"), [("ok", "superseded"), ("warning", "missing"), (None, "missing")])
def test_renewal_supersedes_new_settings_only_if_its_receipt_shows_them(site, verdict, state):
    site.edit(etcd={"extraArgs": {"snapshot-count": "5000"}})
    site.run("build")
    site.run("renew")
    site.receive("3-renew", HOSTS, checks=[{"name": "configuration", "verdict": verdict}] if verdict else [])
    site.receive("2-configure", "infra0 infra1", startedAt="2001-01-01T00:00:00Z", endedAt="2001-01-01T00:00:00Z")
    output = site.run("reconcile cluster.yaml usb", 0 if state == "superseded" else 6)
    assert re.findall("/mnt/usb/.*", output) == ([] if state == "superseded" else ["/mnt/usb/prod-3-renew rollback"])
    assert site.list_states("2-configure") == ["installed", "installed", state]


def test_replacement_of_the_removing_host_does_not_supersede_its_removal(site):
    site.host_count = 2
    site.edit()
    site.run("build --by infra1")
    site.run("replace cluster.yaml infra1")
    site.receive("3-replace", "infra1")
    shutil.copytree(site.output / "2-remove", site.path / "usb/removal")
    site.follow(site.run("reconcile cluster.yaml usb", 6), "infra1 was replaced")
    site.receive("4-remove", "infra1")
    site.attempt("reconcile cluster.yaml usb")
    assert site.list_states("2-remove")[0] == "superseded"


def test_removal_and_uninstall_leave_the_page_of_an_earlier_change_as_it_is(site):
    page = site.find_page("create").read_bytes()
    site.host_count = 2
    site.edit()
    site.run("build")
    site.receive("2-remove", "infra2", outcome="removed", undone=["create"])
    site.receive("create", "infra1", verb="uninstall", outcome="uninstalled", undone=["create"])
    assert "create" not in site.attempt("reconcile cluster.yaml usb").stdout
    assert (site.find_page("create").read_bytes(), site.list_states("create")) == (page, ["installed"] * 3)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_edited_page_is_kept_and_gets_a_successor_only_when_it_is_out_of_date(site, encoding):
    site.run("renew --ticket CHG2")
    site.receive("2-renew", "infra0")
    site.run("reconcile cluster.yaml usb", 6)
    page, successor = site.find_page("2-renew"), site.find_page("2-renew.2")
    edited = f"Seen by the approver.\n{page.read_text()}".replace("\n", "\r\n").encode(encoding)
    page.write_bytes(edited)
    assert f"out/{page.name} " in site.run("reconcile cluster.yaml usb", 6)
    assert not successor.exists()
    for host, status in (("infra1", 6), ("infra2", 0)):
        site.receive("2-renew", host)
        assert f"out/{successor.name} " in site.run("reconcile cluster.yaml usb", status)
    assert "3 of 3" in successor.read_text()
    assert (page.read_bytes(), len(list(site.path.glob("out/*2-renew*.txt")))) == (edited, 2)


def test_page_follows_its_verdict_without_a_new_receipt_and_has_no_marks(site, tmp_path):
    colleague = Site(site.clone(tmp_path / "colleague").path, 3)
    colleague.run("renew")
    colleague.receive("2-renew", "infra0", site.path / "first")
    site.run("reconcile cluster.yaml first", 6)
    page = site.find_page("create").read_text()
    assert ("NOT confirmed" in page, "bundlegen" in page.partition("Still open")[2], page.isascii()) == (True,) * 3
    site.take_store(colleague.store)
    site.run("reconcile cluster.yaml first", 6)
    assert "NOT" not in site.find_page("create").read_text()


def test_current_page_of_release_0_12_is_left_alone(tmp_path):
    site = Site(thaw_site("0.12.0", "rotated", tmp_path))
    page = site.find_page("create").read_bytes()
    site.run("reconcile out/prod/create receipts --pki pki")
    assert [path.read_bytes() for path in site.path.glob("out/*.closing.txt")] == [page]


def test_run_of_a_replaced_build_completes_nothing(tmp_path):
    site = Site(tmp_path)
    site.edit(pki={"seal": False})
    site.run("build --ticket CHG1")
    site.receive("create", "infra0")
    site.run("build --ticket CHG1 --seal --replace")
    site.run("reconcile cluster.yaml usb", 6)
    assert "NOT complete. 0 of 1" in site.find_page("create").read_text()
    assert site.list_states("create") == ["missing"]


def test_record_without_one_of_its_hosts_is_refused_despite_matching_checksums(site):
    change = site.path / "ticket/create"
    shutil.copytree(site.output / "create", change)
    original, record = (change / "change.json").read_bytes(), site.read_record("create")
    record["hosts"].pop()
    (change / "change.json").write_text(json.dumps(record))
    checksums = (change / "SHA256SUMS").read_text()
    altered = sha256((change / "change.json").read_bytes()).hexdigest()
    (change / "SHA256SUMS").write_text(checksums.replace(sha256(original).hexdigest(), altered))
    site.receive("create", "infra0 infra1")
    for options in ("", "--pki pki"):
        assert "hosts have run" not in site.run(f"reconcile ticket/create usb {options}", 6)


def test_change_is_reconciled_without_its_bundles_and_next_to_other_files(site):
    for bundle in site.output.glob("create/infra[01].run"):
        bundle.unlink()
    (site.output / "create/approval.txt").write_text("approved")
    shutil.copytree(site.output / "create", site.output / "1-create-old")
    for operand in ("out/prod/create", "out/prod", "cluster.yaml"):
        site.run(f"reconcile {operand} first")


def test_drive_is_read_once_for_all_clusters(site):
    (site.path / "other.yaml").write_text((site.path / "cluster.yaml").read_text().replace('"prod"', '"other"'))
    site.run("build other.yaml")
    with (
        mock.patch.object(reader, "read_small_file", wraps=reader.read_small_file) as read,
        mock.patch("bundlegen.system.workers.run_in_processes", lambda work, specs, *_: [*map(work, specs)]),
    ):
        site.run("reconcile cluster.yaml other.yaml first", 6)
    assert read.call_count == 3
