"""What the manual tells to type on a host, typed there as printed, page by page, with bundles as they are built."""

import re
import shutil

import pytest

from tests.support.builds import build_cluster_in_process, make_spec_data, run_cli_in_process, write_spec
from tests.support.manual import PAGES, SANDBOX_PAGES, inline_commands_for, read_code_blocks
from tests.support.shell.etcd_responses import snapshot_response
from tests.support.shell.signing import SIGNER

STICK = "/media/stick"
LIVE = [page for page in PAGES if page != "golden-images.md"]
NAMES = {"CLUSTER": "prod-etcd", **dict.fromkeys(("HOST", "cp1"), "infra0")}


@pytest.fixture(autouse=True)
def usual_link(host):
    host.path("/var/run").symlink_to("/run")


def carry(host, folder, *options, **fields):
    """The change of a cluster of this one host, on a stick."""
    folder.mkdir()
    own = {"kubelet": {"binary": "/usr/local/sbin/kubelet"}, "manifest": "rendered"}
    write_spec(folder, make_spec_data(1, name="prod-etcd", **own, **fields))
    shutil.rmtree(host.path(STICK), ignore_errors=True)
    shutil.copytree(build_cluster_in_process(folder, *options), host.path(STICK))


def type_in(host, command):
    env = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"}
    done = host.execute("/bin/bash", "-euc", f"cd {STICK}\n{command}", env=env)
    assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"


def printed(page):
    assert page in SANDBOX_PAGES
    return [block.text for block in read_code_blocks(page) if block.kind == "sh host"]


def test_a_new_member(host, tmp_path):
    carry(host, tmp_path / "here")
    host.set_stub("snapshot", snapshot_response())
    for command in (*printed("getting-started.md"), *printed("health.md"), *printed("change-record.md")):
        type_in(host, command)


@pytest.mark.long("the tests of each verb run it every day")
def test_what_stands_in_sentences_and_tables(host, tmp_path):
    carry(host, tmp_path / "here")
    host.set_stub("snapshot", snapshot_response())
    # the real ones look for other names, and switch off this machine's swap
    for name, text in (("pkill", "kill $(cat /var/stub/etcd-pid)"), ("swapoff", "")):
        host.write(f"/usr/local/sbin/{name}", f"#!/bin/sh\n{text}\n").chmod(0o755)
    said = (
        re.sub("|".join(NAMES), lambda name: NAMES[name[0]], command) for command in inline_commands_for("host", *LIVE)
    )
    for command in dict.fromkeys(["sh infra0.run", *said]):
        type_in(host, command)
        if re.search("rollback|uninstall", command):
            type_in(host, "sh infra0.run")
        elif "pkill" in command:
            type_in(host, "systemctl start kubelet")


@pytest.mark.long("e2e/test_control_plane.py types such commands as the change record prints them")
def test_signed_and_sealed_bundles(host, keys, tmp_path):
    checking, applying, unsealing = printed("security.md")
    (tmp_path / "allowed_signers").write_bytes(keys.allowed)
    trust = {"signer": SIGNER, "allowedSigners": "../allowed_signers"}
    carry(host, tmp_path / "signed", "--sign-key", str(keys.good), trust=trust)
    shutil.copy(tmp_path / "allowed_signers", host.path(STICK))
    for command in (checking, "sh infra0.run", applying):
        type_in(host, command)
    carry(host, tmp_path / "sealed", "--seal")
    run_cli_in_process(tmp_path / "sealed", "unlock-codes", "prod-etcd", "--file", str(host.path(STICK) / "codes.txt"))
    type_in(host, unsealing)


@pytest.mark.long("test_bake.py runs the same command")
def test_an_image(host, tmp_path):
    carry(host, tmp_path / "here", "--base")
    (baking,) = printed("golden-images.md")
    host.write("/etc/machine-id")
    host.unmount_interpreter()
    for command in (baking, *inline_commands_for("host", "golden-images.md")):
        type_in(host, command)
