"""Runs from a USB drive: the results that a host leaves on it, and the signer that an enrollment establishes."""

import json
import re
import shlex
import shutil
import subprocess

import pytest

from bundlegen import layout
from bundlegen.commands.drive import MOUNT_POINT
from bundlegen.record.bundle_commands import SIGNED_RUNNER
from tests.older import PREVIOUS_RELEASE, RELEASED_ETCD_IMAGE, OldRelease
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.enrollment import write_receipt
from tests.support.shell.hints import read_report_file
from tests.support.shell.signing import SIGNER

DRIVE = "/media/my drive"
INSTALL = f"sh '{DRIVE}/infra0.run' -- --write-back"
RECEIPTS = "/var/lib/bundlegen/prod/receipts"
SANDBOX_FIELDS = {"kubelet": {"binary": "/usr/local/sbin/kubelet"}, "manifest": "rendered"}
OWNER = 1234


def run(host, command, expect=0):
    env = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/run"}
    result = host.execute("/bin/bash", "-c", f'sudo() {{ "$@"; }}; {command}', env=env)
    assert result.returncode == expect, result.stdout + result.stderr
    return result.stdout + result.stderr


@pytest.fixture
def site(host, tmp_path):
    host.path("/var/run").symlink_to("/run")
    (tmp_path / "site").mkdir()
    return tmp_path / "site"


@pytest.fixture
def drive(host, site):
    """Mount a small drive that has the first change of a single host."""
    write_spec(site, make_spec_data(1, **SANDBOX_FIELDS))
    run_bundlegen(site, "build")
    run(host, f"mkdir '{DRIVE}' && mount -t tmpfs -o size=2m,uid={OWNER} drive '{DRIVE}'")
    return host.path(host.put(site / "out/prod/create", DRIVE))


def reconcile(site, drive, expect):
    result = json.loads(run_bundlegen(site, "reconcile", "cluster.yaml", str(drive), "--json", expect=expect).stdout)
    assert result["refused"] == []
    return result["hosts"][0]["state"]


def test_drive_gets_the_receipts_of_every_outcome_but_only_on_request(host, site, drive):
    other_pod = host.write("/etc/kubernetes/manifests/other.yaml")
    hint = run(host, INSTALL, expect=11).splitlines()
    [retry] = (line.partition(": ")[2] for line in hint if line.startswith("To run this bundle again"))
    assert shlex.split(retry) == ["sudo", *shlex.split(INSTALL)]
    assert not host.path("/var/lib/bundlegen").exists()
    assert reconcile(site, drive, 6) == "failed"

    other_pod.unlink()
    before = set(drive.rglob("*"))
    assert "again with: -- --write-back" in run(host, f"cd '{DRIVE}' && sh infra0.run")
    assert set(drive.rglob("*")) == before

    assert "Already installed" in run(host, INSTALL)
    assert reconcile(site, drive, 0) == "installed"
    assert {path.stat().st_uid for path in (drive / "receipts", *drive.glob("receipts/*"))} == {OWNER}
    run_bundlegen(site, "verify", str(drive))


def test_install_that_was_rolled_back_leaves_its_receipt(host, site, drive):
    host.write("/usr/local/sbin/chown", "#!/bin/sh\nexit 1\n").chmod(0o755)
    run(host, INSTALL, expect=13)
    assert [json.loads(file.read_text())["outcome"] for file in drive.glob("receipts/*")] == ["rolled-back"]
    assert reconcile(site, drive, 6) == "failed"


def test_unusable_drive_does_not_fail_the_install(host, drive):
    for fault, repair in (
        ("mount -o remount,ro .", "mount -o remount,rw ."),
        ("ln -s /etc receipts", "rm receipts"),
        ("! cat /dev/zero > filler", "rm filler"),
    ):
        output = run(host, f"cd '{DRIVE}' && {fault} && {INSTALL} && {repair}")
        assert f"The receipts are in {RECEIPTS}" in output, fault
        assert [*drive.glob("receipts/*"), *host.path("/etc").glob("*-install.json")] == []


@pytest.mark.parametrize("shell", ["sh", pytest.param("bash", marks=pytest.mark.long("sh is the same case"))])
def test_drive_that_is_pulled_out_affects_neither_the_status_nor_the_cleanup(host, drive, shell):
    # The shell that runs the bundle can no longer read it, as after an I/O error.
    pull = f"if [ -f '{DRIVE}/infra0.run' ]; then : > '{DRIVE}/infra0.run'; umount -l '{DRIVE}'; fi"
    host.write("/usr/local/sbin/flock", f'#!/bin/sh\n{pull}\nexec /usr/bin/flock "$@"\n').chmod(0o755)
    assert f"The receipts are in {RECEIPTS}" in run(host, INSTALL.replace("sh", shell, 1))
    assert [*drive.iterdir(), *host.path("/run").glob("bundlegen-unpack.*")] == []


def make_trust(keys, signer=SIGNER):
    return {"signer": signer, "signers": [keys.allowed.decode().splitlines()[0].replace(SIGNER, signer)]}


