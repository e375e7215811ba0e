"""Hosts whose real firewalld or ufw blocks one of etcd's ports or both, in either direction."""

import json
import re
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.e2e.rig.hardening import Hardening
from tests.support.e2e.clusters import ClusterHost, etcdctl, run_bundle
from tests.support.e2e.package_layers import make_package_layer
from tests.support.e2e.record_commands import read_record_commands, type_on_host
from tests.support.e2e.running_cluster import HEALTH
from tests.support.e2e.site_preparation import has_received_snapshot
from tests.support.operator import Operator

pytestmark = pytest.mark.long("needs the packages of both firewalls; shell/test_firewall_tables.py has the decisions")

FAILED, UNHEALTHY = 13, 14
ENABLE = {
    # The package's script would select the policy.
    "firewalld": "cd /usr/share/polkit-1/actions; cp -p org.fedoraproject.FirewallD1{.server.policy.choice,.policy}\n"
    "systemctl start firewalld",
    # The hosts cannot set kernel parameters or load modules.
    "ufw": "cp /usr/share/ufw/{*.rules,ufw.conf} /etc/ufw; sed -i /^IPT_SYSCTL/d /etc/default/ufw; ufw enable",
}
OPEN_ONLY = {
    "firewalld": "firewall-cmd --remove-port={closed}/tcp; firewall-cmd --add-port={opened}/tcp",
    "ufw": "ufw delete allow {closed}/tcp; ufw allow {opened}/tcp",
}
CLOSE_PEER_PORT = {"firewalld": "firewall-cmd --remove-port=2380/tcp", "ufw": "ufw delete allow 2380/tcp"}
OPENING_COMMAND = {"firewalld": "firewall-cmd --permanent", "ufw": "ufw allow"}
UNREACHED = "no other member has connected to this one"


def close_firewall(host, firewall):
    host.exec(["bash", "-ec", ENABLE[firewall]])


def follow_remedy(host, output):
    assert "TCP ports 2379 and 2380" in output
    host.exec(["bash", "-ec", re.findall(r"To admit every source in .*?, run: (.*)", output)[-1]], as_operator=True)


def assert_diagnosis_names_the_firewall(firewall, cluster, hosts):
    diagnosis = Operator(cluster.directory, hosts, cluster.name).diagnose()
    assert OPENING_COMMAND[firewall] in json.dumps(diagnosis), diagnosis


@contextmanager
def blocked(host, direction, port):
    """Drop new connections to a port, in a way that the installer cannot read."""
    hook = f"type filter hook {direction} priority -10"
    rule = f'{direction[0]}ifname "host0" tcp dport {port} ct state new drop'
    host.exec(["nft", "--file", "-"], stdin=f"table inet blocked {{ chain ports {{ {hook}; {rule}; }}; }}\n")
    yield
    host.exec(["nft", "delete", "table", "inet", "blocked"])


def assert_preflight_names_each_closed_port(host, change, firewall):
    """Leave the host with a firewall that admits only the peer port."""
    for port in ("2379", "2380"):
        with blocked(host, "output", port):
            preflight = run_bundle(host, change.bundle(host.name), "preflight", expect=None)
        assert f"infra0 (10.0.0.6) on port {port}" in preflight.stdout
    for closed, opened in (("2380", "2379"), ("2379", "2380")):
        host.exec(["bash", "-ec", OPEN_ONLY[firewall].format(opened=opened, closed=closed)])
        preflight = run_bundle(host, change.bundle(host.name), "preflight")
        assert re.search(rf"none of its rules names port {closed}( in the zone public)?\n", preflight.stdout)


def assert_verification_names_the_client_port(closed, site):
    """The host cannot notice what an unknown firewall does to that port, because replication does not need it."""
    commands = read_record_commands(site.change)
    command = next(command for command in commands if HEALTH in command.line and command.host == "infra0")
    health = type_on_host(site.hosts[0], command.line.replace("--wait 60", ""), check=False)
    assert health.returncode == UNHEALTHY
    assert re.search(rf"{closed.name} .*port 2379", health.stdout), health.stdout


def count_members(session, cluster, host):
    return len(
        etcdctl(session, cluster, "--endpoints", cluster.endpoint(0), "member", "list", keys_of=host).splitlines()
    )


@pytest.fixture(scope="module", params=ENABLE)
def site(request, make_cluster, boot):
    """Four hosts, of which the last two have a firewall. Each test continues with the change of the previous one."""
    cluster = make_cluster("closed", pki={"encryptionAlgorithm": "ECDSA-P256"})
    layer = make_package_layer("firewalls", "firewalld,ufw", ("firewalld", "ufw", "default/ufw"))
    machines = replace(cluster, hosts=(*cluster.hosts, ClusterHost("infra3", "10.0.0.9")))
    hosts = boot(machines, over=[layer], hardening=Hardening(has_firewall=False))
    return SimpleNamespace(firewall=request.param, change=cluster, hosts=hosts)


def test_new_cluster_does_not_call_an_unreached_member_healthy(site):
    """Such a member joins through the connections that it opens itself."""
    *others, closed = members = site.hosts[:3]
    for host in others:
        run_bundle(host, site.change.bundle(host.name))
    close_firewall(closed, site.firewall)
    assert_preflight_names_each_closed_port(closed, site.change, site.firewall)
    closed.exec(["bash", "-ec", CLOSE_PEER_PORT[site.firewall]])

    created = run_bundle(closed, site.change.bundle("infra2"))
    assert f"{site.firewall} is active, and none of its rules names port 2379 or 2380" in created.stderr
    assert UNREACHED in created.stderr
    assert "all members answer" not in created.stdout + created.stderr
    health = closed.sudo([HEALTH], check=False)
    assert (health.returncode, UNREACHED in health.stdout) == (UNHEALTHY, True)
    assert_diagnosis_names_the_firewall(site.firewall, site.change, members)
    follow_remedy(closed, health.stdout)
    with blocked(closed, "input", "2379"):
        assert_verification_names_the_client_port(closed, site)
    for host in members:
        host.exec([HEALTH, "--cluster", "--wait", "60"])


@pytest.mark.parametrize("operation", ["replace", "add"])
def test_joining_member_that_nobody_reaches_gets_no_vote_until_the_remedy(site, session, operation):
    if operation == "replace":
        closed, voters = site.hosts[2], 2
        closed.reset()
        site.change = site.change.replace_member(closed.name)
    else:
        closed, voters = site.hosts[3], 3
        site.change = site.change.edit_and_build(hosts=[{"name": h.name, "address": h.address} for h in site.hosts])
    bundle = site.change.bundle(closed.name)
    close_firewall(closed, site.firewall)
    failed = run_bundle(closed, bundle, "--wait", "30", expect=FAILED)
    assert f"error: {UNREACHED}" in failed.stderr
    assert count_members(session, site.change, site.hosts[0]) == voters
    assert_diagnosis_names_the_firewall(site.firewall, site.change, site.hosts[: voters + 1])

    assert_preflight_names_each_closed_port(closed, site.change, site.firewall)
    follow_remedy(closed, failed.stderr)
    with blocked(closed, "input", "2379"):
        assert "warning: ports" not in run_bundle(closed, bundle).stderr
        if operation == "add":
            run_bundle(site.hosts[0], site.change.bundle("infra0"))
        assert_verification_names_the_client_port(closed, site)
    assert has_received_snapshot(closed)
    closed.exec([HEALTH, "--cluster", "--wait", "60"])
    assert count_members(session, site.change, site.hosts[0]) == voters + 1
