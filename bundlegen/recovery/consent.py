"""The losses that only the operator may accept, because the reports show data that could prevent them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from bundlegen import layout
from bundlegen.recovery import claims, sources
from bundlegen.recovery.report import Report
from bundlegen.recovery.result import Finding
from bundlegen.recovery.sources import Source, SourceKind
from bundlegen.recovery.survey import Survey
from bundlegen.system.invocation import SPEC, Command

_POSSIBLE_LAG_SECONDS: Final = 24 * 3600
"""How much older than its file a database may be. etcd also writes to it at every start, even without a leader."""


def ask_before_repair(survey: Survey) -> Finding | None:
    """Return the question to answer first, if other data may have writes that the startable members lack."""
    return _ask(survey, _list_alternatives_to_repair(survey))


def ask_before_restore(survey: Survey, source: Source) -> Finding | None:
    """Return the question to answer first, if other data may have writes that ``source`` lacks."""
    return _ask(survey, _list_alternatives_to_restore(survey, source))


def _ask(survey: Survey, alternatives: Iterator[str]) -> Finding | None:
    """Name every alternative, because --accept-loss gives up all of them."""
    passages = list(alternatives)
    if detour := claims.describe_other_etcd(survey):
        passages.append(
            f"{detour} Export the objects that you need with kubectl now, and apply them after the recovery. Then, if "
            "that host has an etcd Pod, move etcd.yaml out of /etc/kubernetes/manifests. The steps do not use the "
            "data of that etcd."
        )
    if not passages or survey.site.accepts_loss:
        return None
    subject = "it" if len(passages) == 1 else "all of this data"
    passages.append(f"To give {subject} up, run diagnose again with --accept-loss. Either way, no data is deleted.")
    return Finding("", "disputed-data", " ".join(passages))


def _list_alternatives_to_repair(survey: Survey) -> Iterator[str]:
    """Yield each source of further writes, and how to keep it."""
    keepers = [member for member in survey.members if member.is_startable]
    kept = [member.report for member in keepers if member.report]
    options = " ".join(f"--lost {member.name}" for member in keepers)
    remedy = f"To restore it in place of the data that the members have now, run diagnose again with {options}."

    for member in survey.members:
        report = member.report
        if report is None or member.name in survey.lost:
            continue
        hidden = sources.find_hidden_data(survey, report)
        if hidden and kept and all(0 < other.position[1] < hidden.commit for other in kept):
            yield (
                f"The mount at {hidden.mount_point} on {member.name} hides data up to Raft index {hidden.index:,}, "
                "which the other data has not reached. To keep it, stop kubelet and etcd on all members, unmount "
                "every such mount, and write new reports."
            )
        if report.data and report.data.cluster_id == survey.timeline.current.cluster_id != survey.cluster_id:
            yield (
                f"{member.name} has the data of the cluster that the store expects, but the steps would keep that of "
                f"{survey.cluster_id}, as after a restore by hand. Each may have writes that the other lacks. {remedy}"
            )
        elif survey.serves_other_cluster(report):
            yield (
                f"{member.name} is serving a separate cluster, which may have acknowledged writes that the other "
                "members lack. etcd cannot merge two clusters. To keep the writes of both, first keep all clients away "
                f"from {member.name}. Then list its keys there ({layout.ETCDCTL_COMMAND} get '' --prefix), and write "
                f"those that you need to another member. After that, decide about the data of {member.name}. {remedy}"
            )

    yield from _list_diverged_data(survey, kept)
    source = sources.choose_alternative(survey)
    if source is None or source.report is None or survey.find_target(source.report).name in survey.lost:
        return
    for gap in claims.list_gaps(survey, kept):
        if gap.data is (source.report.data if source.kind is SourceKind.WAL else source.other_data):
            yield f"{claims.describe_gap(survey, gap)} The newer data is intact, as far as a report can tell. {remedy}"
    if evidence := claims.describe_later_revision(survey):
        yield f"{evidence} {remedy}"


def _list_alternatives_to_restore(survey: Survey, source: Source) -> Iterator[str]:
    """Yield each source of further writes, and how to keep it."""
    stored = source.other_data or (source.report and source.report.database)
    # Data that exists only in a process must be saved first, and may then replace the source.
    is_final = not survey.members_running_from_memory
    if is_final and source.snapshot is not None:
        yield from claims.list_unread_data(survey, after=source.snapshot.taken_at)
    elif is_final and stored and not sources.has_every_write(survey):
        yield from claims.list_unread_data(survey, after=stored.modified_at - _POSSIBLE_LAG_SECONDS)
        yield from _list_snapshots_of_reverted_members(survey)
    if is_final and source.report is not None:
        yield from _list_diverged_data(survey, [source.report])
    unfinished = claims.find_unfinished_restore(survey, source)
    if source.report is None or not unfinished:
        return
    restore, holders = unfinished
    if available := [name for name in holders if name not in survey.lost]:
        record = survey.site.output / restore.name / layout.RECORD_MARKDOWN
        yield (
            f"The data on {', '.join(available)} is from before {restore.name}, and may have writes that are newer "
            "than its snapshot. Returning to it gives up any writes that the restored cluster has acknowledged, so "
            f"first run {survey.site.snapshot_command} on {survey.name_machine(source.report)}. To return to the "
            f"earlier data, follow the rollback plan in {record}, run "
            f"{Command('withdraw', SPEC, '--change', restore.name)}, and write new reports."
        )


def _list_snapshots_of_reverted_members(survey: Survey) -> Iterator[str]:
    """Yield the snapshots that are ahead of their host's disk. After a revert, a higher revision proves nothing."""
    for member in survey.members:
        report = member.report
        if report is None or member.name in survey.lost:
            continue
        for snapshot in report.snapshots:
            source = Source(SourceKind.HOST_SNAPSHOT, report, snapshot)
            if snapshot.is_intact and sources.has_later_revision(source, report):
                yield (
                    f"{snapshot.path} on {member.name} is ahead of the data on that host's disk, as after a revert. If "
                    "the other members were reverted too, it has writes that they lack. To restore it in place of "
                    "their data, fetch it, and run diagnose again with --snapshot FILE."
                )


def _list_diverged_data(survey: Survey, kept: Sequence[Report]) -> Iterator[str]:
    """Yield how to save the data of each diverged member, which may have writes that the ``kept`` machines lack."""
    for report in sources.list_diverged_reports(survey):
        if report not in kept:
            yield (
                f"The data on {survey.name_machine(report)} has diverged. The reports cannot tell whether it is "
                "damaged, or has acknowledged writes that the other members have lost. etcd cannot merge the two. To "
                f"keep any such writes, run {survey.site.snapshot_command} there before you give the data up. After "
                "the recovery, restore that file into a separate etcd, and copy the keys that the cluster lacks."
            )
