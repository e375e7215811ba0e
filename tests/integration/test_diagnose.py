"""The diagnose command: its input, its output, and its workstation steps, which run here as they are printed."""

import hashlib
import json
import shutil
import subprocess
from datetime import timedelta
from pathlib import Path
from unittest import mock

import pytest
import yaml

from bundlegen.store.history_file import load_history
from bundlegen.system import clock
from tests.support import company_pki
from tests.support.builds import run_cli_in_process
from tests.support.etcd_database import make_snapshot, make_snapshot_with_writes
from tests.support.recovery.workstation import (
    create_site,
    describe_member,
    diagnose,
    format_report,
    run_workstation_steps,
    write_reports,
)
from tests.support.site_choices import FULL_SITE, PLAIN_SITE, list_pairwise_sites
from tests.support.sites import OUTPUT, PKI, SPEC_FILE


@pytest.fixture(scope="module")
def plain_site(tmp_path_factory):
    return create_site(tmp_path_factory.mktemp("plain") / "site", PLAIN_SITE)


@pytest.fixture
def site(plain_site, tmp_path):
    return plain_site.copy(tmp_path / "site")


def test_healthy_cluster_gets_no_steps_and_nothing_is_written(site):
    write_reports(site, *(describe_member(site, name) for name in site.host_names))
    before = {path: path.stat().st_mtime_ns for path in site.directory.rglob("*")}
    result = run_cli_in_process(site.directory, *site.complete("diagnose", "reports"))
    first_line, second_line, *_ = result.stdout.splitlines()
    assert (result.returncode, first_line) == (0, "The cluster prod is healthy. The reports show nothing to do.")
    assert f"as of {diagnose(site, 'reports')['asOf']}" in second_line
    assert {path: path.stat().st_mtime_ns for path in site.directory.rglob("*")} == before


def test_missing_reports_are_named_with_the_steps_that_get_them(site):
    write_reports(site, describe_member(site, "infra0", has_leader=False))
    diagnosis = diagnose(site, "reports", "--lost", "infra1")
    assert (diagnosis["outcome"], diagnosis["missingReports"]) == ("needs-input", ["infra2"])
    assert "--lost infra1" in diagnosis["steps"][-1]["command"]


def test_no_surviving_data_is_admitted_until_a_snapshot_is_offered(site):
    lost = [word for name in site.host_names for word in ("--lost", name)]
    diagnosis = diagnose(site, *lost)
    assert (diagnosis["outcome"], diagnosis["steps"]) == ("no-data", [])
    (site.directory / "old.bak").write_bytes(bytes(4096) + hashlib.sha256(bytes(4096)).digest())
    diagnosis = diagnose(site, *lost, "--snapshot", "old.bak")
    assert "old.bak" in diagnosis["loss"]
    assert run_workstation_steps(site, diagnosis) == ["create", "2-restore"]


def test_snapshot_of_another_cluster_needs_consent_which_the_steps_pass_on(site):
    (site.directory / "other.db").write_bytes(make_snapshot_with_writes([], ids=[7]))
    words = [*(word for name in site.host_names for word in ("--lost", name)), "--snapshot", "other.db"]
    diagnosis = diagnose(site, *words)
    assert (diagnosis["steps"], diagnosis["findings"][-1]["kind"]) == ([], "disputed-data")
    assert run_workstation_steps(site, diagnose(site, *words, "--accept-loss")) == ["create", "2-restore"]


@pytest.mark.parametrize(
    ("content", "problem"),
    [(make_snapshot("3.5.0")[:10000], "not an intact snapshot"), (make_snapshot("3.9.0"), "is from etcd 3.9")],
    ids=["truncated", "newer"],
)
def test_snapshot_that_restore_would_refuse_is_refused(site, content, problem):
    (site.directory / "old.db").write_bytes(content)
    lost = [word for name in site.host_names for word in ("--lost", name)]
    result = run_cli_in_process(site.directory, *site.complete("diagnose", *lost, "--snapshot", "old.db"))
    assert (result.returncode, result.stdout) == (2, "")
    assert problem in result.stderr