def write_production_spec(site, keys, signer=SIGNER, **fields):
    pki = {"keys": "host", "encryptionAlgorithm": "ECDSA-P256"}
    write_spec(site, make_spec_data(1, pki=pki, trust=make_trust(keys, signer), **SANDBOX_FIELDS, **fields))


def carry(host, site, *words):
    """Run a command on the workstation, copy its result as it says, and return its commands for the host."""
    output = run_bundlegen(site, *words).stdout.replace(MOUNT_POINT, "/media")
    [(source, target)] = re.findall(r"^  cp -rT (\S+) (\S+)$", output, re.MULTILINE)
    host.put(site / source, target)
    return re.findall(r"^  (sudo .*(?:\n  sha256sum .*)?)$", output, re.MULTILINE)


def enroll(host, site):
    run(host, carry(host, site, "enroll")[-1])
    run_bundlegen(site, "enroll", "cluster.yaml", str(host.path("/media/prod-enroll")))


def test_script_that_was_replaced_on_the_drive_does_not_run(host, site, keys):
    write_production_spec(site, keys)
    [command] = carry(host, site, "enroll")
    host.write("/media/prod-enroll/enroll.run", "echo replaced\n")
    assert run(host, command, expect=1) == ""


def test_enrollment_establishes_the_signer_of_a_new_host_but_not_of_an_installed_one(host, site, keys):
    write_production_spec(site, keys)
    enroll(host, site)
    [command] = carry(host, site, "build", "--sign-key", str(keys.good))
    assert command == f"sudo {layout.APPLY_COMMAND} /media/prod-create"
    assert f"Signed by {SIGNER}" in run(host, command)
    assert reconcile(site, host.path("/media/prod-create"), 0) == "installed"
    bundle = host.path("/media/prod-create/infra0.run")
    bundle.write_bytes(bundle.read_bytes().replace(b"\n", b"\r\n"))
    assert "line ends were converted" in run(host, command, expect=12)
    write_production_spec(site, keys, "someone-else")
    enroll(host, site)
    for path in (layout.ALLOWED_SIGNERS, layout.APPLY_COMMAND):
        assert "someone-else" not in host.path(path).read_text()


@pytest.mark.long("integration/test_required_signatures.py runs the same steps")
def test_steps_do_not_rely_on_a_signer_that_was_edited_after_the_enrollment(host, site, keys):
    write_production_spec(site, keys, "someone-else")
    enroll(host, site)
    write_production_spec(site, keys)
    commands = carry(host, site, "build", "--sign-key", str(keys.good))
    assert SIGNED_RUNNER in commands[-1]
    run(host, " && ".join(commands).replace("/root/", "/run/"))


@pytest.mark.long("test_bake.py bakes the same bundle")
def test_image_of_a_production_cluster_is_baked_before_its_hosts_enroll(host, site, keys):
    write_production_spec(site, keys)
    words = re.findall(r"^  bundlegen (.*)$", run_bundlegen(site, "packer").stdout, re.MULTILINE)[0].split()
    run_bundlegen(site, *(str(keys.good) if word == "KEY" else word for word in words))
    shutil.copy(site / "out/prod/packer/base/base.run", host.path("/media"))
    run(host, "sh /media/base.run -- bake")
    enroll(host, site)
    [command] = carry(host, site, "build", "--sign-key", str(keys.good))
    assert f"Signed by {SIGNER}" in run(host, command)


@pytest.mark.long("a member runs the same shared code")
def test_control_plane_verifies_its_first_bundle_and_leaves_its_receipts(host, site, keys):
    write_production_spec(site, keys, controlPlane={"hosts": [{"name": "cp0", "address": "10.0.1.21"}]})
    enroll(host, site)
    run(host, f"rm {layout.APPLY_COMMAND}; ip address del 10.0.0.6/24 dev lo; ip address add 10.0.1.21/24 dev lo")
    enroll(host, site)
    command = carry(host, site, "build", "--sign-key", str(keys.good))[1]
    run(host, command, expect=11)
    # The sandbox has neither a cluster nor the kernel settings of a control plane.
    assert f"Signed by {SIGNER}" in run(host, f"{command} --ignore etcd --ignore forwarding --ignore system")
    receipts = host.path("/media/prod-create/receipts").iterdir()
    assert {json.loads(file.read_text())["outcome"] for file in receipts} == {"refused", "installed"}


def test_program_gets_a_verified_report_from_a_reinstalled_machine(host, site, keys):
    write_spec(site, make_spec_data(1, trust={"signer": SIGNER, "allowedSigners": "allowed"}, **SANDBOX_FIELDS))
    (site / "allowed").write_bytes(keys.allowed)
    signing = ("--sign-key", str(keys.good))
    run_bundlegen(site, "build", *signing)
    write_receipt(site / "receipt.json", site / "out/prod/create", "infra0")
    run_bundlegen(site, "reconcile", "cluster.yaml", "receipt.json")
    steps = json.loads(run_bundlegen(site, "diagnose", "--json", *signing, expect=6).stdout)["steps"]
    run_bundlegen(site, "report", *signing)
    subprocess.run(
        next(step["command"] for step in steps if "printf" in step["command"]), shell=True, cwd=site, check=True
    )
    (step,) = (step for step in steps if step["host"])
    run(host, "mount -t tmpfs home /root")
    for file in step["copy"]:
        shutil.copy(site / file, host.path("/root"))
    run(host, f"cd /root && {step['command']} && test -s infra0.report.txt")
    run(host, f"rm {layout.APPLY_COMMAND} && echo >> /root/report.run")
    assert "does not match" in run(host, f"cd /root && {step['command']}", expect=1)
    assert "verify-and-run" not in run_bundlegen(site, "diagnose", *signing, expect=6).stdout


