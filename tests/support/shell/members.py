"""Helpers for the member list and the peers of the host under test."""

import hashlib
import json

from tests.support.shell.change_payloads import THREE_MEMBERS

PEER_NAMES = ("infra1", "infra2")


def _hash_id(data):
    """Return the first eight bytes of the SHA-1 digest, which etcd uses as an ID."""
    return hashlib.sha1(data).digest()[:8]


def compute_member_id(url, token="token-1"):
    """Return the ID of an initial member with this peer URL."""
    return str(int.from_bytes(_hash_id(f"{url}{token}".encode()), "big"))


def compute_cluster_id(*addresses, token="token-1"):
    """Return the ID of a cluster whose initial members have these addresses."""
    members = sorted(_hash_id(f"https://{address}:2380{token}".encode()) for address in addresses)
    return str(int.from_bytes(_hash_id(b"".join(members)), "big"))


LOCAL_MEMBER_ID = compute_member_id("https://10.0.0.6:2380")
CLUSTER_ID = compute_cluster_id(*THREE_MEMBERS.values())
LOCAL_MEMBER = {"ID": LOCAL_MEMBER_ID, "name": "infra0", "peerURLs": ["https://10.0.0.6:2380"], "clientURLs": ["x"]}
UNKNOWN_MEMBER = {"ID": "9", "name": "other", "peerURLs": ["https://10.0.0.99:2380"], "clientURLs": ["x"]}


def member_list_json(*extra, without="", cluster=CLUSTER_ID):
    """Return a member list response with the two peers and the ``extra`` members."""
    members = [
        {"ID": str(number), "name": name, "peerURLs": [f"https://{THREE_MEMBERS[name]}:2380"], "clientURLs": ["x"]}
        for number, name in enumerate(PEER_NAMES, 1)
        if name != without
    ]
    header = {"cluster_id": cluster, "member_id": "1"}
    return json.dumps({"header": header, "members": [*members, *extra]}, separators=(", ", ":"))


def read_member_names(host):
    """Return the listed members' names, or peer URLs if unnamed. A learner has a trailing question mark."""
    members = json.loads(host.read_stub("members"))["members"]
    return {member.get("name", member["peerURLs"][0]) + "?" * member.get("isLearner", False) for member in members}


def read_membership_requests(host):
    """Return the verbs of the membership changes that etcd has applied."""
    return [line.split()[0] for line in host.read_stub("requests").splitlines()]


def kill_peers(host, *names):
    for name in names:
        host.execute("/bin/sh", "-c", f"kill -9 $(cat /var/stub/{name}/pid)")


def restart_peer(host, name):
    """Start a peer that was killed, with default stub settings."""
    host.path(f"/var/stub/{name}").rename(host.path(f"/var/stub/{name}-before"))
    host.execute("/bin/ip", "address", "delete", f"{THREE_MEMBERS[name]}/24", "dev", "lo")
    host.start_peer(name, THREE_MEMBERS[name])


def stop_local_member(host):
    """Stop kubelet and kill etcd on the host under test."""
    host.execute("/bin/sh", "-c", "/usr/local/sbin/systemctl stop kubelet.service; kill -9 $(cat /var/stub/etcd-pid)")


def delete_wal(host):
    host.execute("/bin/sh", "-c", "rm -r /var/lib/etcd/member/wal; kill -9 $(cat /var/stub/etcd-pid)")
    host.wait_until(lambda: not host.path("/var/lib/etcd/member/wal").exists())


def lose_address(host, address):
    """Stop the local member, and take its address off the network interface."""
    stop_local_member(host)
    host.wait_until(lambda: not host.is_listening(address, 2380))
    script = f"""echo 1 > /proc/sys/net/ipv4/conf/lo/promote_secondaries; ip address delete {address}/24 dev lo
        ip route add local {address} dev lo"""
    assert host.execute("/bin/sh", "-ec", script).returncode == 0
