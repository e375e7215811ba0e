"""The manual's host commands, run exactly as printed against bundles built by the generator."""

import re
import shutil

import pytest
import yaml

from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.manual import (
    PAGES,
    adapt_host_block,
    inline_commands_for,
    read_code_blocks,
    read_example,
)
from tests.support.manual_coverage import list_member_blocks
from tests.support.shell.etcd_responses import snapshot_response

USB_DIR = "/media/stick"
LIVE_HOST_PAGES = [page for page in PAGES if page != "golden-images.md"]
PLACEHOLDERS = {"CLUSTER": "prod-etcd", "HOST": "infra0"}
NO_REBOOT = 'systemctl() { [[ $1 == reboot ]] || command systemctl "$@"; }'
ONLY_MEMBER_REFUSAL = re.compile("It has no member to spare|no other member has a quorum")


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


def execute_command(host, command):
    env = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"}
    return host.execute("/bin/bash", "-euc", f"cd {USB_DIR}\n{adapt_host_block(command, USB_DIR)}", env=env)


def run_command(host, command):
    result = execute_command(host, command)
    assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"


def read_host_blocks(page):
    return [block.text for block in read_code_blocks(page) if block.kind == "sh host"]


def install_member(host, directory):
    """Install the only member of a cluster with the defaults, with the manual's command."""
    build_onto_usb_drive(host, directory)
    # A scheduled snapshot on etcd's file system must leave more space free than the sandbox has by default.
    assert host.execute("/usr/bin/mount", "-o", "remount,size=3g", "/var").returncode == 0
    host.set_stub("snapshot", snapshot_response())
    (install,) = read_host_blocks("production.md")
    run_command(host, install)


def test_commands_for_a_member_succeed_or_refuse_to_stop_the_only_one(host, tmp_path):
    install_member(host, tmp_path / "here")
    for command in list_member_blocks():
        result = execute_command(host, f"{NO_REBOOT}\n{command}")
        output = result.stdout + result.stderr
        is_refused = result.returncode in (11, 14) and ONLY_MEMBER_REFUSAL.search(output)
        # A command that ends with grep looks for a fault.
        has_no_fault = (result.returncode, output) == (1, "") and re.search(r"\| grep [^|\n]*\n\Z", command)
        assert result.returncode == 0 or is_refused or has_no_fault, f"{command}\n{output}"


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


def test_golden_image_commands_succeed(host, tmp_path):
    build_onto_usb_drive(host, tmp_path / "here", "--base")
    bake, *_ = read_host_blocks("golden-images.md")
    host.write("/etc/machine-id")
    host.unmount_interpreter()
    for command in (bake, *inline_commands_for("host", "golden-images.md")):
        run_command(host, command)


def test_provisioners_of_the_example_bake_the_base_bundle(host, tmp_path):
    """tests/e2e/test_own_template.py runs them with Packer."""
    build_onto_usb_drive(host, tmp_path / "here", "--base")
    lists = re.findall(r"inline += (\[.*?\])", read_example("provisioners.pkr.hcl"), re.DOTALL)
    prepare, *provisioners = ("\n".join(yaml.safe_load(text)) for text in lists)
    host.write("/etc/machine-id")
    host.path("/var/tmp").mkdir()
    host.unmount_interpreter()
    for command in (prepare, "cp base.run SHA256SUMS /var/tmp/bundlegen/", *provisioners):
        run_command(host, command)
    assert host.path("/etc/systemd/system/bundlegen-firstboot.service").exists()
