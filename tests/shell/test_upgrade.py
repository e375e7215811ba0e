"""Upgrades and their rollbacks, which are refused if the target etcd version could not start."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, upgrade_payload
from tests.support.shell.etcd_responses import version_response
from tests.support.shell.members import stop_local_member
from tests.support.shell.payload import POD_MANIFEST

IMAGE = "registry.k8s.io/etcd:{}"
UPGRADED_VERSION = version_response("3.6.4", "3.6.0")


def upgrade_to(tag):
    return upgrade_payload(image=IMAGE.format(tag), members=THREE_MEMBERS)


def set_member_versions(host, text):
    for name in ("version", "infra1/version", "infra2/version"):
        host.set_stub(name, text)


@pytest.mark.long("etcd is rarely down during an upgrade")
def test_upgrade_checks_versions_while_local_etcd_is_down(three):
    """After a kubelet package update, etcd may be down briefly, or until this upgrade is installed."""
    stop_local_member(three)
    assert "versions" in three.expect_refusal(upgrade_to("3.6.4-0"))
    with three.path(POD_MANIFEST).open("a") as file:
        file.write(f"    image: {IMAGE.format('3.5.15-0')}\n")
    assert "versions" in three.expect_refusal(upgrade_to("3.6.4-0"))
    set_member_versions(three, version_response("3.5.26", "3.5.0"))
    three.expect_exit(0, upgrade_to("3.5.26-0"), "--no-snapshot", "--ignore", "edits")


# The v2 request (WAL entry 7) that etcd 3.4.23 wrote for a health check, and the one that etcd 3.5 writes at startup.
V2_HEALTH_REQUEST = bytes(48) + bytes.fromhex("08001002180722 2c08 8794b5c09bd1a8a0a001 120451474554 1a00220028003200")
V2_PUBLISH_REQUEST = V2_HEALTH_REQUEST.replace(b"\x04QGET", b"\x03PUT")


@pytest.mark.parametrize(
    ("cluster_version", "server_version", "tag", "wal_entry"),
    [
        ("3.5.0", "3.5.26", "3.6.4-0", V2_HEALTH_REQUEST),
        pytest.param("3.6.0", "3.6.11", "3.7.1-0", V2_PUBLISH_REQUEST, marks=LONG),
    ],
    ids=["3.6", "3.7"],
)
def test_upgrade_refuses_while_wal_has_v2_requests_after_the_last_snapshot(
    three, cluster_version, server_version, tag, wal_entry
):
    """The new version fails on such requests, but does not read entries that precede etcd's latest snapshot."""
    set_member_versions(three, version_response(server_version, cluster_version))
    (wal,) = three.path("/var/lib/etcd/member/wal").iterdir()
    wal.write_bytes(wal.read_bytes() + wal_entry)
    assert "v2-requests" in three.expect_refusal(upgrade_to(tag))
    three.write("/var/lib/etcd/member/snap/0000000000000002-000000000000000a.snap")
    three.expect_exit(0, upgrade_to(tag), "preflight")


def test_rollback_refuses_once_cluster_version_has_increased(three):
    three.expect_exit(0, upgrade_to("3.5.26-0"), "--no-snapshot")
    set_member_versions(three, UPGRADED_VERSION)
    three.expect_refusal(upgrade_to("3.5.26-0"), "rollback")
    set_member_versions(three, version_response("3.6.4", "3.5.0"))
    three.expect_exit(0, upgrade_to("3.5.26-0"), "rollback")


@pytest.mark.long("the previous image is rarely removed")
def test_rollback_refuses_when_previous_image_is_missing(three):
    pod = three.path(POD_MANIFEST)
    pod.write_text(pod.read_text().replace(IMAGE.format("3.5.15-0"), IMAGE.format("3.5.14-0")))
    three.expect_exit(0, upgrade_to("3.5.15-0"), "--no-snapshot", "--ignore", "edits")
    three.expect_refusal(upgrade_to("3.5.15-0"), "rollback")
    three.set_stub("images", f"{three.read_stub('images')}{IMAGE.format('3.5.14-0')}\n")
    three.expect_exit(0, upgrade_to("3.5.15-0"), "rollback")
