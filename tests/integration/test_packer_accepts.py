"""Validation of the generated templates by the real Packer, for every builder and without a network.

A current Packer loads every builder but ``null`` as a plugin, which the tests cannot download. It therefore checks only
the syntax of those templates, and Debian's Packer 1.6.6, whose builders are built in, validates them.
"""

from __future__ import annotations

import os
import subprocess
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from bundlegen.packer import BUILDERS
from tests.support import builds, image_archives, prerequisites
from tests.support.packer_templates import generate_packer_templates, require_current_packer, run_check_script

pytestmark = pytest.mark.long("only Packer can tell whether it accepts the templates, which rarely change")

# Checking at import time skips the whole module with a single message.
prerequisites.no_network_prefix()

NAMES = [builder.name for builder in BUILDERS]

PASSWORD = "correct horse battery staple"
VALID = ((0, ""), (0, "The configuration is valid."))

SPECS: dict[str, dict[str, Any]] = {
    "guide": {},
    "ipv6": {"hosts": [{"name": "infra0", "address": "fd00::6"}], "kubernetesVersion": "v1.22.0"},
    "odd-names": {"name": "0-" + "x" * 50 + "-9", "hosts": [{"name": "packer", "address": "10.0.0.6"}]},
}


def run_packer(
    directory: Path, *args: str, stdin: str = "", needs_plugin: bool = False
) -> subprocess.CompletedProcess[str]:
    """Run Packer in a network namespace, with the template directory as its home."""
    if needs_plugin:
        prerequisites.require_command("packer")
    packer = "packer" if needs_plugin else require_current_packer()
    return subprocess.run(
        [*prerequisites.no_network_prefix(), packer, *args],
        cwd=directory,
        env={
            "PATH": os.environ["PATH"],
            "HOME": str(directory),
            "CHECKPOINT_DISABLE": "1",
            "PKR_VAR_vcenter_password": PASSWORD,
            "AWS_EC2_METADATA_DISABLED": "true",
        },
        input=stdin,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


def validate(directory: Path, *args: str) -> subprocess.CompletedProcess[str]:
    """Run ``packer validate`` with the example variables, after creating the files that users must prepare."""
    if not (directory / "builder").exists():
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "builder"], check=True)
    if (directory / "scripts/seed.sh").exists() and not (directory / "seed").exists():
        subprocess.run(["bash", "scripts/seed.sh", "seed"], cwd=directory, check=True)
    needs_plugin = (directory / "plugins").exists()
    return run_packer(directory, "validate", "-var-file=example.pkrvars.hcl", *args, ".", needs_plugin=needs_plugin)


@pytest.fixture(scope="module")
def templates_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return generate_packer_templates(tmp_path_factory.mktemp("packer"))


@pytest.mark.parametrize(("spec", "name"), list(product(SPECS, NAMES)))
def test_packer_validates_templates_of_each_builder(tmp_path: Path, spec: str, name: str) -> None:
    result = validate(generate_packer_templates(tmp_path, **SPECS[spec]) / name)
    assert (result.returncode, result.stdout.strip() + result.stderr) in VALID


def test_packer_validates_templates_with_real_change_from_any_directory(tmp_path: Path) -> None:
    image_archives.write_image_archive(tmp_path / "etcd.tar", image_archives.make_docker_archive_files())
    builds.write_spec(tmp_path, builds.make_spec_data(hosts=1, images=["*.tar"]))
    builds.build_cluster_in_process(tmp_path, "--base")
    assert builds.run_cli_in_process(tmp_path, "packer", "cluster.yaml").returncode == 0
    directory = tmp_path / "out/prod/packer/null"
    result = validate(directory)
    assert (result.returncode, result.stdout.strip() + result.stderr) in VALID
    assert run_check_script(directory.parent, tmp_path / "out/prod/create").returncode == 0
    # Let Packer evaluate the list of files to upload.
    result = run_packer(directory, "console", "-var-file=example.pkrvars.hcl", ".", stdin='join(" ", local.files)\n')
    assert result.stdout.split() == ["base.run"]
    key = f"ssh_private_key_file={directory}/builder"
    assert (
        run_packer(
            tmp_path, "validate", f"-var-file={directory}/example.pkrvars.hcl", "-var", key, directory
        ).returncode
        == 0
    )


