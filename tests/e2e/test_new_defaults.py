"""A cluster that 0.10 created with its defaults, which a renewal gives the present ones."""

from __future__ import annotations

import pytest

from tests.support.e2e.clusters import GUIDE_ADDRESSES, BuiltCluster, ClusterHost
from tests.support.e2e.running_cluster import HEALTH, PKI, installed_cert_serials, served_cert_serials, start_cluster
from tests.support.frozen import thaw_case

pytestmark = pytest.mark.long("tests/unit/test_defaults.py covers the plan, and tests/shell the removal of the CA key")

TIMERS = ("bundlegen-health.timer", "bundlegen-snapshot.timer")


@pytest.fixture(scope="module")
def running(boot, session, tmp_path_factory):
    site = thaw_case("0.10.0", "test-hosts", tmp_path_factory.mktemp("release"))
    members = tuple(ClusterHost(f"infra{number}", address) for number, address in enumerate(GUIDE_ADDRESSES))
    return start_cluster(BuiltCluster("prod", site, members, 2379), boot, session, tmp_path_factory.mktemp("client"))


@pytest.fixture(scope="module")
def renewal(running):
    return running.cluster.renew()


def list_active_timers(host):
    return [timer for timer in TIMERS if host.exec(["systemctl", "is-active", timer], check=False).returncode == 0]


def find_ca_key(running, host):
    """Return the files on a host that contain the CA key."""
    line = (running.cluster.directory / "pki/prod/ca/ca.key").read_text().splitlines()[2]
    search = [
        "grep",
        "--recursive",
        "--files-with-matches",
        "--fixed-strings",
        "--file=-",
        "/etc",
        "/var/lib/bundlegen",
    ]
    return host.exec(search, stdin=line, check=False).stdout.split()


def test_renewal_brings_the_defaults_without_a_restart_or_a_lost_write(running, renewal):
    first = running.hosts["infra0"]
    assert (f"{PKI}/etcd/ca.key" in find_ca_key(running, first), list_active_timers(first)) == (True, [])
    pids = running.pids()
    with running.background_writer() as writer:
        for name in running.hosts:
            running.run(renewal, name)
    assert writer.report.harm() == "", writer.report
    assert running.pids() == pids
    for host in running.hosts.values():
        assert (find_ca_key(running, host), list_active_timers(host)) == ([], [*TIMERS])
        assert served_cert_serials(host) == installed_cert_serials(host)
        for timer in reversed(TIMERS):
            host.exec(["systemctl", "start", timer.replace(".timer", ".service")])
        assert list(host.path("/var/lib/bundlegen/prod/snapshots").glob("*.db"))


def test_rollback_returns_to_the_earlier_certificates_and_timers_but_not_the_ca_key(running, renewal):
    pids = running.pids()
    renewed = {name: installed_cert_serials(host) for name, host in running.hosts.items()}
    with running.background_writer() as writer:
        for name in reversed(running.hosts):
            running.run(renewal, name, "rollback")
    assert writer.report.harm() == "", writer.report
    assert running.pids() == pids
    for name, host in running.hosts.items():
        assert (find_ca_key(running, host), list_active_timers(host)) == ([], [])
        assert served_cert_serials(host) == installed_cert_serials(host) != renewed[name]
        host.exec([HEALTH, "--cluster"])
