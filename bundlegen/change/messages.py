"""The warnings and notes that follow from a plan, which ``plan`` and the building commands both print."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from bundlegen import layout
from bundlegen.change import change_codes, protections, regeneration
from bundlegen.change.exposed_ca import get_bundled_ca_key_host
from bundlegen.change.model import BuildPlan
from bundlegen.change.pending_defaults import list_pending_default_notes
from bundlegen.change.store_location import list_new_store_warnings
from bundlegen.forks.contradictions import list_clock_warnings
from bundlegen.forks.store_evidence import list_ledger_warnings
from bundlegen.payload.change_payload import list_payload_warnings
from bundlegen.plan.binaries import list_downgrade_warnings
from bundlegen.plan.host_keys import list_key_warnings
from bundlegen.plan.preconditions import list_precondition_warnings
from bundlegen.record.bundle_commands import format_installed_command
from bundlegen.spec.advisories import list_version_warnings
from bundlegen.store.entries import HistoryEntry
from bundlegen.system import clock
from bundlegen.system.console import UrgentWarning
from bundlegen.system.prose import mark_command


def list_warnings(plan: BuildPlan) -> Iterator[str]:
    """Yield the warnings about a plan."""
    history, existing = plan.history, plan.existing_entry
    yield from _list_input_warnings(plan)
    yield from list_ledger_warnings(plan.store, plan.inputs.history)
    if plan.settings.change is None:
        yield from protections.warn_about_unsealed_keys(plan, history)
    if plan.outcome.name != "keep":
        if error := protections.find_unencrypted_ca_key(plan):
            yield UrgentWarning(f"{error.message}; {error.hint}")
        if plan.cluster.pki.has_host_keys:
            yield from list_key_warnings(plan, history)
        yield from change_codes.warn_about_new_codes(plan, plan.store)
        if existing is not None and plan.outcome.name == "regenerate":
            yield regeneration.format_regeneration_warning(existing)
        yield from list_clock_warnings(history, plan.inputs.now if plan.outcome.may_issue else clock.now())
    yield from plan.snapshot.warnings
    if (test := plan.inputs.test) and test.replaced and (ticket := test.replaced.request.ticket.id):
        yield (
            f"this test replaces the one for the ticket {ticket}, and has another checksum for the approval; any copy "
            "of the earlier test still works, and its receipt still counts"
        )
    yield from map(UrgentWarning, list_precondition_warnings(plan, history))


def list_notes(plan: BuildPlan) -> Iterator[str]:
    """Yield the defaults that are pending, and the description of a restore's snapshot."""
    inputs = plan.inputs
    yield from list_pending_default_notes(plan, inputs.request, plan.history, inputs.spec, inputs.settings.change)
    yield from plan.snapshot.notes
    if inputs.test is not None and (inputs.test.cluster.trust is not None or plan.settings.sign_key is not None):
        yield f"a restore test is never signed, so that no host of {plan.restore_test_of} accepts it as a change"


def _list_input_warnings(plan: BuildPlan) -> list[str]:
    """Return the warnings about the inputs: the specification, the clock, the downloads and edits without effect."""
    loaded = plan.inputs.downloads.spec
    versions = list_version_warnings(plan.cluster, clock.now().date(), plan.previous_cluster)
    warnings = [*map(str, loaded.warnings), *(f"{loaded.path}: {message}" for message in versions)]
    if plan.outcome.name == "keep":
        return warnings
    warnings += (*clock.list_clock_warnings(), *list_payload_warnings(plan, plan.payload))
    if plan.cluster.binaries is not None and plan.previous_cluster is not None:
        downgrades = list_downgrade_warnings(plan.previous_cluster, plan.cluster)
        warnings += [f"{loaded.path}: {message}" for message in downgrades]
    # pki.ca only says where files are on the workstation, so an edit to it deserves no warning.
    warnings += [
        f"{edit} has no effect on any host; the current CA is kept"
        for edit in plan.no_effect_differences
        if edit.path[0] == "pki" and edit.path[:2] != ("pki", "ca")
    ]
    for edit in plan.no_effect_differences:
        if edit.path[0] == "controlPlane":
            host, _, _ = edit.old.partition("=")
            has_verifier = plan.prior_history.has_installed_verifier(host)
            command = format_installed_command(plan.cluster.name, "uninstall", has_verifier=has_verifier)
            warnings.append(
                f"{host} is no longer a control plane, so no bundles are built for it; to clean it up, run this on the "
                "host and follow its hints: " + mark_command(f"sudo {command}")
            )
    return warnings if plan.restore_test_of else [*warnings, *list_new_store_warnings(plan, plan.settings.pki)]


def list_key_notes(plan: BuildPlan, cas: Collection[str]) -> Iterator[str]:
    """Yield the origin of a new cluster's CA, and the earlier bundles whose keys are valid under ``cas``."""
    amendment, store = plan.amendment, plan.store
    if plan.operation.creates_cluster and plan.outcome.name == "new" and plan.cluster.pki.ca_files is None:
        if not amendment.history.builds:
            yield f"{plan.cluster.name} is a new cluster, with a new CA in {store}"
        else:
            yield f"{plan.name} keeps the CA in {store}"
    yield from filter(None, (describe_valid_keys(change, cas) for change in amendment.changes))
    if plan.request.seal and plan.existing_entry is not None and not plan.existing_entry.request.seal:
        yield f"the earlier bundles of {plan.name} contain the same private keys unencrypted; delete every copy of them"


def describe_valid_keys(withdrawn: HistoryEntry, cas: Collection[str]) -> str:
    """Return which private keys in the bundles of a withdrawn change are valid under ``cas``, or an empty string."""
    if withdrawn.public_keys or withdrawn.cas[0] not in cas:
        return ""
    key_host = get_bundled_ca_key_host(withdrawn)
    ca_key = f", including the CA key in {layout.bundle_name(key_host)}" if key_host else ""
    kind = "sealed" if withdrawn.request.seal else "unencrypted"
    return f"the withdrawn bundles of {withdrawn.name} contain {kind} private keys that remain valid{ca_key}"