@pytest.mark.parametrize("needs_plugin", [False, True], ids=["current Packer", "Debian's Packer"])
def test_templates_prefer_the_base_bundle_of_the_packer_command(tmp_path: Path, needs_plugin: bool) -> None:
    null = generate_packer_templates(tmp_path, "--base") / "null"
    result = run_packer(
        null, "console", "-var=ssh_host=builder", ".", stdin="local.change\n", needs_plugin=needs_plugin
    )
    assert result.stdout.strip() == str(null.with_name("base"))


def test_name_suffix_lets_qemu_build_next_to_an_earlier_image(tmp_path: Path) -> None:
    qemu = generate_packer_templates(tmp_path) / "qemu"
    (qemu / "image").mkdir()
    assert validate(qemu).returncode != 0
    assert validate(qemu, "-var", "name_suffix=-2").returncode == 0


@pytest.mark.parametrize("name", NAMES)
def test_current_packer_accepts_the_syntax_and_the_format(templates_dir: Path, name: str) -> None:
    for target in (".", *(path.name for path in (templates_dir / name).glob("plugins"))):
        assert run_packer(templates_dir / name, "validate", "-syntax-only", target).returncode == 0
    for target in (".", "example.pkrvars.hcl"):
        assert run_packer(templates_dir / name, "fmt", "-check", "-diff", target).returncode == 0


@pytest.mark.parametrize(
    ("name", "variable"),
    [
        *(("null", f"base_sha256={value}") for value in ("abc", "g" * 64)),
        *(("null", f"image_name={value}") for value in ("a b", "")),
        *(("null", variable) for variable in ("upload_parent=tmp", "change_folder=nowhere", "ssh_host=")),
        *(("null", f"hygiene_allow=[\"/opt/a{separator}b\"]") for separator in " :"),
        *(("qemu", f"cloud_image_checksum={value}") for value in ("none", "sha512:00")),
        *(("vsphere-iso", variable) for variable in ("vcenter_password=", "iso_paths=[]")),
        ("amazon-ebs", "source_ami_owner="),
    ],
)  # fmt: skip
def test_invalid_variable_fails_validation(templates_dir: Path, name: str, variable: str) -> None:
    assert validate(templates_dir / name, "-var", variable).returncode != 0


def test_packer_inspect_hides_password(templates_dir: Path) -> None:
    options = ("-var-file=example.pkrvars.hcl", ".")
    result = run_packer(templates_dir / "vsphere-iso", "inspect", *options, needs_plugin=True)
    assert "vcenter_server" in result.stdout
    assert PASSWORD not in result.stdout + result.stderr


def test_check_script_runs_in_directory_with_shell_metacharacters(tmp_path: Path) -> None:
    directory = tmp_path / 'it\'s "here" & $HOME `id`'
    directory.mkdir()
    null = generate_packer_templates(directory) / "null"
    template, source = null / "bundlegen.pkr.hcl", null / "source.pkr.hcl"
    # Keep only the first provisioner, which needs no builder machine.
    template.write_text(template.read_text().partition("  # The scripts may reboot")[0] + "}\n")
    source.write_text(
        source.read_text().partition("source ")[0] + 'source "null" "base" {\n  communicator = "none"\n}\n'
    )
    result = run_packer(null, "build", "-color=false", "-var=ssh_host=192.0.2.7", ".")
    assert result.returncode == 0, result.stdout
    assert "base.run: OK" in result.stdout


@pytest.mark.long("the templates are also validated with their default values")
def test_qemu_builder_accepts_cpu_model_and_extra_arguments(templates_dir: Path) -> None:
    directory = templates_dir / "qemu"
    result = validate(directory, "-var", "cpu_model=host", "-var", 'qemu_args=[["-serial", "file:console.log"]]')
    assert (result.returncode, result.stdout.strip() + result.stderr) in VALID
    assert '["-cpu", var.cpu_model]], var.qemu_args' in (directory / "source.pkr.hcl").read_text()
