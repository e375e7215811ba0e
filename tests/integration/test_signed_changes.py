"""SSH signatures of a change: signing, verification, and the manual's commands for hosts without bundlegen."""

from __future__ import annotations

import os
import pty
import shutil
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import pytest
import yaml

from bundlegen import layout
from bundlegen.errors import ConflictError, UsageError
from bundlegen.record.bundle_commands import SIGNERS_FILE, format_bundle_command
from tests.support.builds import (
    BUNDLEGEN_ARGV,
    build_cluster_in_process,
    call_main,
    make_spec_data,
    read_tree,
    write_spec,
)
from tests.support.bundle_verification import (
    SPEC,
    build_first_change,
    fatal_findings,
    fatal_locations,
    rewrite_checksums,
)
from tests.support.cli import run_bundlegen
from tests.support.parametrization import mark_long_except_sample
from tests.support.spec_changes import import_fake_receipts

SIGNER = "ops@example.net"


def generate_ssh_key(directory: Path, name: str, kind: str = "ed25519") -> Path:
    path = directory / name
    subprocess.run(["ssh-keygen", "-q", "-t", kind, "-N", "", "-C", name, "-f", path], check=True)
    return path


def write_allowed_signers(path: Path, public_key: Path) -> Path:
    path.write_text(f"{SIGNER} {public_key.read_text()}")
    return path


