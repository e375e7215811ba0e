"""Hosts whose real firewalld or ufw denies incoming connections, as on a new machine."""

import re
import shutil

import pytest

from tests.support.builds import run_cli_in_process
from tests.support.e2e.clusters import etcdctl, run_bundle, run_bundlegen
from tests.support.e2e.package_layers import make_package_layer
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("needs the packages of both firewalls; shell/test_firewall_tables.py has the decisions")

FAILED, UNHEALTHY = 13, 14
ENABLE = {
    # The package's script would select the policy.
    "firewalld": "cd /usr/share/polkit-1/actions; cp org.fedoraproject.FirewallD1{.server.policy.choice,.policy}\n"
    "systemctl start firewalld",
    # The hosts cannot set kernel parameters or load modules.
    "ufw": "cp /usr/share/ufw/{*.rules,ufw.conf} /etc/ufw; sed -i /^IPT_SYSCTL/d /etc/default/ufw; ufw enable",
}
OPEN_PEER_PORT = {"firewalld": "firewall-cmd --add-port=2380/tcp", "ufw": "ufw allow 2380/tcp"}
UNREACHED = "no other member has connected to this one"


def close_firewall(host, firewall):
    host.exec(["bash", "-ec", ENABLE[firewall]])


def follow_remedy(host, output):
    assert "TCP ports 2379 and 2380" in output
    host.exec(["bash", "-ec", re.findall(r"To admit every source in .*?, run: (.*)", output)[-1]])


def diagnose(cluster, hosts):
    run_bundlegen(["report", "cluster.yaml"], cluster.directory)
    for host in hosts:
        script = host.put(cluster.directory / f"out/{cluster.name}/report/report.run")
        host.exec(["sh", "-c", f"mkdir -p /root/report && sh {script} -- --output /root/report"])
        shutil.copytree(host.path("/root/report"), cluster.directory / "reports", dirs_exist_ok=True)
    output = run_cli_in_process(cluster.directory, "diagnose", "cluster.yaml", "reports").stdout
    shutil.rmtree(cluster.directory / "reports")
    print(output)
    return output


@pytest.mark.parametrize("firewall", ENABLE)
def test_closed_firewall_is_named_and_its_remedy_works(make_cluster, boot, session, firewall):
    cluster = make_cluster("closed", pki={"encryptionAlgorithm": "ECDSA-P256"})
    layer = make_package_layer("firewalls", "firewalld,ufw", ("firewalld", "ufw", "default/ufw"))
    *others, closed = hosts = boot(cluster, over=[layer])
    command = {"firewalld": "firewall-cmd --permanent", "ufw": "ufw allow"}[firewall]

    # In a new cluster, the member joins through the connections that it opens itself.
    close_firewall(closed, firewall)
    for host in others:
        run_bundle(host, cluster.bundle(host.name))
    created = run_bundle(closed, cluster.bundle("infra2"))
    assert f"{firewall} is active, and none of its rules names port 2379 or 2380" in created.stderr
    assert UNREACHED in created.stderr
    assert "all members answer" not in created.stdout + created.stderr
    health = closed.exec([HEALTH], check=False)
    assert (health.returncode, UNREACHED in health.stdout) == (UNHEALTHY, True)
    assert command in diagnose(cluster, hosts)
    follow_remedy(closed, health.stdout)
    for host in hosts:
        host.exec([HEALTH, "--cluster", "--wait", "60"])

    # A replacement that nobody reaches never gets a vote.
    closed.reset()
    close_firewall(closed, firewall)
    change = cluster.replace_member("infra2")
    failed = run_bundle(closed, change.bundle("infra2"), "--wait", "60", expect=FAILED)
    assert f"error: {UNREACHED}" in failed.stderr
    members = etcdctl(session, cluster, "--endpoints", cluster.endpoint(0), "member", "list", keys_of=others[0])
    assert len(members.splitlines()) == 2
    assert command in diagnose(change, hosts)

    closed.exec(["bash", "-ec", OPEN_PEER_PORT[firewall]])
    assert "none of its rules names port 2379\n" in run_bundle(closed, change.bundle("infra2"), "preflight").stdout
    for port in ("2379", "2380"):
        rule = ["OUTPUT", "-p", "tcp", "-d", "10.0.0.6", "--dport", port, "-j", "DROP"]
        closed.exec(["iptables", "-I", *rule])
        preflight = run_bundle(closed, change.bundle("infra2"), "preflight", expect=None)
        assert f"infra0 (10.0.0.6) on port {port}" in preflight.stdout
        closed.exec(["iptables", "-D", *rule])

    follow_remedy(closed, failed.stderr)
    assert "warning: ports" not in run_bundle(closed, change.bundle("infra2")).stderr
    others[0].exec([HEALTH, "--cluster", "--wait", "60"])
