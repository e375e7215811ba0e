"""Hosts and images that demand a signature: what the specification and the options make of it, and what is refused."""

from __future__ import annotations

import hashlib
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from bundlegen import layout
from tests.support.builds import call_main, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.bundle_verification import put_entry, repack_bundle, replace_bundle

SIGNER = "ops@example.net"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """With a list of allowed signers beside the specification."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", tmp_path / "key"], check=True)
    public = (tmp_path / "key.pub").read_text().strip()
    (tmp_path / "allowed").write_text(f"# who may\n\n{SIGNER},*@corp.example  {public} a comment\n")
    return tmp_path


def demand(folder: Path, **trust: object) -> None:
    write_spec(folder, {**make_spec_data(), "trust": {"signer": SIGNER, "allowedSigners": "allowed", **trust}})


def good(made: Path, folder: Path) -> None:
    """Verified, and made anew from the store the same, byte for byte."""
    assert call_main(["verify", str(made)]) == 0
    before = read_tree(made)
    shutil.rmtree(made)
    done = run(folder, "build", "cluster.yaml", "--change", made.name, "--sign-key", "key")
    assert done.returncode == 0, done.stderr
    assert read_tree(made) == before


def test_hosts_and_images(folder: Path) -> None:
    demand(folder)
    assert run(folder, "build", "cluster.yaml", "--base", "--sign-key", "key").returncode == 0
    made = folder / "out/prod/create"
    for name in ("infra0", "infra2", "base"):
        bundle = read_host_bundle(made, name)
        lines = (bundle.content(layout.ALLOWED_SIGNERS) or b"").decode().splitlines()
        assert [line.split(" ")[0] for line in lines] == [f"{SIGNER},*@corp.example"]
        assert f"readonly SIGNER='{SIGNER}' CLUSTER='prod'" in (bundle.content(layout.APPLY_COMMAND) or b"").decode()
    good(made, folder)
    # Where the list lies is nobody's business later, and that it is gone changes nothing but the next build.
    write_spec(folder, {**make_spec_data(), "trust": {"signer": SIGNER, "signers": lines}})
    again = run(folder, "build", "cluster.yaml", "--base", "--sign-key", "key")
    assert again.returncode == 0
    write_spec(folder, make_spec_data())
    assert run(folder, "build", "cluster.yaml").returncode == 0
    assert layout.APPLY_COMMAND not in read_host_bundle(folder / "out/prod/2-configure").destinations


def test_what_is_printed_is_what_such_a_host_takes(folder: Path) -> None:
    """A new host has only ``sh``; later the program that checks is what runs a bundle, in the record and beside it."""
    demand(folder)
    done = run(folder, "build", "cluster.yaml", "--sign-key", "key")
    assert "On infra0, as root:\n  sh infra0.run\n" in done.stdout
    write_spec(folder, {**yaml.safe_load((folder / "cluster.yaml").read_text()), "ports": {"metrics": 2399}})
    done = run(folder, "build", "cluster.yaml")
    assert SIGNER in done.stderr
    done = run(folder, "build", "cluster.yaml", "--replace", "--sign-key", "key")
    assert (done.returncode, SIGNER in done.stderr) == (0, False), done.stderr
    made = folder / "out/prod/2-configure"
    beside = " ".join(f"out/prod/2-configure/{name}" for name in ("infra0.run", "SHA256SUMS", "SHA256SUMS.sig"))
    assert f"  scp {beside} root@10.0.0.6:\n" in done.stdout
    assert f"On infra0, as root:\n  {layout.APPLY_COMMAND} infra0.run\n" in done.stdout
    for name in ("CHANGE.md", "change.html"):
        text = re.sub(r"</?(wbr|span)[^>]*>", "", (made / name).read_text())
        assert f"{layout.APPLY_COMMAND} infra0.run" in text
        assert "sh infra0.run" not in text
    good(made, folder)


def test_a_machine_that_may_be_another_has_no_program_yet(folder: Path) -> None:
    demand(folder)
    assert run(folder, "build", "cluster.yaml", "--sign-key", "key").returncode == 0
    done = run(folder, "replace", "cluster.yaml", "infra1", "--sign-key", "key")
    assert "On infra1, as root:\n  sh infra1.run\n" in done.stdout, done.stderr
    database = bytes(4096)
    (folder / "snap.db").write_bytes(database + hashlib.sha256(database).digest())
    moved = (folder / "cluster.yaml").read_text().replace("10.0.0.6", "10.0.0.16")
    (folder / "cluster.yaml").write_text(moved)
    done = run(folder, "restore", "cluster.yaml", "--snapshot", "snap.db", "--sign-key", "key")
    assert "On infra0, as root:\n  sh infra0.run\n" in done.stdout, done.stderr
    assert f"On infra1, as root:\n  {layout.APPLY_COMMAND} infra1.run\n" in done.stdout
    text = (folder / "out/prod/3-restore/CHANGE.md").read_text()
    assert f"| infra1 | `{layout.APPLY_COMMAND} infra1.run -- stop` |" in text


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("--require-signer", SIGNER), "--require-signer and --allowed-signers must be used together"),
        (("--base", "--allowed-signers", "allowed"), "--require-signer and --allowed-signers must be used together"),
        (("--require-signer", SIGNER, "--allowed-signers", "allowed"), "--require-signer requires --base"),
        (("--base", "--require-signer", "bob", "--allowed-signers", "allowed"), "is about bob"),
        (("--base", "--require-signer", "a b", "--allowed-signers", "allowed"), "is no name of a signer"),
        (("--base", "--require-signer", SIGNER, "--allowed-signers", "no"), "does not exist"),
        (("--base", "--require-signer", SIGNER, "--allowed-signers", "key"), "allows nobody to sign"),
    ],
)
def test_options_that_cannot_be(folder: Path, words: tuple[str, ...], said: str) -> None:
    write_spec(folder, make_spec_data())
    done = run(folder, "build", "cluster.yaml", *words)
    assert (done.returncode, said in done.stderr) == (2, True), done.stderr
    assert not (folder / "pki").exists()


@pytest.mark.parametrize(
    "spoil",
    [
        lambda text: text.replace("SIGNER='ops@example.net'", "SIGNER='eve@example.net'"),
        lambda text: text.replace("-n bundlegen ", "-n file "),
        lambda text: text + "\n",
    ],
)
def test_a_program_that_was_changed_is_found(
    folder: Path, spoil: Callable[[str], str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """What demands a signature follows from the specification, byte for byte."""
    demand(folder)
    assert run(folder, "build", "cluster.yaml").returncode == 0
    made = folder / "out/prod/create"
    text = (read_host_bundle(made).content(layout.APPLY_COMMAND) or b"").decode()
    changed = spoil(text)
    assert changed != text
    replace_bundle(
        made,
        "infra0.run",
        repack_bundle(
            made / "infra0.run", lambda entries: put_entry(entries, layout.APPLY_COMMAND, changed.encode(), 0o755)
        ),
    )
    monkeypatch.chdir(folder)
    assert call_main(["verify", str(made)]) == 6
    assert layout.APPLY_COMMAND in capsys.readouterr().out


@pytest.mark.parametrize("public_beside", [True, False])
def test_a_key_that_the_hosts_refuse_is_refused_here(folder: Path, public_beside: bool) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "wrong"], check=True)
    if not public_beside:
        (folder / "wrong.pub").unlink()
    demand(folder)
    assert run(folder, "build", "cluster.yaml", "--sign-key", "key").returncode == 0
    demand(folder, signer="ops@corp.example")
    refused = run(folder, "build", "cluster.yaml", "--sign-key", "wrong")
    assert (refused.returncode, SIGNER in refused.stderr) == (2, True)
    assert run(folder, "build", "cluster.yaml", "--sign-key", "key").returncode == 0
