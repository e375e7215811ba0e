"""The cluster anew from a snapshot: nobody of before runs, what was there is kept, and nothing is half-done."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE, restoring
from tests.support.shell.etcd_responses import DATABASE, WHOLE
from tests.support.shell.members import OTHERS, begin, end, end_own
from tests.support.shell.payload import POD, STATE
from tests.support.shell.restore import DATA, carry, outside, restored, run


@pytest.mark.long("it would refuse, and nothing is changed")
@pytest.mark.parametrize("folder", [f"{STATE}/snapshots", pytest.param("/srv/backup", marks=LONG)])
def test_one_that_is_kept_here_is_found(three, folder):
    """Beside the bundle there is none, and among those that are kept here there are others."""
    conf = {"BACKUP_SCHEDULE": "daily", "BACKUP_KEEP": "7", "BACKUP_DIR": folder}
    run(three, "stop", conf=conf)
    end(three, *OTHERS)
    run(three, expect=11, conf=conf)
    place = three.path(folder)
    place.mkdir(parents=True, exist_ok=True)
    (place / "prod-infra0-20260101T000000Z.db").write_bytes(b"another")
    (place / "prod-infra0-20260102T000000Z.db").write_bytes(WHOLE)
    run(three, conf=conf)
    assert three.path(f"{DATA}/snap/db").read_bytes() == DATABASE


@pytest.mark.long("test_refused.py, and e2e/test_restore.py")
def test_as_long_as_a_member_of_before_runs(three):
    stick = carry(three)
    run(three, "stop")
    end(three, "infra1")
    assert "stopped" in three.refuses(restoring(WHOLE), "--snapshot", stick)
    # one that says nothing may be one of before; the snapshot may be of one host alone
    three.stub("infra2/server.crt", "nothing")
    assert "stopped" in three.refuses(restoring(WHOLE), "--snapshot", stick)
    assert "stopped" in three.refuses(restoring(WHOLE, before={"infra0": "10.0.0.6"}), "--snapshot", stick)


@pytest.mark.long("e2e/test_restore.py: the second host begins while the first one runs")
def test_who_is_restored_is_no_member_of_before(three):
    stick = restored(three)
    cluster = three.path(f"{DATA}/cluster").read_text()
    run(three, "rollback")
    run(three, "stop")
    begin(three, "infra2")
    assert "stopped" in three.refuses(restoring(WHOLE), "--snapshot", stick)
    three.stub("infra2/cluster", cluster)
    run(three, "--snapshot", stick)


@pytest.mark.parametrize("content", [DATABASE, pytest.param(WHOLE[:-1], marks=LONG), pytest.param(None, marks=LONG)])
def test_another_snapshot(three, content):
    run(three, "stop")
    end(three, *OTHERS)
    words = ("--snapshot", carry(three, content)) if content else ()
    assert "snapshot" in three.refuses(restoring(WHOLE), *words)


@pytest.mark.long("e2e/test_restore.py loses the power there")
@pytest.mark.parametrize(
    "stubs",
    [
        {"restore-fails": "expected sha256 [1], got [2]"},
        pytest.param({"etcdutl-version": "none", "etcdctl-version": "3.6.4"}, marks=LONG),
    ],
)
def test_what_fails_leaves_the_data_alone(three, stubs):
    """No member of before is started again; the run goes on when the reason is gone, or back."""
    before, stick = outside(three), carry(three)
    run(three, "stop")
    end(three, *OTHERS)
    for name, text in stubs.items():
        three.stub(name, text)
    wal = next(three.path(f"{DATA}/wal").iterdir()).read_bytes()
    run(three, "--snapshot", stick, expect=13)
    assert next(three.path(f"{DATA}/wal").iterdir()).read_bytes() == wal
    assert not three.path(POD).exists()
    for name in stubs:
        three.path(f"/var/stub/{name}").unlink()
    run(three, "--snapshot", stick)
    run(three, "rollback")
    assert outside(three) == before


@pytest.mark.long("test_rollback.py: another cluster's bundle is refused")
def test_nothing_stops_in_vain(three):
    """Where nothing could restore, or for another cluster of the same name."""
    three.refuses(restoring(WHOLE, token="token-2-2-abcdef01", ca="two"), "stop")
    three.path("/usr/local/sbin/ctr").unlink()
    three.refuses(restoring(WHOLE), "stop")


@pytest.mark.long("a crashing etcd and a restore at the same time are rare")
def test_an_etcd_that_is_down_at_the_moment_is_stopped_as_well(three):
    """While its manifest is there, kubelet would start it over the restored data."""
    end_own(three)
    run(three, "stop")
    assert not three.path(POD).exists()


def test_a_kubelet_that_did_not_stop_etcd_runs_again_on_the_way_back(three):
    """One that fails again and again ends no container, so that the installer stops both."""
    three.stub("active", "activating\n")
    three.stub("kubelet-pace", "3 0")
    run(three, "stop")
    assert three.stubbed("active") == "inactive\n"
    run(three, "rollback")
    assert three.stubbed("active") == "active\n"


def test_the_manifest_of_an_etcd_that_somebody_else_stopped_comes_back(three):
    """Without `stop`, nothing has taken it away before the data is replaced."""
    before, stick = outside(three), carry(three)
    end_own(three)
    end(three, *OTHERS)
    folder = three.unpack(restoring(WHOLE))
    assert three.run_struck(folder, "--snapshot", stick, at="systemctl daemon-reload").returncode == -9
    run(three, "rollback")
    assert outside(three) == before


@pytest.mark.parametrize("written", ["down", pytest.param("nowhere", marks=pytest.mark.long("hosts of version 0.1"))])
def test_a_way_back_that_is_walked_twice(three, written):
    """Its end was lost: the data of before is in its place already, and must not be taken for what is to go.

    Version 0.1 did not write down whose data is here.
    """
    if written == "nowhere":
        three.path(f"{STATE}/member").unlink()
    before = outside(three)
    restored(three)
    ended = three.run_struck(three.unpack(restoring(WHOLE)), "rollback", at="/undone")
    assert (ended.struck, ended.returncode) == (True, -9), ended.said
    run(three, "rollback")
    assert outside(three) == before


@pytest.mark.long("needs another runtime than most have")
def test_with_cri_o(host, cri_o):
    """podman runs the same programs, and never looks for the image elsewhere."""
    run(host, "--snapshot", carry(host), conf={"RUNTIME_ENDPOINT": cri_o})
    assert host.path(f"{DATA}/snap/db").read_bytes() == DATABASE


@pytest.mark.long("test_quorum.py: the same of a member that was never restored")
def test_a_restored_member_keeps_the_quorum(host):
    """Members of before the restore do not count."""
    stick, before = carry(host), {"old0": "10.0.0.60"}
    run(host, "--snapshot", stick, before=before)
    for name in OTHERS:
        host.neighbour(name, THREE[name])
        host.stub(f"{name}/cluster", host.path(f"{DATA}/cluster").read_text())
    pod, pid = host.path(POD), host.stubbed("etcd-pid")
    pod.write_text(pod.read_text().replace("--snapshot-count=10000", "--snapshot-count=5"))
    host.until(lambda: host.stubbed("etcd-pid") not in ("", pid) and host.listens("10.0.0.6", 2379))
    host.stub("infra1/mode", "waiting")
    assert "quorum" in host.refuses(restoring(WHOLE, before=before), "--snapshot", stick)
    host.stub("infra1/mode", "healthy")
    run(host, "--snapshot", stick, before=before)
    assert "--snapshot-count=10000" in pod.read_text()


@pytest.mark.long("test_as_long_as_a_member_of_before_runs, which is asked before")
def test_one_of_before_that_comes_while_this_one_begins(three):
    """Asked again when the keys are open, which may have been sealed."""
    stick = carry(three)
    run(three, "stop")
    end(three, *OTHERS)
    log = next(three.path(f"{DATA}/wal").iterdir()).read_bytes()
    folder = three.unpack(restoring(WHOLE))
    ended = three.run_struck(
        folder, "--snapshot", stick, at=" tasks delete ", strike=lambda host: begin(host, "infra2")
    )
    assert (ended.struck, ended.returncode) == (True, 13), ended.said
    assert next(three.path(f"{DATA}/wal").iterdir()).read_bytes() == log
