"""What ``verify`` accepts with only the files at hand, after a rotation, and years later."""

import json
import shutil
import subprocess
from datetime import timedelta

import pytest

from bundlegen import layout
from tests.support.alterations import PLANTED_KEYS, read_files
from tests.support.bundle_verification import rewrite_checksums
from tests.support.etcd_database import read_real_snapshot
from tests.support.frozen import thaw_site
from tests.support.team import Workstation

TICKET = "../mine/out/prod-create.zip"
PUBLIC_FILE = "pki/prod/store.pub"


def build_site(path):
    workstation = Workstation(path)
    workstation.edit()
    workstation.run("build --ticket CHG1")
    return workstation


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    return build_site(tmp_path_factory.mktemp("template"))


@pytest.fixture(scope="module")
def stranger(tmp_path_factory):
    return build_site(tmp_path_factory.mktemp("stranger"))


@pytest.fixture
def mine(template, tmp_path):
    return template.clone(tmp_path / "mine")


def clone_from_git(site, name="clone"):
    """Return a workstation with the two files that Git does not ignore."""
    clone = Workstation(site.path.with_name(name))
    clone.store.mkdir(parents=True, exist_ok=True)
    for file in ("cluster.yaml", PUBLIC_FILE):
        shutil.copy(site.path / file, clone.path / file)
    return clone


def test_public_file_in_a_clone_is_required_without_an_option(mine, stranger):
    clone = clone_from_git(mine)
    for options in ("", "--pki pki"):
        assert f"Signed by the store with {PUBLIC_FILE}." in clone.run(f"verify {TICKET} --full {options}")
    for command in ("verify", "audit", "inspect"):
        for path in ("prod-create.zip", "prod/create/infra0.run"):
            assert "has no signature with the key" in clone.run(f"{command} {stranger.path}/out/{path}", 6)
    # The user's own choice comes first.
    clone.run(f"verify {stranger.output}/create --store-key {stranger.store}/store.pub")


def test_clone_refuses_a_bundle_whose_signature_was_left_out(mine, stranger):
    clone = clone_from_git(mine)
    (clone.path / "usb").mkdir()
    for name in ("infra0.run", layout.CHECKSUMS_FILE):
        shutil.copy(stranger.output / "create" / name, clone.path / "usb")
        assert "store.sig: is missing" in clone.run("verify usb/infra0.run", 6)


@pytest.mark.parametrize(
    ("edit", "status", "message"),
    [
        (lambda text: text[:60], 6, "is not the public key of a store"),
        (lambda text: text * 2, 6, "has several keys"),
        (lambda _: b"\0GITCRYPT\0" + bytes(99), 0, "was not compared with the store's key"),
    ],
)
def test_unusable_public_file_in_a_clone_is_reported(mine, edit, status, message):
    path = clone_from_git(mine).path / PUBLIC_FILE
    path.write_bytes(edit(path.read_bytes()))
    assert message in Workstation(mine.path.with_name("clone")).run(f"verify {TICKET}", status)


def test_public_file_that_has_arrived_with_a_script_does_not_vouch_for_it(mine):
    mine.run("report")
    clone = clone_from_git(mine)
    shutil.copytree(mine.output / "report", clone.path, dirs_exist_ok=True)
    assert "only a trusted signature" in clone.run("verify report.run", 6)


def test_earlier_ticket_passes_after_each_rotation_with_only_the_public_file(mine, tmp_path):
    for _ in range(2):
        mine.run("rotate-ca --now --new")
        clone_from_git(mine).run(f"verify {TICKET} --full")
    auditor, text = Workstation(tmp_path / "auditor"), (mine.store / "store.pub").read_text()
    subprocess.run(["openssl", "pkey", "-pubin", "-noout", "-in", mine.store / "store.pub"], check=True)
    for encoding in ("utf-8-sig", "utf-16"):
        (auditor.path / "copy.pub").write_text(text, encoding, newline="\r\n")
        for path in (TICKET, f"{TICKET}/infra0.run", "../mine/out/prod/2-rotate-ca"):
            output = auditor.run(f"verify {path} --store-key copy.pub")
            assert "Signed by the store" in output
            assert "warning" not in output


def test_stolen_key_vouches_for_nothing_that_the_store_did_not_build(mine, tmp_path):
    thief, outdated = mine.clone(tmp_path / "thief"), clone_from_git(mine, "outdated")
    mine.run("renew")
    mine.clock_offset = timedelta(days=30)
    mine.run("rotate-ca --now")
    # These are dated and numbered before the rotation, and the first has the name and the bundles of an honest one.
    thief.run("build --replace --ticket CHG666")
    thief.run("renew")
    thief.run("report")
    thief.run("rotate-ca --now")
    clone, auditor = clone_from_git(mine), Workstation(tmp_path / "auditor")
    for name in ("create", "2-renew", "2-renew/infra0.run", "3-rotate-ca", "report"):
        path = f"../thief/out/prod/{name}"
        outdated.run(f"verify {path}")
        for site in (mine, clone):
            site.run(f"verify {path}", 6)
            assert "retired key" in site.run(f"verify {path} --store-key {outdated.path / PUBLIC_FILE}", 6)
        auditor.run(f"verify {path} --store-key {clone.path / PUBLIC_FILE}", 6)


