"""The files that ``build`` writes for a change ticket, and the verification commands in the record."""

from __future__ import annotations

import base64
import json
import re
import shutil
import subprocess
from hashlib import sha256
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.plan.operations.registry import CREATE
from bundlegen.record import document
from bundlegen.record.blocks import CommandBlock
from bundlegen.record.bundle_commands import format_checksum_command
from bundlegen.record.files import load_change_record as read_change
from tests.support.cli import run_bundlegen
from tests.support.e2e.record_commands import remove_sudo_and_drive
from tests.support.prerequisites import require_command

PART_SIZE = 50_000
HOSTS = ("infra0", "infra1", "infra2")
DOCUMENTS = {"CHANGE.md", "change.html", "change.json", "change.txt", "change-plans.txt", "renewal.ics"}


def write_cluster_spec(directory: Path) -> None:
    hosts = [{"name": name, "address": f"10.0.0.{6 + index}"} for index, name in enumerate(HOSTS)]
    data = {"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": hosts}
    text = json.dumps({**data, "pki": {"encryptionAlgorithm": "ECDSA-P256"}})
    (directory / "cluster.yaml").write_text(text)


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build a change that is signed, sealed and split into parts with a custom extension."""
    directory = tmp_path_factory.mktemp("everything")
    write_cluster_spec(directory)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"], check=True)
    options = ("--sign-key", "key", "--split", "50K", "--extension", "txt")
    run_bundlegen(directory, "build", "cluster.yaml", *options)
    return directory


@pytest.fixture(scope="module")
def change_dir(directory: Path) -> Path:
    return directory / "out/prod/create"


def collect_secrets(directory: Path) -> list[bytes]:
    """Return samples of every private key, in base64 and in binary, and every unlock code."""
    samples = []
    for path in sorted((directory / "pki").rglob("*.key")):
        lines = [line for line in path.read_bytes().splitlines() if line and not line.startswith(b"-----")]
        der = base64.b64decode(b"".join(lines))
        # Sample the inside of the key, because its DER framing is the same for all keys of one type.
        samples += [der[len(der) // 3 : len(der) // 3 + 16], b"".join(lines)[:24], *lines[:-1]]
    run_bundlegen(directory, "unlock-codes", "prod", "--file", "codes")
    codes = re.findall(r"[0-9A-Z]{2,}(?:-[0-9A-Z]{2,}){3,}", (directory / "codes").read_text())
    (directory / "codes").unlink()
    assert len(set(codes)) == len(HOSTS)
    return [*samples, *(code.encode() for code in codes), *(code.replace("-", "").encode() for code in codes)]


def test_record_files_contain_no_secret(directory: Path, change_dir: Path) -> None:
    secrets = collect_secrets(directory)
    assert len(secrets) > 13 * 3
    store = b"".join(path.read_bytes() for path in (directory / "pki").rglob("*") if path.is_file())
    assert sum(secret in store for secret in secrets) > 13
    texts = [path for path in change_dir.iterdir() if ".run" not in path.name]
    assert {path.name for path in texts} - {"CHANGE-annex.md"} == {*DOCUMENTS, *layout.CHECKSUM_FILES}
    assert [(path.name, len(secret)) for path in texts for secret in secrets if secret in path.read_bytes()] == []
    assert [path.name for path in texts if b"PRIVATE KEY" in path.read_bytes()] == []


def test_split_parts_are_private_and_concatenate_to_bundle(change_dir: Path) -> None:
    for name in HOSTS:
        parts = sorted(change_dir.glob(f"{name}.run.[0-9][0-9][0-9].txt"))
        assert len(parts) > 2
        assert [part.name for part in parts] == [f"{name}.run.{n:03d}.txt" for n in range(1, len(parts) + 1)]
        assert {part.stat().st_mode & 0o777 for part in parts} == {0o600}
        assert all(part.stat().st_size == PART_SIZE for part in parts[:-1])
        assert b"".join(part.read_bytes() for part in parts) == (change_dir / f"{name}.run").read_bytes()
    record = read_change(change_dir)
    for host in record.hosts:
        for part in host.parts:
            assert part.sha256 == sha256((change_dir / part.name).read_bytes()).hexdigest()


def test_plan_has_the_step_that_joins_the_parts(change_dir: Path, tmp_path: Path) -> None:
    write_cluster_spec(tmp_path)
    options = ("--split", "50K", "--extension", "txt", "--json")
    planned = json.loads(run_bundlegen(tmp_path, "plan", "cluster.yaml", *options).stdout)["procedure"]["preparation"]
    built = read_change(change_dir).procedure.preparation
    assert [step["description"] for step in planned] == [step.description for step in built]
    (action,) = [step["actions"][0] for step in planned if step["kind"] == "join-parts"]
    for part in change_dir.glob("*.txt"):
        shutil.copy(part, tmp_path)
    subprocess.run(["sh", "-c", action["command"]], cwd=tmp_path, check=True)
    bundle = f"{action['host']}.run"
    assert (tmp_path / bundle).read_bytes() == (change_dir / bundle).read_bytes()


def run_as_printed(command: CommandBlock, directory: Path) -> str:
    argv = ["env", f"HOME={directory.parent}", "sh", "-c", command.text]
    result = subprocess.run(argv, cwd=directory, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout


def matches_expected_output(output: str, expected: tuple[str, ...]) -> bool:
    """Return whether ``output`` matches a record's expected lines, in which ``…`` is a wildcard for text or lines."""
    pattern = "".join(
        r"(?:.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + r"\n"
        for line in expected or ("…",)
    )
    return re.fullmatch(pattern, output) is not None


