"""Each way in which the installer stops etcd, on the leader, while one client watches and another has frozen."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from subprocess import PIPE, Popen

import pytest

from tests.e2e.rig import images
from tests.e2e.rig.host import Host
from tests.e2e.rig.watcher import etcdctl_argv
from tests.support.e2e.frozen_client import frozen_watch
from tests.support.e2e.running_cluster import ETCDCTL, HEALTH, RunningCluster, wait_until
from tests.support.e2e.shutdown import shut_down, stop_network_at_shutdown

pytestmark = pytest.mark.long("test_cluster.py stops etcd with a frozen client, through the same function")

KILLED = "sent SIGKILL to etcd"


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("stopped")


def find_endpoint(running: RunningCluster, host: Host) -> str:
    return running.cluster.endpoint(list(running.hosts).index(host.name))


def list_etcd_pids(host: Host) -> list[str]:
    return host.exec(["pgrep", "--exact", "etcd"], check=False).stdout.split()


@contextmanager
def stopping_unnoticed(running: RunningCluster, host: Host) -> Iterator[None]:
    """Make ``host`` the leader, and assert that clients do not notice the block. It must leave etcd starting."""
    running.move_leader(host.name)
    frozen = frozen_watch(running.session, find_endpoint(running, host), running.credentials)
    with frozen, running.background_writer() as writer:
        yield
        host.exec([HEALTH, "--cluster", "--no-hash", "--wait", "100"])
    assert writer.report.harm() == "", writer.report
    assert not writer.report.has_stalled_watch, writer.report


def test_new_flag_and_its_rollback_do_not_wait_for_kubelet_to_kill_etcd(running: RunningCluster) -> None:
    host, change = running.hosts["infra0"], running.build_with_etcd_flags(**{"snapshot-count": "30000"})
    with stopping_unnoticed(running, host):
        assert KILLED in running.run(change, host.name).stdout
    with stopping_unnoticed(running, host):
        assert KILLED in running.run(change, host.name, "rollback", "--yes").stdout
    assert "--snapshot-count=30000" not in running.etcd_flags(host.name)


def test_rollback_ends_etcd_while_kubelet_is_stopped(running: RunningCluster) -> None:
    host, change = running.hosts["infra1"], running.build_with_etcd_flags(**{"snapshot-count": "40000"})
    running.run(change, host.name)
    with stopping_unnoticed(running, host):
        host.exec(["systemctl", "stop", "kubelet"])
        running.run(change, host.name, "rollback", "--yes")
        assert "--snapshot-count=40000" not in running.etcd_flags(host.name)


def test_local_stop_ends_etcd(running: RunningCluster) -> None:
    host = running.hosts["infra2"]
    with stopping_unnoticed(running, host):
        running.run_installed_script(host.name, "stop", "--local", "--yes")
        assert list_etcd_pids(host) == []
        host.exec(["systemctl", "start", "kubelet"])


def test_local_stop_refuses_a_member_whose_vote_a_slow_election_needs(running: RunningCluster) -> None:
    slow, down, host = running.hosts.values()
    pids = list_etcd_pids(host)
    running.move_leader(down.name)
    slow.exec(["pkill", "-STOP", "--exact", "etcd"])
    down.exec(["sh", "-c", "systemctl stop kubelet && pkill -KILL --exact etcd"])
    try:
        wait_until(lambda: "has no leader" in host.exec([HEALTH], check=False).stdout)
        with slow.start(["sh", "-c", "sleep 8; pkill -CONT --exact etcd"]):
            installer = f"/var/lib/bundlegen/{running.cluster.name}/bundle/install.sh"
            result = host.exec(["bash", installer, "stop", "--local", "--yes"], check=False)
        assert (result.returncode, list_etcd_pids(host)) == (11, pids), result.stderr
        assert "would lose its quorum" in " ".join(result.stderr.split())
    finally:
        slow.exec(["pkill", "-CONT", "--exact", "etcd"])
        down.exec(["systemctl", "start", "kubelet"])
    host.exec([HEALTH, "--cluster", "--no-hash", "--wait", "100"])


def test_shutdown_closes_the_watches_before_the_network_goes_down(running: RunningCluster) -> None:
    host = running.hosts["infra2"]
    stop_network_at_shutdown(host)
    with stopping_unnoticed(running, host):
        shut_down(host)
        host.boot()


def test_request_in_flight_is_answered_before_etcd_ends(running: RunningCluster) -> None:
    """The request waits for a lock, which is released through another member only after etcd has got SIGTERM."""
    host, other = running.hosts["infra0"], running.hosts["infra1"]
    etcdctl = images.etcd_programs() / "usr/bin/etcdctl"
    through_other = etcdctl_argv(etcdctl, find_endpoint(running, other), running.credentials)
    lease = json.loads(running.session.run([*through_other, "lease", "grant", "300", "-w", "json"]).stdout)["ID"]
    running.session.run([*through_other, "put", "lock/first", ""])
    body = json.dumps({"name": "bG9jaw==", "lease": str(lease)})
    pki = "/etc/kubernetes/pki/etcd"
    connect = f"openssl s_client -quiet -connect 10.0.0.6:2379 -cert {pki}/peer.crt -key {pki}/peer.key 2> /dev/null"
    request = (
        f"printf 'POST /v3/lock/lock HTTP/1.0\\r\\nContent-Length: {len(body)}\\r\\n\\r\\n%s' '{body}' | {connect}"
    )
    release = 'while (: <> /dev/tcp/10.0.0.6/2379) 2> /dev/null; do sleep 0.05; done; sleep 0.5; exec "$@"'
    with stopping_unnoticed(running, host), other.start(["bash", "-c", request], stdout=PIPE) as waiting:
        wait_until(lambda: f"{lease:x}" in running.session.run([*through_other, "get", "--prefix", "lock/"]).stdout)
        with Popen(running.session.entering(["bash", "-c", release, "release", *through_other, "del", "lock/first"])):
            running.run_installed_script(host.name, "stop", "--local", "--yes")
        host.exec(["systemctl", "start", "kubelet"])
        assert " 200 " in waiting.communicate()[0].partition("\n")[0]


def test_new_ca_restarts_etcd_in_its_pod(running: RunningCluster) -> None:
    change = running.build_with_etcd_flags(**{"snapshot-count": "50000"})
    for name in running.hosts:
        running.run(change, name)
    first_round = running.cluster.rotate_ca()
    for name in running.hosts:
        running.run(first_round, name)
    running.update_client_credentials(first_round)
    first_round.import_receipts(running.hosts)
    second_round, host = running.cluster.rotate_ca(), running.hosts["infra0"]
    with stopping_unnoticed(running, host):
        assert KILLED in running.run(second_round, host.name, "--control-planes-ready").stdout


def test_stop_for_a_restore_and_its_rollback_keep_every_write(running: RunningCluster) -> None:
    host = running.hosts["infra1"]
    host.exec([ETCDCTL, "snapshot", "save", "/root/saved.db"])
    restore = running.cluster.restore(host.path("/root/saved.db"))
    with stopping_unnoticed(running, host):
        assert KILLED in running.run(restore, host.name, "stop", "--yes").stdout
        assert list_etcd_pids(host) == []
        running.run(restore, host.name, "rollback", "--yes")
