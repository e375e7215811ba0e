"""The ``packer`` command and the scripts that its templates run."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from bundlegen.reader.bundle_file import read_bundle
from tests.support import builds, image_archives
from tests.support.cli import run_bundlegen
from tests.support.enrolled_cluster import MEMBERS, EnrolledCluster
from tests.support.frozen import FROZEN_RELEASES, thaw_site
from tests.support.manual import read_code_blocks
from tests.support.packer_templates import (
    checksum_variables,
    generate_packer_templates,
    run_check_script,
    run_packer_script,
    write_fake_change,
)
from tests.support.spec_changes import import_fake_receipts

CONFLICT = 4


@pytest.fixture(scope="module")
def templates_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return generate_packer_templates(tmp_path_factory.mktemp("packer"))


def list_printed_commands(output: str) -> list[list[str]]:
    """Return the arguments of each bundlegen command in the printed steps."""
    return [shlex.split(line) for line in re.findall(r"^ +bundlegen (.*)", output, re.MULTILINE)]


def test_templates_of_the_latest_release_are_updated_only_if_they_are_unedited(tmp_path: Path) -> None:
    site = thaw_site(FROZEN_RELEASES[-1], "plain", tmp_path)
    spec = site / "cluster.yaml"
    spec.write_text(spec.read_text().replace("v1.31.4", "v1.31.5"))
    template = site / "out/prod/packer/qemu/bundlegen.pkr.hcl"
    original = template.read_text()
    template.write_text(original.replace('"prod-base"', '"mine-base"'))
    assert "qemu/bundlegen.pkr.hcl differs" in run_bundlegen(site, "packer", expect=CONFLICT).stderr
    template.write_text(original)
    run_bundlegen(site, "packer")
    run_bundlegen(site, "packer", "--output", "fresh")
    assert builds.read_tree(site / "out/prod/packer") == builds.read_tree(site / "fresh/prod/packer")


def test_repeated_steps_keep_the_variables_and_the_key_of_the_user(tmp_path: Path) -> None:
    builds.write_spec(tmp_path, builds.make_spec_data(1))
    steps = run_bundlegen(tmp_path, "packer", "--output", "my media").stdout.partition("cd -\n")[0]
    run_bundlegen(tmp_path, *list_printed_commands(steps)[0])
    commands = re.findall(r"^  +(?!bundlegen)(\S.*)", steps, re.MULTILINE)
    script = "\n".join(['packer() { printf "%s\\n" "$@"; }', *commands])
    subprocess.run(["bash", "-ec", script], cwd=tmp_path, check=True, capture_output=True)
    templates = tmp_path / "my media/prod/packer/qemu"
    (templates / "mine.pkrvars.hcl").write_text('change_folder = "../../2-replace"\n')
    before = builds.read_tree(templates)
    arguments = subprocess.run(["bash", "-ec", script], cwd=tmp_path, check=True, capture_output=True, text=True).stdout
    assert builds.read_tree(templates) == before
    [folder] = re.findall("change_folder=(.*)", arguments)
    assert (templates / folder / "base.run").is_file()


@pytest.mark.parametrize("state", ["new", "built", "amended"])
def test_printed_steps_lead_to_bundles_without_the_images(tmp_path: Path, state: str) -> None:
    image_archives.write_image_archive(tmp_path / "etcd.tar", image_archives.make_docker_archive_files())
    builds.write_spec(tmp_path, builds.make_spec_data(1, images=["*.tar"]))
    if state != "new":
        run_bundlegen(tmp_path, "build", "--extension", "txt")
    if state == "amended":
        run_bundlegen(tmp_path, "build", "--amend", "create")
    _, *withdrawals, build, fetch_codes, reconcile = list_printed_commands(run_bundlegen(tmp_path, "packer").stdout)
    assert [words[0] for words in withdrawals] == ["withdraw"] * (state != "new")
    for words in withdrawals:
        run_bundlegen(tmp_path, *words)
    record = json.loads(run_bundlegen(tmp_path, *build, "--json").stdout)["change"]
    assert (record["payload"]["file"], record["sealed"]) == ("payload.tar.gz", True)
    assert (tmp_path / "out/prod" / record["change"] / "infra0.run.txt").exists() == (state != "new")
    run_bundlegen(tmp_path, *(word.removeprefix("~/") for word in fetch_codes))
    assert reconcile == ["reconcile", "cluster.yaml", "receipts"]


@pytest.mark.parametrize("is_running", [False, True])
def test_steps_start_the_first_boot_however_late_the_bundle_arrives(tmp_path: Path, is_running: bool) -> None:
    builds.write_spec(tmp_path, builds.make_spec_data(1))
    if is_running:
        run_bundlegen(tmp_path, "build")
        import_fake_receipts(tmp_path, "create", 0)
    output = run_bundlegen(tmp_path, "packer").stdout
    assert "HOST.run" in output
    commands = re.findall(r"^ +sudo (.*)", output, re.MULTILINE)
    assert "systemctl start bundlegen-firstboot" in commands
    assert ("stop --local" in commands[0]) == is_running


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize("pki", [{}, {"seal": False}], ids=["default", "unsealed"])
def test_steps_deliver_the_unlock_code_if_bundles_are_sealed(
    tmp_path: Path, pki: dict[str, bool], is_running: bool
) -> None:
    builds.write_spec(tmp_path, builds.make_spec_data(1, pki={"encryptionAlgorithm": "ECDSA-P256", **pki}))
    if is_running:
        run_bundlegen(tmp_path, "build")
        import_fake_receipts(tmp_path, "create", 0)
    assert ("of=/var/lib/bundlegen-firstboot/unlock-code" in run_bundlegen(tmp_path, "packer").stdout) == (not pki)


def test_delivery_command_of_the_manual_packs_an_unsigned_bundle(tmp_path: Path) -> None:
    builds.write_spec(tmp_path, builds.make_spec_data(1, name="prod-etcd"))
    run_bundlegen(tmp_path, "build")
    _, _, delivery, _ = read_code_blocks("golden-images.md", "The first boot")
    script = f"set -o pipefail; {delivery.text.splitlines()[0]} tar -t"
    names = subprocess.run(["bash", "-c", script], cwd=tmp_path, check=True, capture_output=True, text=True).stdout
    assert names.split() == ["infra0.run", "SHA256SUMS", "SHA256SUMS.store.sig"]


def test_build_with_a_base_bundle_starts_its_steps_with_the_image_and_thin_bundles(tmp_path: Path) -> None:
    image_archives.write_image_archive(tmp_path / "etcd.tar", image_archives.make_docker_archive_files())
    builds.write_spec(tmp_path, builds.make_spec_data(1, images=["*.tar"]))
    notes = run_bundlegen(tmp_path, "build", "--base").stdout.partition("\n1. ")[0]
    packer, withdraw, rebuild = list_printed_commands(notes)
    assert packer == ["packer", "cluster.yaml"]
    run_bundlegen(tmp_path, *withdraw)
    assert "--thin" not in run_bundlegen(tmp_path, *rebuild).stdout
    assert {"base.run", "payload.tar.gz"} < {path.name for path in (tmp_path / "out/prod/2-create").iterdir()}


def test_clones_with_host_keys_are_enrolled_and_installed_like_other_machines(tmp_path: Path) -> None:
    image_archives.write_image_archive(tmp_path / "etcd.tar", image_archives.make_docker_archive_files())
    site = EnrolledCluster(tmp_path)
    site.write_spec(images=["*.tar"])
    outputs = [run_bundlegen(tmp_path, "packer", "--base").stdout]
    assert list_printed_commands(outputs[0]) == [["enroll", "cluster.yaml"]]
    site.enroll(*MEMBERS)
    outputs += [run_bundlegen(tmp_path, command, "--base").stdout for command in ("build", "packer")]
    site.install(tmp_path / "out/prod/create", *MEMBERS)
    outputs.append(run_bundlegen(tmp_path, "packer", "--base").stdout)
    assert [words[0] for words in list_printed_commands(outputs[-1])] == ["enroll", "renew", "replace"]
    assert re.findall("--thin|firstboot", "".join(outputs)) == []


def test_next_image_requires_the_signer_of_the_previous_one(tmp_path: Path) -> None:
    builds.write_spec(tmp_path, builds.make_spec_data(1))
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "KEY"], check=True)
    (tmp_path / "FILE").write_text(f"ops {(tmp_path / 'KEY.pub').read_text()}")
    run_bundlegen(
        tmp_path, "build", "--base", "--sign-key", "KEY", "--require-signer", "ops", "--allowed-signers", "FILE"
    )
    run_bundlegen(tmp_path, "renew", "--sign-key", "KEY")
    import_fake_receipts(tmp_path, "2-renew", 0)
    command, *_ = list_printed_commands(run_bundlegen(tmp_path, "packer").stdout)
    assert "signed by ops" in run_bundlegen(tmp_path, *command).stderr
    bundle = read_bundle(tmp_path / "out/prod/packer/base/base.run")
    assert (tmp_path / "KEY.pub").read_bytes().strip() in bundle.content("/etc/bundlegen/allowed_signers")
    assert (tmp_path / "out/prod/packer/base/SHA256SUMS.sig").is_file()


def test_base_bundle_is_rewritten_only_if_it_differs_and_other_files_stay(tmp_path: Path) -> None:
    base = generate_packer_templates(tmp_path, "--base") / "base"
    for name in ("notes", "SHA256SUMS.sig"):
        (base / name).touch()
    assert json.loads(run_bundlegen(tmp_path, "packer", "--base", "--json").stdout)["written"] is False
    generate_packer_templates(tmp_path, "--base", kubernetesVersion="v1.33.1")
    assert sorted(path.name for path in base.iterdir()) == ["SHA256SUMS", "SHA256SUMS.sig", "base.run", "notes"]


def test_unedited_templates_follow_a_kubernetes_upgrade(tmp_path: Path) -> None:
    generate_packer_templates(tmp_path, kubernetesVersion="v1.33.1")
    templates = generate_packer_templates(tmp_path, kubernetesVersion="v1.34.3")
    assert "v1.34.3" in (templates / "amazon-ebs/source.pkr.hcl").read_text()


def test_templates_are_reproducible(tmp_path: Path) -> None:
    templates = generate_packer_templates(tmp_path)
    before = builds.read_tree(templates)
    run_bundlegen(tmp_path, "packer", "cluster.yaml")
    assert builds.read_tree(templates) == before
    other = tmp_path / "other"
    other.mkdir()
    assert builds.read_tree(generate_packer_templates(other)) == before


def test_edited_template_is_overwritten_only_with_replace(tmp_path: Path) -> None:
    templates = generate_packer_templates(tmp_path)
    before = builds.read_tree(templates)
    (templates / "qemu/source.pkr.hcl").write_text("mine\n")
    (templates / "qemu/mine.pkrvars.hcl").write_text("mine too\n")
    (templates / "null/scripts/bake.sh").unlink()
    result = run_bundlegen(tmp_path, "packer", "cluster.yaml", expect=CONFLICT)
    assert "qemu/source.pkr.hcl" in result.stderr
    assert (templates / "qemu/source.pkr.hcl").read_text() == "mine\n"
    assert not (templates / "null/scripts/bake.sh").exists()
    assert builds.run_cli_in_process(tmp_path, "packer", "cluster.yaml", "--replace").returncode == 0
    assert builds.read_tree(templates) == {**before, "qemu/mine.pkrvars.hcl": b"mine too\n"}
    assert [path.name for path in templates.parent.iterdir() if path.name.startswith(".")] == []


@pytest.mark.parametrize(("blocked_path", "kind"), [("null/scripts", "file"), ("null/scripts/check.sh", "directory")])
def test_blocked_path_is_reported_and_nothing_is_written(tmp_path: Path, blocked_path: str, kind: str) -> None:
    templates = generate_packer_templates(tmp_path)
    shutil.rmtree(templates / "null/scripts")
    if kind == "file":
        (templates / blocked_path).write_text("")
    else:
        (templates / blocked_path).mkdir(parents=True)
    (templates / "amazon-ebs/bundlegen.pkr.hcl").unlink()
    before = builds.read_tree(templates)
    for args in ((), ("--replace",)):
        result = run_bundlegen(tmp_path, "packer", "cluster.yaml", *args, expect=CONFLICT)
        if args or kind == "file":
            assert blocked_path in result.stderr
        assert builds.read_tree(templates) == before


@pytest.fixture
def change(templates_dir: Path, tmp_path: Path) -> Path:
    directory = tmp_path / "the change"
    write_fake_change(directory, {"base.run": b'echo "baked: $*"\n', "images.tar.gz": b"images"})
    return directory


@pytest.mark.parametrize("name", ["base.run", "images.tar.gz"])
def test_check_script_rejects_modified_or_missing_file(templates_dir: Path, change: Path, name: str) -> None:
    (change / name).write_bytes(b"something else")
    result = run_check_script(templates_dir, change)
    assert result.returncode == 1
    assert name in result.stderr
    (change / name).unlink()
    assert run_check_script(templates_dir, change).returncode == 1


def test_check_script_verifies_required_signature(templates_dir: Path, change: Path, tmp_path: Path) -> None:
    signers = tmp_path / "signers"
    for name in ("us", "them"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / name], check=True)
    signers.write_text(f"us@example.net {(tmp_path / 'us.pub').read_text()}")
    signer_variables = {"ALLOWED_SIGNERS": str(signers), "SIGNER": "us@example.net"}
    assert run_check_script(templates_dir, change, **signer_variables).returncode == 1
    assert run_check_script(templates_dir, change, ALLOWED_SIGNERS=str(signers)).returncode == 1
    for name, code in (("them", 1), ("us", 0)):
        (change / "SHA256SUMS.sig").unlink(missing_ok=True)
        sign = ["ssh-keygen", "-q", "-Y", "sign", "-n", "bundlegen", "-f", f"{tmp_path}/{name}"]
        subprocess.run([*sign, str(change / "SHA256SUMS")], check=True, capture_output=True)
        assert run_check_script(templates_dir, change, **signer_variables).returncode == code
    (change / "SHA256SUMS").write_text((change / "SHA256SUMS").read_text() + f"{64 * '0'}  more\n")
    assert run_check_script(templates_dir, change, **signer_variables).returncode == 1


@pytest.mark.parametrize("name", ["base.run", "images.tar.gz"])
def test_check_script_rejects_checksums_that_differ_from_signed_file(
    templates_dir: Path, change: Path, name: str
) -> None:
    """Packer reads SHA256SUMS earlier, and an attacker could have swapped the file at that moment."""
    signed = (change / "SHA256SUMS").read_text()
    (change / name).write_bytes(b"evil")
    variables = checksum_variables(change)
    good = hashlib.sha256(b'echo "baked: $*"\n' if name == "base.run" else b"images").hexdigest()
    variables["SUMS"] = variables["SUMS"].replace(good, hashlib.sha256(b"evil").hexdigest())
    assert (change / "SHA256SUMS").read_text() == signed
    result = run_check_script(templates_dir, change, **variables)
    assert result.returncode == 1
    assert name in result.stderr


@pytest.mark.parametrize(("cloud_init_status", "code"), [(0, 0), (2, 0), (1, 1)])
def test_wait_script_waits_for_cloud_init(
    templates_dir: Path, tmp_path: Path, cloud_init_status: int, code: int
) -> None:
    (tmp_path / "cloud-init").write_text(f'#!/bin/sh\necho "asked: $*"\nexit {cloud_init_status}\n')
    (tmp_path / "cloud-init").chmod(0o755)
    result = run_packer_script(templates_dir, "wait.sh", PATH=f"{tmp_path}:{os.environ['PATH']}")
    assert (result.returncode, result.stdout) == (code, "asked: status --wait\n")


def test_bake_script_deletes_damaged_upload_without_running_it(templates_dir: Path, change: Path) -> None:
    expected = checksum_variables(change)
    (change / "base.run").write_bytes(b"echo run anyway\n")
    result = run_packer_script(templates_dir, "bake.sh", UPLOAD=str(change), **expected)
    assert result.returncode != 0
    assert "run anyway" not in result.stdout
    assert "base.run: FAILED" in result.stdout
    assert not change.exists()


def test_failed_bake_deletes_upload(templates_dir: Path, change: Path) -> None:
    write_fake_change(change, {"base.run": b"exit 11\n"})
    assert (
        run_packer_script(templates_dir, "bake.sh", UPLOAD=str(change), **checksum_variables(change)).returncode == 11
    )
    assert not change.exists()


def test_seed_script_authorizes_new_private_key(templates_dir: Path, tmp_path: Path) -> None:
    seed = ["bash", str(templates_dir / "qemu/scripts/seed.sh")]
    subprocess.run([*seed, "seed"], cwd=tmp_path, check=True)
    seed_dir = tmp_path / "seed"
    assert sorted(path.name for path in seed_dir.iterdir()) == ["builder", "builder.pub", "meta-data", "user-data"]
    assert (seed_dir / "user-data").read_text().startswith("#cloud-config\nssh_authorized_keys:\n  - ecdsa-sha2-")
    assert (seed_dir / "builder.pub").read_text().strip() in (seed_dir / "user-data").read_text()
    assert (seed_dir / "builder").stat().st_mode & 0o077 == 0
    (seed_dir / "builder").unlink()
    assert subprocess.run([*seed, "seed"], cwd=tmp_path, check=False, capture_output=True).returncode == 1
    assert subprocess.run([*seed], cwd=tmp_path, check=False, capture_output=True).returncode == 2
