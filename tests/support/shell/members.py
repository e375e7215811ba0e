"""The members that etcd lists, and those beside the host under test."""

import hashlib
import json

from tests.support.shell.change_payloads import THREE

OTHERS = ("infra1", "infra2")


def first(data):
    """Of what etcd makes its identities of."""
    return hashlib.sha1(data).digest()[:8]


def born(url, token="token-1"):
    """The identity of a member that begins with this URL."""
    return str(int.from_bytes(first(f"{url}{token}".encode()), "big"))


def founded(*addresses, token="token-1"):
    """The identity of a cluster that begins with members there."""
    members = sorted(first(f"https://{address}:2380{token}".encode()) for address in addresses)
    return str(int.from_bytes(first(b"".join(members)), "big"))


IDENTITY = born("https://10.0.0.6:2380")
CLUSTER = founded(*THREE.values())
OWN = {"ID": IDENTITY, "name": "infra0", "peerURLs": ["https://10.0.0.6:2380"], "clientURLs": ["x"]}
STRANGER = {"ID": "9", "name": "other", "peerURLs": ["https://10.0.0.99:2380"], "clientURLs": ["x"]}


def listed(*extra, without="", cluster=CLUSTER):
    """The list as the others have it: themselves, and these."""
    found = [
        {"ID": str(number), "name": name, "peerURLs": [f"https://{THREE[name]}:2380"], "clientURLs": ["x"]}
        for number, name in enumerate(OTHERS, 1)
        if name != without
    ]
    header = {"cluster_id": cluster, "member_id": "1"}
    return json.dumps({"header": header, "members": [*found, *extra]}, separators=(", ", ":"))


def members(host):
    """The names that etcd lists, or the address where a member has none; a learner with a question mark."""
    found = json.loads(host.stubbed("members"))["members"]
    return {each.get("name", each["peerURLs"][0]) + "?" * each.get("isLearner", False) for each in found}


def requests(host):
    """What etcd was asked to change in the list."""
    return [line.split()[0] for line in host.stubbed("requests").splitlines()]


def end(host, *names):
    """Other hosts' members are stopped."""
    for name in names:
        host.execute("/bin/sh", "-c", f"kill -9 $(cat /var/stub/{name}/pid)")


def begin(host, name):
    """A member that was stopped is there again."""
    host.path(f"/var/stub/{name}").rename(host.path(f"/var/stub/{name}-before"))
    host.execute("/bin/ip", "address", "delete", f"{THREE[name]}/24", "dev", "lo")
    host.neighbour(name, THREE[name])


def end_own(host):
    """kubelet and etcd of the host under test are stopped."""
    host.execute("/bin/sh", "-c", "/usr/local/sbin/systemctl stop kubelet.service; kill -9 $(cat /var/stub/etcd-pid)")


def lose_log(host):
    host.execute("/bin/sh", "-c", "rm -r /var/lib/etcd/member/wal; kill -9 $(cat /var/stub/etcd-pid)")
    host.until(lambda: not host.path("/var/lib/etcd/member/wal").exists())
