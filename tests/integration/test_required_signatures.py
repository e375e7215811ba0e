"""Required signatures on hosts and golden images: the ``trust`` section and ``--require-signer``."""

from __future__ import annotations

import hashlib
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from bundlegen import layout
from bundlegen.record.bundle_commands import SIGNED_RUNNER, SIGNERS_FILE
from bundlegen.verify.signature import sign_content
from tests.support import enrollment
from tests.support.builds import call_main, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.bundle_verification import put_entry, repack_bundle, replace_bundle

SIGNER = "ops@example.net"


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """Create a signing key and an allowed signers file."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", tmp_path / "key"], check=True)
    public = (tmp_path / "key.pub").read_text().strip()
    (tmp_path / "allowed").write_text(f"# who may\n\n{SIGNER},*@corp.example  {public} a comment\n")
    return tmp_path


def write_trust_spec(directory: Path, **trust: object) -> None:
    write_spec(directory, {**make_spec_data(), "trust": {"signer": SIGNER, "allowedSigners": "allowed", **trust}})


def assert_signed_change_is_reproducible(change: Path, directory: Path) -> None:
    assert call_main(["verify", str(change)]) == 0
    before = read_tree(change)
    shutil.rmtree(change)
    result = run(directory, "build", "cluster.yaml", "--change", change.name, "--sign-key", "key")
    assert result.returncode == 0, result.stderr
    assert read_tree(change) == before


def test_trust_section_installs_signers_on_hosts_and_images(directory: Path) -> None:
    write_trust_spec(directory)
    assert run(directory, "build", "cluster.yaml", "--base", "--sign-key", "key").returncode == 0
    change = directory / "out/prod/create"
    for name in ("infra0", "infra2", "base"):
        bundle = read_host_bundle(change, name)
        lines = (bundle.content(layout.ALLOWED_SIGNERS) or b"").decode().splitlines()
        assert [line.split(" ")[0] for line in lines] == [f"{SIGNER},*@corp.example"]
        assert f"readonly SIGNER='{SIGNER}' CLUSTER='prod'" in (bundle.content(layout.APPLY_COMMAND) or b"").decode()
    assert_signed_change_is_reproducible(change, directory)
    # The history stores the keys, not the file's path, so listing the same keys inline is not a change.
    write_spec(directory, {**make_spec_data(), "trust": {"signer": SIGNER, "signers": lines}})
    repeated = run(directory, "build", "cluster.yaml", "--base", "--sign-key", "key")
    assert repeated.returncode == 0
    write_spec(directory, make_spec_data())
    assert run(directory, "build", "cluster.yaml").returncode == 0
    assert layout.ALLOWED_SIGNERS not in read_host_bundle(directory / "out/prod/2-configure").destinations


def test_steps_use_apply_command_once_it_is_installed(directory: Path) -> None:
    write_trust_spec(directory)
    result = run(directory, "build", "cluster.yaml", "--sign-key", "key")
    assert f"sh {SIGNED_RUNNER} infra0.run -- --write-back" in result.stdout
    write_spec(directory, {**yaml.safe_load((directory / "cluster.yaml").read_text()), "ports": {"metrics": 2399}})
    result = run(directory, "build", "cluster.yaml")
    assert SIGNER in result.stderr
    assert (result.returncode, "--sign-key KEY" in result.stderr, "cp -rT " in result.stdout) == (0, True, False)
    result = run(directory, "build", "cluster.yaml", "--replace", "--sign-key", "key")
    assert (result.returncode, SIGNER in result.stderr) == (0, False), result.stderr
    change = directory / "out/prod/2-configure"
    assert f"  sudo {layout.APPLY_COMMAND} /mnt/usb/prod-2-configure\n" in result.stdout
    for name in ("CHANGE.md", "change.html"):
        text = re.sub(r"</?(wbr|span)[^>]*>", "", (change / name).read_text())
        assert f"{layout.APPLY_COMMAND} /mnt/usb/prod-2-configure" in text
        assert not re.search(r"\bsh \S*infra0.run", text)
    assert_signed_change_is_reproducible(change, directory)


def test_steps_use_ssh_keygen_on_replaced_or_moved_host(directory: Path) -> None:
    write_trust_spec(directory)
    assert run(directory, "build", "cluster.yaml", "--sign-key", "key").returncode == 0
    result = run(directory, "replace", "cluster.yaml", "infra1", "--sign-key", "key")
    assert f"sh {SIGNED_RUNNER} infra1.run -- --write-back" in result.stdout, result.stderr
    database = bytes(4096)
    (directory / "snap.db").write_bytes(database + hashlib.sha256(database).digest())
    moved = (directory / "cluster.yaml").read_text().replace("10.0.0.6", "10.0.0.16")
    (directory / "cluster.yaml").write_text(moved)
    result = run(directory, "restore", "cluster.yaml", "--snapshot", "snap.db", "--sign-key", "key")
    assert f"sh {SIGNED_RUNNER} infra0.run -- --write-back" in result.stdout, result.stderr
    assert f"{layout.APPLY_COMMAND} /mnt/usb/prod-3-restore\n" in result.stdout
    text = (directory / "out/prod/3-restore/CHANGE.md").read_text()
    assert f"| infra1 | `sudo {layout.APPLY_COMMAND} /mnt/usb/prod-3-restore stop`" in text


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("--require-signer", SIGNER), "--require-signer and --allowed-signers must be used together"),
        (("--base", "--allowed-signers", "allowed"), "--require-signer and --allowed-signers must be used together"),
        (("--require-signer", SIGNER, "--allowed-signers", "allowed"), "--require-signer requires --base"),
        (("--base", "--require-signer", "bob", "--allowed-signers", "allowed"), "has no entry for bob"),
        (("--base", "--require-signer", "a b", "--allowed-signers", "allowed"), "is not a valid signer name"),
        (("--base", "--require-signer", SIGNER, "--allowed-signers", "no"), "does not exist"),
        (("--base", "--require-signer", SIGNER, "--allowed-signers", "key"), "is not a valid allowed signers entry"),
    ],
)
def test_invalid_signer_options_exit_2(directory: Path, args: tuple[str, ...], message: str) -> None:
    write_spec(directory, make_spec_data())
    result = run(directory, "build", "cluster.yaml", *args)
    assert (result.returncode, message in result.stderr) == (2, True), result.stderr
    assert not (directory / "pki").exists()
    key_body = (directory / "key").read_text().splitlines()[1:-1]
    assert not any(line in result.stderr for line in key_body)


@pytest.mark.parametrize(
    "tamper",
    [
        lambda text: text.replace("SIGNER='ops@example.net'", "SIGNER='eve@example.net'"),
        lambda text: text.replace("-n bundlegen ", "-n file "),
        lambda text: text + "\n",
    ],
)
def test_verify_detects_modified_apply_command(
    directory: Path, tamper: Callable[[str], str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    write_trust_spec(directory)
    assert run(directory, "build", "cluster.yaml").returncode == 0
    change = directory / "out/prod/create"
    text = (read_host_bundle(change).content(layout.APPLY_COMMAND) or b"").decode()
    changed = tamper(text)
    assert changed != text
    replace_bundle(
        change,
        "infra0.run",
        repack_bundle(
            change / "infra0.run", lambda entries: put_entry(entries, layout.APPLY_COMMAND, changed.encode(), 0o755)
        ),
    )
    monkeypatch.chdir(directory)
    assert call_main(["verify", str(change)]) == 6
    assert layout.APPLY_COMMAND in capsys.readouterr().out


@pytest.mark.parametrize("has_public_key", [True, False])
def test_build_refuses_key_that_hosts_do_not_trust(directory: Path, has_public_key: bool) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "wrong"], check=True)
    if not has_public_key:
        (directory / "wrong.pub").unlink()
    write_trust_spec(directory)
    assert run(directory, "build", "cluster.yaml", "--sign-key", "key").returncode == 0
    write_trust_spec(directory, signer="ops@corp.example")
    result = run(directory, "build", "cluster.yaml", "--sign-key", "wrong")
    assert (result.returncode, SIGNER in result.stderr) == (2, True)
    assert run(directory, "build", "cluster.yaml", "--sign-key", "key").returncode == 0


def run_host_steps(output: str, files: Path, home: Path) -> bool:
    """Paste the printed commands for infra0 into a shell in ``files``, and return whether they start the bundle."""
    commands = re.findall(r"^  ((?:sudo|sha256sum) .*)$", re.sub(r"/mnt/usb/[\w-]+", str(files), output), re.MULTILINE)
    (home / "sh").write_text(
        '#!/bin/bash\n[[ $1 == *.run || $1 == $HOME/[er] ]] && echo started || exec /bin/sh "$@"\n'
    )
    (home / "sh").chmod(0o755)
    script = "\n".join([f"PATH={home}:$PATH HOME={home}", 'sudo() { "$@"; }', *commands])
    script = script.replace(SIGNERS_FILE, str(home / "signers")).replace(SIGNED_RUNNER, str(home / "runner"))
    result = subprocess.run(["bash", "-c", script], cwd=files, capture_output=True, text=True, check=False)
    return result.stdout.endswith("started\n")


@pytest.mark.parametrize(
    ("command", "name"),
    [("build", "create/infra0.run"), ("enroll", "enroll/enroll.run"), ("report", "report/report.run")],
)
def test_printed_steps_of_a_new_host_start_only_an_authentic_file(command: str, name: str, directory: Path) -> None:
    pki = {"encryptionAlgorithm": "ECDSA-P256", "keys": "host" if command == "enroll" else "workstation"}
    write_spec(directory, make_spec_data(1, pki=pki, trust={"signer": SIGNER, "allowedSigners": "allowed"}))
    file = directory / "out/prod" / name
    output = run(directory, command, "cluster.yaml", "--sign-key", "key").stdout
    assert not re.search("bundlegen enroll .*--sign-key", output)
    assert run_host_steps(output, file.parent, directory)
    file.write_bytes(file.read_bytes() + b"x")
    assert not run_host_steps(output, file.parent, directory)
    file.unlink()

    unsigned = run(directory, command, "cluster.yaml", *(["--replace"] if command == "build" else []))
    assert "is not signed" in unsigned.stderr
    assert re.search("deleted .*SHA256SUMS.sig", unsigned.stderr)
    # The operator brings the checksum of a script, which therefore needs no signature.
    assert run_host_steps(unsigned.stdout, file.parent, directory) == (command != "build")


def test_no_command_starts_a_bundle_unverified_and_any_receipt_shows_the_apply_command(directory: Path) -> None:
    spec = make_spec_data(1, trust={"signer": SIGNER, "allowedSigners": "allowed"})
    write_spec(directory, {**spec, "controlPlane": {"hosts": [{"name": "cp0", "address": "10.0.0.21"}]}})
    outputs = [run(directory, "build", "cluster.yaml", "--base", "--sign-key", "key").stdout]
    outputs.append(run(directory, "renew", "cluster.yaml", "--sign-key", "key").stdout)
    enrollment.write_receipt(directory / "cp0.json", directory / "out/prod/create", "cp0")
    run(directory, "reconcile", "out/prod/create", "cp0.json", "--pki", "pki")
    outputs.append(run(directory, "rotate-ca", "cluster.yaml", "--sign-key", "key").stdout)
    assert [f"{SIGNED_RUNNER} cp0.run" in output for output in outputs] == [True, True, False]
    for text in (*outputs, *(path.read_text() for path in directory.glob("out/prod/*/CHANGE.md"))):
        assert not re.search(r"(?<!\| sha256sum -c &&)[ `\n]sh \S+\.run", text)


@pytest.mark.parametrize("use_hint", [True, False])
def test_unsigned_change_is_reported_despite_quiet_and_needs_only_the_key(directory: Path, use_hint: bool) -> None:
    write_trust_spec(directory)
    assert "not signed" not in run(directory, "build", "--sign-key", "key", "--quiet").stderr
    [hint] = re.findall(r"not signed.* run: bundlegen (.*)", run(directory, "renew", "--quiet").stderr)
    command = hint.replace("KEY", "key").split() if use_hint else ["renew", "--sign-key", "key"]

    assert run(directory, *command).returncode == 0
    assert run(directory, "verify", "--allowed-signers", "allowed", "--signer", SIGNER).returncode == 0


def test_printed_backup_and_the_secrets_that_it_names_build_the_next_change(directory: Path) -> None:
    write_trust_spec(directory)
    (directory / "passphrase").touch(0o600)
    (directory / "passphrase").write_text("correct horse battery staple")
    secrets = ("--sign-key", str(directory / "key"), "--ca-passphrase-file", str(directory / "passphrase"))
    output = run(directory, "build", "--encrypt-ca-key", *secrets).stdout
    assert "the signing key and the CA key's passphrase" in output
    [backup] = re.findall(r"^  bundlegen (backup .*)$", output, re.MULTILINE)
    passphrase = ("--passphrase-file", str(directory / "passphrase"))
    written = run(directory, *backup.replace("~", ".").split(), *passphrase).stdout
    assert re.search("does not have .*the signing key of .* and the CA key's passphrase", written)
    (directory / "restored").mkdir()
    assert run(directory / "restored", "backup", "--restore", "../prod.backup", *passphrase).returncode == 0
    result = run(directory / "restored", "renew", *secrets)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("passphrase", ["", "a passphrase"])
def test_key_is_named_before_its_passphrase_is_asked_for(passphrase, tmp_path, monkeypatch, capsys) -> None:
    key, askpass = tmp_path / "other-key", tmp_path / "askpass"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-a", "1", "-N", passphrase, "-f", key], check=True)
    askpass.write_text(f"#!/bin/sh\necho {passphrase}\n")
    askpass.chmod(0o755)
    monkeypatch.setenv("SSH_ASKPASS", str(askpass))
    monkeypatch.setenv("SSH_ASKPASS_REQUIRE", "force")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    sign_content(b"text", key)
    assert (str(key) in capsys.readouterr().err) == bool(passphrase)
