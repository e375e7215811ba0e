"""The summary of a history's changes that the recovery planner works with."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Iterable, Iterator
from functools import partial

from bundlegen.pki.catalog import KeySet
from bundlegen.plan.decision import decide_rebuild
from bundlegen.plan.defaults import apply_defaults, postpone_defaults, with_service_defaults
from bundlegen.plan.operations.operation import is_member_identity
from bundlegen.plan.recorded_spec import list_host_differences
from bundlegen.plan.transition import Transition
from bundlegen.recovery.inputs.site import BundleFacts, Change, ChangeDetails, compute_cluster_id, get_etcd_version
from bundlegen.spec.differences import SpecDifference
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History


def summarize_changes(
    history: History, store_token: str, load_details: Callable[[HistoryEntry], ChangeDetails]
) -> Iterator[Change]:
    """Yield each active change. ``load_details`` is called only for those whose details are used."""
    cluster_id = ""
    for entry in history.changes:
        # In a first restore, the hosts derive the ID from the snapshot. It stays unknown, as after an adoption.
        if entry.operation in ("create", "restore") and not entry.moves_in:
            cluster_id = compute_cluster_id(entry.members[0].initial_cluster, entry.token or store_token)
        yield Change(
            number=entry.number,
            operation=entry.operation,
            hosts=frozenset(entry.hosts),
            members={member.name: member.address for member in entry.members},
            load_details=partial(load_details, entry),
            code_numbers=entry.code_numbers,
            # The hosts may have run a build by an earlier release, which has recorded no codes.
            remembers_codes=bool(entry.remembered_codes),
            cluster_id=cluster_id,
            joining=_list_joining_members(entry),
            confirmed_hosts=frozenset(history.hosts_that_completed(entry)),
            touched_hosts=frozenset(history.hosts_touched_by(entry)),
            built_at=entry.time,
            moves_in=entry.moves_in,
        )


def plan_details(history: History, entry: HistoryEntry, spec: Cluster) -> tuple[ChangeDetails, Cluster]:
    """Return the details of a change, without those that only the disk has, and its specification."""
    operation, transition = decide_rebuild(history, entry, spec)
    cluster, previous = transition.cluster, transition.previous_cluster
    details = ChangeDetails(
        bundles={name: BundleFacts(key_ids=compute_key_ids(entry.public_keys.get(name, {}))) for name in entry.hosts},
        ca_round=operation.get_ca_round(transition),
        etcd_version=get_etcd_version(cluster),
        payload_id=repr((entry.spec.get("binaries"), entry.payload and entry.payload.archives)),
        edited_fields=list_edited_fields(_drop_new_defaults(transition, spec)),
        ca_key_host=cluster.ca_key_host,
        signed_for=(previous.trust if previous else None) or cluster.trust,
    )
    return details, cluster


def _drop_new_defaults(transition: Transition, spec: Cluster) -> Iterable[SpecDifference]:
    """Return the differences of a change without the defaults that it has turned on, which nobody can undo."""
    previous = transition.previous_cluster
    if previous is None:
        return transition.differences
    complete = with_service_defaults(apply_defaults(spec))
    defaults = {edit.path for edit in list_host_differences(postpone_defaults(spec, previous), complete)}
    return [edit for edit in transition.differences if edit.path not in defaults]


def compute_key_ids(keys: KeySet) -> frozenset[str]:
    """Return the IDs by which hosts name their keys: the checksums of the public keys."""
    return frozenset(hashlib.sha256(base64.b64decode(key)).hexdigest() for key in keys.values())


def list_edited_fields(differences: Iterable[SpecDifference]) -> tuple[str, ...]:
    """Return the fields of the edits that the planner cannot undo by itself."""
    return tuple(
        edit.field for edit in differences if not is_member_identity(edit) and edit.path != ("pki", "caKeyHost")
    )


def _list_joining_members(entry: HistoryEntry) -> frozenset[str]:
    if entry.operation == "replace":
        return frozenset(entry.request.hosts)
    return entry.new_members if entry.operation in ("create", "add") else frozenset()
