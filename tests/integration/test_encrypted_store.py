"""Stores whose CA key is encrypted with a passphrase."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from bundlegen.pki import key_encryption
from tests.support.builds import BUNDLEGEN_ARGV, make_environment, make_spec_data, read_tree, write_spec
from tests.support.ca_builds import read_pki_file, run_ok, run_refused, write_pki_spec
from tests.support.company_pki import PASSPHRASE, WITH_PASSPHRASE, make_ca, write_pem, write_private_file
from tests.support.frozen import edit_frozen_spec, thaw_site
from tests.support.spec_changes import import_fake_receipts
from tests.support.terminal import answer_prompts

ENCRYPT = ("encrypt-ca-key", "prod", *WITH_PASSPHRASE)
CREATE_ENCRYPTED = ("build", "cluster.yaml", "--encrypt-ca-key", *WITH_PASSPHRASE)


@pytest.fixture
def workdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a directory with a specification and a passphrase file. Key derivation is fast in this process."""
    monkeypatch.setattr(key_encryption, "ITERATIONS", 1000)
    write_pki_spec(tmp_path)
    write_private_file(tmp_path / "passphrase", f"{PASSPHRASE}\n")
    write_private_file(tmp_path / "other", "another passphrase\n")
    return tmp_path


def decrypt_with_openssl(directory: Path, ca_dir: str = "ca", passphrase_file: str = "passphrase") -> bytes:
    """Return a CA key in the format in which an unencrypted store has it."""
    path = directory / "pki/prod" / ca_dir / "ca.key"
    assert b"BEGIN ENCRYPTED PRIVATE KEY" in path.read_bytes()
    command = ["openssl", "ec", "-in", str(path), "-passin", f"file:{passphrase_file}"]
    return subprocess.run(command, cwd=directory, check=True, capture_output=True).stdout


def test_new_store_needs_the_passphrase_only_to_issue(workdir: Path) -> None:
    run_ok(workdir, *CREATE_ENCRYPTED)
    key = decrypt_with_openssl(workdir)
    assert not any(key.splitlines()[1] in content for content in read_tree(workdir).values())
    assert read_pki_file(workdir, "create", "etcd/ca.key") is None

    import_fake_receipts(workdir, "create", 0)
    for command in ("plan cluster.yaml renew", "plan cluster.yaml rotate-ca", "verify cluster.yaml", "status"):
        run_ok(workdir, *command.split())
    assert "up to date" in run_ok(workdir, "build", "cluster.yaml")
    assert "no passphrase was given" in run_refused(workdir, 4, "renew", "cluster.yaml")
    for command in ("renew cluster.yaml", "rotate-ca cluster.yaml", "encrypt-ca-key prod"):
        assert "nothing was changed" in run_refused(workdir, 4, *command.split(), "--ca-passphrase-file", "other")
    run_ok(workdir, "renew", "cluster.yaml", *WITH_PASSPHRASE)


def test_existing_store_keeps_its_key_and_the_next_change_removes_the_copy_on_the_host(workdir: Path) -> None:
    write_pki_spec(workdir, caKeyHost="infra0")
    run_ok(workdir, "build", "cluster.yaml")
    key = (workdir / "pki/prod/ca/ca.key").read_bytes()
    assert read_pki_file(workdir, "create", "etcd/ca.key") == key
    assert "infra0 and its bundles have an unencrypted copy" in run_ok(workdir, *ENCRYPT)
    assert decrypt_with_openssl(workdir) == key

    write_pki_spec(workdir)
    assert "pki.caKeyHost" in run_ok(workdir, "plan", "cluster.yaml", "renew")
    rebuild = ("build", "cluster.yaml", "--change", "create", *WITH_PASSPHRASE)
    assert "set pki.caKeyHost: infra0" in run_refused(workdir, 2, *rebuild)
    assert "pki.caKeyHost" in run_ok(workdir, "build", "cluster.yaml", *WITH_PASSPHRASE)
    assert read_pki_file(workdir, "2-configure", "etcd/ca.key") is None
    write_pki_spec(workdir, caKeyHost="infra0")
    assert "up to date" in run_ok(workdir, *rebuild)


def test_printed_remedy_takes_the_key_off_the_host_that_release_0_10_chose(workdir: Path) -> None:
    site = thaw_site("0.10.0", "plain", workdir)
    shutil.copy(workdir / "passphrase", site)
    assert "set pki.caKeyHost to none" in run_ok(site, *ENCRYPT)
    edit_frozen_spec(site, pki={"caKeyHost": "none"})
    assert "3-configure" in run_ok(site, "build", "cluster.yaml", *WITH_PASSPHRASE)
    assert read_pki_file(site, "3-configure", "etcd/ca.key") is None


def test_rotated_ca_is_encrypted_too_and_the_passphrase_can_be_changed(workdir: Path) -> None:
    run_ok(workdir, *CREATE_ENCRYPTED)
    run_ok(workdir, "rotate-ca", "cluster.yaml", *WITH_PASSPHRASE)
    keys = [decrypt_with_openssl(workdir, name) for name in ("ca", "ca-2")]
    write_private_file(workdir / "both", f"another passphrase\n{PASSPHRASE}\n")
    run_ok(workdir, "encrypt-ca-key", "prod", "--ca-passphrase-file", "both")
    assert [decrypt_with_openssl(workdir, name, "other") for name in ("ca", "ca-2")] == keys


