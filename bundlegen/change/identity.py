"""The identity of a planned change, and what its bundles tell each host about the history."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from bundlegen.bundle.entry import sha256
from bundlegen.bundle.metadata import Lineage
from bundlegen.plan.model import Plan
from bundlegen.record.previous import ChangeIdentity
from bundlegen.spec import canonical
from bundlegen.store.entries import ID_LENGTH
from bundlegen.store.history import History
from bundlegen.store.lineage import ChangeGraph, TracedChange
from bundlegen.store.store import IssuedCertificates


class Identity(NamedTuple):
    """The fields of a history entry that every rebuild of the change keeps."""

    id: str
    parent: str
    receipts: tuple[str, ...]
    supersedes: int
    certificates: tuple[str, ...]


def identify_change(plan: Plan, issued: IssuedCertificates, history: History) -> Identity:
    """Return the identity of a change. It does not depend on the output options, the time or the bundlegen version."""
    graph, identity = ChangeGraph(history), describe_identity(plan, issued)
    if plan.existing_entry is not None:
        change = graph.list_by_number(plan.number)[-1]
        return Identity(
            change.id, change.parent, plan.existing_entry.receipts, history.superseded_number, identity.certificates
        )
    return Identity(
        identity.compute_id(),
        identity.parent,
        history.unlisted_receipts,
        history.superseded_number,
        identity.certificates,
    )


def describe_identity(plan: Plan, issued: IssuedCertificates) -> ChangeIdentity:
    """Return what the ID of a change covers. A rebuild has the specification in the form that the first build wrote."""
    existing, previous = plan.existing_entry, plan.prior_history.latest
    first_specs = (build.spec for build in plan.recorded_builds if existing and build.id == existing.id)
    leaves = (leaf for (host, _), leaf in issued.leaves.items() if host in plan.host_plans)
    return ChangeIdentity(
        parent=previous.id if previous else "",
        name=plan.name,
        spec=next(first_specs, canonical.spec_to_dict(plan.cluster)),
        hosts=plan.hosts,
        by=plan.request.by,
        token=plan.cluster_token(issued.token),
        certificates=tuple(sorted(sha256(leaf.certificate_pem) for leaf in leaves)),
    )


def trace_lineages(plan: Plan, change_id: str, history: History, signing_key: str) -> dict[str, Lineage]:
    """Return the ID of the change and those of the earlier bundles, for each host."""
    earlier = ChangeGraph(history.before_change(plan.number))
    known = [*earlier.active, *ChangeGraph(history).list_by_number(plan.number)]
    withdrawn = [change for change in earlier.changes if not earlier.is_active(change)]
    # A first change that supersedes nothing by name cannot know what the hosts have either.
    is_known = history.superseded_number or (earlier.changes and not history.may_have_unrecorded_predecessor)
    superseded_number = history.superseded_number if is_known else None
    lineages = {}
    for host in plan.hosts:
        known_ids = tuple(other for other in _list_bundle_ids(known, host) if other != change_id)
        withdrawn_ids = tuple(_list_bundle_ids(withdrawn, host))
        started_at = earlier.history.started_at
        lineages[host] = Lineage(change_id, known_ids, withdrawn_ids, started_at, superseded_number, signing_key)
    return lineages


def _list_bundle_ids(changes: Iterable[TracedChange], host: str) -> Iterator[str]:
    """Yield each ID by which ``host`` may know one of these changes. A bundle without one is known by its digest."""
    for change in changes:
        ids_by_digest: dict[str, str] = {}
        for build in change.builds:
            if bundle := build.hosts.get(host):
                known_id = bundle.payload_digest[:ID_LENGTH] if build.has_computed_id else build.id
                ids_by_digest.setdefault(bundle.payload_digest, known_id)
        if ids_by_digest:
            yield from dict.fromkeys((change.id, *ids_by_digest.values()))
