"""No etcd is upgraded from where the new one would not start, and none goes back that would not start any more."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, upgrade_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT, snapshot_response, version_response
from tests.support.shell.members import stop_local_member
from tests.support.shell.payload import CLUSTER_STATE_DIR, POD_MANIFEST

IMAGE = "registry.k8s.io/etcd:{}"
GONE_UP = version_response("3.6.4", "3.6.0")


def to(tag):
    return upgrade_payload(image=IMAGE.format(tag), members=THREE_MEMBERS)


def set_all(host, text):
    for name in ("version", "infra1/version", "infra2/version"):
        host.set_stub(name, text)


@pytest.mark.long("test_snapshot.py")
def test_with_a_snapshot(three):
    """Without one it does not begin, unless that is wanted."""
    pid = three.read_stub("etcd-pid")
    three.set_stub("snapshot", snapshot_response()[:-100])
    three.expect_exit(13, to("3.5.15-0"))
    assert three.read_stub("etcd-pid") == pid
    three.set_stub("snapshot", snapshot_response())
    three.expect_exit(0, to("3.5.15-0"))
    assert three.read_stub("etcd-pid") != pid
    (snapshot,) = three.path(f"{CLUSTER_STATE_DIR}/snapshots").iterdir()
    assert snapshot.read_bytes() == VALID_SNAPSHOT


@pytest.mark.long("a rare moment")
def test_where_no_etcd_runs_at_the_moment(three):
    """As after kubelet's package was changed: it starts etcd again in ten seconds, or cannot before this upgrade."""
    stop_local_member(three)
    assert "versions" in three.expect_refusal(to("3.6.4-0"))
    with three.path(POD_MANIFEST).open("a") as file:
        file.write(f"    image: {IMAGE.format('3.5.15-0')}\n")
    assert "versions" in three.expect_refusal(to("3.6.4-0"))
    set_all(three, version_response("3.5.26", "3.5.0"))
    three.expect_exit(0, to("3.5.26-0"), "--no-snapshot")


# What etcd 3.4.23 wrote to its log when it was asked for its health: the entry with the index 7, after others. And as
# every 3.5 writes one when it starts.
ASKED_HEALTH = bytes(48) + bytes.fromhex("08001002180722 2c08 8794b5c09bd1a8a0a001 120451474554 1a00220028003200")
PUBLISHED = ASKED_HEALTH.replace(b"\x04QGET", b"\x03PUT")


@pytest.mark.parametrize(
    ("runs", "least", "tag", "request_"),
    [
        ("3.5.0", "3.5.26", "3.6.4-0", ASKED_HEALTH),
        pytest.param("3.6.0", "3.6.11", "3.7.1-0", PUBLISHED, marks=LONG),
    ],
    ids=["3.6", "3.7"],
)
def test_what_an_older_etcd_left_in_the_log(three, runs, least, tag, request_):
    """The next etcd does not start on it; what is older than etcd's own newest snapshot it does not read."""
    set_all(three, version_response(least, runs))
    (log,) = three.path("/var/lib/etcd/member/wal").iterdir()
    log.write_bytes(log.read_bytes() + request_)
    for index in ("", "0006"):
        if index:
            three.write(f"/var/lib/etcd/member/snap/0000000000000002-000000000000{index}.snap")
        assert "v2-requests" in three.expect_refusal(to(tag))
    three.write("/var/lib/etcd/member/snap/0000000000000002-000000000000000a.snap")
    three.expect_exit(0, to(tag), "preflight")


def test_no_way_back_once_the_cluster_has_gone_up(three):
    three.expect_exit(0, to("3.5.26-0"), "--no-snapshot")
    set_all(three, GONE_UP)
    three.expect_refusal(to("3.5.26-0"), "rollback")
    set_all(three, version_response("3.6.4", "3.5.0"))
    three.expect_exit(0, to("3.5.26-0"), "rollback")


@pytest.mark.long("who removes images has to bring them again")
def test_no_way_back_without_the_image_of_before(three):
    pod = three.path(POD_MANIFEST)
    pod.write_text(pod.read_text().replace(IMAGE.format("3.5.15-0"), IMAGE.format("3.5.14-0")))
    three.expect_exit(0, to("3.5.15-0"), "--no-snapshot")
    three.expect_refusal(to("3.5.15-0"), "rollback")
    three.set_stub("images", f"{three.read_stub('images')}{IMAGE.format('3.5.14-0')}\n")
    three.expect_exit(0, to("3.5.15-0"), "rollback")


@pytest.mark.long("test_no_way_back_once_the_cluster_has_gone_up asks the same")
def test_a_failure_after_the_cluster_has_gone_up_undoes_nothing(three):
    """What was there before could not start again. The same bundle goes on from there."""
    three.set_stub("kubelet-pace", "1 0")
    new_etcd = "old=$(< /var/stub/etcd-pid); while [[ $(< /var/stub/etcd-pid) == $old ]]; do /bin/sleep 0.05; done"
    every_member_says = f"echo '{GONE_UP}' | tee /var/stub/{{,infra1/,infra2/}}version > /dev/null"
    three.set_stub("while-it-sleeps-0.1", f"{new_etcd}; {every_member_says}; kill -TERM $PPID\n")
    three.expect_exit(13, to("3.5.26-0"), "--no-snapshot")
    assert three.path(f"{CLUSTER_STATE_DIR}/transaction/journal").exists()
    pid = three.read_stub("etcd-pid")
    three.expect_exit(0, to("3.5.26-0"), "--no-snapshot")
    assert three.read_stub("etcd-pid") == pid
    assert not three.path(f"{CLUSTER_STATE_DIR}/transaction").exists()
