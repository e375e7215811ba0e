"""bundlegen packer: what it writes where, and what its scripts do on a builder machine."""

from __future__ import annotations

import hashlib
import os
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support import builds
from tests.support.packer_templates import (
    checksum_variables,
    generate_packer_templates,
    run_check_script,
    run_packer_script,
    write_fake_change,
)

CONFLICT = 4


@pytest.fixture(scope="module")
def guide(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return generate_packer_templates(tmp_path_factory.mktemp("packer"))


def test_the_printed_commands_find_the_change(tmp_path: Path) -> None:
    """With another folder for the output too: the templates look for the change beside them."""
    builds.write_spec(tmp_path, builds.make_spec_data(1))
    done = builds.run_cli_in_process(tmp_path, "packer", "cluster.yaml", "--output", "my media")
    (build,) = (line for line in done.stdout.splitlines() if "bundlegen build" in line)
    (folder,) = (line for line in done.stdout.splitlines() if line.strip().startswith("cd "))
    made = builds.run_cli_in_process(tmp_path, *shlex.split(build)[1:])
    assert made.returncode == 0, made.stderr
    assert list((tmp_path / shlex.split(folder)[1] / "../..").glob("*/base.run"))


def test_the_same_again_changes_nothing(tmp_path: Path) -> None:
    templates = generate_packer_templates(tmp_path)
    before = builds.read_tree(templates)
    done = builds.run_cli_in_process(tmp_path, "packer", "cluster.yaml")
    assert done.returncode == 0
    assert builds.read_tree(templates) == before
    other = tmp_path / "other"
    other.mkdir()
    assert builds.read_tree(generate_packer_templates(other)) == before


def test_what_was_changed_is_not_overwritten_unasked(tmp_path: Path) -> None:
    templates = generate_packer_templates(tmp_path)
    before = builds.read_tree(templates)
    (templates / "qemu/source.pkr.hcl").write_text("mine\n")
    (templates / "qemu/mine.pkrvars.hcl").write_text("mine too\n")
    (templates / "null/scripts/bake.sh").unlink()
    done = builds.run_cli_in_process(tmp_path, "packer", "cluster.yaml")
    assert done.returncode == CONFLICT
    assert "qemu/source.pkr.hcl" in done.stderr
    assert (templates / "qemu/source.pkr.hcl").read_text() == "mine\n"
    assert not (templates / "null/scripts/bake.sh").exists()
    assert builds.run_cli_in_process(tmp_path, "packer", "cluster.yaml", "--replace").returncode == 0
    assert builds.read_tree(templates) == {**before, "qemu/mine.pkrvars.hcl": b"mine too\n"}
    assert [path.name for path in templates.parent.iterdir() if path.name.startswith(".")] == []


@pytest.mark.parametrize(("place", "kind"), [("null/scripts", "file"), ("null/scripts/check.sh", "folder")])
def test_what_is_in_the_way_is_named_and_nothing_is_written(tmp_path: Path, place: str, kind: str) -> None:
    templates = generate_packer_templates(tmp_path)
    shutil.rmtree(templates / "null/scripts")
    if kind == "file":
        (templates / place).write_text("")
    else:
        (templates / place).mkdir(parents=True)
    (templates / "amazon-ebs/bundlegen.pkr.hcl").unlink()
    before = builds.read_tree(templates)
    for words in ((), ("--replace",)):
        done = builds.run_cli_in_process(tmp_path, "packer", "cluster.yaml", *words)
        assert done.returncode == CONFLICT
        if words or kind == "file":
            assert place in done.stderr
        assert builds.read_tree(templates) == before


@pytest.fixture
def change(guide: Path, tmp_path: Path) -> Path:
    folder = tmp_path / "the change"
    write_fake_change(folder, {"base.run": b'echo "baked: $*"\n', "images.tar.gz": b"images"})
    return folder


@pytest.mark.parametrize("name", ["base.run", "images.tar.gz"])
def test_what_is_not_what_was_built_is_not_uploaded(guide: Path, change: Path, name: str) -> None:
    (change / name).write_bytes(b"something else")
    done = run_check_script(guide, change)
    assert done.returncode == 1
    assert name in done.stderr
    (change / name).unlink()
    assert run_check_script(guide, change).returncode == 1


def test_a_signature_is_checked_where_one_is_demanded(guide: Path, change: Path, tmp_path: Path) -> None:
    signers = tmp_path / "signers"
    for name in ("us", "them"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / name], check=True)
    signers.write_text(f"us@example.net {(tmp_path / 'us.pub').read_text()}")
    demanded = {"ALLOWED_SIGNERS": str(signers), "SIGNER": "us@example.net"}
    assert run_check_script(guide, change, **demanded).returncode == 1
    assert run_check_script(guide, change, ALLOWED_SIGNERS=str(signers)).returncode == 1
    for name, code in (("them", 1), ("us", 0)):
        (change / "SHA256SUMS.sig").unlink(missing_ok=True)
        sign = ["ssh-keygen", "-q", "-Y", "sign", "-n", "bundlegen", "-f", f"{tmp_path}/{name}"]
        subprocess.run([*sign, str(change / "SHA256SUMS")], check=True, capture_output=True)
        assert run_check_script(guide, change, **demanded).returncode == code
    (change / "SHA256SUMS").write_text((change / "SHA256SUMS").read_text() + f"{64 * '0'}  more\n")
    assert run_check_script(guide, change, **demanded).returncode == 1