def test_planted_history_does_not_speak_for_the_named_key(mine, tmp_path):
    thief = mine.clone(tmp_path / "thief")
    mine.run("rotate-ca --now")
    thief.run("renew")
    thief.run("rotate-ca --now")
    history = thief.store / "changes.jsonl"
    own_key, public_key = (
        site.read_record(name)["signingKeys"][-1] for site, name in ((thief, "3-rotate-ca"), (mine, "2-rotate-ca"))
    )
    history.write_text(history.read_text().replace(own_key, public_key))
    thief.run("verify out/prod/2-renew")
    thief.run(f"verify out/prod/2-renew --store-key {mine.store}/store.pub", 6)


def test_outdated_copy_of_the_public_file_is_pointed_out(mine):
    clone = clone_from_git(mine)
    mine.run("rotate-ca --now")
    assert "get the current store.pub" in clone.run("verify ../mine/out/prod/2-rotate-ca")
    assert "get the current" not in clone_from_git(mine).run("verify ../mine/out/prod/2-rotate-ca")


def test_withdrawal_brings_back_the_public_file_and_is_not_listed(mine):
    original = (mine.store / "store.pub").read_bytes()
    mine.run("rotate-ca --now")
    mine.run("withdraw")
    assert (mine.store / "store.pub").read_bytes() == original
    mine.run("renew")
    shutil.copytree(mine.output / "3-renew", mine.path / "rejected")
    mine.run("withdraw")
    mine.run("rotate-ca --now")
    assert "3-renew" not in (mine.store / "store.pub").read_text()


def test_ticket_from_before_a_rotation_of_the_first_signing_release_passes(tmp_path):
    site = Workstation(thaw_site("0.12.0", "rotated", tmp_path))
    site.run(f"verify out/prod-create.zip --store-key {PUBLIC_FILE}")
    # That release's file lists no earlier change, but the next build adds them.
    ticket = site.path / "out/prod-create.zip"
    assert "get the current store.pub" in clone_from_git(site).run(f"verify {ticket}", 6)
    site.run("renew")
    clone_from_git(site).run(f"verify {ticket}")


def test_expired_ticket_passes_with_one_warning_but_the_latest_change_fails(mine):
    mine.clock_offset = timedelta(days=400)
    [result] = json.loads(mine.attempt(f"verify {TICKET} --full --json").stdout)["results"]
    [finding] = result["findings"]
    assert (result["good"], "expired on" in finding["sentence"]) == (True, True)
    mine.run(f"verify {TICKET} --at 2100-01-01", 6)
    assert "--at DATE" in mine.run("verify cluster.yaml", 6)


def test_leftovers_copies_and_archives_disturb_neither_a_check_nor_a_build(mine):
    mine.run("renew")
    for name in ("2-renew-old", "2026-renew", "2026-archive/2-renew"):
        shutil.copytree(mine.output / "2-renew", mine.output / name)
    (mine.output / "2026-archive/SHA256SUMS").write_text("")
    (mine.output / "2027-notes").write_text("")
    (mine.output / "2-renew/decision.txt").write_text("Rejected.")
    mine.run("withdraw")
    assert "out/prod/create: good" in mine.run("verify cluster.yaml")
    assert "out/prod/create: good" in clone_from_git(mine).run("verify cluster.yaml --output ../mine/out")
    mine.run("status")
    mine.run("renew")
    assert "out/prod/3-renew: good" in mine.run("verify cluster.yaml")


@pytest.mark.parametrize("lost_file", ["infra0.run", layout.RECORD_JSON])
def test_later_change_of_a_colleague_still_shows_that_the_store_is_outdated(mine, tmp_path, lost_file):
    colleague = mine.clone(tmp_path / "colleague")
    colleague.run("renew")
    (shutil.copytree(colleague.output / "2-renew", mine.output / "2-renew") / lost_file).unlink()
    assert "get the current store" in mine.run("verify cluster.yaml", 6)
    mine.run("rotate-ca --now", 4)


def test_missing_latest_change_is_named_with_the_command_that_writes_it(mine):
    mine.run("renew")
    shutil.rmtree(mine.output / "2-renew")
    assert "bundlegen build cluster.yaml --change 2-renew" in mine.run("verify cluster.yaml", 6)