@pytest.fixture(scope="module")
def workdir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory with an SSH key, an allowed_signers file and a signed change."""
    directory = tmp_path_factory.mktemp("signed")
    signing_key = generate_ssh_key(directory, "key")
    write_allowed_signers(directory / "allowed_signers", directory / "key.pub")
    build_first_change(directory, sign_key=signing_key)
    return directory


@pytest.fixture
def change(workdir: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(workdir / "out/prod/create", tmp_path / "change"))


def make_signer_options(workdir: Path, signer: str = SIGNER) -> dict:
    return {"allowed": workdir / "allowed_signers", "signer": signer}


def test_valid_signature_is_accepted_only_for_its_signer(workdir: Path, change: Path) -> None:
    assert fatal_findings(change, **make_signer_options(workdir)) == []
    assert fatal_findings(change / "infra0.run", **make_signer_options(workdir)) == []
    assert fatal_findings(change) == []
    arguments = ["--allowed-signers", str(workdir / "allowed_signers"), "--signer"]
    assert call_main(["verify", str(change), *arguments, SIGNER]) == 0
    assert call_main(["verify", str(change), *arguments, "eve@example.net"]) == 6


def test_missing_signature_fails_when_required_by_options_or_record(workdir: Path, change: Path) -> None:
    (change / layout.SIGNATURE_FILE).unlink()
    assert layout.SIGNATURE_FILE in fatal_locations(change, **make_signer_options(workdir))
    assert layout.SIGNATURE_FILE in fatal_locations(change / "infra1.run", **make_signer_options(workdir))
    assert layout.SIGNATURE_FILE in fatal_locations(change)  # The record states that the change is signed.


def test_signature_is_rejected_for_another_key_or_modified_checksums(
    workdir: Path, change: Path, tmp_path: Path
) -> None:
    other_key = generate_ssh_key(tmp_path, "other")
    other_signers = write_allowed_signers(tmp_path / "allowed_signers", other_key.with_suffix(".pub"))
    assert fatal_locations(change, allowed=other_signers, signer=SIGNER) == {layout.SIGNATURE_FILE}
    (change / "change.json").write_text((change / "change.json").read_text() + " ")
    rewrite_checksums(change)
    assert layout.SIGNATURE_FILE in fatal_locations(change)
    assert fatal_findings(change, **make_signer_options(workdir))


def test_incomplete_signer_options_are_a_usage_error(workdir: Path, change: Path) -> None:
    for single_option in (["--allowed-signers", str(workdir / "allowed_signers")], ["--signer", SIGNER]):
        assert call_main(["verify", str(change), *single_option]) == 2
    with pytest.raises(UsageError, match="no such file"):
        fatal_findings(change, allowed=change / "nowhere", signer=SIGNER)


@pytest.mark.parametrize("kind", mark_long_except_sample(["ed25519", "ecdsa", "rsa"], 1))
def test_rebuild_keeps_the_signature_and_refuses_another_key(tmp_path: Path, kind: str) -> None:
    signing_key = generate_ssh_key(tmp_path, "key", kind)
    first = build_first_change(tmp_path, sign_key=signing_key)
    before = (first.directory / layout.SIGNATURE_FILE).read_bytes()
    second = build_first_change(tmp_path, sign_key=signing_key)
    assert (first.written, second.written) == (True, False)
    assert (first.directory / layout.SIGNATURE_FILE).read_bytes() == before
    with pytest.raises(ConflictError, match=r"SHA256SUMS\.sig"):
        build_first_change(tmp_path, sign_key=generate_ssh_key(tmp_path, "another", kind))


def test_replace_cannot_drop_the_signature_of_a_change_that_a_host_has_run(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    before = read_tree(build_cluster_in_process(tmp_path, "--sign-key", str(generate_ssh_key(tmp_path, "key"))))
    import_fake_receipts(tmp_path, "create", 0)
    run_bundlegen(tmp_path, "build", "cluster.yaml", "--replace", expect=4)
    assert read_tree(tmp_path / "out/prod/create") == before


def test_build_signs_with_a_key_in_ssh_agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    signing_key = generate_ssh_key(tmp_path, "key")
    socket = tmp_path / "agent"
    with subprocess.Popen(["ssh-agent", "-D", "-a", socket], stdout=subprocess.DEVNULL) as agent:
        try:
            monkeypatch.setenv("SSH_AUTH_SOCK", str(socket))
            for _ in range(200):
                if socket.exists():
                    break
                time.sleep(0.05)
            subprocess.run(["ssh-add", "-q", signing_key], check=True, capture_output=True)
            signing_key.unlink()
            change = build_first_change(tmp_path, sign_key=signing_key.with_suffix(".pub")).directory
        finally:
            agent.terminate()
    allowed = write_allowed_signers(tmp_path / "allowed_signers", signing_key.with_suffix(".pub"))
    assert fatal_findings(change, allowed=allowed, signer=SIGNER) == []


def test_encrypted_key_prompts_for_its_passphrase_on_the_terminal(tmp_path: Path) -> None:
    """The prompt comes from ssh-keygen, so bundlegen never sees the passphrase."""
    signing_key = tmp_path / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "open sesame", "-f", signing_key], check=True)
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(SPEC))
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(tmp_path)
        arguments = ["build", "cluster.yaml", "--sign-key", str(signing_key)]
        os.execv(BUNDLEGEN_ARGV[0], [*BUNDLEGEN_ARGV, *arguments])
    output = b""
    with suppress(OSError):  # Reading the terminal fails with EIO once the child has exited.
        while block := os.read(terminal, 65536):
            output += block
            if b"Enter passphrase" in block:
                os.write(terminal, b"open sesame\n")
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0, output
    assert b"open sesame" not in output
    allowed = write_allowed_signers(tmp_path / "allowed_signers", signing_key.with_suffix(".pub"))
    assert fatal_findings(tmp_path / "out/prod/create", allowed=allowed, signer=SIGNER) == []


def run_host_verification(change: Path, workdir: Path) -> int:
    """Run the command that verifies and starts a bundle on a host without the apply command. Return its status."""
    command = format_bundle_command("infra1.run", signer=SIGNER).replace(SIGNERS_FILE, str(workdir / "allowed_signers"))
    argv = ["/bin/sh", "-c", f"sh() {{ :; }}; {command}"]
    return subprocess.run(argv, cwd=change, capture_output=True, check=False).returncode


def test_printed_command_accepts_only_an_intact_signed_change(workdir: Path, change: Path) -> None:
    assert run_host_verification(change, workdir) == 0
    bundle = (change / "infra1.run").read_bytes()
    (change / "infra1.run").write_bytes(bundle.replace(b"umask", b"umasc", 1))
    assert run_host_verification(change, workdir) != 0
    rewrite_checksums(change)
    assert run_host_verification(change, workdir) != 0
    (change / "infra1.run").write_bytes(bundle)
    rewrite_checksums(change)
    assert run_host_verification(change, workdir) == 0
    (change / layout.SIGNATURE_FILE).unlink()
    assert run_host_verification(change, workdir) != 0
