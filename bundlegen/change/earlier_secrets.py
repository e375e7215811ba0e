"""The keys in earlier bundles that are still valid when a cluster starts to protect its keys."""

from __future__ import annotations

from datetime import datetime

from bundlegen.change.exposed_ca import get_bundled_ca_key_host
from bundlegen.plan.model import Plan
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.record.schema import EarlierSecrets
from bundlegen.store.entries import HistoryEntry


def starts_sealing(plan: Plan) -> bool:
    """Return whether the change is sealed, and follows one whose keys were readable."""
    previous = plan.prior_history.latest
    return plan.request.seal and previous is not None and _has_readable_keys(previous)


def find_earlier_secrets(plan: Plan, issued_at: datetime) -> EarlierSecrets | None:
    """Return the earlier changes with keys that work after this one, if it starts sealing or removes the CA key.

    Withdrawn and replaced builds count too, because nothing shows where their bundles went. ``issued_at`` stands for
    the present, so that a rebuild has the same result.
    """
    adds_protection = (starts_sealing(plan) or plan.ca_key_leaves) and plan.ca_round not in ("2", "now")
    # The record of round 1 says that round 2 invalidates the listed keys, which may not hold for its own.
    is_sealed_rebuild = plan.request.seal and plan.ca_round != "1"
    overwritten = [build for build in plan.recorded_builds if is_sealed_rebuild and _has_readable_keys(build)]
    if not (adds_protection or overwritten):
        return None
    history, trusted = plan.prior_history, set(plan.previous_cas if adds_protection else ())
    # A renewed CA certificate has another fingerprint, but the same key.
    for later, change in zip(history.changes[:0:-1], history.changes[-2::-1], strict=True):
        if later.cas[0] in trusted and not later.request.now and len(later.cas) == len(change.cas) == 1:
            trusted.add(change.cas[0])
    builds = [build for build in history.builds if not trusted.isdisjoint(build.cas)]
    # Parsing a specification is slow, so one build stands for all with the same pki section.
    samples = {repr(build.spec.get("pki")): build for build in builds}.values()
    validity = max((parse_recorded_spec(build).pki.certificate_validity_period for build in samples), default=None)
    readable = [
        build.name
        for build in builds
        if _has_readable_keys(build) and build.cas[-1] in trusted and validity and build.time + validity > issued_at
    ]
    ca_key = [build.name for build in builds if get_bundled_ca_key_host(build) and build.cas[0] in trusted]
    readable += (build.name for build in overwritten)
    ca_key += (build.name for build in overwritten if get_bundled_ca_key_host(build))
    secrets = EarlierSecrets(readable_keys=tuple(dict.fromkeys(readable)), ca_key=tuple(dict.fromkeys(ca_key)))
    return secrets if secrets.readable_keys or secrets.ca_key else None


def _has_readable_keys(change: HistoryEntry) -> bool:
    return not change.request.seal and not change.public_keys