def test_transfer_commands_in_record_print_expected_output(directory: Path, change_dir: Path, tmp_path: Path) -> None:
    change = read_change(change_dir)
    key = (directory / "key.pub").read_text()
    shutil.copytree(change_dir, tmp_path / "change")
    (tmp_path / "allowed_signers").write_text(f"board@example.net {key}")
    executed = []
    for printed in document.build_document(change, CREATE.render_narrative(change)).commands():
        command = printed._replace(text=remove_sudo_and_drive(printed.text))
        if command.where.startswith("In the change directory"):
            command_dir = tmp_path / "change"
        elif command.text.startswith(("cat ", "sha256sum ")):
            command_dir = tmp_path / command.host
            if command.text.startswith("cat "):
                command_dir.mkdir()
                for path in [*change_dir.glob(f"{command_dir.name}.run.*"), change_dir / "SHA256SUMS"]:
                    shutil.copy(path, command_dir)
        else:
            continue
        output = run_as_printed(command, command_dir)
        assert matches_expected_output(output, command.expected_output), (command, output)
        executed.append(command.text.split()[0])
    assert sorted(set(executed)) == ["cat", "sha256sum", "ssh-keygen"]
    assert executed.count("cat") == 3
    with pytest.raises(AssertionError):
        run_as_printed(CommandBlock("", "false", ()), tmp_path)


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("--split", "10"), "--split 10: expected a size of at least 1024 bytes"),
        (("--split", "10X"), "--split 10X: expected a size"),
        (("--split", "-1"), "--split -1: expected a size"),
        (("--extension", "a/b"), "--extension a/b: not a valid file name extension"),
        (("--extension", ".run"), "--extension .run: bundles already end in .run"),
    ],
)
def test_invalid_split_or_extension_exits_2(args: tuple[str, ...], message: str, tmp_path: Path) -> None:
    write_cluster_spec(tmp_path)
    assert message in run_bundlegen(tmp_path, "build", "cluster.yaml", *args, expect=2).stderr
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("shell", ["sh", "bash", "busybox sh"])
def test_checksum_command_fails_for_unlisted_altered_or_missing_file(tmp_path: Path, shell: str) -> None:
    require_command(shell.split()[0])
    command = format_checksum_command(["images.tar.gz", "infra0.a-b.run"])

    def check() -> int:
        return subprocess.run(
            [*shell.split(), "-c", command], cwd=tmp_path, capture_output=True, check=False
        ).returncode

    (tmp_path / "infra0.a-b.run").write_bytes(b"bundle")
    (tmp_path / "images.tar.gz").write_bytes(b"images")
    names = ["images.tar.gz", "infra0.a-b.run"]
    lines = [f"{sha256((tmp_path / name).read_bytes()).hexdigest()}  {name}\n" for name in names]
    checksums_file = tmp_path / "SHA256SUMS"
    checksums_file.write_text("".join([*lines, f"{'0' * 64}  infra0.a-b.run.001\n", f"{'0' * 64}  xinfra0.a-b.run\n"]))
    assert check() == 0
    for number in (0, 1):
        checksums_file.write_text(lines[number])
        assert check() != 0
    checksums_file.write_text("".join(lines))
    (tmp_path / "infra0.a-b.run").write_bytes(b"other")
    assert check() != 0
    (tmp_path / "infra0.a-b.run").rename(tmp_path / "infra0-a-b.run")
    assert check() != 0


def test_verify_rejects_a_command_that_was_added_to_the_procedure(change_dir: Path, tmp_path: Path) -> None:
    change = shutil.copytree(change_dir, tmp_path / "create")
    record_file, checksums_file = change / "change.json", change / "SHA256SUMS"
    original = record_file.read_bytes()
    record_file.write_bytes(original.replace(b'"sh infra0.run"', b'"sh evil; sh infra0.run"'))
    old, new = (sha256(content).hexdigest() for content in (original, record_file.read_bytes()))
    checksums_file.write_text(checksums_file.read_text().replace(old, new))
    assert (
        "procedure.implementation[0].actions[0].command" in run_bundlegen(tmp_path, "verify", "create", expect=6).stdout
    )
