"""Host hints that name a bundlegen command. The tests run that command, and then the bundle that it builds."""

import re
import shutil

import pytest

from tests.support.builds import make_spec_data, write_spec
from tests.support.operator import Operator
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, upgrade_payload
from tests.support.shell.etcd_responses import DATABASE, snapshot_response, version_response
from tests.support.shell.payload import CLUSTER_STATE_DIR, POD_MANIFEST
from tests.support.shell.restore import put_snapshot, run_restore

OLD_TAG, NEW_TAG = "3.5.26-0", "3.6.4-0"
# The WAL entry, with index 7, that etcd 3.4.23 wrote for a health check.
V2_REQUEST = bytes(48) + bytes.fromhex("08001002180722 2c08 8794b5c09bd1a8a0a001 120451474554 1a00220028003200")


def start_site(host, directory):
    """Return the operator of a one-member cluster, whose host has the images of both versions."""
    directory.mkdir()
    host.set_stub("snapshot", snapshot_response())
    images = "".join(f"registry.k8s.io/{name}\n" for name in (f"etcd:{OLD_TAG}", f"etcd:{NEW_TAG}", "pause:3.10.1"))
    host.set_stub("images", host.read_stub("images") + images)
    host.set_stub("version", version_response("3.5.26", "3.5.0"))
    return Operator(directory, [host])


def edit_spec(operator, tag, flags=None, kubelet_binary="/usr/local/sbin/kubelet"):
    kubelet = {"binary": kubelet_binary, "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock"}
    etcd = {"imageTag": tag, "extraArgs": flags or {}}
    fields = {"kubernetesVersion": "v1.34.3", "manifest": "rendered", "kubelet": kubelet, "etcd": etcd}
    write_spec(operator.directory, make_spec_data(1, **fields))


def install_version(operator, change, tag, expect=0):
    edit_spec(operator, tag)
    operator.type("bundlegen build cluster.yaml")
    return operator.run_bundle(change, expect=expect).stderr


@pytest.fixture
def operator(host, tmp_path):
    return start_site(host, tmp_path / "workstation")


def find_commands(output):
    """Return the bundlegen commands in the installer's output, in order."""
    return re.findall(r"bundlegen [a-z-]+ cluster\.yaml[^&\n]*", output)


@pytest.mark.long("builds and runs four changes")
def test_upgrade_refused_for_v2_requests_succeeds_after_the_printed_steps(host, operator):
    install_version(operator, "create", OLD_TAG)
    (wal,) = host.path("/var/lib/etcd/member/wal").iterdir()
    wal.write_bytes(wal.read_bytes() + V2_REQUEST)
    hint = install_version(operator, "2-upgrade", NEW_TAG, expect=11)
    withdraw, build_configure, build_upgrade = find_commands(hint)
    flags = dict(re.findall(r'add ([a-z-]+): "(\d+)" to etcd.extraArgs', hint))

    operator.type(withdraw)
    edit_spec(operator, OLD_TAG, flags)
    operator.type(build_configure)
    operator.run_bundle("3-configure")
    assert "--snapshot-count=10\n" in host.path(POD_MANIFEST).read_text()
    # The real etcd writes this Raft snapshot when it restarts with the flag.
    host.write("/var/lib/etcd/member/snap/0000000000000002-000000000000000b.snap")
    edit_spec(operator, NEW_TAG, flags)
    operator.type(build_upgrade)
    operator.run_bundle("4-upgrade")
    assert NEW_TAG in host.path(POD_MANIFEST).read_text()


@pytest.mark.long("tests only a hint")
def test_refused_upgrade_names_the_members_to_roll_back(three):
    for name, version in (("version", "3.5.26"), ("infra1/version", "3.6.4"), ("infra2/version", "3.5.16")):
        three.set_stub(name, version_response(version, "3.5.0"))
    payload = upgrade_payload(image=f"registry.k8s.io/etcd:{NEW_TAG}", members=THREE_MEMBERS)
    assert re.findall(r"(\w+)\.run -- rollback", three.expect_exit(11, payload)) == ["infra1"]