@pytest.mark.parametrize("version", ["0.1.0", "0.6.0"])
def test_first_change_after_a_release_without_ids_passes_in_full_only_with_a_voucher(tmp_path, version):
    site = Workstation(thaw_site(version, "plain", tmp_path))
    site.run("renew")
    site.run("verify cluster.yaml --full")
    [change] = [path for path in site.output.iterdir() if (path / layout.STORE_SIGNATURE_FILE).exists()]
    clone_from_git(site).run(f"verify {change} --full")
    assert "cannot prove what changes" in Workstation(tmp_path / "elsewhere").run(f"verify {change}", 6)


def test_regenerated_change_of_a_release_without_ids_passes_in_full_only_with_a_voucher(tmp_path):
    site = Workstation(thaw_site("0.6.0", "plain", tmp_path))
    shutil.rmtree(site.output)
    for name in ("create", "2-renew"):
        site.run(f"build --change {name}")
        site.run(f"verify out/prod/{name} --full")
        Workstation(tmp_path / "elsewhere").run(f"verify {site.output / name}", 6)


def test_signed_record_cannot_pass_off_its_parent_as_one_without_an_id(mine):
    mine.run("renew")
    record = mine.read_record("2-renew")
    record["previous"]["payloadDigests"] = [mine.read_record("create")["hosts"][0]["payloadDigest"]]
    (mine.output / "2-renew/change.json").write_text(json.dumps(record, indent=2, ensure_ascii=False) + "\n")
    rewrite_checksums(mine.output / "2-renew", mine.store)
    assert "does not match the ID of its parent" in clone_from_git(mine).run(
        "verify ../mine/out/prod/2-renew --full", 6
    )


@pytest.mark.parametrize(("command", "name"), [("report", "report"), ("packer cluster.yaml --base", "packer/base")])
def test_directory_of_a_script_or_a_base_bundle_is_checked_with_all_its_files(mine, command, name):
    mine.run(command)
    directory = mine.output / name
    for site in (mine, clone_from_git(mine)):
        site.run(f"verify {directory}")
    if name == "report":
        (directory / "infra0.report.txt").write_text("A report.")
        mine.run(f"verify {directory}")
    for stray, content in (("run.sh", b"id"), ("infra1.report.txt", PLANTED_KEYS[0])):
        (directory / stray).write_bytes(content)
        assert stray in mine.run(f"verify {directory}", 6)
        (directory / stray).unlink()
    [file] = directory.glob("*.run")
    file.write_bytes(file.read_bytes().replace(b"umask 077", b"umask 000", 1))
    rewrite_checksums(directory)
    mine.run(f"verify {directory}", 6)


def test_extract_and_diff_need_a_voucher_for_another_version(tmp_path):
    thaw_site("0.12.0", "rotated", tmp_path)
    approver, change = Workstation(tmp_path / "approver"), "../rotated/out/prod/3-rotate-ca"
    for options, status in (("", 6), ("--pki ../rotated/pki", 0), (f"--store-key ../rotated/{PUBLIC_FILE}", 0)):
        shutil.rmtree(approver.path / "files", ignore_errors=True)
        approver.run(f"extract {change}/infra0.run files {options}", status)
        assert (approver.path / "files/install.sh").exists()
        assert ("Nothing changes" in approver.run(f"diff {change} {change} {options}", status)) == (status == 0)


def test_diff_fails_for_two_copies_of_a_forged_change(mine, tmp_path):
    change = mine.output / "create"
    (change / "change.txt").write_text("Nothing restarts.")
    rewrite_checksums(change, mine.store)
    Workstation(tmp_path / "approver").run(f"diff {change} {change}", 6)


def test_previous_change_may_be_a_zip_file_and_must_be_intact(mine, tmp_path):
    site = Workstation(tmp_path / "next")
    site.edit()
    for name, content in (("change.txt", b"Nothing restarts."), ("notes.key", PLANTED_KEYS[0])):
        copy = shutil.copytree(mine.output / "create", tmp_path / name)
        (copy / name).write_bytes(content)
        rewrite_checksums(copy, mine.store)
        for command in ("plan", "build"):
            assert name in site.run(f"{command} --previous {copy}", 6)
    assert not site.store.exists()
    site.run(f"build --previous {TICKET}")
    assert site.read_record("create")["comparedWith"]["sha256"] in mine.run(f"verify {TICKET}")
    built = read_files(site.output)
    for path in (TICKET, mine.output / "create"):
        site.run(f"build --previous {path}")
        assert read_files(site.output) == built


@pytest.mark.parametrize("missing_bytes", [1, 32, 4128])
def test_truncated_snapshot_fails_inspect_and_diff(tmp_path, missing_bytes):
    site, snapshot = Workstation(tmp_path), read_real_snapshot()
    (tmp_path / "intact.db").write_bytes(snapshot)
    (tmp_path / "cut.db").write_bytes(snapshot[:-missing_bytes])
    site.run("inspect intact.db")
    for command in ("inspect cut.db", "inspect cut.db --json", "diff intact.db cut.db"):
        site.run(command, 6)
