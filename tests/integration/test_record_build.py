"""What build writes for a ticket, and reconcile's command line, with the programs that a reader would use."""

from __future__ import annotations

import base64
import json
import re
import shutil
import subprocess
from hashlib import sha256
from pathlib import Path

import pytest

from bundlegen.plan.operations.registry import CREATE
from bundlegen.record import document
from bundlegen.record.blocks import CommandBlock
from bundlegen.record.files import load_change_record as read_change
from bundlegen.record.runbook import format_checksum_command
from tests.support.cli import run_bundlegen

SIZE = 20_000
HOSTS = ("infra0", "infra1", "infra2")
DOCUMENTS = {"CHANGE.md", "change.html", "change.json", "change.txt", "renewal.ics"}


def specification(folder: Path) -> None:
    hosts = [{"name": name, "address": f"10.0.0.{6 + index}"} for index, name in enumerate(HOSTS)]
    data = {"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": hosts}
    text = json.dumps({**data, "pki": {"encryptionAlgorithm": "ECDSA-P256"}})
    (folder / "cluster.yaml").write_text(text)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Built with everything there is: signed, sealed, split, with another extension."""
    folder = tmp_path_factory.mktemp("everything")
    specification(folder)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "key"], check=True)
    options = ("--sign-key", "key", "--seal", "--split", "20K", "--extension", "txt")
    run_bundlegen(folder, "build", "cluster.yaml", *options)
    return folder


@pytest.fixture(scope="module")
def out(folder: Path) -> Path:
    return folder / "out/prod/create"


def secrets(folder: Path) -> list[bytes]:
    """What may be nowhere else: every private key, as text and as bytes, and every unlock code."""
    found = []
    for path in sorted((folder / "pki").rglob("*.key")):
        lines = [line for line in path.read_bytes().splitlines() if line and not line.startswith(b"-----")]
        whole = base64.b64decode(b"".join(lines))
        # The middle of the key itself; what is before and after says only of what kind it is.
        found += [whole[len(whole) // 3 : len(whole) // 3 + 16], b"".join(lines)[:24], *lines[:-1]]
    run_bundlegen(folder, "unlock-codes", "prod", "--file", "codes")
    codes = re.findall(r"[0-9A-Z]{2,}(?:-[0-9A-Z]{2,}){3,}", (folder / "codes").read_text())
    (folder / "codes").unlink()
    assert len(set(codes)) == len(HOSTS)
    return [*found, *(code.encode() for code in codes), *(code.replace("-", "").encode() for code in codes)]


def test_no_secret_is_in_any_record(folder: Path, out: Path) -> None:
    known = secrets(folder)
    assert len(known) > 13 * 3
    store = b"".join(path.read_bytes() for path in (folder / "pki").rglob("*") if path.is_file())
    assert sum(secret in store for secret in known) > 13
    texts = [path for path in out.iterdir() if ".run" not in path.name]
    assert {path.name for path in texts} == {*DOCUMENTS, "SHA256SUMS", "SHA256SUMS.sig"}
    assert [(path.name, len(secret)) for path in texts for secret in known if secret in path.read_bytes()] == []
    assert [path.name for path in texts if b"PRIVATE KEY" in path.read_bytes()] == []


def test_parts_are_small_private_and_make_the_bundle_again(out: Path) -> None:
    for name in HOSTS:
        parts = sorted(out.glob(f"{name}.run.[0-9][0-9][0-9].txt"))
        assert len(parts) > 2
        assert [part.name for part in parts] == [f"{name}.run.{n:03d}.txt" for n in range(1, len(parts) + 1)]
        assert {part.stat().st_mode & 0o777 for part in parts} == {0o600}
        assert all(part.stat().st_size == SIZE for part in parts[:-1])
        assert b"".join(part.read_bytes() for part in parts) == (out / f"{name}.run").read_bytes()
    made = read_change(out)
    for host in made.hosts:
        for part in host.parts:
            assert part.sha256 == sha256((out / part.name).read_bytes()).hexdigest()


def run_as_printed(command: CommandBlock, folder: Path) -> str:
    done = subprocess.run(["sh", "-c", command.text], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def matches(said: str, expected: tuple[str, ...]) -> bool:
    """Whether ``said`` is what a record prints, where ``…`` stands for anything: in a line, or for lines."""
    pattern = "".join(
        r"(?:.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + r"\n" for line in expected
    )
    return re.fullmatch(pattern, said) is not None


def test_the_commands_of_those_who_carry_do_as_printed(folder: Path, out: Path, tmp_path: Path) -> None:
    """Sums and signature in the change folder; parts joined and checked where only they were carried to."""
    change = read_change(out)
    key = (folder / "key.pub").read_text()
    shutil.copytree(out, tmp_path / "change")
    (tmp_path / "change/allowed_signers").write_text(f"board@example.net {key}")
    ran = []
    for command in document.build_document(change, CREATE.render_narrative(change)).commands():
        if command.where.startswith("In the change directory"):
            place = tmp_path / "change"
        elif command.text.startswith(("cat ", "sha256sum ")):
            place = tmp_path / command.host
            if command.text.startswith("cat "):
                place.mkdir()
                for carried in [*out.glob(f"{place.name}.run.*"), out / "SHA256SUMS"]:
                    shutil.copy(carried, place)
        else:
            continue
        said = run_as_printed(command, place)
        assert matches(said, command.expected_output), (command, said)
        ran.append(command.text.split()[0])
    assert sorted(set(ran)) == ["cat", "sha256sum", "ssh-keygen"]
    assert ran.count("cat") == 3
    with pytest.raises(AssertionError):
        run_as_printed(CommandBlock("", "false", ()), tmp_path)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("--split", "10"), "--split 10: expected a size of at least 1024 bytes"),
        (("--split", "10X"), "--split 10X: expected a size"),
        (("--split", "-1"), "--split -1: expected a size"),
        (("--extension", "a/b"), "--extension a/b: not a valid file name extension"),
        (("--extension", ".run"), "--extension .run: bundles already end in .run"),
    ],
)
def test_what_cannot_be_attached_so(words: tuple[str, ...], message: str, tmp_path: Path) -> None:
    specification(tmp_path)
    assert message in run_bundlegen(tmp_path, "build", "cluster.yaml", *words, expect=2).stderr
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("shell", ["sh", "bash", "busybox sh"])
def test_the_check_on_a_host_passes_over_nothing(tmp_path: Path, shell: str) -> None:
    """As printed: a bundle that was altered and renamed, one that is not listed, and one that is not there."""
    if shutil.which(shell.split()[0]) is None:
        pytest.skip(f"{shell} is not installed")
    command = format_checksum_command(["images.tar.gz", "infra0.a-b.run"])

    def check() -> int:
        return subprocess.run(
            [*shell.split(), "-c", command], cwd=tmp_path, capture_output=True, check=False
        ).returncode

    (tmp_path / "infra0.a-b.run").write_bytes(b"bundle")
    (tmp_path / "images.tar.gz").write_bytes(b"images")
    names = ["images.tar.gz", "infra0.a-b.run"]
    lines = [f"{sha256((tmp_path / name).read_bytes()).hexdigest()}  {name}\n" for name in names]
    sums = tmp_path / "SHA256SUMS"
    sums.write_text("".join([*lines, f"{'0' * 64}  infra0.a-b.run.001\n", f"{'0' * 64}  xinfra0.a-b.run\n"]))
    assert check() == 0
    for number in (0, 1):
        sums.write_text(lines[number])
        assert check() != 0
    sums.write_text("".join(lines))
    (tmp_path / "infra0.a-b.run").write_bytes(b"other")
    assert check() != 0
    (tmp_path / "infra0.a-b.run").rename(tmp_path / "infra0-a-b.run")
    assert check() != 0