@pytest.mark.long("builds and runs three changes")
def test_finished_upgrade_is_reversed_by_the_restore_that_rollback_advises(host, operator):
    install_version(operator, "create", OLD_TAG)
    install_version(operator, "2-upgrade", NEW_TAG)
    host.set_stub("version", version_response("3.6.4", "3.6.0"))
    hint = operator.run_bundle("2-upgrade", "rollback", expect=11).stderr
    (restore,) = find_commands(hint)
    (snapshot,) = host.path(re.search(r"/\S+/snapshots", hint)[0]).iterdir()
    shutil.copy(snapshot, operator.directory / restore.split()[-1])
    edit_spec(operator, OLD_TAG)
    operator.type(restore)

    # A host that no longer has the previous image keeps its member running.
    images = host.read_stub("images")
    host.set_stub("images", images.replace(f"registry.k8s.io/etcd:{OLD_TAG}\n", ""))
    assert "error: images: " in operator.run_bundle("3-restore", "stop", expect=11).stderr
    host.set_stub("images", images)
    operator.run_bundle("3-restore", "stop")
    host.set_stub("version", version_response("3.5.26", "3.5.0"))
    operator.run_bundle("3-restore")
    assert OLD_TAG in host.path(POD_MANIFEST).read_text()
    assert host.path("/var/lib/etcd/member/snap/db").read_bytes() == DATABASE

    # Rolling back both changes would start the previous etcd on the upgraded data.
    assert (
        "cluster version is already 3.6.0"
        in operator.run_bundle("3-restore", "rollback", "--to", "create", "--yes", expect=11).stderr
    )
    operator.run_bundle("3-restore", "rollback")
    assert NEW_TAG in host.path(POD_MANIFEST).read_text()


@pytest.mark.long("builds three changes")
def test_correction_of_a_refused_bundle_installs_after_the_printed_steps(operator):
    edit_spec(operator, OLD_TAG, kubelet_binary="/opt/missing/kubelet")
    operator.type("bundlegen build cluster.yaml")
    operator.run_bundle("create", expect=11)
    _, _, hint = install_version(operator, "2-configure", OLD_TAG, expect=11).partition("error: history: ")
    for command in find_commands(hint.partition("error: ")[0]):
        output = operator.type(command)
    # The last withdrawal prints the command that builds the change again.
    operator.type(find_commands(output)[-1])
    operator.run_bundle("3-create")


@pytest.mark.long("tests only a hint")
@pytest.mark.parametrize(
    ("required", "commands"),
    [
        (
            "2-adopt",
            [f"bundlegen withdraw cluster.yaml --change {name}" for name in ("3-configure ", "2-adopt")],
        ),
        ("2-add", ["bundlegen replace cluster.yaml infra0"]),
        ("2-restore", ["bundlegen restore cluster.yaml --snapshot FILE", "bundlegen report cluster.yaml"]),
    ],
)
def test_correction_hint_ends_with_the_commands_for_the_required_change(host, required, commands):
    output = host.expect_exit(11, configure_payload("3-configure", after=required, required=required))
    hint = output.partition("error: history: ")[2].partition("error: ")[0]
    assert find_commands(hint)[-len(commands) :] == commands


@pytest.mark.long("tests only a hint")
def test_restore_prints_a_stop_command_for_each_running_member(three):
    members = {name: THREE_MEMBERS[name] for name in ("infra0", "infra1")}
    output = run_restore(three, "--snapshot", put_snapshot(three), expect=11, members=members)
    assert re.findall(r"On (\w+).*run: (.*)", output) == [
        ("infra0", "sh infra0.run -- stop"),
        ("infra1", "sh infra1.run -- stop"),
        ("infra2", f"bash {CLUSTER_STATE_DIR}/bundle/install.sh uninstall --no-etcd"),
    ]
