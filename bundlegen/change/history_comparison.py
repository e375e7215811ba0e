"""The previous change in the store's history, as a change record carries it.

It needs the recorded specification, checksums and certificates, but never the key of an earlier CA, whose passphrase
may be lost.
"""

from __future__ import annotations

from bundlegen.bundle.entry import sha256
from bundlegen.pki import catalog
from bundlegen.pki.catalog import CaSelection, RequiredCertificates
from bundlegen.plan.model import Plan
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.record.previous import ChangeIdentity, PreviousChange, PreviousHost
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.store import IssuedCertificates, Store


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
                files=latest.hosts[name].files if latest else {},
                certificates={kind: pair.certificate_pem.decode() for kind, pair in pairs.items() if pair},
                **(members[name].model_dump(include={"initial_cluster", "state"}) if name in members else {}),
            )
            hosts.append(host)
    checksums = (sha256(pair.certificate_pem) for (name, _), pair in leaves.items() if name in previous.hosts)
    identity = ChangeIdentity(
        parent=previous.parent,
        name=previous.name,
        # The ID covers the specification in the form that the first build wrote.
        spec=next(build.spec for build in history.builds if build.id == previous.id),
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
    )


def _load_certificates(change: HistoryEntry, cluster: Cluster, store: Store) -> IssuedCertificates:
    cas = CaSelection(change.cas, needs_keys=False)
    return store.load_remaining(
        RequiredCertificates(cluster, change.cert_generations, cas, public_keys=change.public_keys), ""
    )
