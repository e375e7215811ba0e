"""The certificates of a planned change: issued for a build, or only listed for a preview."""

from __future__ import annotations

from dataclasses import replace

from bundlegen.change import ca_keys
from bundlegen.change.model import BuildPlan, ProgressCallback
from bundlegen.errors import StoreError
from bundlegen.pki import catalog
from bundlegen.pki.catalog import CaSelection, RequiredCertificates
from bundlegen.plan.model import Plan
from bundlegen.store import external_ca
from bundlegen.store.passphrases import MissingPassphraseError, get_passphrases
from bundlegen.store.store import IssuedCertificates, Store, preview_issuance
from bundlegen.system import clock
from bundlegen.system.invocation import SPEC, Command


def obtain_certificates(plan: BuildPlan, store: Store, progress: ProgressCallback) -> IssuedCertificates:
    """Load the certificates of the change, and issue the missing ones if its outcome allows that."""
    leaving = _load_leaving_hosts(plan, store)
    if plan.outcome.may_issue:
        label = "issuing certificates" if plan.cluster.pki.has_host_keys else "generating keys"
        issued = store.issue_missing(
            plan.required_certificates,
            plan.inputs.now,
            clock.now(),
            jobs=plan.settings.jobs,
            progress=lambda done, total: progress(label, done, total),
        )
    else:
        issued = _load_issued(plan, store)
    if leaving is None:
        return issued
    return replace(
        issued, leaves={**issued.leaves, **leaving.leaves}, issued_at={**issued.issued_at, **leaving.issued_at}
    )


def preview_certificates(plan: BuildPlan) -> tuple[tuple[str, ...] | None, tuple[str, ...]]:
    """Return the messages and warnings of :func:`obtain_certificates`, and raise its errors, without writing anything.

    The messages are None if only the history is available, or if a passphrase that nobody has given is needed.
    """
    if plan.inputs.has_only_history:
        return None, (f"{plan.store} contains only the history, so the certificates to issue cannot be determined",)
    if plan.outcome.name == "keep":
        return (), ()
    store = Store(plan.store)
    try:
        if plan.cluster.pki.ca_files is not None:
            external_ca.load_external_ca(plan.cluster.pki.ca_files, plan.store)
        if get_passphrases().file is not None:
            ca_keys.request_passphrases(plan)
        _load_leaving_hosts(plan, store)
        if not plan.outcome.may_issue:
            return (), _load_issued(plan, store).warnings
        return preview_issuance(plan.settings.pki, plan.required_certificates, plan.inputs.now, clock.now())
    except MissingPassphraseError as error:
        return None, (f"{error.message}, so this preview cannot take that CA into account ({error.hint})",)


def _load_issued(plan: BuildPlan, store: Store) -> IssuedCertificates:
    # Expired certificates are useful only to a user who asks for this particular change with --change.
    is_selected = plan.settings.change is not None
    return store.load_issued(plan.required_certificates, plan.name, plan.inputs.now, expired=is_selected)


def _load_leaving_hosts(plan: Plan, store: Store) -> IssuedCertificates | None:
    """Return the existing certificates of the hosts that leave, which are not issued new ones.

    Raises:
        StoreError: The store no longer has those certificates.
    """
    previous_change, leaving_hosts = plan.prior_history.latest, plan.leaving_hosts
    if not leaving_hosts or plan.previous_cluster is None or previous_change is None:
        return None
    required = RequiredCertificates(
        plan.previous_cluster,
        previous_change.cert_generations,
        CaSelection(previous_change.cas),
        public_keys=previous_change.public_keys,
    )
    previous = store.load_remaining(required, "")
    for host in leaving_hosts:
        lost = [spec.name for spec in catalog.LEAF_SPECS if (host, spec.name) not in previous.leaves]
        if lost:
            raise StoreError(
                f"{store.path} no longer has the certificates for {host}: {', '.join(lost)}",
                hint="restore them from a backup, or let another member remove the host: "
                f"{Command('build', SPEC, '--by', plan.member_names[0])}",
            )
    leaves = {(host, name): pair for (host, name), pair in previous.leaves.items() if host in leaving_hosts}
    return replace(previous, leaves=leaves, issued_at={host: previous.issued_at[host] for host in leaving_hosts})
