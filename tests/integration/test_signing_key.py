"""The signing key that ``init`` creates, and that later commands find."""

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.support.builds import make_environment, run_cli_in_process
from tests.support.company_pki import write_private_file
from tests.support.enrolled_cluster import EnrolledCluster
from tests.support.terminal import answer_prompts

INIT = ("init", "infra0=10.0.0.6", "--name", "prod", "--production", "--create-signing-key", "--file", "cluster.yaml")
KEY = "bundlegen-signing/key"
KEY_PASSPHRASE, CA_PASSPHRASE = "open sesame", "correct horse battery staple"


def enroll(directory, *, encrypts_ca_key=False):
    spec = yaml.safe_load((directory / "cluster.yaml").read_text())
    spec["pki"] |= {"encryptionAlgorithm": "ECDSA-P256", "encryptCaKey": encrypts_ca_key}
    (directory / "cluster.yaml").write_text(yaml.safe_dump(spec))
    site = EnrolledCluster(directory)
    site.enroll("infra0")
    return site


@pytest.fixture
def site(tmp_path):
    result = run_cli_in_process(tmp_path, *INIT, "--quiet")
    assert (result.returncode, "has no passphrase" in result.stderr) == (0, True), result.stderr
    return enroll(tmp_path)


def generate_key(path):
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    return path.with_suffix(".pub").read_text()


def is_signed(site, name):
    return (site.directory / "out/prod" / name / "SHA256SUMS.sig").exists()


def test_every_command_signs_with_the_key_and_suggests_no_option(site):
    commands = ["enroll", "enroll cluster.yaml drive", "build", "report", "renew --ticket 1", "build --change create"]
    for command in commands:
        result = site.run(*command.split())
        assert "--sign-key" not in result.stdout + result.stderr, command
    assert [name for name in ("enroll", "create", "report", "2-renew") if not is_signed(site, name)] == []
    site.run("verify", "out/prod/2-renew", "--allowed-signers", "allowed_signers", "--signer", "etcd-operators")


def test_git_and_the_backup_leave_the_key_out(site, tmp_path):
    site.run("build")
    write_private_file(tmp_path / "passphrase", b"correct horse battery staple\n")
    options = ("--passphrase-file", str(tmp_path / "passphrase"))
    site.run("backup", str(tmp_path / "saved"), *options)
    (tmp_path / "new").mkdir()
    assert run_cli_in_process(tmp_path / "new", "backup", "--restore", "../saved", *options).returncode == 0
    assert [(tmp_path / "new" / name).exists() for name in ("allowed_signers", KEY)] == [True, False]
    script = "git init -q && git add -A && git ls-files"
    result = subprocess.run(["sh", "-ec", script], cwd=site.directory, capture_output=True, text=True, check=True)
    assert ("allowed_signers" in result.stdout, "bundlegen-signing" in result.stdout) == (True, False)
    assert (site.directory / KEY).stat().st_mode & 0o077 == 0


def test_key_is_found_next_to_the_specification_from_another_directory(site):
    (site.directory / "elsewhere").mkdir()
    run_cli_in_process(
        site.directory / "elsewhere", "build", "../cluster.yaml", "--pki", "../pki", "--output", "../out"
    )
    assert is_signed(site, "create")


def test_key_where_release_0_9_suggested_it_is_not_used(site):
    for suffix in ("", ".pub"):
        shutil.move(site.directory / f"{KEY}{suffix}", site.directory / f"signing-key{suffix}")
    assert "is not signed" in site.run("build").stderr


def test_key_signs_the_change_that_replaces_it_and_no_later_one(site):
    site.run("build")
    (site.directory / "allowed_signers").write_text(f"etcd-operators {generate_key(site.directory / 'new')}")
    site.run("build")
    assert "is not signed" not in site.run("build").stderr
    assert "is not signed" in site.run("renew").stderr
    assert (is_signed(site, "2-configure"), is_signed(site, "3-renew")) == (True, False)


def test_key_does_not_sign_for_a_cluster_that_requires_no_signature(site):
    spec = yaml.safe_load((site.directory / "cluster.yaml").read_text())
    del spec["trust"]
    (site.directory / "cluster.yaml").write_text(yaml.safe_dump(spec))
    site.run("build")
    assert not is_signed(site, "create")


