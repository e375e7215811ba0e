"""The planning of a build, with every refusal that does not need a key. Nothing is issued or written."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from bundlegen import layout
from bundlegen.change import (
    ca_keys,
    change_codes,
    correction,
    exposed_ca,
    leftovers,
    protections,
    regeneration,
    repetition,
)
from bundlegen.change.amendment import Amendment, plan_amendment
from bundlegen.change.inputs import Inputs
from bundlegen.change.model import BuildPlan
from bundlegen.change.rejection import require_accepted_signature
from bundlegen.change.restore_test import add_tested_keys
from bundlegen.change.restored_snapshot import review_snapshot
from bundlegen.change.sealed_snapshot import find_snapshot_source, seals_snapshot
from bundlegen.change.signing_key import find_accepted_key
from bundlegen.change.store_facts import load_store_facts
from bundlegen.change.workstation_keys import load_workstation_keys
from bundlegen.errors import Problem, SpecError, UsageError, VerificationError
from bundlegen.forks import contradictions
from bundlegen.output.directory import list_changes_since
from bundlegen.output.ticket_archive import choose_archive_path
from bundlegen.payload.change_payload import prepare_payload
from bundlegen.pki import entropy
from bundlegen.plan.decision import decide_from_request
from bundlegen.plan.facts import NO_FACTS
from bundlegen.plan.host_selection import NothingDueError
from bundlegen.plan.model import Plan
from bundlegen.plan.operations.registry import get_operation
from bundlegen.plan.outcome import Outcome
from bundlegen.plan.planner import plan_change
from bundlegen.plan.preconditions import require_preconditions
from bundlegen.plan.procedure import get_signing_trust
from bundlegen.record import files
from bundlegen.spec.load import LoadedSpec
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, Request
from bundlegen.store.history import History
from bundlegen.verify import signature


def plan_build(inputs: Inputs) -> BuildPlan:
    """Decide everything about a build, and refuse one that cannot be carried out.

    Raises:
        BundlegenError: The change cannot be built; see also :func:`bundlegen.plan.planner.plan_change`.
        NothingDueError: ``--within`` selects no host.
    """
    settings, store = inputs.settings, inputs.store
    amendment = _amend_history(inputs)
    history = amendment.history
    with correction.suggest_withdrawal(history, inputs.spec, inputs.request, store, inputs.now):
        change = _decide_change(inputs, amendment.request, history)

    key = settings.sign_key if inputs.test is None else None
    if settings.change is None:
        key = key or find_accepted_key(inputs.downloads.spec.path, get_signing_trust(change))
    request = protections.complete_request(change, history, settings, is_signed=key is not None)
    _check_output_options(request, change, inputs.downloads.spec)
    _require_trusted_signing_key(change, key)
    source = find_snapshot_source(change, history, inputs)
    change = replace(change, request=request, seals_snapshot=seals_snapshot(change, source))
    change = replace(
        change,
        outcome=_settle_outcome(change, inputs, amendment, key),
        hosts_with_lost_code=change_codes.find_hosts_with_lost_code(change, store),
    )
    archive = None
    if change.outcome.name != "keep":
        builds = inputs.list_builds(history, change.name)
        archive = choose_archive_path(inputs.cluster_output / change.name, request, builds)
    snapshot = review_snapshot(change, history, inputs)
    if inputs.test is not None and snapshot.recorded is not None:
        change = add_tested_keys(change, snapshot.recorded)
    plan = BuildPlan(
        **vars(change),
        inputs=inputs,
        amendment=amendment,
        signing_key=key,
        snapshot=snapshot,
        snapshot_source=source,
        payload=prepare_payload(change, inputs.downloads, is_exact_rebuild=settings.change is not None),
        archive=archive,
    )
    _check_plan(plan)
    return plan


def _amend_history(inputs: Inputs) -> Amendment:
    """Apply ``--amend``, if it is given, to the history in memory."""
    settings = inputs.settings
    if settings.amend is None:
        return Amendment(inputs.history, inputs.request)
    if settings.change is not None:
        raise UsageError("--change rebuilds a change as it was, but --amend corrects it", hint="remove one of them")
    return plan_amendment(inputs.history, settings.amend, inputs.spec, inputs.request, inputs.now)


def _decide_change(inputs: Inputs, request: Request, history: History) -> Plan:
    """Ask the planner which change the command means, unless the store is not the cluster's current one."""
    store, cluster_output, rebuilt = inputs.store, inputs.cluster_output, inputs.settings.change
    cluster, locate = inputs.spec, inputs.downloads.spec.locate_field
    leftovers.require_reusable_first_ca(store, cluster, history)
    excused = _list_excused_directories(history, request, rebuilt, cluster_output)
    _require_recorded_directories(inputs, history, excused)
    if rebuilt is None:
        _refuse(contradictions.find_withdrawn_run(store, history, request))
    facts = NO_FACTS
    if request.operation:
        # The certificates to look for depend on the request, and an invalid request is reported before store errors.
        decision = decide_from_request(history, cluster, locate, request)
        facts = load_store_facts(decision, history, store, cluster_output, inputs.now)
    if cluster.pki.has_host_keys:
        facts = replace(facts, workstation_keys=load_workstation_keys(store, cluster, history))
    token = entropy.generate_token()
    try:
        change = plan_change(
            cluster, request, history, locate=locate, now=inputs.now, random_token=token, facts=facts, rebuild=rebuilt
        )
    except NothingDueError as reason:
        reason.warnings = tuple(contradictions.list_clock_warnings(history, inputs.now))
        raise
    require_preconditions(change)
    if excused and rebuilt is None and not change.operation.adopts_cluster:
        reproducible = [change.name] if _can_reproduce(change, cluster_output / change.name) else []
        _require_recorded_directories(inputs, history, reproducible)
    return change


