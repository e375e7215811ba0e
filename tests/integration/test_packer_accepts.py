"""The real Packer accepts what `bundlegen packer` writes, for every builder and without a network."""

from __future__ import annotations

import os
import subprocess
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from bundlegen.packer import BUILDERS
from tests.support import builds, image_archives, prerequisites
from tests.support.packer_templates import generate_packer_templates, run_check_script

pytestmark = pytest.mark.long("tests/unit/test_packer.py reads what Packer gets")

# Here, and so once for all of them.
prerequisites.require_command("packer")
prerequisites.no_network_prefix()

NAMES = [builder.name for builder in BUILDERS]

PASSWORD = "correct horse battery staple"

SPECS: dict[str, dict[str, Any]] = {
    "guide": {},
    "ipv6": {"hosts": [{"name": "infra0", "address": "fd00::6"}], "kubernetesVersion": "v1.22.0"},
    "odd-names": {"name": "0-" + "x" * 50 + "-9", "hosts": [{"name": "packer", "address": "10.0.0.6"}]},
}


def packer(folder: Path, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Packer, with nothing but its folder and no network to be reached."""
    return subprocess.run(
        [*prerequisites.no_network_prefix(), "packer", *words],
        cwd=folder,
        env={
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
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


def validate(folder: Path, *words: str) -> subprocess.CompletedProcess[str]:
    """With the example's variables, and what their user is told to prepare."""
    if not (folder / "builder").exists():
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "builder"], check=True)
    if (folder / "scripts/seed.sh").exists() and not (folder / "seed").exists():
        subprocess.run(["bash", "scripts/seed.sh", "seed"], cwd=folder, check=True)
    return packer(folder, "validate", "-var-file=example.pkrvars.hcl", *words, ".")


@pytest.fixture(scope="module")
def guide(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return generate_packer_templates(tmp_path_factory.mktemp("packer"))


@pytest.mark.parametrize(("spec", "name"), list(product(SPECS, NAMES)))
def test_packer_accepts_it(tmp_path: Path, spec: str, name: str) -> None:
    done = validate(generate_packer_templates(tmp_path, **SPECS[spec]) / name)
    assert (done.returncode, done.stdout.strip() + done.stderr) == (0, "")


def test_packer_accepts_it_with_what_build_made(tmp_path: Path) -> None:
    """Not a stand-in for the change folder, but the one that goes with it, and from another folder."""
    image_archives.write_image_archive(tmp_path / "etcd.tar", image_archives.make_docker_archive_files())
    builds.write_spec(tmp_path, builds.make_spec_data(hosts=1, images=["*.tar"]))
    builds.build_cluster_in_process(tmp_path, "--base", "--seal", "--shared-images")
    assert builds.run_cli_in_process(tmp_path, "packer", "cluster.yaml").returncode == 0
    folder = tmp_path / "out/prod/packer/null"
    done = validate(folder)
    assert (done.returncode, done.stdout.strip() + done.stderr) == (0, "")
    assert run_check_script(folder.parent, tmp_path / "out/prod/create").returncode == 0
    # What the template would upload, as Packer itself evaluates it.
    done = packer(folder, "console", "-var-file=example.pkrvars.hcl", ".", stdin='join(" ", local.files)\n')
    assert done.stdout.split() == ["base.run", "images.tar.gz"]
    key = f"ssh_private_key_file={folder}/builder"
    assert packer(tmp_path, "validate", f"-var-file={folder}/example.pkrvars.hcl", "-var", key, folder).returncode == 0


@pytest.mark.parametrize("name", NAMES)
def test_it_is_in_packer_s_own_format(guide: Path, name: str) -> None:
    for place in (".", "example.pkrvars.hcl"):
        assert packer(guide / name, "fmt", "-check", "-diff", place).returncode == 0


@pytest.mark.parametrize(
    ("name", "variable"),
    [
        *(("null", f"base_sha256={value}") for value in ("abc", "g" * 64)),
        *(("null", f"image_name={value}") for value in ("a b", "")),
        *(("null", variable) for variable in ("upload_parent=tmp", "change_folder=nowhere", "ssh_host=")),
        *(("null", f"hygiene_allow=[\"/opt/a{sign}b\"]") for sign in " :"),
        *(("qemu", f"cloud_image_checksum={value}") for value in ("none", "sha512:00")),
        *(("vsphere-iso", variable) for variable in ("vcenter_password=", "iso_paths=[]")),
        ("amazon-ebs", "source_ami_owner="),
    ],
)  # fmt: skip
def test_a_wrong_variable_is_refused(guide: Path, name: str, variable: str) -> None:
    assert validate(guide / name, "-var", variable).returncode != 0


def test_the_password_is_not_shown(guide: Path) -> None:
    done = packer(guide / "vsphere-iso", "inspect", "-var-file=example.pkrvars.hcl", ".")
    assert "vcenter_server" in done.stdout
    assert PASSWORD not in done.stdout + done.stderr


def test_the_check_runs_in_folders_of_any_name(tmp_path: Path) -> None:
    folder = tmp_path / 'it\'s "here" & $HOME `id`'
    folder.mkdir()
    null = generate_packer_templates(folder) / "null"
    template, source = null / "bundlegen.pkr.hcl", null / "source.pkr.hcl"
    # what needs no machine: the first of the steps
    template.write_text(template.read_text().partition("  # The scripts may reboot")[0] + "}\n")
    source.write_text(
        source.read_text().partition("source ")[0] + 'source "null" "base" {\n  communicator = "none"\n}\n'
    )
    done = packer(null, "build", "-color=false", "-var=ssh_host=192.0.2.7", ".")
    assert done.returncode == 0, done.stdout
    assert "base.run: OK" in done.stdout