def test_variable_takes_precedence_over_the_key(site):
    generate_key(site.directory / "other")
    result = run_cli_in_process(site.directory, "build", env=make_environment(BUNDLEGEN_SIGN_KEY="other"))
    assert (result.returncode, "would refuse" in result.stderr) == (2, True)


def test_second_cluster_in_the_directory_shares_the_key(site):
    files = [site.directory / KEY, site.directory / "allowed_signers"]
    before = [file.read_bytes() for file in files]
    site.run(*INIT[:-1], "second.yaml")
    assert [file.read_bytes() for file in files] == before


@pytest.mark.parametrize("damage", [Path.unlink, lambda path: path.write_text("")], ids=["deleted", "empty"])
def test_repeated_init_derives_the_public_key_from_the_private_one(tmp_path, damage):
    run_cli_in_process(tmp_path, *INIT)
    signers = (tmp_path / "allowed_signers").read_text()
    for name in ("allowed_signers", "cluster.yaml"):
        (tmp_path / name).unlink()
    damage(tmp_path / f"{KEY}.pub")
    assert run_cli_in_process(tmp_path, *INIT).returncode == 0
    assert (tmp_path / "allowed_signers").read_text() == signers


@pytest.mark.parametrize("existing", ["cluster.yaml", "allowed_signers", "bundlegen-signing"])
def test_init_overwrites_and_leaves_nothing_if_a_file_is_in_the_way(tmp_path, existing):
    (tmp_path / existing).write_text("mine\n")
    assert run_cli_in_process(tmp_path, *INIT).returncode == 4
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {existing: "mine\n"}


@pytest.mark.parametrize("omitted", [("--production",), ("--file", "cluster.yaml")])
def test_option_requires_production_and_a_file(tmp_path, omitted):
    result = run_cli_in_process(tmp_path, *(word for word in INIT if word not in omitted))
    assert (result.returncode, list(tmp_path.iterdir())) == (2, [])


def test_every_build_validates_first_and_then_asks_for_the_ca_key_before_the_signing_key(tmp_path):
    answer_prompts(tmp_path, INIT, [KEY_PASSPHRASE] * 2)
    enroll(tmp_path, encrypts_ca_key=True)
    assert answer_prompts(tmp_path, ["build", "--thin"], [])[0] == 2
    assert answer_prompts(tmp_path, ["build"], [CA_PASSPHRASE, CA_PASSPHRASE, KEY_PASSPHRASE])[0] == 0
    assert answer_prompts(tmp_path, ["renew", "--sign-key", "missing"], [])[0] == 2
    for command in (["renew"], ["rotate-ca", "cluster.yaml"]):
        status, output = answer_prompts(tmp_path, command, [CA_PASSPHRASE, KEY_PASSPHRASE])
        assert (status, "Wrong" in output, "incorrect" in output) == (0, False, False), output


def test_passphrases_are_asked_for_before_anything_is_issued_and_are_not_echoed(tmp_path):
    status, output = answer_prompts(tmp_path, INIT, [KEY_PASSPHRASE] * 2)
    assert (status, "has no passphrase" in output, KEY_PASSPHRASE in output) == (0, False, False), output
    site = enroll(tmp_path, encrypts_ca_key=True)

    status, output = answer_prompts(tmp_path, ["build"], [CA_PASSPHRASE, CA_PASSPHRASE, *["mistyped"] * 3])
    assert (status, list(tmp_path.glob("pki/**/*.crt"))) == (5, []), output
    assert "type the passphrase of this SSH key" in " ".join(output.split())

    status, output = answer_prompts(tmp_path, ["build"], [CA_PASSPHRASE, CA_PASSPHRASE, "mistyped", KEY_PASSPHRASE])
    assert (status, KEY_PASSPHRASE in output, CA_PASSPHRASE in output) == (0, False, False), output
    site.run("verify", "out/prod/create", "--allowed-signers", "allowed_signers", "--signer", "etcd-operators")
    # A repeated build reuses the signature.
    assert answer_prompts(tmp_path, ["build"], [])[0] == 0
