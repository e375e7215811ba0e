"""The manual's host commands, run exactly as printed against bundles built by the generator."""

import re
import shutil

import pytest

from tests.support.builds import build_cluster_in_process, make_spec_data, run_cli_in_process, write_spec
from tests.support.manual import (
    NEW_MEMBER_PAGES,
    PAGES,
    SANDBOX_PAGES,
    adapt_host_block,
    inline_commands_for,
    list_lab_steps,
    read_code_blocks,
)
from tests.support.shell.etcd_responses import snapshot_response
from tests.support.shell.signing import SIGNER

USB_DIR = "/media/stick"
LIVE_HOST_PAGES = [page for page in PAGES if page != "golden-images.md"]
PLACEHOLDERS = {"CLUSTER": "prod-etcd", "HOST": "infra0"}


@pytest.fixture(autouse=True)
def link_var_run(host):
    host.path("/var/run").symlink_to("/run")


def build_onto_usb_drive(host, directory, *options, keys=None, **fields):
    """Build a single-host cluster and copy its change directory to the host's USB drive. ``keys`` sign it."""
    directory.mkdir()
    if keys is not None:
        fields["trust"] = {"signer": SIGNER, "signers": keys.allowed.decode().splitlines()}
        options += ("--sign-key", str(keys.good))
    sandbox_fields = {"kubelet": {"binary": "/usr/local/sbin/kubelet"}, "manifest": "rendered"}
    write_spec(directory, make_spec_data(1, name="prod-etcd", **sandbox_fields, **fields))
    shutil.rmtree(host.path(USB_DIR), ignore_errors=True)
    shutil.copytree(build_cluster_in_process(directory, *options), host.path(USB_DIR))


def run_command(host, command):
    env = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"}
    result = host.execute("/bin/bash", "-euc", f"cd {USB_DIR}\n{adapt_host_block(command, USB_DIR)}", env=env)
    assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"


def read_host_blocks(page):
    assert page in SANDBOX_PAGES
    return [block.text for block in read_code_blocks(page) if block.kind == "sh host"]


def test_commands_for_a_new_member_succeed(host, keys, tmp_path):
    build_onto_usb_drive(host, tmp_path / "here", keys=keys)
    host.set_stub("snapshot", snapshot_response())
    run_command(host, list_lab_steps()[-1].text)
    for page in NEW_MEMBER_PAGES:
        for command in read_host_blocks(page):
            run_command(host, command)


@pytest.mark.long("the tests of each verb cover the same commands")
def test_inline_commands_succeed(host, keys, tmp_path):
    build_onto_usb_drive(host, tmp_path / "here", keys=keys, backup={})
    # A scheduled snapshot on etcd's file system must leave more space free than the sandbox has by default.
    assert host.execute("/usr/bin/mount", "-o", "remount,size=3g", "/var").returncode == 0
    host.set_stub("snapshot", snapshot_response())
    # The real pkill would not match the fake etcd.
    host.write("/usr/local/sbin/pkill", "#!/bin/sh\nkill $(cat /var/stub/etcd-pid)\n").chmod(0o755)
    commands = (
        re.sub("|".join(PLACEHOLDERS), lambda name: PLACEHOLDERS[name[0]], command)
        for command in inline_commands_for("host", *LIVE_HOST_PAGES)
        # The fake etcd cannot grant the maintenance lock. tests/e2e/test_maintain.py runs this verb.
        # A single member cannot rejoin. tests/e2e/test_rejoin.py runs that verb from report.run.
        # Only a control plane has a link to etcd. test_link.py runs that verb.
        # Only a clone of a golden image has a first boot. tests/e2e/test_bake.py starts that service.
        if not command.endswith((" maintain", " rejoin", " link", " bundlegen-firstboot"))
    )
    for command in dict.fromkeys(["sh infra0.run", *commands]):
        # The sandbox has a single member, whose reboot always causes downtime.
        run_command(host, command.replace("--before-reboot", "--before-reboot --accept-downtime"))
        if re.search("rollback|uninstall", command):
            run_command(host, "sh infra0.run")
        elif re.search("pkill|stop --local|systemctl stop", command):  # The stub stops kubelet for any unit.
            run_command(host, "systemctl start kubelet")


@pytest.mark.long("e2e/test_control_plane.py runs similar commands from the change record")
def test_command_for_signed_bundles_succeeds(host, keys, tmp_path):
    apply, _ = read_host_blocks("protect-bundles.md")
    build_onto_usb_drive(host, tmp_path / "signed", keys=keys)
    for command in ("sh infra0.run", apply):
        run_command(host, command)


@pytest.mark.long("e2e/test_control_plane.py runs similar commands from the change record")
def test_command_for_sealed_bundles_succeeds(host, keys, tmp_path):
    _, unseal = read_host_blocks("protect-bundles.md")
    build_onto_usb_drive(host, tmp_path / "sealed", "--seal", keys=keys)
    run_cli_in_process(
        tmp_path / "sealed", "unlock-codes", "prod-etcd", "--file", str(host.path(USB_DIR) / "codes.txt")
    )
    for command in ("sh infra0.run -- --unlock-file codes.txt", unseal):
        run_command(host, command)


@pytest.mark.long("test_bake.py runs the same command")
def test_golden_image_commands_succeed(host, tmp_path):
    build_onto_usb_drive(host, tmp_path / "here", "--base")
    # tests/e2e/test_next_image.py runs the other blocks.
    *_, bake = read_host_blocks("golden-images.md")
    host.write("/etc/machine-id")
    host.unmount_interpreter()
    for command in (bake, *inline_commands_for("host", "golden-images.md")):
        run_command(host, command)