def _settle_outcome(change: Plan, inputs: Inputs, amendment: Amendment, key: Path | None) -> Outcome:
    """Return the outcome in view of the options, and of a directory that another version has built."""
    outcome = change.outcome
    if inputs.test is not None:
        return outcome._replace(reason="every restore test is built from scratch")
    if not outcome.may_issue and (version := regeneration.find_version_to_keep(change, inputs, key)):
        outcome = Outcome("keep", f"the directory that bundlegen {version} built is intact")
    if amendment.changes:
        return outcome._replace(reason=f"{change.name} takes the place of {inputs.settings.amend}")
    return outcome


def _check_plan(plan: BuildPlan) -> None:
    """Raise an error if the store, the protections of the cluster or the output directory do not allow the build."""
    leftovers.require_unexpired_leftovers(plan.store, plan, plan.history, plan.inputs.now)
    exposed_ca.require_unexposed_ca(plan, plan.inputs.history, plan.store)
    ca_keys.check_ca_options(plan)
    if plan.outcome.name == "keep":
        if plan.signing_key is not None:
            require_accepted_signature(plan, plan.history, plan.directory)
        return
    signature.require_signing_key(plan.signing_key)
    # Whoever has only the history has no keys either. Such a build fails when it needs the CA.
    if not plan.inputs.has_only_history:
        protections.require_signature(plan)
        protections.require_encrypted_ca_key(plan)
        repetition.require_same_options(plan)
        change_codes.require_original_codes(plan, plan.history, plan.store)
        repetition.require_original_signing_keys(plan)
        repetition.require_replaceable_directory(plan)
    if plan.settings.previous is not None and plan.previous_cluster is None:
        from bundlegen.change.compared_change import load_compared_change  # Only --previous needs it.

        load_compared_change(plan.settings.previous)


def _check_output_options(request: Request, change: Plan, loaded: LoadedSpec) -> None:
    """Raise UsageError or SpecError if an option of ``request`` conflicts with the specification."""
    if request.seal and change.cluster.pki.has_host_keys:
        raise UsageError("--seal: the bundles contain no private keys, because pki.keys is host", hint="remove --seal")
    if request.base:
        _require_no_host_named_base(loaded)
    if request.signer and loaded.cluster.trust is not None:
        raise UsageError(
            f"--require-signer: the trust section of {loaded.path} already sets the signer, which also applies to "
            "golden images",
            hint="remove --require-signer and --allowed-signers",
        )


def _require_no_host_named_base(loaded: LoadedSpec) -> None:
    """Raise SpecError if the bundle of a host would have the same file name as the base bundle."""
    members = [(f"hosts[{index}]", host.name) for index, host in enumerate(loaded.cluster.hosts)]
    planes = [(f"controlPlane.hosts[{index}]", host.name) for index, host in enumerate(loaded.cluster.control_planes)]
    for field, name in (*members, *planes):
        if name == layout.BASE_BUNDLE_NAME:
            message = f"is {name!r}, but {layout.bundle_name(name)} is the name of the base bundle"
            hint = "rename this host, or build without --base"
            raise SpecError([Problem(str(loaded.path), f"{field}.name", message, hint)])


def _require_trusted_signing_key(plan: Plan, key: Path | None) -> None:
    """Raise UsageError if the hosts would reject the signing key when they run the change."""
    if plan.previous_cluster is None and not plan.outcome.may_issue:
        return  # The hosts may have switched to other keys since.
    if problem := signature.check_signing_key(key, get_signing_trust(plan)):
        hint = (
            "sign with a trusted key; to switch keys, edit trust and sign that change with the current key; if that "
            "key is lost, omit --sign-key and run the bundles with sh"
        )
        if plan.previous_cluster is None or plan.previous_cluster.trust is None:
            hint = signature.TRUSTED_KEY_HINT
        raise UsageError(f"{problem}, so they would refuse this change", hint=hint)


def _require_recorded_directories(inputs: Inputs, history: History, excused: list[str]) -> None:
    """Refuse if the output directory has a change that the history lacks. No history has a restore test."""
    if inputs.test is None:
        _refuse(contradictions.find_output_contradiction(inputs.store, history, inputs.cluster_output, excused))


def _refuse(contradiction: contradictions.Contradiction | None) -> None:
    if contradiction is not None:
        raise contradiction.to_error()


def _list_excused_directories(
    history: History, request: Request, rebuilt: str | None, cluster_output: Path
) -> list[str]:
    """Return the change directories that need not be in the history for this command to be planned."""
    if get_operation(request.operation).adopts_cluster:
        return list_changes_since(cluster_output, FIRST_CHANGE_NUMBER)
    if rebuilt is not None:
        # A rebuild does not depend on later changes.
        number = layout.parse_change_number(rebuilt) or 0
        return list_changes_since(cluster_output, min(number + 1, history.next_number))
    # The same edits lead to the same change again, which brings the store up to date.
    later = list_changes_since(cluster_output, history.next_number)
    return later if len(later) == 1 and not request.operation else []


def _can_reproduce(plan: Plan, change_dir: Path) -> bool:
    """Return whether ``plan`` might produce the unrecorded change in ``change_dir``. New keys rule that out."""
    if plan.operation.is_explicit or plan.operation.adds_members:
        return False
    try:
        record = files.load_change_record(change_dir)
    except (UsageError, VerificationError):
        return True
    recorded_edits = [(edit.field, edit.old, edit.new) for edit in record.differences]
    return recorded_edits == [(edit.field, edit.old, edit.new) for edit in plan.differences]