def test_reports_are_found_where_report_asks_for_them_and_outdated_ones_are_named(site):
    write_reports(site, *(describe_member(site, name) for name in site.host_names))
    directory = (site.directory / "reports").rename(site.directory / OUTPUT / "prod/report")
    (directory / "report.run").write_text("#!/bin/sh\n")
    earlier = describe_member(site, "infra0", has_leader=False) | {"createdAt": "2020-01-01T00:00:00Z"}
    (directory / "earlier.txt").write_text(format_report(earlier))
    diagnosis = diagnose(site)
    assert diagnosis["outcome"] == "healthy"
    assert [Path(item["file"]).name for item in diagnosis["unusedFiles"]] == ["earlier.txt"]


@pytest.mark.parametrize(
    ("edit", "is_used"),
    [
        ({"hasShortCommand": True}, True),
        ({"verifier": None}, False),
        ({"peers": [{"address": "10.0.0.6"}]}, False),
        ({"checks": [{"name": "files", "verdict": "warning"}]}, False),
    ],
    ids=["0.10", "0.7", "0.8", "host of 0.6"],
)
def test_report_of_an_earlier_release_is_used_or_replaced_by_the_steps(site, edit, is_used):
    reports = [describe_member(site, name) | edit for name in site.host_names]
    write_reports(site, *({key: value for key, value in facts.items() if value is not None} for facts in reports))
    diagnosis = diagnose(site, "reports")
    assert diagnosis["missingReports"] == ([] if is_used else site.host_names)
    assert ["bundlegen report " in item["reason"] for item in diagnosis["unusedFiles"]] == [True] * 3 * (not is_used)


def test_text_states_the_claim_and_the_data_that_is_given_up_before_the_steps(site):
    reports = [describe_member(site, name) for name in site.host_names]
    reports[2]["etcd"] = {"fatalError": "walpb: crc mismatch", "errorClass": "wal"}
    write_reports(site, *reports)
    text = " ".join(run_cli_in_process(site.directory, *site.complete("diagnose", "reports")).stdout.split())
    parts = ["No acknowledged write.", "infra0, infra1 (2 of 3", "/var/lib/etcd/member", ".bundlegen-TIME", "sh rejoin"]
    assert sorted(parts, key=text.index) == parts
    diagnosis = diagnose(site, "reports")
    assert (diagnosis["loss"], diagnosis["claim"]["loss"]) == (None, "none")


def test_payload_is_that_of_the_change_that_the_host_runs(tmp_path):
    site = create_site(tmp_path, PLAIN_SITE._replace(software="thin"))
    site.set_version("v1.35.1")
    site.run("build")
    reports = [describe_member(site, name) for name in site.host_names]
    reports[2] |= {"hasPayload": False, "etcd": {}}
    write_reports(site, *reports)
    diagnosis = diagnose(site, "reports")
    run_workstation_steps(site, diagnosis)
    record = json.loads((tmp_path / OUTPUT / "prod/create/change.json").read_text())
    payload = (tmp_path / OUTPUT / "prod/payload.tar.gz").read_bytes()
    assert hashlib.sha256(payload).hexdigest() == record["payload"]["sha256"]


@pytest.mark.parametrize("choices", [PLAIN_SITE, FULL_SITE], ids=str)
def test_all_hosts_at_new_addresses_are_restored_there(tmp_path, choices):
    site = create_site(tmp_path, choices)
    reports = [describe_member(site, f"infra{number}", has_leader=False) for number in range(3)]
    for number, facts in enumerate(reports):
        facts |= {"machine": {"addresses": [f"10.0.1.{number + 1}"]}, "etcd": {}}
    reports[1]["data"]["index"] += 1
    write_reports(site, *reports)
    diagnosis = diagnose(site, "reports")
    assert diagnosis["loss"] is None
    saves = [step for step in diagnosis["steps"] if any(item["source"].endswith(".db") for item in step["fetch"])]
    assert [step["host"] for step in saves] == ["infra1"]
    assert run_workstation_steps(site, diagnosis) == ["create", "2-restore"]
    assert [member.address for member in load_history(tmp_path / PKI / "prod").latest.members] == [
        "10.0.1.1",
        "10.0.1.2",
        "10.0.1.3",
    ]