def test_passphrase_file_in_the_wrong_order_warns_that_the_passphrase_is_unchanged(workdir: Path) -> None:
    run_ok(workdir, *CREATE_ENCRYPTED)
    command = ("encrypt-ca-key", "prod", "--ca-passphrase-file")
    write_private_file(workdir / "reversed", f"{PASSPHRASE}\nanother passphrase\n")
    assert "already had this passphrase" in run_ok(workdir, *command, "reversed")
    write_private_file(workdir / "both", f"another passphrase\n{PASSPHRASE}\n")
    assert "already had this passphrase" not in run_ok(workdir, *command, "both")


def test_lost_passphrase_is_overcome_by_an_immediate_rotation(workdir: Path) -> None:
    run_ok(workdir, *CREATE_ENCRYPTED)
    other = ("--ca-passphrase-file", "other")
    run_ok(workdir, "rotate-ca", "cluster.yaml", "--now", "--encrypt-ca-key", *other)
    run_ok(workdir, "renew", "cluster.yaml", *other)
    assert "ca/ca.key belongs to a retired CA" in run_ok(workdir, "encrypt-ca-key", "prod", *other)


def test_damaged_key_is_reported_as_damage_without_the_passphrase(workdir: Path) -> None:
    run_ok(workdir, *CREATE_ENCRYPTED)
    path = workdir / "pki/prod/ca/ca.key"
    lines = path.read_bytes().splitlines(keepends=True)
    path.write_bytes(b"".join([*lines[:4], lines[4].swapcase(), *lines[5:]]))
    assert "restore pki/prod/ca from a backup" in run_refused(workdir, 4, "plan", "cluster.yaml")


def test_options_that_would_leave_the_key_unencrypted_are_refused(workdir: Path) -> None:
    assert "add --encrypt-ca-key" in run_refused(workdir, 2, "build", "cluster.yaml", *WITH_PASSPHRASE)
    assert "--ca-passphrase-file" in run_refused(workdir, 2, "build", "cluster.yaml", "--encrypt-ca-key")
    assert "there is no store" in run_refused(workdir, 4, *ENCRYPT)
    run_ok(workdir, "build", "cluster.yaml")
    assert "bundlegen encrypt-ca-key prod" in run_refused(workdir, 2, *CREATE_ENCRYPTED)
    write_private_file(workdir / "passphrase", "short")
    assert "too short" in run_refused(workdir, 2, *ENCRYPT)


def test_plan_previews_the_encryption_of_a_new_ca_without_a_passphrase(workdir: Path) -> None:
    run_ok(workdir, "plan", "cluster.yaml", "--encrypt-ca-key")
    assert not (workdir / "pki").exists()

    run_ok(workdir, "build", "cluster.yaml")
    run_ok(workdir, "plan", "cluster.yaml", "rotate-ca", "--encrypt-ca-key")
    assert "applies only to a new CA" in run_refused(workdir, 2, "plan", "cluster.yaml", "--encrypt-ca-key")
    assert "renew does not accept" in run_refused(workdir, 2, "plan", "cluster.yaml", "renew", "--encrypt-ca-key")


@pytest.mark.long("starts five processes; the other tests cover everything but the prompts")
def test_passphrase_is_prompted_for_without_echo(workdir: Path) -> None:
    create = ["build", "cluster.yaml", "--encrypt-ca-key"]
    assert answer_prompts(workdir, create, [PASSPHRASE, "a mistyped one"] * 3)[0] == 2
    assert not (workdir / "pki").exists()
    assert answer_prompts(workdir, create, [PASSPHRASE] * 2)[0] == 0
    decrypt_with_openssl(workdir)
    assert answer_prompts(workdir, ["plan", "cluster.yaml", "renew"], [])[0] == 0
    assert answer_prompts(workdir, ["renew", "cluster.yaml"], ["wrong", "", "wrong"])[0] == 4
    exit_code, output = answer_prompts(workdir, ["renew", "cluster.yaml"], ["wrong", PASSPHRASE])
    assert (exit_code, "horse" in output) == (0, False)


@pytest.mark.long("starts a process and workers")
def test_several_specifications_share_a_passphrase_from_a_pipe(workdir: Path) -> None:
    specs = [write_spec(workdir, make_spec_data(1, name=name), f"{name}.yaml").name for name in ("one", "two", "six")]
    for command in (["build", "--encrypt-ca-key"], ["renew"]):
        argv = [*BUNDLEGEN_ARGV, *command, *specs, "--ca-passphrase-file", "/dev/stdin"]
        subprocess.run(argv, cwd=workdir, env=make_environment(), input=PASSPHRASE.encode(), check=True)
    assert b"ENCRYPTED" in (workdir / "pki/six/ca/ca.key").read_bytes()


@pytest.mark.long("test_releases.py opens the stores of these releases")
@pytest.mark.parametrize("version", ["0.1.0", "0.2.0", "0.3.0"])
@pytest.mark.parametrize("feature", ["encrypted key", "intermediate CA"])
def test_store_of_an_earlier_release_takes_the_feature(version: str, feature: str, workdir: Path) -> None:
    shutil.copytree(thaw_site(version, "plain", workdir), workdir, dirs_exist_ok=True)
    run_ok(workdir, "build", "cluster.yaml")
    if feature == "encrypted key":
        run_ok(workdir, *ENCRYPT)
        run_ok(workdir, "build", "cluster.yaml", *WITH_PASSPHRASE)
    else:
        ca = make_ca("etcd CA", make_ca("Root CA", days=37000), days=36900)
        spec = json.loads((workdir / "cluster.yaml").read_text())
        del spec["pki"]["caCertificateValidityPeriod"]
        spec["pki"]["ca"] = write_pem(workdir / "ca.pem", ca)
        write_spec(workdir, spec)
        run_ok(workdir, "rotate-ca", "cluster.yaml")
    run_ok(workdir, "plan", "cluster.yaml", "renew", *WITH_PASSPHRASE)
