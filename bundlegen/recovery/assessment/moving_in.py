"""The diagnosis of a cluster that is still moving in, whose data is in the old etcd and not on its members."""

from __future__ import annotations

from bundlegen import layout
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.result import Finding
from bundlegen.steps import Target


def list_unreported_control_planes(survey: Survey) -> list[Target]:
    """Return the control planes whose reports would show whether the move has finished, if nothing else does."""
    first = survey.timeline.started[0]
    if not first.moves_in or len(survey.timeline.started) > 1 or _list_phases(survey):
        return []
    if any(target.name in first.confirmed_hosts for target in survey.control_planes):
        return []
    return [target for target in survey.control_planes if target.name not in (*survey.lost, *survey.assignment.by_host)]


def find_unfinished_move(survey: Survey) -> Finding | None:
    """Return how to finish or undo the move, if a control plane has yet to switch to the new members."""
    first, phases = survey.timeline.started[0], _list_phases(survey)
    waiting = [name for name, phase in phases.items() if phase != "switched"]
    if not first.moves_in or not waiting:
        return None
    record = survey.site.output / first.name / layout.RECORD_MARKDOWN
    names = ", ".join(waiting)
    if len(waiting) < len(phases):
        state = f"An API server uses the new members already, but not that of {names}. Switch it too, as {record} says."
    elif "stopped" in phases.values():
        state = (
            f"The API server is stopped, and has not switched to the new members. To finish the move, follow {record} "
            "from the final snapshot. To return to the old etcd, follow its rollback plan."
        )
    else:
        state = f"The API server on {names} still uses the old etcd. To move, follow {record}."
    caution = (
        "Until the switch, the old etcd has every write, and the members have at most the copy from a rehearsal. "
        "This diagnosis has not examined the old etcd, and has no steps for the members."
    )
    return Finding("", "move-in", f"The move to this cluster is not finished. {state} {caution}")


def _list_phases(survey: Survey) -> dict[str, str]:
    reports = ((target.name, survey.assignment.by_host.get(target.name)) for target in survey.control_planes)
    return {name: report.move.phase for name, report in reports if report is not None and report.move is not None}