@pytest.mark.parametrize("name", ["base.run", "images.tar.gz"])
def test_what_is_compared_is_what_was_signed(guide: Path, change: Path, name: str) -> None:
    """Packer reads the sums before; who can write there may have put others in their place for that moment."""
    signed = (change / "SHA256SUMS").read_text()
    (change / name).write_bytes(b"evil")
    told = checksum_variables(change)
    good = hashlib.sha256(b'echo "baked: $*"\n' if name == "base.run" else b"images").hexdigest()
    told["SUMS"] = told["SUMS"].replace(good, hashlib.sha256(b"evil").hexdigest())
    assert (change / "SHA256SUMS").read_text() == signed
    done = run_check_script(guide, change, **told)
    assert done.returncode == 1
    assert name in done.stderr


@pytest.mark.parametrize(("answer", "code"), [(0, 0), (2, 0), (1, 1)])
def test_what_cloud_init_does_is_waited_for(guide: Path, tmp_path: Path, answer: int, code: int) -> None:
    (tmp_path / "cloud-init").write_text(f'#!/bin/sh\necho "asked: $*"\nexit {answer}\n')
    (tmp_path / "cloud-init").chmod(0o755)
    done = run_packer_script(guide, "wait.sh", PATH=f"{tmp_path}:{os.environ['PATH']}")
    assert (done.returncode, done.stdout) == (code, "asked: status --wait\n")


def test_what_arrives_damaged_is_not_run_and_removed(guide: Path, change: Path) -> None:
    expected = checksum_variables(change)
    (change / "base.run").write_bytes(b"echo run anyway\n")
    done = run_packer_script(guide, "bake.sh", UPLOAD=str(change), **expected)
    assert done.returncode != 0
    assert "run anyway" not in done.stdout
    assert "base.run: FAILED" in done.stdout
    assert not change.exists()


def test_a_bake_that_fails_leaves_no_upload(guide: Path, change: Path) -> None:
    write_fake_change(change, {"base.run": b"exit 11\n"})
    assert run_packer_script(guide, "bake.sh", UPLOAD=str(change), **checksum_variables(change)).returncode == 11
    assert not change.exists()


def test_the_seed_lets_in_a_key_of_its_own(guide: Path, tmp_path: Path) -> None:
    seed = ["bash", str(guide / "qemu/scripts/seed.sh")]
    subprocess.run([*seed, "seed"], cwd=tmp_path, check=True)
    made = tmp_path / "seed"
    assert sorted(path.name for path in made.iterdir()) == ["builder", "builder.pub", "meta-data", "user-data"]
    assert (made / "user-data").read_text().startswith("#cloud-config\nssh_authorized_keys:\n  - ssh-ed25519 ")
    assert (made / "builder.pub").read_text().strip() in (made / "user-data").read_text()
    assert (made / "builder").stat().st_mode & 0o077 == 0
    assert subprocess.run([*seed, "seed"], cwd=tmp_path, check=False, capture_output=True).returncode == 1
    assert subprocess.run([*seed], cwd=tmp_path, check=False, capture_output=True).returncode == 2
