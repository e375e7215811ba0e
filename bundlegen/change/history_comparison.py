"""The previous change in the store's history, as a change record carries it.

It needs the recorded specification, checksums and certificates, but never the key of an earlier CA, whose passphrase
may be lost.
"""

from __future__ import annotations

from typing import Final

from bundlegen.bundle.entry import sha256
from bundlegen.pki import catalog
from bundlegen.pki.catalog import CaSelection, RequiredCertificates
from bundlegen.plan.model import Plan
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.record.previous import ChangeIdentity, PreviousChange, PreviousHost
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.lineage import list_payload_digests
from bundlegen.store.store import IssuedCertificates, Store

_MAY_SKIP_KUBELET_CONFIG: Final = ("renew", "rotate-ca", "add", "replace", "remove")
"""The operations in which a member's task can be a renewal, which installs no file that restarts a service."""


def find_installed_checksums(plan: Plan, host: str) -> dict[str, str]:
    """Return the recorded checksums of the files that ``host`` has before ``plan``, or none if they are unknown.

    Another version of bundlegen may have rendered another kubelet configuration from the same specification. The host
    keeps that through a renewal or a regeneration, so the next change that installs the file restarts kubelet.
    """
    history, cluster = plan.prior_history, plan.previous_cluster
    changes = history.list_changes_for(host)
    if not changes:
        return {}
    checksums = dict(changes[-1].hosts[host].files)
    if cluster is None or plan.operation.name in _MAY_SKIP_KUBELET_CONFIG:
        return checksums
    source = next((change for change in changes[::-1] if change.operation not in _MAY_SKIP_KUBELET_CONFIG), changes[0])
    first_build = next(build for build in history.builds if build.id == source.id)
    path = cluster.kubelet.config_file
    if path in checksums:
        checksums[path] = first_build.hosts[host].files.get(path, checksums[path])
    return checksums


def describe_previous_change(plan: Plan, store: Store, store_token: str) -> PreviousChange | None:
    """Return the change that ``plan`` follows, or None for a first change."""
    history, cluster = plan.prior_history, plan.previous_cluster
    previous = history.latest
    if previous is None or cluster is None:
        return None
    issued = _load_certificates(previous, cluster, store)
    leaves, specs, members = issued.leaves, {host.name: host for host in cluster.all_hosts}, previous.members_by_name
    # The ID also covers the certificates of the hosts that left in that change. Older entries do not list them.
    if not previous.certificates and previous.hosts.keys() - specs.keys() and len(history.changes) > 1:
        earlier = history.changes[-2]
        leaves = {**_load_certificates(earlier, load_recorded_cluster(earlier, cluster), store).leaves, **leaves}
    hosts = []
    for name in (name for name in plan.hosts if name in specs):
        pairs = {spec.name: leaves.get((name, spec.name)) for spec in catalog.leaf_specs(specs[name])}
        latest = history.latest_change_for(name)
        if all(pairs.values()):
            host = PreviousHost(
                name=name,
                bundlegen=latest.bundlegen if latest else "",
                files=find_installed_checksums(plan, name),
                certificates={kind: pair.certificate_pem.decode() for kind, pair in pairs.items() if pair},
                **(members[name].model_dump(include={"initial_cluster", "state"}) if name in members else {}),
            )
            hosts.append(host)
    checksums = (sha256(pair.certificate_pem) for (name, _), pair in leaves.items() if name in previous.hosts)
    first_build = next(build for build in history.builds if build.id == previous.id)
    identity = ChangeIdentity(
        parent=previous.parent,
        name=previous.name,
        # The ID covers the specification in the form that the first build wrote.
        spec=first_build.spec,
        hosts=tuple(previous.hosts),
        by=previous.request.by,
        token=previous.token or store_token,
        certificates=previous.certificates or tuple(sorted(checksums)),
    )
    cas = tuple(ca.certificate_pem.decode() for ca in dict.fromkeys((issued.ca, issued.signer)))
    return PreviousChange(
        identity=identity,
        sha256=previous.checksums_digest or None,
        sealed=previous.request.seal,
        cas=cas,
        hosts=tuple(hosts),
        payload_digests=tuple(sorted(list_payload_digests(first_build))) if first_build.has_computed_id else (),
    )


def _load_certificates(change: HistoryEntry, cluster: Cluster, store: Store) -> IssuedCertificates:
    cas = CaSelection(change.cas, needs_keys=False)
    return store.load_remaining(
        RequiredCertificates(cluster, change.cert_generations, cas, public_keys=change.public_keys), ""
    )
