"""The note on the defaults that an existing cluster does not have yet."""

from __future__ import annotations

from collections.abc import Iterator

from bundlegen.plan.decision import REPEAT_PERIOD
from bundlegen.plan.defaults import apply_defaults, with_service_defaults
from bundlegen.plan.model import Plan
from bundlegen.plan.recorded_spec import list_host_differences
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import Request
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import format_timestamp


def list_pending_default_notes(
    plan: Plan, request: Request, history: History, spec: Cluster, rebuild: str | None
) -> Iterator[str]:
    """Yield when the defaults will come, if a plain ``build`` repeats the latest change instead of adding them."""
    latest = plan.existing_entry
    if latest is None or rebuild is not None or request.operation or request.by or request.replace:
        return
    wanted = with_service_defaults(apply_defaults(spec), plan.cluster)
    # A rotation of the CA has to be finished first.
    if len(latest.cas) > 1 or not (differences := list_host_differences(plan.cluster, wanted)):
        return
    condition = f"once receipts show that every host has completed {latest.name}"
    if not history.hosts_touched_by(latest):
        condition = f"after {format_timestamp(latest.time + REPEAT_PERIOD)}, or {condition}"
    fields = ", ".join(difference.field for difference in differences)
    yield (
        f"the new defaults for {fields} are pending; build adds them {condition}\n"
        f"If the hosts have run {latest.name}, a renewal brings them now: {Command('renew', SPEC, '--new')}"
    )
