"""The rollback of a minor upgrade, and new members meanwhile, with the downgrade of ``stubs/versions.py``."""

import json
import subprocess
from dataclasses import replace

import pytest

from bundlegen import layout
from bundlegen.procedure.outline import outline_record
from bundlegen.procedure.registry import build_procedure
from tests.support import records
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, add_payload, replace_payload, upgrade_payload
from tests.support.shell.member_data import set_peer_status, set_peer_statuses, write_member_data
from tests.support.shell.members import (
    LOCAL_MEMBER,
    LOCAL_MEMBER_ID,
    PEER_NAMES,
    kill_peers,
    member_list_json,
    read_member_names,
    read_membership_requests,
    stop_local_member,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, POD_MANIFEST, Payload
from tests.support.way_back import go_back_with_broken_member

COPY_DIR = f"{CLUSTER_STATE_DIR}/bundle"
OLD, NEW = "3.5.26", "3.6.14"
CANCEL = "bundlegen-etcdctl downgrade cancel"


def with_version(make_payload, version):
    """Return a payload whose image, and the stub that it starts, have this version."""
    image = f"registry.k8s.io/etcd:{version}-0"
    conf = {"ETCD_IMAGE": image, "ETCD_IMAGE_EXACT": "yes"}
    payload = make_payload(members=THREE_MEMBERS, etcd_argument=f"--stub-version={version}", conf=conf)
    mode, manifest = payload.files[POD_MANIFEST]
    payload.files[POD_MANIFEST] = mode, manifest.replace(b"registry.k8s.io/etcd:3.5.15-0", image.encode())
    return payload


def set_peer_versions(host, *versions):
    for name, version in zip(PEER_NAMES, versions, strict=True):
        host.set_stub(f"version-{THREE_MEMBERS[name]}", version)


def set_cluster_version(host, version, target="", **fields):
    host.set_stub("cluster-version", json.dumps({"version": version, "target": target, **fields}))


def prepare(host, *versions):
    images = "".join(f"registry.k8s.io/etcd:{version}-0\n" for version in versions)
    host.set_stub("images", host.read_stub("images") + images)
    set_peer_statuses(host)


def install_member(host, version):
    prepare(host, version)
    host.ensure_installed(with_version(Payload, version))
    host.set_stub("members", member_list_json(LOCAL_MEMBER))
    host.set_stub(f"version-{host.address}", version)
    set_peer_status(host, ".", LOCAL_MEMBER_ID)


def upgrade_cluster(host, old=OLD, new=NEW):
    """Install the old version, upgrade all members, and return this host's payload of the upgrade."""
    install_member(host, old)
    prepare(host, new)
    set_peer_versions(host, new, new)
    set_cluster_version(host, f"{old.rpartition('.')[0]}.0")
    upgrade = with_version(upgrade_payload, new)
    host.expect_exit(0, upgrade, "--no-snapshot")
    return upgrade


def break_member(host):
    stop_local_member(host)
    host.wait_until(lambda: not host.is_listening(host.address, 2380))
    write_member_data(host)


def rejoin(host, status):
    result = host.run(COPY_DIR, "rejoin")
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout + result.stderr


@pytest.mark.parametrize(("old", "new"), [(OLD, NEW), pytest.param(NEW, "3.7.1", marks=LONG)])
def test_rollback_plan_leads_back_with_one_member_broken(beside_two, old, new):
    host = beside_two
    upgrade = upgrade_cluster(host, old, new)
    break_member(host)
    outline = outline_record(records.parse_record(records.make_upgrade_record()))
    hosts = tuple(replace(item, name=name) for item, name in zip(outline.hosts, THREE_MEMBERS, strict=True))
    outline = replace(outline, cluster="test", hosts=hosts, previous_etcd_tag=old, etcd_tag=new)

    def run(name, command):
        program, *words = command.split()
        if program == "bash":
            return host.run(COPY_DIR, *words[1:])
        if program != "sh":
            return host.run(
                COPY_DIR, {layout.ETCDCTL_COMMAND: "etcdctl", layout.HEALTH_COMMAND: "health"}[program], *words
            )
        is_lowered = json.loads(host.read_stub("cluster-version"))["version"].startswith(old[:4])
        if name == "infra0" or not is_lowered:
            return host.install(upgrade, "rollback")
        # Only this host has an installer, so a peer's rollback is reduced to its effect.
        host.set_stub(f"version-{THREE_MEMBERS[name]}", old)
        return subprocess.CompletedProcess(command, 0, "", "")

    go_back_with_broken_member(build_procedure(outline).rollback, run, "test", "infra0")
    assert {host.read_stub(f"version-{address}") for address in THREE_MEMBERS.values()} == {old}
    assert read_membership_requests(host) == ["remove", "add", "promote"]
    host.wait_until(lambda: host.execute(HEALTH) and not json.loads(host.read_stub("cluster-version"))["target"])


def test_refused_rollback_prints_only_the_steps_that_can_work(beside_two):
    host = beside_two
    upgrade = upgrade_cluster(host)
    assert "downgrade enable 3.5" in host.expect_exit(11, upgrade, "rollback")

    set_cluster_version(host, "3.5.0", "3.5.0", storage="3.6.0")
    output = host.expect_exit(11, upgrade, "rollback")
    assert ("endpoint status" in output, "downgrade enable" in output) == (True, False)

    kill_peers(host, "infra2")
    set_cluster_version(host, "3.6.0")
    output = host.expect_exit(11, upgrade, "rollback")
    assert "infra2 (10.0.0.8) does not respond" in output
    assert ("downgrade enable" in output, "bundlegen restore" in output) == (False, False)

    # The manual's way out for a member that cannot be repaired.
    host.set_stub("members", member_list_json(LOCAL_MEMBER, without="infra2"))
    assert "downgrade enable 3.5" in host.expect_exit(11, upgrade, "rollback")


@pytest.mark.parametrize(
    ("own", "peers", "cluster", "target", "text"),
    [
        (NEW, (OLD, NEW), "3.5.0", "3.5.0", f"on infra2: /usr/local/sbin/{CANCEL}"),
        # Without this member, etcd would raise the cluster version before it could be added again.
        (OLD, (NEW, NEW), "3.5.0", "", "would not admit etcd 3.5.26"),
    ],
    ids=["downgrade", "last of the old version"],
)
def test_rejoin_keeps_a_member_that_etcd_would_not_admit_again(beside_two, own, peers, cluster, target, text):
    host = beside_two
    install_member(host, own)
    break_member(host)
    set_peer_versions(host, *peers)
    set_cluster_version(host, cluster, target)
    before = host.tree()
    assert text in rejoin(host, 11)
    assert (read_membership_requests(host), host.tree()) == ([], before)


def test_rejoin_waits_for_the_end_of_a_downgrade_that_only_this_member_holds_up(beside_two):
    """No host has an etcdctl that could cancel it, but etcd ends it once this member has left."""
    host = beside_two
    install_member(host, OLD)
    break_member(host)
    set_peer_versions(host, OLD, OLD)
    set_cluster_version(host, "3.5.0", "3.5.0")
    rejoin(host, 0)
    assert read_member_names(host) == {*THREE_MEMBERS}


@pytest.mark.parametrize(
    ("make_payload", "listed", "check"),
    [(add_payload, [], "joining"), (replace_payload, [LOCAL_MEMBER], "replaceable")],
)
def test_bundle_changes_no_membership_unless_etcd_would_admit_its_member(beside_two, make_payload, listed, check):
    host = beside_two
    prepare(host, OLD, NEW)
    host.set_stub("members", member_list_json(*listed))
    set_peer_versions(host, NEW, NEW)
    for version, target in ((NEW, "3.5.0"), (OLD, "")):
        set_cluster_version(host, "3.6.0", target)
        assert host.expect_refusal(with_version(make_payload, version)) == {check}
    assert read_membership_requests(host) == []

    host.expect_exit(0, with_version(make_payload, NEW))
    # A member that has joined needs no admission, so its bundle can still repair it.
    set_cluster_version(host, "3.6.0", "3.5.0")
    host.path(HEALTH).unlink()
    host.expect_exit(0, with_version(make_payload, NEW))