def test_new_machine_learns_the_signer_from_its_report_and_then_runs_signed_scripts(host, site, keys):
    write_production_spec(site, keys)
    signing = ("--sign-key", str(keys.good))
    with_verifier, with_checksum = carry(host, site, "report", *signing)
    run(host, with_verifier, expect=127)
    assert "Write it down" in run(host, with_checksum)
    assert read_report_file(host.path("/media/prod-report/infra0.report.txt")).verifier
    output = run(host, with_verifier)
    assert (f"Signed by {SIGNER}" in output, "use this one instead" in output) == (True, True)

    # A script that the trusted key has signed may be an old one, so it must not bring back another signer.
    signers = host.path(layout.ALLOWED_SIGNERS).read_text()
    write_production_spec(site, keys, "someone-else")
    carry(host, site, "enroll", *signing)
    run(host, f"{layout.APPLY_COMMAND} /media/prod-enroll")
    assert host.path("/media/prod-enroll/infra0.enroll.json").exists()
    assert host.path(layout.ALLOWED_SIGNERS).read_text() == signers

    run(host, f"{layout.APPLY_COMMAND} --identify /media/prod-enroll/enroll.run", expect=11)
    disguised = f"cp -r /media/prod-enroll /media/prod-create && {layout.APPLY_COMMAND} /media/prod-create"
    assert "instead of a change" in run(host, disguised, expect=11)
    renamed = f"cd /media/prod-enroll && cp enroll.run infra0.run && {layout.APPLY_COMMAND} infra0.run -- --write-back"
    assert "renamed copy of enroll.run" in run(host, renamed, expect=11)


def test_verifier_of_the_latest_release_runs_a_signed_report(host, site, keys, tmp_path):
    etcd = {"imageTag": RELEASED_ETCD_IMAGE.partition(":")[2]}
    write_spec(site, make_spec_data(1, trust=make_trust(keys), etcd=etcd, **SANDBOX_FIELDS))
    signing = ("--sign-key", str(keys.good))
    assert OldRelease(tmp_path / "release").run(["build", "cluster.yaml", *signing], site).returncode == 0
    host.put(site / "out/prod/create/infra0.run")
    run(host, "sh /media/infra0.run")
    with_verifier, _ = carry(host, site, "report", *signing)
    assert f"Signed by {SIGNER}" in run(host, with_verifier)
    installed = read_report_file(host.path("/media/prod-report/infra0.report.txt")).installed
    assert (installed.version, installed.has_same_installer) == (PREVIOUS_RELEASE, False)
    script = host.path("/media/prod-report/report.run")
    script.write_bytes(script.read_bytes() + b"x")
    run(host, with_verifier, expect=12)


def test_machine_without_its_address_enrolls_by_name_and_installs_only_with_the_address(host, site, keys):
    write_production_spec(site, keys)
    [command] = carry(host, site, "enroll")
    assert max(len(line.strip()) for line in command.replace("/media", MOUNT_POINT).splitlines()) <= 80
    run(host, "ip address del 10.0.0.6/24 dev lo")
    assert "--host NAME" in run(host, f"({command}) < /dev/null", expect=10)
    typed = shlex.quote(command.replace("sudo ", ""))
    output = run(host, f"echo infra0 | SHELL=/bin/bash script -qec {typed} /dev/null")
    assert ("Which host" in output, "not ready" in output) == (True, False), output
    run_bundlegen(site, "enroll", "cluster.yaml", str(host.path("/media/prod-enroll")))
    [install] = carry(host, site, "build", "--sign-key", str(keys.good))
    run(host, install, expect=10)
    run(host, f"ip address add 10.0.0.6/24 dev lo && {install}")


@pytest.mark.long("the test of a new machine's report covers the signer")
def test_report_prepares_a_new_machine_for_a_signed_bundle_with_keys_from_the_workstation(host, site, keys):
    write_spec(site, make_spec_data(1, trust=make_trust(keys), **SANDBOX_FIELDS))
    signing = ("--sign-key", str(keys.good))
    run(host, carry(host, site, "report", *signing)[-1])
    carry(host, site, "build", *signing)
    assert "Installed." in run(host, f"{layout.APPLY_COMMAND} /media/prod-create/infra0.run")


def test_report_travels_on_the_drive(host, site):
    write_spec(site, make_spec_data(1, **SANDBOX_FIELDS))
    [command] = carry(host, site, "report")
    run(host, f"chown {OWNER} /media/prod-report && {command}")
    assert host.path("/media/prod-report/infra0.report.txt").stat().st_uid == OWNER
