"""Protections that last until someone turns them off."""

import json
import shutil
import subprocess
from unittest import mock

import pytest

from bundlegen import layout
from bundlegen.pki import sealed_keys
from tests.support.builds import read_tree
from tests.support.etcd_database import make_snapshot
from tests.support.hints import write_external_ca
from tests.support.recovery.workstation import describe_blank_machine, format_report
from tests.support.spec_changes import HEARTBEAT_200, import_fake_receipts
from tests.support.team import Workstation

PASSPHRASE = "--ca-passphrase-file passphrase"


@pytest.fixture(scope="module")
def created(tmp_path_factory):
    station = Workstation(tmp_path_factory.mktemp("created") / "site")
    station.edit()
    station.run("build")
    return station


@pytest.fixture
def mine(created, tmp_path):
    return created.clone(tmp_path / "mine/site")


def write_passphrase(station):
    (station.path / "passphrase").touch(0o600)
    (station.path / "passphrase").write_text("correct horse battery\n")


def test_sealing_survives_replace_until_the_specification_turns_it_off(mine):
    assert mine.run("build --replace --ticket CHG1 --quiet") == ""
    assert mine.read_record("create")["sealed"]
    mine.edit(pki={"seal": False})
    assert mine.run("build --replace --quiet") == ""
    assert not mine.read_record("create")["sealed"]


def test_later_change_seals_each_key_once_although_it_is_compared_with_the_previous_one(mine):
    with mock.patch.object(sealed_keys, "seal", wraps=sealed_keys.seal) as seal:
        mine.run("renew")
    names = [call.args[2] for call in seal.call_args_list]
    assert (len(names), bool(mine.read_record("2-renew")["comparedWith"])) == (len(set(names)), True)
    assert names


def renew_with_readable_keys(station):
    """Build 2-renew with sealing turned off, and then return to the default."""
    station.edit(pki={"seal": False})
    assert station.run("renew --quiet") == ""
    station.edit()


def test_unsealed_change_is_repeated_with_a_warning_until_it_is_replaced(mine):
    renew_with_readable_keys(mine)
    approved = read_tree(mine.output)
    shutil.rmtree(mine.output / "2-renew")
    assert "not sealed" in mine.run("build --quiet")
    for command in ("plan", "renew"):
        assert any("not sealed" in text for text in json.loads(mine.attempt(f"{command} --json").stdout)["warnings"])
    assert read_tree(mine.output) == approved
    assert "the same private keys unencrypted" in mine.run("build --replace")
    assert "not sealed" not in mine.run("build")
    mine.run("renew --new")
    for record in map(mine.read_record, ("2-renew", "3-renew")):
        assert record["sealed"]


def test_unsealed_change_gets_no_warning_if_it_cannot_be_corrected(mine):
    renew_with_readable_keys(mine)
    assert mine.run("build --change 2-renew --quiet") == ""
    import_fake_receipts(mine.path, "2-renew", 0)
    assert mine.run("build --quiet") == ""
    assert "not sealed" not in mine.run("plan")


@pytest.mark.parametrize("pki", [{}, {"caKeyHost": "infra0"}], ids=["default", "caKeyHost"])
def test_withdrawal_names_the_ca_key_only_if_a_bundle_had_it(tmp_path, pki):
    station = Workstation(tmp_path / "site")
    station.edit(pki=pki)
    station.run("build")
    message = station.run("withdraw")
    assert "sealed private keys" in message
    assert ("including the CA key" in message) == bool(pki)


@pytest.fixture
def signed(mine):
    """A site without ``trust``, whose first change is signed and has a base bundle that requires a signature."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", mine.path / "key"], check=True)
    (mine.path / "signers").write_text(f"ops {(mine.path / 'key.pub').read_text()}")
    mine.run("build --replace --base --require-signer ops --allowed-signers signers --sign-key key")
    return mine


def test_signature_lasts_until_it_is_turned_off(signed):
    before = read_tree(signed.path)
    for command in ("renew", "build --replace", "build --amend create"):
        assert "--allow-unsigned" in signed.run(command, 4)
    signed.run("plan renew", 4)
    assert read_tree(signed.path) == before
    signed.run("withdraw")
    signed.run("build", 4)
    signed.run("build --allow-unsigned")
    signed.run("renew")


def test_steps_of_a_diagnosis_work_without_the_signing_key(signed):
    (signed.path / "night.db").write_bytes(make_snapshot("3.5.0"))
    blank = format_report(describe_blank_machine("infra0", "10.0.0.6"))
    (signed.path / "infra0.report.txt").write_text(blank)
    output = signed.attempt("diagnose cluster.yaml infra0.report.txt --snapshot night.db --accept-loss --json").stdout
    commands = [step["command"] or "" for step in json.loads(output)["steps"]]
    [restore] = [command for command in commands if command.startswith("bundlegen restore")]
    signed.run(restore.removeprefix("bundlegen "))


def test_signer_of_golden_images_lasts_until_it_is_turned_off(signed):
    def requires_signer(change):
        return any(file["path"] == layout.ALLOWED_SIGNERS for file in signed.read_record(change)["base"]["files"])

    signed.run("withdraw")
    signed.run("build --base --sign-key key")
    signed.run("renew --sign-key key")
    for keep, option in ((1, ""), (2, "--allow-unsigned"), (3, "")):
        signed.edit(backup={"keep": keep})
        signed.run(f"build --base --sign-key key {option}")
    changes = ("2-create", "4-configure", "5-configure", "6-configure")
    assert [*map(requires_signer, changes)] == [True, True, False, False]


def test_specification_encrypts_the_first_ca_key_and_only_a_repair_gets_a_plain_successor(tmp_path):
    station = Workstation(tmp_path / "site")
    station.edit(pki={"encryptCaKey": True})
    station.run("build", 2)
    assert not station.store.exists()
    write_passphrase(station)
    assert station.run(f"build --quiet {PASSPHRASE}") == ""
    assert b"ENCRYPTED" in (station.store / "ca/ca.key").read_bytes()
    pki = {"ca": write_external_ca(station.path, "plain")}
    station.edit(pki=pki)
    assert "the CA key is not encrypted" in station.run(f"rotate-ca {PASSPHRASE}", 4)
    assert "the CA key is not encrypted" in station.run("rotate-ca --now --quiet")
    station.edit(pki=pki, **HEARTBEAT_200)
    station.run("build", 4)
    station.edit(pki=pki | {"encryptCaKey": False}, **HEARTBEAT_200)
    station.run("build")


def test_plain_ca_key_stops_only_a_change_that_can_wait_and_the_next_key_is_encrypted(mine):
    mine.edit(pki={"encryptCaKey": True}, **HEARTBEAT_200)
    assert "bundlegen encrypt-ca-key" in mine.run("build", 4)
    mine.edit(pki={"encryptCaKey": True})
    assert "bundlegen encrypt-ca-key" in mine.run("renew --quiet")
    write_passphrase(mine)
    assert mine.run(f"rotate-ca --quiet {PASSPHRASE}") == ""
    assert b"ENCRYPTED" in (mine.store / "ca-3/ca.key").read_bytes()
