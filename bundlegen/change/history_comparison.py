"""Comparison of a new change with the previous one in the store's history, for the change record."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.change.bundles import BundleExtras, render_previous_bundles
from bundlegen.diff import compare
from bundlegen.diff.bundles import diff_bundles
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.pki.catalog import CaSelection, RequiredCertificates
from bundlegen.plan.model import Plan
from bundlegen.record.comparison import RecordComparison
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.model import Cluster
from bundlegen.store import unlock_codes
from bundlegen.store.store import IssuedCertificates, Store


def compare_with_history(
    plan: Plan,
    previous_cluster: Cluster,
    bundles: Iterable[BundlePlan],
    extras: BundleExtras,
    record: ChangeRecord,
    issued: IssuedCertificates,
    store: Store,
) -> RecordComparison | None:
    """Compare each bundle with that of the previous change, which is rebuilt from the store and not read from disk."""
    previous_change = plan.prior_history.latest
    if previous_change is None:
        return None
    codes = unlock_codes.ensure_unlock_codes(store.path, plan.hosts) if previous_change.request.seal else {}
    certificates = RequiredCertificates(
        previous_cluster,
        previous_change.issues,
        CaSelection(previous_change.cas),
        public_keys=previous_change.public_keys,
    )
    previous_issued = store.load_remaining(certificates, issued.token)
    previous_extras = replace(extras, unlock_codes=codes)
    previous_bundles = {
        bundle.host: _with_recorded_checksums(plan, bundle)
        for bundle in render_previous_bundles(plan, previous_cluster, previous_issued, previous_extras)
    }
    hosts = tuple(
        diff_bundles(previous_bundles[bundle.host], PlannedBundle(bundle))
        for bundle in bundles
        if bundle.host in previous_bundles
    )
    return compare.build_record_comparison(
        record, hosts, before=previous_change.name, sha256=previous_change.sums or None
    )


def _with_recorded_checksums(plan: Plan, bundle: BundlePlan) -> PlannedBundle:
    """Attach the file checksums from the history to a rebuilt bundle, which another version may have built first."""
    change = plan.prior_history.latest_change_for(bundle.host)
    if change is None or bundle.host not in change.hosts:
        return PlannedBundle(bundle)
    return PlannedBundle(bundle, change.bundlegen, change.hosts[bundle.host].files)
