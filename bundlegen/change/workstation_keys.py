"""The public halves of the keys that the workstation generated, which hosts keep when ``pki.keys`` becomes ``host``."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from bundlegen.pki import host_keys
from bundlegen.pki.catalog import KeySet, host_cert_requests
from bundlegen.pki.issuance import request_digest
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.spec.model import Cluster
from bundlegen.store import key_pairs
from bundlegen.store.history import History
from bundlegen.store.private_files import STORE_JSON, read_private_file


def load_workstation_keys(store: Path, spec: Cluster, history: History) -> dict[str, KeySet] | None:
    """Return the public keys that each host has before the switch, or None if only the history is available.

    A host is left out if the store has lost one of its certificates.
    """
    # If the latest change is the switch, it may be rebuilt.
    change = next((change for change in reversed(history.changes[-2:]) if not change.public_keys), None)
    if change is None:
        return {}
    if not os.path.lexists(store / STORE_JSON):
        return None
    cluster, keys_by_host = load_recorded_cluster(change, spec), dict[str, KeySet]()
    for host in cluster.all_hosts:
        keys = {}
        with suppress(FileNotFoundError, ValueError):
            for request in host_cert_requests(cluster, host, change.cert_generations.get(host.name, 0)):
                digest = request_digest(request, change.cas[-1])
                directory = key_pairs.leaf_dir_for_digest(store, host.name, request.name, digest)
                keys[request.name] = host_keys.extract_public_key(
                    read_private_file(directory / key_pairs.LEAF_FILES[0])
                )
            keys_by_host[host.name] = keys
    return keys_by_host
