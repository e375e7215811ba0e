"""Signatures: by ssh-keygen, demanded or not; and the documented commands, where there is no bundlegen."""

from __future__ import annotations

import os
import pty
import re
import shutil
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import pytest
import yaml

from bundlegen import layout
from bundlegen.errors import ConflictError, UsageError
from tests.support.builds import (
    BUNDLEGEN_ARGV,
    build_cluster_in_process,
    call_main,
    make_spec_data,
    read_tree,
    run_cli_in_process,
    write_spec,
)
from tests.support.bundle_verification import (
    SPEC,
    build_first_change,
    fatal_findings,
    fatal_locations,
    rewrite_checksums,
)
from tests.support.parametrization import mark_long_except_sample
from tests.support.spec_changes import import_fake_receipts

MANUAL = Path(__file__).parents[2] / "docs/security.md"
SIGNER = "ops@example.net"


def key(folder: Path, name: str, kind: str = "ed25519") -> Path:
    path = folder / name
    subprocess.run(["ssh-keygen", "-q", "-t", kind, "-N", "", "-C", name, "-f", path], check=True)
    return path


def allow(path: Path, public: Path) -> Path:
    path.write_text(f"{SIGNER} {public.read_text()}")
    return path


@pytest.fixture(scope="module")
def signed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with allowed_signers, a key, and a signed change."""
    folder = tmp_path_factory.mktemp("signed")
    mine = key(folder, "key")
    allow(folder / "allowed_signers", folder / "key.pub")
    build_first_change(folder, sign_key=mine)
    return folder


@pytest.fixture
def change(signed: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(signed / "out/prod/create", tmp_path / "change"))


def asked(signed: Path, signer: str = SIGNER) -> dict:
    return {"allowed": signed / "allowed_signers", "signer": signer}


def test_a_good_signature(signed: Path, change: Path) -> None:
    assert fatal_findings(change, **asked(signed)) == []
    assert fatal_findings(change / "infra0.run", **asked(signed)) == []
    assert fatal_findings(change) == []
    words = ["--allowed-signers", str(signed / "allowed_signers"), "--signer"]
    assert call_main(["verify", str(change), *words, SIGNER]) == 0
    assert call_main(["verify", str(change), *words, "eve@example.net"]) == 6


def test_a_missing_signature_is_a_failure_where_one_is_demanded(signed: Path, change: Path) -> None:
    (change / layout.SIGNATURE_FILE).unlink()
    assert layout.SIGNATURE_FILE in fatal_locations(change, **asked(signed))
    assert layout.SIGNATURE_FILE in fatal_locations(change / "infra1.run", **asked(signed))
    assert layout.SIGNATURE_FILE in fatal_locations(change)  # the record says that it was signed


def test_bad_signatures(signed: Path, change: Path, tmp_path: Path) -> None:
    other = key(tmp_path, "other")
    not_mine = allow(tmp_path / "allowed_signers", other.with_suffix(".pub"))
    assert fatal_locations(change, allowed=not_mine, signer=SIGNER) == {layout.SIGNATURE_FILE}
    (change / "change.json").write_text((change / "change.json").read_text() + " ")
    rewrite_checksums(change)
    assert layout.SIGNATURE_FILE in fatal_locations(change)
    assert fatal_findings(change, **asked(signed))


def test_a_demand_is_whole_or_an_error(signed: Path, change: Path) -> None:
    for half in (["--allowed-signers", str(signed / "allowed_signers")], ["--signer", SIGNER]):
        assert call_main(["verify", str(change), *half]) == 2
    with pytest.raises(UsageError, match="no such file"):
        fatal_findings(change, allowed=change / "nowhere", signer=SIGNER)


@pytest.mark.parametrize("kind", mark_long_except_sample(["ed25519", "ecdsa", "rsa"], 1))
def test_building_again_keeps_the_signature(tmp_path: Path, kind: str) -> None:
    mine = key(tmp_path, "key", kind)
    first = build_first_change(tmp_path, sign_key=mine)
    before = (first.directory / layout.SIGNATURE_FILE).read_bytes()
    again = build_first_change(tmp_path, sign_key=mine)
    assert (first.written, again.written) == (True, False)
    assert (first.directory / layout.SIGNATURE_FILE).read_bytes() == before
    with pytest.raises(ConflictError, match="already exists with different contents"):
        build_first_change(tmp_path, sign_key=key(tmp_path, "another", kind))


def test_what_hosts_ran_keeps_its_signature(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(1))
    before = read_tree(build_cluster_in_process(tmp_path, "--sign-key", str(key(tmp_path, "key"))))
    import_fake_receipts(tmp_path, "create", 0)
    done = run_cli_in_process(tmp_path, "build", "cluster.yaml", "--replace")
    assert done.returncode == 4
    assert read_tree(tmp_path / "out/prod/create") == before


def test_a_key_that_an_agent_holds(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    mine = key(tmp_path, "key")
    socket = tmp_path / "agent"
    with subprocess.Popen(["ssh-agent", "-D", "-a", socket], stdout=subprocess.DEVNULL) as agent:
        try:
            monkeypatch.setenv("SSH_AUTH_SOCK", str(socket))
            for _ in range(200):
                if socket.exists():
                    break
                time.sleep(0.05)
            subprocess.run(["ssh-add", "-q", mine], check=True, capture_output=True)
            mine.unlink()
            change = build_first_change(tmp_path, sign_key=mine.with_suffix(".pub")).directory
        finally:
            agent.terminate()
    allowed = allow(tmp_path / "allowed_signers", mine.with_suffix(".pub"))
    assert fatal_findings(change, allowed=allowed, signer=SIGNER) == []


def test_the_passphrase_is_asked_for_on_the_terminal(tmp_path: Path) -> None:
    """By ssh-keygen itself: bundlegen never sees it."""
    mine = tmp_path / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "open sesame", "-f", mine], check=True)
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(SPEC))
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(tmp_path)
        words = ["build", "cluster.yaml", "--sign-key", str(mine)]
        os.execv(BUNDLEGEN_ARGV[0], [*BUNDLEGEN_ARGV, *words])
    said = b""
    with suppress(OSError):  # the terminal is gone with its last program
        while block := os.read(terminal, 65536):
            said += block
            if said.endswith(b"key: ") or b"passphrase" in block:
                os.write(terminal, b"open sesame\n")
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0, said
    assert b"open sesame" not in said
    allowed = allow(tmp_path / "allowed_signers", mine.with_suffix(".pub"))
    assert fatal_findings(tmp_path / "out/prod/create", allowed=allowed, signer=SIGNER) == []


def commands() -> str:
    """The commands for a host, as docs/security.md has them."""
    found = re.findall(r"^```sh host\n(.*?)^```$", MANUAL.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)
    (checking,) = (each for each in found if "ssh-keygen" in each)
    return checking


def on_a_host(change: Path, signed: Path, tmp_path: Path) -> int:
    """Runs them where there is a shell, cat, sha256sum and ssh-keygen, and nothing else."""
    programs = tmp_path / "bin"
    programs.mkdir(exist_ok=True)
    for name in ("cat", "sha256sum", "ssh-keygen"):
        if not (programs / name).exists():
            (programs / name).symlink_to(str(shutil.which(name)))
    shutil.copy(signed / "allowed_signers", change / "allowed_signers")
    done = subprocess.run(
        ["/bin/sh", "-c", commands()], cwd=change, env={"PATH": str(programs)}, capture_output=True, check=False
    )
    (change / "allowed_signers").unlink()
    return done.returncode


def test_the_documented_commands(signed: Path, change: Path, tmp_path: Path) -> None:
    assert on_a_host(change, signed, tmp_path) == 0
    bundle = (change / "infra1.run").read_bytes()
    (change / "infra1.run").write_bytes(bundle.replace(b"umask", b"umasc", 1))
    assert on_a_host(change, signed, tmp_path) != 0
    rewrite_checksums(change)
    assert on_a_host(change, signed, tmp_path) != 0
    (change / "infra1.run").write_bytes(bundle)
    rewrite_checksums(change)
    assert on_a_host(change, signed, tmp_path) == 0
    (change / layout.SIGNATURE_FILE).unlink()
    assert on_a_host(change, signed, tmp_path) != 0