def break_by_losing_a_member(site, reports):
    site.spec["hosts"][-1]["address"] = "10.0.1.9"
    (site.directory / SPEC_FILE).write_text(yaml.safe_dump(site.spec))
    return "--lost", reports.pop()["host"]


def break_by_moving_all_members(_, reports):
    for number, facts in enumerate(reports):
        facts |= {"machine": {"addresses": [f"10.0.1.{number + 1}"]}, "etcd": {}}
    return ()


def break_by_expiry(site, reports):
    shutil.rmtree(site.directory / OUTPUT)
    for facts in reports:
        facts["installed"]["notAfter"], facts["etcd"] = 1, {"isRunning": True}
    return ()


def break_by_losing_the_ca_key(site, reports):
    if site.choices.ca == "intermediate":
        company_pki.write_pkcs12(site.directory / "ca.p12", company_pki.make_ca("another CA", company_pki.ROOT_CA))
        site.spec["pki"]["ca"] = {"certificate": "ca.p12"}
        (site.directory / SPEC_FILE).write_text(yaml.safe_dump(site.spec))
        return break_by_expiry(site, reports)
    site.options["--ca-passphrase-file"] = "new-passphrase"
    company_pki.write_private_file(site.directory / "new-passphrase", "another passphrase\n")
    return ("--lost-passphrase",)


@pytest.mark.long("the other tests of this file compare the steps with the record, on the plain and the full site")
@pytest.mark.parametrize("choices", list_pairwise_sites(), ids=str)
def test_steps_are_those_of_the_change_record_on_every_pair_of_choices(tmp_path, choices):
    original = create_site(tmp_path / "original", choices)
    breaks = {"restore": break_by_moving_all_members, "renew": break_by_expiry, "rotate-ca": break_by_losing_the_ca_key}
    for operation, apply in (breaks | ({"replace": break_by_losing_a_member} if choices.members > 1 else {})).items():
        site = original.copy(tmp_path / operation)
        reports = [describe_member(site, host["name"]) for host in site.spec["hosts"]]
        words = apply(site, reports)
        write_reports(site, *reports)
        assert run_workstation_steps(site, diagnose(site, "reports", *words))[-1] == f"2-{operation}"


def test_two_of_five_members_are_removed_and_added_again(tmp_path):
    site = create_site(tmp_path, FULL_SITE._replace(members=5))
    spec = (tmp_path / SPEC_FILE).read_text()
    write_reports(site, *(describe_member(site, f"infra{number}") for number in range(3)))
    diagnosis = diagnose(site, "reports", "--lost", "infra3", "--lost", "infra4")
    assert run_workstation_steps(site, diagnosis) == ["create", "2-remove", "3-add"]
    assert (tmp_path / SPEC_FILE).read_text() == spec


def test_no_command_relies_on_a_line_number_after_an_edit_by_hand(tmp_path):
    """Deleting the setting moves the hosts up, so that ``sed`` would comment out the wrong ones."""
    site = create_site(tmp_path, PLAIN_SITE._replace(members=5))
    write_reports(site, *(describe_member(site, f"infra{number}") for number in range(3)))
    (tmp_path / SPEC_FILE).write_text(yaml.safe_dump(site.spec | {"etcd": {"extraArgs": {"max-wals": "6"}}}))
    steps = diagnose(site, "reports", "--lost", "infra3", "--lost", "infra4")["steps"]
    edits = [step for step in steps if f"in {SPEC_FILE}" in step["description"].lower()]
    assert "undo the edits" in edits[0]["description"]
    assert [step["command"] for step in edits[1:]] == [None] * 4


def test_lost_passphrase_leads_to_a_new_ca(tmp_path):
    site = create_site(tmp_path, FULL_SITE._replace(ca="encrypted"))
    company_pki.write_private_file(tmp_path / "passphrase", "another passphrase\n")
    write_reports(site, *(describe_member(site, f"infra{number}") for number in range(3)))
    assert run_workstation_steps(site, diagnose(site, "reports", "--lost-passphrase")) == ["create", "2-rotate-ca"]


