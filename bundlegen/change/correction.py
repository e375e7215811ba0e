"""The advice for a user whose edits may be meant to correct a change that no host has run."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime
from pathlib import Path
from typing import Final

from bundlegen.change import exposed_ca
from bundlegen.change.amendment import Amendment, plan_amendment
from bundlegen.errors import BundlegenError, ConflictError, SpecError, StoreError
from bundlegen.plan.decision import decide_from_request, decide_from_spec, has_edits
from bundlegen.plan.hints import format_correction_hint, format_new_store_hint, format_withdraw_hint
from bundlegen.plan.model import Plan
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.spec.model import Cluster
from bundlegen.store import generated_ca
from bundlegen.store.authorities import CaChangedError
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History

_MAX_SUGGESTED_CHANGES: Final = 3
"""A longer series of changes without receipts suggests a running cluster whose operators do not import them."""


@contextmanager
def suggest_withdrawal(history: History, spec: Cluster, request: Request, store: Path, now: datetime) -> Iterator[None]:
    """Add to an error about the edits which changes to withdraw, if the planner would accept the edits then."""
    try:
        yield
    except (SpecError, ConflictError) as error:
        if isinstance(error, StoreError) or history.latest is None or not has_edits(history.latest, spec):
            raise
        if changes := _find_correctable_changes(history, spec, request, now, _MAX_SUGGESTED_CHANGES):
            hint, general_hint = _format_hint(changes, history, spec, store), format_withdraw_hint(history.latest.name)
            if any(general_hint in problem.hint for problem in error.problems):
                error.problems = tuple(
                    problem._replace(hint=problem.hint.replace(general_hint, hint)) for problem in error.problems
                )
            else:
                _append_hint(error, hint)
        raise


def _find_correctable_changes(
    history: History, spec: Cluster, request: Request, now: datetime, limit: int
) -> tuple[HistoryEntry, ...]:
    """Return the fewest changes after whose withdrawal the planner accepts ``spec``, oldest first, or none."""
    for change in reversed(history.changes[-limit:]):
        # Other commands act on a running cluster. An edited address leads to `replace` whether or not it runs.
        if request.operation not in ("", "replace", change.request.operation):
            break
        repeated = request if request.operation == change.request.operation else change.request
        try:
            amendment = plan_amendment(history, change.name, spec, repeated, now)
        except BundlegenError:
            break
        decide = decide_from_request if repeated.operation else decide_from_spec
        with suppress(BundlegenError):
            decide(amendment.history, spec, lambda _path: "", amendment.request)
            return amendment.changes
    return ()


def _format_hint(changes: Sequence[HistoryEntry], history: History, spec: Cluster, store: Path, *built: str) -> str:
    """Return the instructions for correcting ``changes``, and the one just ``built``. It may take another CA."""
    starts_cluster = changes[0] == history.changes[0] and changes[0].operation != "adopt"
    if starts_cluster and exposed_ca.describe_exposure(history, spec):
        return exposed_ca.format_fresh_start_hint(history, spec, store, *built)
    return format_correction_hint(*(change.name for change in changes), *built)


@contextmanager
def suggest_new_store(history: History) -> Iterator[None]:
    """Add the command that starts again to an error about an edited ``pki.ca``, if there is only a first change."""
    try:
        yield
    except CaChangedError as error:
        if change := _find_unconfirmed_first_change(history):
            _append_hint(error, format_new_store_hint(change.name, change.request, error.store))
        raise


def _append_hint(error: BundlegenError, hint: str) -> None:
    *others, last = error.problems
    error.problems = (*others, last._replace(hint=f"{last.hint};\n{hint}" if last.hint else hint))


def _find_unconfirmed_first_change(history: History) -> HistoryEntry | None:
    """Return the only change of ``history``, unless a receipt shows that a host has run it."""
    if len(history.changes) != 1 or history.hosts_touched_by(history.changes[0]):
        return None
    return history.changes[0]


def list_correction_notes(plan: Plan, amendment: Amendment, spec: Cluster, store: Path, now: datetime) -> Iterator[str]:
    """Yield a note for a user whose edits may have been meant to correct a change instead of following it."""
    if plan.previous_cluster is None:
        first = next(iter(amendment.changes), None) or _find_unconfirmed_first_change(amendment.history)
        if not amendment.history.changes:
            # Every change was withdrawn, but the CA of the first one remains.
            first = next(iter(amendment.history.builds), first)
        if first is not None and _has_other_ca_settings(first, spec):
            hint = format_new_store_hint(plan.name, plan.request, store, *_list_encryption_options(store))
            yield f"the edits do not apply to the CA, which already exists; {hint}"
        return
    latest = amendment.history.latest
    # The plan's differences also include the defaults that the change brings.
    if plan.outcome.name == "new" and not amendment.changes and latest is not None and has_edits(latest, spec):
        changes = _find_correctable_changes(amendment.history, spec, plan.request, now, limit=1)
        if changes:
            hint = _format_hint(changes, amendment.history, plan.cluster, store, plan.name)
            yield f"if the edits correct a mistake, and {hint}"


def _has_other_ca_settings(change: HistoryEntry, spec: Cluster) -> bool:
    """Return whether ``spec`` would generate another kind of CA than the specification of ``change``."""
    old, new = load_recorded_cluster(change, spec).pki, spec.pki
    fields = ("encryption_algorithm", "ca_certificate_validity_period")
    return new.ca_files is None and any(getattr(old, field) != getattr(new, field) for field in fields)


def _list_encryption_options(store: Path) -> list[str]:
    """Return the options that protect the CA key of a new store like that of ``store``."""
    return ["--encrypt-ca-key"] if generated_ca.find_encrypted_ca_dir(store) else []
