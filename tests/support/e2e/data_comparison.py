"""The comparison of the members' data with which every end-to-end test ends. It does not rely on the installer."""

from __future__ import annotations

import json
import re
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from tests.e2e.rig import images
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session

_ATTEMPTS = 5


def assert_same_data(session: Session) -> None:
    """Assert that the serving members of each cluster on the session's hosts have the same hash at one revision."""
    hosts = [host for host in session.hosts if host.is_up and host.path("/etc/kubernetes/manifests/etcd.yaml").exists()]
    if len(hosts) < 2:
        return
    clusters: dict[int, dict[Host, int]] = defaultdict(dict)
    for host in hosts:
        status = query_member(session, host, "endpoint", "status").get("Status", {})
        # A learner does not serve its hash.
        if status.get("leader") and not status.get("errors") and not status.get("isLearner"):
            clusters[status["header"]["cluster_id"]][host] = status["header"]["revision"]
    for revisions in clusters.values():
        if len(revisions) > 1:
            _assert_same_hash(session, list(revisions), max(revisions.values()))


def _assert_same_hash(session: Session, members: Sequence[Host], revision: int) -> None:
    """Compare the hashes. A member may still have to reach ``revision``, and a compaction may have passed it."""
    for _ in range(_ATTEMPTS):
        replies = {
            host.name: query_member(session, host, "endpoint", "hashkv", f"--rev={revision}").get("HashKV", {})
            for host in members
        }
        hashes = {name: (reply.get("hash"), reply.get("compact_revision")) for name, reply in replies.items()}
        if all(replies.values()) and len(set(hashes.values())) == 1:
            return
        time.sleep(1)
        statuses = [query_member(session, host, "endpoint", "status").get("Status") for host in members]
        members = [host for host, status in zip(members, statuses, strict=True) if status]
        if len(members) < 2:
            return
        revision = max(status["header"]["revision"] for status in statuses if status)
    raise AssertionError(f"the members hold different data at revision {revision}: {hashes}")


def query_member(session: Session, host: Host, *arguments: str) -> dict[str, Any]:
    """Return the reply of a host's own etcd, or nothing if it does not accept the host's client certificate."""
    pki, address = host.shared_path("/etc/kubernetes/pki/etcd"), host.spec.addresses[0].partition("/")[0]
    options = (
        f"--endpoints=https://{f'[{address}]' if ':' in address else address}:{_read_client_port(host)}",
        *(f"--cacert={pki}/ca.crt", f"--cert={pki}/healthcheck-client.crt", f"--key={pki}/healthcheck-client.key"),
        *("--dial-timeout=2s", "--command-timeout=3s", "--write-out=json"),
    )
    result = session.run([images.etcd_programs() / "usr/bin/etcdctl", *options, *arguments], check=False)
    return json.loads(result.stdout)[0] if result.returncode == 0 else {}


def _read_client_port(host: Host) -> str:
    port = re.search(r"--advertise-client-urls=\S+:(\d+)", host.read("/etc/kubernetes/manifests/etcd.yaml"))
    return port[1] if port else "2379"