@pytest.mark.parametrize(
    ("has_ca_key", "changes"), [(True, ["2-adopt", "3-renew"]), (False, ["2-create", "3-rotate-ca"])]
)
def test_lost_store_is_rebuilt_without_a_restore(site, has_ca_key, changes):
    reports = [describe_member(site, name) for name in site.host_names]
    reports[0]["installed"]["hasCaKey"] = has_ca_key
    write_reports(site, *reports)
    (site.directory / PKI).rename(site.directory / "backup")
    directory = (site.directory / "reports").rename(site.directory / OUTPUT / "prod/report")
    assert run_workstation_steps(site, diagnose(site)) == changes
    # Later steps may read enrollment files or a snapshot from there.
    assert len(list(directory.glob("*.report.txt"))) == len(reports)


def test_signed_site_gets_no_steps_without_the_signing_key(tmp_path):
    site = create_site(tmp_path, PLAIN_SITE._replace(signatures="signed"))
    del site.options["--sign-key"]
    diagnosis = diagnose(site)
    assert (diagnosis["findings"][-1]["kind"], diagnosis["steps"]) == ("signing-key", [])


def test_lost_signing_key_is_named_and_leads_to_steps_without_signatures(tmp_path):
    site = create_site(tmp_path, PLAIN_SITE._replace(signatures="signed"))
    write_reports(site, *(describe_member(site, name) for name in site.host_names[:2]))
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "new-key"], check=True)
    site.options["--sign-key"] = str(tmp_path / "new-key")
    finding = diagnose(site, "reports", "--lost", "infra2")["findings"][-1]
    assert "is not a key that the hosts trust" in finding["message"]

    del site.options["--sign-key"]
    spec = site.directory / SPEC_FILE
    original = spec.read_text()
    spec.write_text(yaml.safe_dump({key: value for key, value in yaml.safe_load(original).items() if key != "trust"}))
    diagnosis = diagnose(site, "reports", "--lost", "infra2")
    (undo,) = (step for step in diagnosis["steps"] if "undo the edits" in step["description"])
    diagnosis["steps"].remove(undo)
    spec.write_text(original)
    assert any(step["command"].startswith("sh infra2.run") for step in diagnosis["steps"] if step["command"])
    assert run_workstation_steps(site, diagnosis) == ["create", "2-replace"]


def test_expired_signer_is_named_and_does_not_block_an_unsigned_change(tmp_path):
    site = create_site(tmp_path, PLAIN_SITE._replace(signatures="signed"))
    signers = site.directory / "signers"
    identity, key_type, key = signers.read_text().split()[:3]
    now = clock.now()
    signers.write_text(f'{identity} valid-before="{now + timedelta(days=2):%Y%m%d}" {key_type} {key}\n')
    site.run("build")
    with mock.patch.object(clock, "now", return_value=now + timedelta(days=4)):
        assert "cannot verify any signature: it expired" in diagnose(site)["findings"][-1]["message"]
        del site.options["--sign-key"]
        site.run("renew")


def test_change_that_replaces_the_signing_key_is_verified_with_the_previous_key(tmp_path):
    site = create_site(tmp_path, PLAIN_SITE._replace(signatures="signed"))
    reports = [describe_member(site, name) for name in site.host_names]
    signers = site.directory / "signers"
    identity, _, previous_key, *_ = signers.read_text().split()
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "new-key"], check=True)
    signers.write_text(f"{identity} {(tmp_path / 'new-key.pub').read_text()}")
    site.run("build")
    site.options["--sign-key"] = str(tmp_path / "new-key")
    reports[0]["installed"] |= {"change": "2-configure", "hasVerifier": True}
    reports[0]["checks"] = [{"name": "files", "verdict": "failed", "code": "files", "kind": "repairable"}]
    write_reports(site, *reports)
    steps = diagnose(site, "reports")["steps"]
    assert {step["host"] for step in steps if previous_key in (step["command"] or "")} == set(site.host_names)

    # A restore skips that change, so the verifier of infra1 would reject its signature.
    reports[1]["installed"]["hasVerifier"] = True
    reports[0]["checks"], reports[1]["data"], reports[2]["data"] = [], None, None
    write_reports(site, *(report | {"etcd": {}, "peers": []} for report in reports))
    diagnosis = diagnose(site, "reports")
    verified = {step["host"] for step in diagnosis["steps"] if "bundlegen-apply" in (step["command"] or "")}
    assert (diagnosis["strategy"], verified) == ("restore", {"infra0"})


