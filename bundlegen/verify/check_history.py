"""The check of what a change record says about earlier changes.

The bundles contain the ID of their change. It covers the complete specification and the ID of the parent, which in turn
covers the previous specification and certificates. The record carries what both IDs were computed from.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from bundlegen import layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import sha256
from bundlegen.diff.baseline import Baseline
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.pki.validation import is_signed_by
from bundlegen.reader import certs
from bundlegen.record import builder
from bundlegen.record.previous import ChangeIdentity
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.canonical import CanonicalSpec
from bundlegen.spec.model import Cluster
from bundlegen.store.lineage import compute_change_id
from bundlegen.verify.reconstruct import CA_CERTIFICATE_PATH


def recompute_history_fields(record: ChangeRecord, bundles: Sequence[BundlePlan]) -> tuple[ChangeRecord, list[str]]:
    """Return ``record`` with its statements about the previous change computed again, and what leaves them unproven.

    Such a doubt is no fault. An honest record has one if the store has lost a certificate.

    Args:
        record: A record whose other fields agree with the bundles.
        bundles: The bundles of its hosts, in the same order.

    Raises:
        ValueError: The identity or the previous change is missing or invalid.
    """
    identity = record.identity
    if identity is None or (record.previous is None and (identity.parent or any(host.after for host in record.hosts))):
        raise ValueError("lacks the identity of the change, or the previous change")
    try:
        cluster = Cluster.model_validate(identity.spec)
        doubts = list(_check_identity(record, identity, cluster, bundles))
        fields = {"after": None, "differences": (), "ca_key_leaves": "", "etcd_image_before": ""}
        if record.previous is not None:
            baseline = Baseline(record.previous)
            record = record.model_copy(update=baseline.derive_fields(record, cluster, bundles))
            doubts += _check_parent(record, identity.parent, baseline, bundles)
            doubts += _find_omissions(record, baseline, bundles)
            fields = {}
    # Rendering assumes a specification that has passed every rule.
    except Exception as error:
        raise ValueError("has an invalid specification, or an invalid previous change") from error
    planes = builder.list_control_planes(cluster)
    return record.model_copy(update={**fields, "control_planes": planes}), doubts


def find_change_with_legacy_id(record: ChangeRecord) -> str:
    """Return the name of the change or its parent if its ID covers only the bundles of 0.6 or earlier, or else ""."""
    if _has_legacy_id(record):
        return record.change
    return record.previous.identity.name if record.previous and record.previous.payload_digests else ""


def _has_legacy_id(record: ChangeRecord) -> bool:
    """Return whether the record regenerates a change whose ID was computed from the digests of its first build."""
    digests = sorted(digest for host in record.hosts for digest in host.earlier_payload_digests[:1])
    parent = record.identity.parent if record.identity else ""
    return bool(digests) and compute_change_id(parent, record.change, digests) == record.change_id


def _check_identity(
    record: ChangeRecord, identity: ChangeIdentity, cluster: Cluster, bundles: Sequence[BundlePlan]
) -> Iterator[str]:
    if identity.compute_id() != record.change_id and not _has_legacy_id(record):
        yield "its identity does not match the ID in the bundles"
    if identity.hosts != tuple(bundle.host for bundle in bundles):
        yield "it lists other hosts than its identity"
    spec, removed = CanonicalSpec(cluster), record.removed_members
    for bundle in bundles:
        embedded = PlannedBundle(bundle).content(layout.SPEC_FILE)
        if bundle.host not in removed and spec.serialize_for_host(bundle.host) != embedded:
            yield f"its specification is not the one in the bundle for {bundle.host}"


def _check_parent(
    record: ChangeRecord, parent_id: str, baseline: Baseline, bundles: Sequence[BundlePlan]
) -> Iterator[str]:
    """Compare the previous change with the ID of the parent, and with the change that follows it."""
    previous, parent = baseline.previous, baseline.previous.identity
    if previous.compute_id() != parent_id:
        yield f"its copy of {parent.name} does not match the ID of its parent"
    for bundle in bundles:
        if bundle.position.after == parent.name and parent_id not in bundle.position.lineage.known_ids:
            yield f"the bundle for {bundle.host} follows another {parent.name}"
    leaves = [
        pem.encode() for host in previous.hosts if host.name in parent.hosts for pem in host.certificates.values()
    ]
    if len(set(parent.certificates).intersection(map(sha256, leaves))) < len(leaves):
        yield f"its previous certificates are not those of {parent.name}"
    old_ca = certs.parse_certificate(previous.cas[0].encode()).x509
    new_ca = certs.parse_certificate(PlannedBundle(bundles[0]).content(CA_CERTIFICATE_PATH) or b"").x509
    # All of them have the same issuer, so one signature is enough.
    is_issuer = all(
        is_signed_by(leaf.x509, old_ca) or leaf.has_cross_certificate_for(old_ca)
        for leaf in map(certs.parse_certificate, leaves[:1])
    )
    if not is_issuer or (old_ca != new_ca) != (record.ca_round in ("2", "now", "renewal")):
        yield f"its CA is not that of {parent.name}"


def _find_omissions(record: ChangeRecord, baseline: Baseline, bundles: Sequence[BundlePlan]) -> Iterator[str]:
    """Check the facts that no ID covers. They may add a warning or a restart, but never take one away."""
    has_new_protection = record.ca_key_leaves or any(edit.field == "pki.seal" for edit in record.differences)
    if has_new_protection and record.ca_round not in ("2", "now") and not record.earlier_secrets:
        yield "it names no earlier bundle with valid keys"
    compared = {host.name: host for host in (record.compared_with.hosts if record.compared_with else ())}
    for host, bundle in zip(record.hosts, bundles, strict=True):
        if host.name not in compared:
            continue
        files = compared[host.name].files
        if record.differences and not baseline.list_restart_effects(bundle) <= {file.effect for file in files}:
            yield f"it omits a restart on {host.name}"
        has_new_key = any(file.path.endswith(".key") for file in files)
        if record.operation == "renew" and host.key_fingerprint and not (has_new_key or host.key_reuse):
            yield f"it does not say that {host.name} keeps its keys"
