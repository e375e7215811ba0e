"""The steps that ``plan`` and ``build`` share: load the specification, locate the store and call the planner.

Sharing them ensures that ``build`` does what ``plan`` announced, and that both report the same errors.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path

from bundlegen import layout
from bundlegen.change import correction, exposed_ca, leftovers, protections, regeneration, sealing
from bundlegen.change.amendment import Amendment, plan_amendment
from bundlegen.change.sealed_snapshot import decide_snapshot_sealing
from bundlegen.change.settings import BuildSettings
from bundlegen.change.signing_key import find_accepted_key
from bundlegen.change.store_facts import load_store_facts
from bundlegen.change.store_location import list_new_store_warnings, require_expected_store
from bundlegen.change.workstation_keys import load_workstation_keys
from bundlegen.errors import ConflictError, Problem, SpecError, UsageError, VerificationError
from bundlegen.output.directory import list_changes_since, require_output_outside_store
from bundlegen.payload.change_payload import ChangePayload, list_payload_warnings
from bundlegen.payload.downloads import Downloads, read_downloads
from bundlegen.pki import entropy
from bundlegen.plan.binaries import list_downgrade_warnings
from bundlegen.plan.decision import decide_from_request
from bundlegen.plan.defaults import apply_first_release_defaults
from bundlegen.plan.facts import NO_FACTS
from bundlegen.plan.host_keys import list_key_warnings
from bundlegen.plan.host_selection import NothingDueError
from bundlegen.plan.model import Plan
from bundlegen.plan.operations.registry import get_operation
from bundlegen.plan.outcome import Outcome
from bundlegen.plan.planner import plan_change
from bundlegen.plan.preconditions import list_precondition_warnings, require_preconditions
from bundlegen.plan.procedure import get_signing_trust
from bundlegen.record import files
from bundlegen.record.bundle_commands import format_installed_command
from bundlegen.spec.advisories import list_version_warnings
from bundlegen.spec.load import LoadedSpec, load_spec
from bundlegen.status import contradictions
from bundlegen.store import history_file
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, Request
from bundlegen.store.history import History
from bundlegen.store.store import load_recorded_specs
from bundlegen.system import clock
from bundlegen.system.console import UrgentWarning
from bundlegen.system.invocation import SPEC, Command, get_invocation
from bundlegen.system.prose import mark_command
from bundlegen.verify import signature


def load_spec_and_check_store(spec: Path, request: Request, settings: BuildSettings) -> LoadedSpec:
    """Load the specification at ``spec`` and check the locations of its store and its output.

    Raises:
        SpecError: The specification is invalid.
        StoreError: The store is not where it is expected, or has another CA.
        UsageError: The output directory and the store overlap, or the clock is far behind.
    """
    is_adoption = get_operation(request.operation).adopts_cluster
    recorded = partial(load_recorded_specs, settings.pki, amended=settings.amend)
    loaded = load_spec(spec, recorded=recorded, is_adoption=is_adoption, defer_download_problems=True)
    clock.require_usable_clock(loaded.cluster.pki.certificate_validity_period, allow_skew=settings.source_date)
    store = settings.pki / loaded.cluster.name
    # This comes first, because a fork would also show as a wrong CA or as edits, whose remedies do not apply.
    _refuse(contradictions.find_divergence(store, history_file.load_history(store)))
    require_expected_store(spec, loaded.cluster, settings.pki, settings.output, request, existing=settings.existing)
    change_dir = settings.output / loaded.cluster.name / (settings.change or layout.FIRST_CHANGE)
    require_output_outside_store(change_dir, settings.pki)
    return loaded


def load_downloads(loaded: LoadedSpec, request: Request, settings: BuildSettings) -> Downloads:
    """Identify the binaries and image archives. The history stands in for lost files, unless they might be an edit.

    Raises:
        SpecError: A file is missing or invalid, or does not match the cluster or the other files.
    """
    cluster, change = loaded.cluster, None
    if cluster.binaries is not None or cluster.images:
        history = history_file.load_history(settings.pki / cluster.name)
        change = next((entry for entry in history.changes if entry.name == settings.change), history.latest)
    are_optional = bool(request.operation or request.thin or request.by or settings.change)
    return read_downloads(loaded, change, settings.output / cluster.name, are_optional=are_optional)


def plan_build(
    downloads: Downloads, request: Request, settings: BuildSettings, history: History, now: datetime
) -> tuple[Plan, Amendment]:
    """Plan a change after applying ``--amend`` in memory. If the edits are refused, say whether a withdrawal helps.

    Raises:
        BundlegenError: The change cannot be built; see :func:`prepare_plan`.
        NothingDueError: ``--within`` selects no host.
    """
    cluster = downloads.spec.cluster
    store = settings.pki / cluster.name
    amendment = Amendment(history, request)
    if settings.amend is not None:
        if settings.change is not None:
            raise UsageError("--change rebuilds a change as it was, but --amend corrects it", hint="remove one of them")
        amendment = plan_amendment(history, settings.amend, cluster, request, now)
    try:
        with correction.suggest_withdrawal(amendment.history, cluster, request, store, now):
            plan = prepare_plan(downloads, amendment.request, settings, amendment.history, now)
    except NothingDueError as reason:
        reason.warnings = tuple(contradictions.list_clock_warnings(history, now))
        raise
    exposed_ca.require_unexposed_ca(plan, history, store)
    if amendment.changes:
        plan = replace(plan, outcome=plan.outcome._replace(reason=f"{plan.name} takes the place of {settings.amend}"))
    return sealing.add_lost_codes(plan, store), amendment


def prepare_plan(
    downloads: Downloads, request: Request, settings: BuildSettings, history: History, now: datetime
) -> Plan:
    """Collect the planner's inputs, call it, and check the plan against the store, the signing key and the output.

    Raises:
        BundlegenError: The change cannot be built; see :func:`bundlegen.plan.planner.plan_change`.
        NothingDueError: ``--within`` selects no host.
    """
    loaded = downloads.spec
    store = settings.pki / loaded.cluster.name
    cluster, locate = loaded.cluster, loaded.locate_field
    if history.is_inherited:
        if settings.change != layout.FIRST_CHANGE:
            raise ConflictError(
                f"the history of {store} still lacks the change that the hosts have",
                hint="with the specification that created the cluster, run: "
                f"{Command('build', SPEC, '--change', layout.FIRST_CHANGE)}",
            )
        cluster = apply_first_release_defaults(cluster)
    else:
        leftovers.require_reusable_first_ca(store, cluster, history)
    cluster_output = settings.output / cluster.name
    excused = _list_excused_directories(history, request, settings, cluster_output)
    _refuse(contradictions.find_output_contradiction(store, history, cluster_output, excused))
    if settings.change is None:
        _refuse(contradictions.find_withdrawn_run(store, history, request))
    facts = NO_FACTS
    if request.operation:
        # The certificates to look for depend on the request, and an invalid request is reported before store errors.
        decision = decide_from_request(history, cluster, locate, request)
        facts = load_store_facts(decision, history, store, cluster_output, now)
    if cluster.pki.has_host_keys:
        facts = replace(facts, workstation_keys=load_workstation_keys(store, cluster, history))
    plan = plan_change(
        cluster,
        request,
        history,
        locate=locate,
        now=now,
        random_token=entropy.generate_token(),
        facts=facts,
        rebuild=None if history.is_inherited else settings.change,
    )
    require_preconditions(plan)
    key = settings.sign_key
    if settings.change is None:
        key = key or find_accepted_key(loaded.path, get_signing_trust(plan))
        plan = replace(plan, request=plan.request.model_copy(update={"signed": key is not None}))
        if not settings.allow_unsigned:
            plan = protections.keep_image_signer(plan, history)
    plan = decide_snapshot_sealing(replace(plan, signing_key=key), history, settings)
    _check_output_options(plan.request, loaded)
    if plan.request.seal and plan.cluster.pki.has_host_keys:
        raise UsageError("--seal: the bundles contain no private keys, because pki.keys is host", hint="remove --seal")
    _require_trusted_signing_key(plan)
    if excused and settings.change is None and not plan.operation.adopts_cluster:
        reproducible = [plan.name] if _can_reproduce(plan, cluster_output / plan.name) else []
        _refuse(contradictions.find_output_contradiction(store, history, cluster_output, reproducible))
    if not history.is_inherited:
        leftovers.require_unexpired_leftovers(store, plan, history, now)
    if plan.outcome.may_issue:
        return plan
    if version := regeneration.find_version_to_keep(
        cluster_output / plan.name, plan, downloads.archives or (), settings
    ):
        reason = f"the directory that bundlegen {version} built is intact"
        return replace(plan, outcome=Outcome("keep", reason))
    return plan


def _check_output_options(request: Request, loaded: LoadedSpec) -> None:
    """Raise UsageError or SpecError if an option of ``request`` conflicts with the specification."""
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


def _require_trusted_signing_key(plan: Plan) -> None:
    """Raise UsageError if the hosts would reject the signing key when they run the change."""
    if plan.previous_cluster is None and not plan.outcome.may_issue:
        return  # The hosts may have switched to other keys since.
    if problem := signature.check_signing_key(plan.signing_key, get_signing_trust(plan)):
        hint = (
            "sign with a trusted key; to switch keys, edit trust and sign that change with the current key; if that "
            "key is lost, omit --sign-key and run the bundles with sh"
        )
        if plan.previous_cluster is None or plan.previous_cluster.trust is None:
            hint = signature.TRUSTED_KEY_HINT
        raise UsageError(f"{problem}, so they would refuse this change", hint=hint)


def _refuse(contradiction: contradictions.Contradiction | None) -> None:
    if contradiction is not None:
        raise contradiction.to_error()


def _list_excused_directories(
    history: History, request: Request, settings: BuildSettings, cluster_output: Path
) -> list[str]:
    """Return the change directories that need not be in the history for this command to be planned."""
    if get_operation(request.operation).adopts_cluster:
        return list_changes_since(cluster_output, FIRST_CHANGE_NUMBER)
    if settings.change is not None:
        # A rebuild does not depend on later changes.
        number = layout.parse_change_number(settings.change) or 0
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


def collect_key_warnings(plan: Plan, history: History) -> tuple[str, ...]:
    """Return the warnings about the keys that ``plan`` certifies, if hosts generate their own keys."""
    if not plan.cluster.pki.has_host_keys:
        return ()
    return tuple(list_key_warnings(plan, history))


def collect_precondition_warnings(plan: Plan, history: History) -> list[UrgentWarning]:
    """Return the warnings about hosts that lack an earlier change. They are printed even with ``--quiet``."""
    return [UrgentWarning(warning) for warning in list_precondition_warnings(plan, history)]


def collect_version_warnings(plan: Plan, loaded: LoadedSpec) -> list[str]:
    """Return the warnings about versions that are untested, unmaintained or vulnerable."""
    messages = list_version_warnings(plan.cluster, clock.now().date(), plan.previous_cluster)
    return [f"{loaded.path}: {message}" for message in messages]


def collect_spec_warnings(plan: Plan, loaded: LoadedSpec, payload: ChangePayload) -> tuple[str, ...]:
    """Return the warnings about the inputs: the specification, the clock, the downloads and edits without effect."""
    warnings = [*map(str, loaded.warnings), *clock.list_clock_warnings()]
    warnings += collect_version_warnings(plan, loaded)
    warnings += list_payload_warnings(plan, payload)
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
    return (*warnings, *list_new_store_warnings(plan, get_invocation().pki))