def test_report_that_windows_has_saved_under_another_name_is_read(site):
    write_reports(site, *(describe_member(site, name) for name in site.host_names))
    for file in list((site.directory / "reports").iterdir()):
        file.with_name(file.name.upper() + ".LOG").write_bytes(file.read_text().replace("\n", "\r\n").encode("utf-16"))
        file.unlink()
    assert diagnose(site, "reports")["outcome"] == "healthy"


@pytest.mark.parametrize(
    "edit",
    [
        {"format": 2},
        {"machine": {"addresses": ["10.0.0.6; reboot"]}},
        {"missingMount": "/data$(reboot)"},
        {"snapshots": [{"path": "/a;b", "takenAt": 1}]},
        {"interruptedChange": "2-x\nrm"},
        {"createdAt": "yesterday"},
    ],
    ids=str,
)
def test_invalid_report_is_refused_with_its_name(site, edit):
    write_reports(site, describe_member(site, "infra0") | edit)
    result = run_cli_in_process(site.directory, *site.complete("diagnose", "reports"))
    assert (result.returncode, result.stdout) == (6, "")
    assert "infra0.report.txt" in result.stderr


def test_oversized_or_truncated_report_is_refused(site):
    text = format_report(describe_member(site, "infra0"))
    for content in (text[:200], text + "x" * 17_000_000):
        (site.directory / "report.txt").write_text(content)
        result = run_cli_in_process(site.directory, *site.complete("diagnose", "report.txt"))
        assert (result.returncode, result.stdout) == (6, "")


def test_text_from_a_report_cannot_pose_as_a_command(site):
    reports = [describe_member(site, name) for name in site.host_names]
    reports[0]["checks"] = [
        {"name": "disk", "verdict": "failed", "code": "disk", "kind": "obstacle"}
        | {"text": "full\n    reboot\x1b[2J", "hint": "\n    halt"}
    ]
    write_reports(site, *reports)
    output = run_cli_in_process(site.directory, *site.complete("diagnose", "reports")).stdout
    assert "reboot" in output
    assert "\x1b" not in output
    assert [line for line in output.splitlines() if line.startswith("    ") and "bundlegen-health" not in line] == []


def test_report_script_needs_neither_the_store_nor_the_downloads(tmp_path):
    site = create_site(tmp_path, FULL_SITE)
    for directory in ("downloads", PKI, OUTPUT):
        shutil.rmtree(tmp_path / directory)
        assert (tmp_path / site.run("report")["script"]).is_file()


def test_hint_for_a_damaged_snapshot_verifies_the_bundle_on_a_signed_site(tmp_path):
    site = create_site(tmp_path, PLAIN_SITE._replace(signatures="signed"))
    (tmp_path / "damaged.db").write_bytes(bytes(100))
    result = site.type(*site.complete("restore", "--snapshot", "damaged.db"))
    assert "bundlegen-apply HOST.run -- snapshot" in result.stderr


def test_lost_store_is_rebuilt_on_a_site_with_binaries_and_control_planes(tmp_path):
    site = create_site(tmp_path, FULL_SITE._replace(keys="workstation"))
    write_reports(site, *(describe_member(site, name) for name in site.host_names if name.startswith("infra")))
    (tmp_path / PKI).rename(tmp_path / "backup")
    assert run_workstation_steps(site, diagnose(site, "reports")) == ["2-adopt", "3-renew"]
