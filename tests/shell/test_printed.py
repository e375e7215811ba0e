"""The manual's host commands, run exactly as printed against bundles built by the generator."""

import re
import shutil

import pytest

from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.manual import (
    NEW_MEMBER_PAGES,
    PAGES,
    SANDBOX_PAGES,
    adapt_host_block,
    inline_commands_for,
    read_code_blocks,
)
from tests.support.shell.etcd_responses import snapshot_response

USB_DIR = "/media/stick"
LIVE_HOST_PAGES = [page for page in PAGES if page != "golden-images.md"]
PLACEHOLDERS = {"CLUSTER": "prod-etcd", "HOST": "infra0"}


@pytest.fixture(autouse=True)
def link_var_run(host):
    host.path("/var/run").symlink_to("/run")


def build_onto_usb_drive(host, directory, *options):
    """Build a single-host cluster and copy its change directory to the host's USB drive."""
    directory.mkdir()
    sandbox_fields = {"kubelet": {"binary": "/usr/local/sbin/kubelet"}, "manifest": "rendered"}
    write_spec(directory, make_spec_data(1, name="prod-etcd", **sandbox_fields))
    shutil.rmtree(host.path(USB_DIR), ignore_errors=True)
    host.put(build_cluster_in_process(directory, *options), USB_DIR)


def run_command(host, command):
    env = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"}
    result = host.execute("/bin/bash", "-euc", f"cd {USB_DIR}\n{adapt_host_block(command, USB_DIR)}", env=env)
    assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"


def read_host_blocks(page):
    assert page in SANDBOX_PAGES
    return [block.text for block in read_code_blocks(page) if block.kind == "sh host"]


def install_member(host, directory):
    """Install the only member of a cluster with the defaults, with the manual's command."""
    build_onto_usb_drive(host, directory)
    # A scheduled snapshot on etcd's file system must leave more space free than the sandbox has by default.
    assert host.execute("/usr/bin/mount", "-o", "remount,size=3g", "/var").returncode == 0
    host.set_stub("snapshot", snapshot_response())
    (install,) = read_host_blocks("production.md")
    run_command(host, install)


def test_commands_for_a_new_member_succeed(host, tmp_path):
    install_member(host, tmp_path / "here")
    for page in NEW_MEMBER_PAGES:
        for command in read_host_blocks(page):
            run_command(host, command)


@pytest.mark.long("the tests of each verb cover the same commands")
def test_inline_commands_succeed(host, tmp_path):
    install_member(host, tmp_path / "here")
    commands = (
        re.sub("|".join(PLACEHOLDERS), lambda name: PLACEHOLDERS[name[0]], command)
        for command in inline_commands_for("host", *LIVE_HOST_PAGES)
        if "kube-apiserver" not in command  # This host is no control plane.
    )
    for command in commands:
        run_command(host, command)
        if "uninstall" in command:
            run_command(host, "sh infra0.run")
        elif "systemctl stop" in command:  # The stub stops kubelet for any unit.
            run_command(host, "systemctl start kubelet")


@pytest.mark.long("test_bake.py runs the same command")
def test_golden_image_commands_succeed(host, tmp_path):
    build_onto_usb_drive(host, tmp_path / "here", "--base")
    # tests/e2e/test_next_image.py runs the other blocks.
    bake, *_ = read_host_blocks("golden-images.md")
    host.write("/etc/machine-id")
    host.unmount_interpreter()
    for command in (bake, *inline_commands_for("host", "golden-images.md")):
        run_command(host, command)
