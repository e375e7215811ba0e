"""The summary of a history's changes that the recovery planner works with."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterable, Iterator

from bundlegen.pki.catalog import KeySet
from bundlegen.plan.decision import decide_rebuild
from bundlegen.plan.defaults import apply_defaults, postpone_defaults
from bundlegen.plan.operations.operation import is_member_identity
from bundlegen.plan.recorded_spec import list_host_differences
from bundlegen.plan.transition import Transition
from bundlegen.recovery.inputs.site import BundleFacts, Change, compute_cluster_id, get_etcd_version
from bundlegen.spec.differences import SpecDifference
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History


def summarize_changes(history: History, spec: Cluster, store_token: str) -> Iterator[tuple[Change, Cluster]]:
    """Yield each active change and its specification, without the facts that only the disk has."""
    cluster_id, previous_trust = "", None
    for entry in history.changes:
        operation, transition = decide_rebuild(history, entry, spec)
        # In a first restore, the hosts derive the ID from the snapshot. It stays unknown, as after an adoption.
        if entry.operation in ("create", "restore") and not entry.moves_in:
            cluster_id = compute_cluster_id(entry.members[0].initial_cluster, entry.token or store_token)
        # The hosts may have run a build by an earlier release, which has recorded no codes.
        facts = BundleFacts(remembers_code=bool(entry.codes))
        codes = entry.code_numbers
        change = Change(
            number=entry.number,
            operation=entry.operation,
            bundles={
                name: facts._replace(key_ids=compute_key_ids(entry.public_keys.get(name, {})), code=codes.get(name))
                for name in entry.hosts
            },
            members={member.name: member.address for member in entry.members},
            cluster_id=cluster_id,
            ca_round=operation.get_ca_round(transition),
            joining=_list_joining_members(entry),
            confirmed_hosts=frozenset(history.hosts_that_completed(entry)),
            touched_hosts=frozenset(history.hosts_touched_by(entry)),
            built_at=entry.time,
            moves_in=entry.moves_in,
            etcd_version=get_etcd_version(transition.cluster),
            payload_id=repr((entry.spec.get("binaries"), entry.payload and entry.payload.archives)),
            edited_fields=list_edited_fields(_drop_new_defaults(transition, spec)),
            ca_key_host=transition.cluster.ca_key_host,
            signed_for=previous_trust or transition.cluster.trust,
        )
        previous_trust = transition.cluster.trust
        yield change, transition.cluster


def _drop_new_defaults(transition: Transition, spec: Cluster) -> Iterable[SpecDifference]:
    """Return the differences of a change without the defaults that it has turned on, which nobody can undo."""
    previous = transition.previous_cluster
    if previous is None:
        return transition.differences
    defaults = {edit.path for edit in list_host_differences(postpone_defaults(spec, previous), apply_defaults(spec))}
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
