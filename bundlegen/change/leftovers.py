"""Keys and certificates that a failed build left in the store.

The store saves them before the bundles are written and never deletes a key, so a later build normally reuses them. If
it cannot, the user gets the command that moves them aside.
"""

from __future__ import annotations

import shlex
from datetime import datetime
from pathlib import Path

from bundlegen.errors import StoreError
from bundlegen.plan.model import Plan
from bundlegen.spec.model import Cluster
from bundlegen.store import external_ca, key_pairs, store_json
from bundlegen.store.history import History
from bundlegen.store.inventory import load_inventory
from bundlegen.store.private_files import STORE_JSON
from bundlegen.system.prose import mark_command


def require_reusable_first_ca(store: Path, cluster: Cluster, history: History) -> None:
    """Raise StoreError if a store without changes has another CA than ``cluster``. There is nothing to rotate."""
    if history.latest is not None or history.is_inherited:
        return
    info = store_json.load_store_info(store / STORE_JSON, cluster.name)
    if info is None:
        return
    files = cluster.pki.ca_files
    if files is None:
        is_same_ca = not info.ca.is_external
    else:
        external = external_ca.load_readable_ca(files, store)
        is_same_ca = external is None or external.fingerprint == info.ca.fingerprint
    if not is_same_ca:
        destination = f"{store.parent.absolute()}.unused-{cluster.name}-{info.ca.fingerprint[:8]}"
        raise StoreError(
            f"{store} was created by an unfinished build, using a CA that does not match pki.ca",
            hint="revert the edit to pki.ca, or, if no host uses this store, run: "
            + mark_command(shlex.join(["mv", "--", str(store), destination])),
        )


def require_unexpired_leftovers(store: Path, plan: Plan, history: History, now: datetime) -> None:
    """Raise StoreError if ``plan`` would reuse expired certificates of a new host, which ``renew`` cannot replace."""
    if plan.outcome.name != "new" or history.is_inherited or not (store / STORE_JSON).exists():
        return
    new_hosts = {
        host
        for host, generation in plan.cert_generations.items()
        if generation >= history.next_cert_generation(host) and (store / key_pairs.HOSTS_DIR / host).exists()
    }
    # An explicitly requested operation skips the generations that are in the store.
    if not new_hosts or plan.operation.is_explicit:
        return
    inventory = load_inventory(store, plan.required_certificates, now, expired=True)
    if inventory.signer is None:
        return
    expired = [
        str(key_pairs.leaf_dir(store, request, inventory.signer.certificate))
        for request, pair in inventory.existing_pairs.items()
        if request.host in new_hosts and now > pair.certificate.not_valid_after_utc
    ]
    if expired:
        destination = str(store / f"unused-{now:%Y%m%dT%H%M%SZ}")
        commands = (["mkdir", "-m", "700", "--", destination], ["mv", "--", *expired, destination])
        raise StoreError(
            f"a failed build left certificates for {plan.name} in {store}, and they have expired",
            hint="they are not used in any bundle; to issue new ones, run: "
            + mark_command(" && ".join(map(shlex.join, commands))),
        )
