"""The commands of the pages that enroll hosts, run in order on a workstation directory and a sandboxed host."""

import json
import shlex
import subprocess

import pytest
import yaml

from bundlegen.commands.drive import MOUNT_POINT
from tests.support.builds import BUNDLEGEN_ARGV, make_environment, make_spec_data, write_spec
from tests.support.manual import list_protected_steps, stay_in_directory
from tests.support.shell.etcd_responses import snapshot_response

USB_DIR = "/media/stick"
SANDBOX_FIELDS = {"kubelet": {"binary": "/usr/local/sbin/kubelet"}, "manifest": "rendered"}


def run_on_workstation(workstation, drive, commands):
    """Run the commands with the host's drive, and no prompt for a passphrase."""
    commands = stay_in_directory(commands).replace(MOUNT_POINT, str(drive))
    script = f'bundlegen() {{ {shlex.join(BUNDLEGEN_ARGV)} "$@"; }}\n{commands}'
    env = make_environment(HOME=str(workstation), BUNDLEGEN_CA_PASSPHRASE_FILE="passphrase")
    result = subprocess.run(
        ["bash", "-euc", script], cwd=workstation, env=env, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, f"{commands}\n{result.stdout}{result.stderr}"


def run_on_host(host, workstation, commands):
    """Run the commands as root, with the checksum from the workstation, and return the output."""
    checksum = (workstation / "out/prod-etcd/enroll/SHA256SUMS").read_text()[:32]
    commands = commands.replace(MOUNT_POINT, USB_DIR).replace("sudo ", "").replace("CHECKSUM", checksum)
    env = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/run"}
    result = host.execute("/bin/bash", "-euc", commands, env=env)
    assert result.returncode == 0, f"{commands}\n{result.stdout}{result.stderr}"
    return result.stdout + result.stderr


def adapt_spec_to_sandbox(workstation):
    """Give the specification the sandbox's only host and its versions, and enable the copy of snapshots."""
    spec = yaml.safe_load((workstation / "cluster.yaml").read_text().replace("#  afterSnapshot:", "  afterSnapshot:"))
    settings = {name: spec[name] for name in spec.keys() - {"hosts", "kubernetesVersion", "etcd"}}
    write_spec(workstation, make_spec_data(1, **SANDBOX_FIELDS, **settings))


def follow_page(host, workstation):
    """Run the commands of the production page, and return the host's output."""
    host.path("/var/run").symlink_to("/run")
    # A scheduled snapshot on etcd's file system must leave more space free than the sandbox has by default.
    mounts = "mount -o remount,size=3g /var && mkdir -p /mnt/offsite && mount -t tmpfs offsite /mnt/offsite"
    assert host.execute("/bin/sh", "-c", mounts).returncode == 0
    host.set_stub("snapshot", snapshot_response())
    drive = host.path(USB_DIR)
    drive.mkdir(parents=True, exist_ok=True)
    workstation.mkdir()
    (workstation / "passphrase").touch(0o600)
    (workstation / "passphrase").write_text("correct horse battery staple\n")
    host_output = ""
    for kind, text in list_protected_steps():
        # The sandbox has stubs of the binaries. tests/integration/test_manual.py runs the download.
        if kind == "sh" and "bundlegen downloads" not in text:
            run_on_workstation(workstation, drive, text)
            if "bundlegen init" in text:
                adapt_spec_to_sandbox(workstation)
        elif kind == "sh script":
            host.write("/usr/local/sbin/copy-snapshot", text).chmod(0o755)
        elif kind == "sh host":
            host_output += run_on_host(host, workstation, text)
    return host_output


@pytest.mark.long("integration/test_host_keys.py and test_host_keys.py cover each side")
def test_production_page_and_a_renewal_certify_the_keys_that_the_host_printed(host, tmp_path):
    workstation = tmp_path / "workstation"
    host_output = follow_page(host, workstation)
    run_on_workstation(workstation, host.path(USB_DIR), "bundlegen renew cluster.yaml")
    first, renewed = (
        json.loads((workstation / "out/prod-etcd" / change / "change.json").read_text())["hosts"][0]["keyFingerprint"]
        for change in ("create", "2-renew")
    )
    assert f"Key fingerprint: {first}" in host_output
    assert renewed != first


@pytest.mark.long("it checks an example; test_backup.py covers the scheduled snapshot")
def test_program_of_the_production_page_copies_a_snapshot_only_to_mounted_storage(host, tmp_path):
    follow_page(host, tmp_path / "workstation")
    (copy,) = host.path("/mnt/offsite").iterdir()
    assert (copy.suffix, copy.stat().st_mode & 0o077) == (".db", 0)
    host.execute("/bin/sh", "-c", "umount /mnt/offsite && sleep 1")
    result = host.execute("/usr/local/sbin/bundlegen-snapshot", "--scheduled")
    assert (result.returncode, list(host.path("/mnt/offsite").iterdir())) == (13, [])


def test_production_page_leaves_no_readable_key_that_the_hosts_trust(host, tmp_path):
    """With a signer, they do not accept the signing key of the store."""
    workstation = tmp_path / "workstation"
    follow_page(host, workstation)
    (ca_key,) = (path for path in workstation.glob("pki/**/*.key") if path.parent.name != "signing")
    assert "BEGIN ENCRYPTED PRIVATE KEY" in ca_key.read_text()
    assert "readonly SIGNER='etcd-operators'" in host.path("/usr/local/sbin/bundlegen-apply").read_text()
