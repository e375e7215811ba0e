"""The verification that the hosts will run, applied to each signature that bundlegen makes."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.support import enrollment
from tests.support.builds import make_spec_data, write_spec
from tests.support.builds import run_cli_in_process as run

TRUST = {"signer": "ops", "allowedSigners": "allowed"}


def run_ssh_keygen(directory: Path, *arguments: str) -> None:
    subprocess.run(["ssh-keygen", "-q", *arguments], cwd=directory, check=True)


def certify(directory: Path, principal: str = "ops", validity: str = "-1h:+9h") -> None:
    run_ssh_keygen(directory, "-s", "ca", "-I", "operator", "-n", principal, "-V", validity, "key.pub")


def allow(directory: Path, key: str, options: str = "") -> None:
    (directory / "allowed").write_text(f"ops {options} {(directory / f'{key}.pub').read_text()}")


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """Return a site whose hosts trust an SSH CA."""
    for name in ("ca", "key", "other"):
        run_ssh_keygen(tmp_path, "-t", "ed25519", "-N", "", "-f", name)
    allow(tmp_path, "ca", "cert-authority")
    write_spec(tmp_path, make_spec_data(2, trust=TRUST))
    return tmp_path


@pytest.mark.parametrize("command", ["build", "renew"])
@pytest.mark.parametrize(
    ("principal", "validity", "key"),
    [("ops", "-9h:-1h", "key-cert.pub"), ("eve", "-1h:+9h", "key-cert.pub"), ("ops", "-1h:+9h", "key")],
    ids=["expired", "other-principal", "bare-key"],
)
def test_build_refuses_a_signature_that_the_hosts_would_refuse(
    directory: Path, command: str, principal: str, validity: str, key: str
) -> None:
    if command == "renew":
        assert run(directory, "build").returncode == 0
    certify(directory, principal, validity)
    result = run(directory, command, "--sign-key", key)
    assert (result.returncode, "would refuse" in result.stderr) == (2, True), result.stderr
    assert len(list(directory.glob("out/prod/*/CHANGE.md"))) == (command == "renew")
    certify(directory)
    assert run(directory, command, "--sign-key", "key-cert.pub").returncode == 0


@pytest.mark.parametrize(("key", "options"), [("other", ""), ("key", 'valid-after="20990101"')])
def test_first_change_refuses_a_key_that_its_own_signers_do_not_accept(directory: Path, key: str, options: str) -> None:
    allow(directory, key, options)
    assert run(directory, "build", "--sign-key", "key").returncode == 2


def test_key_switch_is_verified_with_the_previous_key_and_warns_about_a_host_that_lacks_it(directory: Path) -> None:
    allow(directory, "key")
    assert run(directory, "build", "--sign-key", "key").returncode == 0
    allow(directory, "other")
    assert run(directory, "build", "--sign-key", "key").returncode == 0
    assert run(directory, "build", "--change", "create", "--replace", "--sign-key", "other").returncode == 0
    enrollment.write_receipt(directory / "infra0.json", directory / "out/prod/2-configure", "infra0")
    run(directory, "reconcile", "out/prod/2-configure", "infra0.json", "--pki", "pki")
    result = run(directory, "renew", "--sign-key", "other", "--quiet")
    assert result.returncode == 0
    assert ("infra0" in result.stderr, "infra1" in result.stderr, "2-configure" in result.stderr) == (False, True, True)


@pytest.mark.parametrize("words", [("enroll",), ("report",), ("packer", "--base"), ("build", "--base")], ids=str)
def test_other_signatures_cause_a_warning_only_if_they_would_be_refused(
    directory: Path, words: tuple[str, ...]
) -> None:
    if words[0] == "build":
        write_spec(directory, make_spec_data(1))
        words += ("--require-signer", "ops", "--allowed-signers", "allowed", "--replace")
    elif words[0] == "enroll":
        write_spec(directory, make_spec_data(1, trust=TRUST, pki={"keys": "host"}))
    for validity, is_refused in (("-9h:-1h", True), ("-1h:+9h", False)):
        certify(directory, validity=validity)
        result = run(directory, words[0], "cluster.yaml", *words[1:], "--sign-key", "key-cert.pub")
        assert (result.returncode, "would refuse" in result.stderr) == (0, is_refused), result.stderr
