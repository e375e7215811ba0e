"""The members that etcd lists, and those beside the host under test."""

import hashlib
import json

from tests.support.shell.change_payloads import THREE_MEMBERS

PEER_NAMES = ("infra1", "infra2")


def first(data):
    """Of what etcd makes its identities of."""
    return hashlib.sha1(data).digest()[:8]


def compute_member_id(url, token="token-1"):
    """The identity of a member that begins with this URL."""
    return str(int.from_bytes(first(f"{url}{token}".encode()), "big"))


def compute_cluster_id(*addresses, token="token-1"):
    """The identity of a cluster that begins with members there."""
    members = sorted(first(f"https://{address}:2380{token}".encode()) for address in addresses)
    return str(int.from_bytes(first(b"".join(members)), "big"))


LOCAL_MEMBER_ID = compute_member_id("https://10.0.0.6:2380")
CLUSTER_ID = compute_cluster_id(*THREE_MEMBERS.values())
LOCAL_MEMBER = {"ID": LOCAL_MEMBER_ID, "name": "infra0", "peerURLs": ["https://10.0.0.6:2380"], "clientURLs": ["x"]}
UNKNOWN_MEMBER = {"ID": "9", "name": "other", "peerURLs": ["https://10.0.0.99:2380"], "clientURLs": ["x"]}


def member_list_json(*extra, without="", cluster=CLUSTER_ID):
    """The list as the others have it: themselves, and these."""
    found = [
        {"ID": str(number), "name": name, "peerURLs": [f"https://{THREE_MEMBERS[name]}:2380"], "clientURLs": ["x"]}
        for number, name in enumerate(PEER_NAMES, 1)
        if name != without
    ]
    header = {"cluster_id": cluster, "member_id": "1"}
    return json.dumps({"header": header, "members": [*found, *extra]}, separators=(", ", ":"))


def read_member_names(host):
    """The names that etcd lists, or the address where a member has none; a learner with a question mark."""
    found = json.loads(host.read_stub("members"))["members"]
    return {each.get("name", each["peerURLs"][0]) + "?" * each.get("isLearner", False) for each in found}


def read_membership_requests(host):
    """What etcd was asked to change in the list."""
    return [line.split()[0] for line in host.read_stub("requests").splitlines()]


def kill_peers(host, *names):
    """Other hosts' members are stopped."""
    for name in names:
        host.execute("/bin/sh", "-c", f"kill -9 $(cat /var/stub/{name}/pid)")


def restart_peer(host, name):
    """A member that was stopped is there again."""
    host.path(f"/var/stub/{name}").rename(host.path(f"/var/stub/{name}-before"))
    host.execute("/bin/ip", "address", "delete", f"{THREE_MEMBERS[name]}/24", "dev", "lo")
    host.start_peer(name, THREE_MEMBERS[name])


def stop_local_member(host):
    """kubelet and etcd of the host under test are stopped."""
    host.execute("/bin/sh", "-c", "/usr/local/sbin/systemctl stop kubelet.service; kill -9 $(cat /var/stub/etcd-pid)")


def delete_wal(host):
    host.execute("/bin/sh", "-c", "rm -r /var/lib/etcd/member/wal; kill -9 $(cat /var/stub/etcd-pid)")
    host.wait_until(lambda: not host.path("/var/lib/etcd/member/wal").exists())
