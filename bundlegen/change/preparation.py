"""What ``plan`` and ``build`` have in common: the specification is read, the store is found, and the plan is made.

So what one of them announces, the other does, or both refuse with the same words.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path

from bundlegen import layout
from bundlegen.change.directory import has_matching_files, list_changes_since, require_output_outside_store
from bundlegen.change.store_location import require_expected_store
from bundlegen.errors import Problem, SpecError, StoreError, UsageError, VerificationError
from bundlegen.images import archive, required
from bundlegen.plan import decision
from bundlegen.plan.host_selection import select_requested_hosts
from bundlegen.plan.model import Plan
from bundlegen.plan.planner import complete_rebuild_plan, plan_from_request, plan_from_spec
from bundlegen.plan.request import BuildSettings, merge_with_recorded_request, reuse_recorded_request
from bundlegen.record import files
from bundlegen.spec.load import LoadedSpec, load_spec
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History
from bundlegen.store.store import load_current_spec
from bundlegen.verify import signature


def load_spec_and_check_store(spec: Path, request: Request, settings: BuildSettings) -> LoadedSpec:
    """The specification at ``spec``. Raises SpecError, and StoreError where its store is not where it should be."""
    loaded = load_spec(spec, running=partial(load_current_spec, settings.pki))
    require_expected_store(spec, loaded.cluster, settings.pki, settings.output, request, existing=settings.existing)
    require_output_outside_store(
        settings.output / loaded.cluster.name / (settings.change or layout.FIRST_CHANGE), settings.pki
    )
    return loaded


def plan_change(
    loaded: LoadedSpec, request: Request, settings: BuildSettings, store: Path, history: History, now: datetime
) -> Plan:
    """The plan of the change that ``request`` leads to.

    Raises SpecError, UsageError, ConflictError and StoreError, and NothingDueError where what is asked for is not
    needed.
    """
    cluster, where, place = loaded.cluster, loaded.locate_field, settings.output / loaded.cluster.name
    if request.operation:
        new_issues = partial(select_requested_hosts, request, store, history=history, now=now)
        plan = plan_from_request(
            history, cluster, where, request, new_issues, now, partial(has_original_bundles, place)
        )
    elif settings.change is None or (history.is_legacy_store and settings.change == layout.FIRST_CHANGE):
        # A store that knows no change yet may be told which one it has made: see inherited.
        plan = plan_from_spec(history, cluster, where, request)
    else:
        plan = complete_rebuild_plan(decision.plan_rebuild_by_name(history, settings.change, cluster))
    if plan.existing_entry is not None and settings.change is None:
        plan = replace(plan, request=merge_with_recorded_request(request, plan.existing_entry.request))
    elif plan.existing_entry is not None:
        plan = replace(plan, request=reuse_recorded_request(request, plan.existing_entry))
    _check_request(plan.request, loaded)
    _check_signer(plan, settings)
    if settings.change is None and not plan.operation.adopts_cluster:
        _check_up_to_date(plan, place, store, history)
    return plan


def has_original_bundles(folder: Path, made: HistoryEntry) -> bool:
    """Whether the folder of this change is in ``folder`` as it was made."""
    return has_matching_files(
        folder / made.name, {layout.bundle_name(host): each.sha256 for host, each in made.hosts.items()}
    )


def _check_request(request: Request, loaded: LoadedSpec) -> None:
    """Raises UsageError and SpecError for what was asked for and cannot be with this specification."""
    if request.base:
        _check_base(loaded)
    if request.signer and loaded.cluster.trust is not None:
        raise UsageError(
            f"--require-signer: {loaded.path} says by trust whose signature is demanded, of images too",
            hint="leave the option out",
        )
    if request.shared_images and not loaded.images:
        raise UsageError(f"--shared-images: {loaded.path} names no images", hint="name them, or leave the option out")


def _check_base(loaded: LoadedSpec) -> None:
    """Raises SpecError where the bundle for images would have the name of a host's."""
    members = [(f"hosts[{index}]", each.name) for index, each in enumerate(loaded.cluster.hosts)]
    others = [(f"controlPlane.hosts[{index}]", each.name) for index, each in enumerate(loaded.cluster.control_planes)]
    for field, name in (*members, *others):
        if name == layout.BASE_BUNDLE_NAME:
            message = f"is {layout.BASE_BUNDLE_NAME!r}, and {layout.bundle_name(layout.BASE_BUNDLE_NAME)} would be the bundle for images"
            hint = "give this host another name, or build without --base"
            raise SpecError([Problem(str(loaded.path), f"{field}.name", message, hint)])


def _check_signer(plan: Plan, settings: BuildSettings) -> None:
    """Raises UsageError for a key whose signature the hosts refuse, by the list that they have from a change before."""
    if plan.previous_cluster is not None and (
        refused := signature.check_signing_key(settings.sign_key, plan.previous_cluster.trust)
    ):
        hint = "sign with that key; another one is accepted after a change of `trust` that is signed with it"
        raise UsageError(f"{refused}, and they would refuse this change", hint=hint)


def _check_up_to_date(plan: Plan, place: Path, store: Path, history: History) -> None:
    """A store from an older backup would give numbers again, and bring back a CA that no host trusts any more."""
    unknown = list_changes_since(place, history.next_number)
    if plan.name in unknown and _may_be_the_same(plan, place / plan.name):
        unknown = [name for name in unknown if name != plan.name]
    if unknown:
        raise outdated_store_error(place, store, unknown)


def _may_be_the_same(plan: Plan, folder: Path) -> bool:
    """Whether the change in ``folder``, which the store does not know, may come out again."""
    if plan.operation.is_explicit or plan.operation.adds_members:
        return False
    try:
        there = files.load_change_record(folder)
    except (UsageError, VerificationError):
        return True
    edits = [(each.field, each.old, each.new) for each in there.differences]
    return edits == [(each.field, each.old, each.new) for each in plan.differences]


def outdated_store_error(place: Path, store: Path, unknown: Sequence[str]) -> StoreError:
    """What is said of a store that lacks changes which are in ``place``."""
    return StoreError(
        f"{place} holds {', '.join(unknown[:4])}, and {store} does not know of that: it is an older store",
        hint="restore its newest backup; if there is none, or no host has run them, move those folders away",
    )


def collect_spec_warnings(plan: Plan, loaded: LoadedSpec, archives: archive.ImageArchives) -> tuple[str, ...]:
    """What people should know of the specification: what has no effect, and which images are missing.

    Without any image, the hosts have theirs already, or a registry. Where files of this machine are has no effect by
    itself.
    """
    wishes = (each for each in plan.no_effect_differences if each.path[0] == "pki" and each.path[:2] != ("pki", "ca"))
    former = [each.old.partition("=")[0] for each in plan.no_effect_differences if each.path[0] == "controlPlane"]
    images = required.describe_missing_images(plan.cluster, archives.images) if archives.files else ()
    return (
        *(str(problem) for problem in loaded.warnings),
        *(f"{loaded.path}: images: {sentence}" for sentence in images),
        *(f"{each} changes nothing on any host, and the CA is kept" for each in wishes),
        *(f"{host} is no control plane any more, and gets no bundles; kubeadm reset cleans it up" for host in former),
    )
