"""The claim about the writes that a recovery loses, and its evidence.

etcd acknowledges a write once it is in the WAL of a majority. Any other majority therefore includes a member that has
it, unless a disk was reverted. A report cannot rule that out, but it can prove it: if it shows an entry as committed
that a majority lacks. Reports that were set aside count too, because a committed entry stays committed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.recovery import sources
from bundlegen.recovery.evidence import find_view, is_from_earlier_round
from bundlegen.recovery.members import Condition
from bundlegen.recovery.report import MemberData, Report
from bundlegen.recovery.result import KnownLoss, Loss, NoLoss, UnknownLoss
from bundlegen.recovery.site import Change
from bundlegen.recovery.sources import Source, SourceKind
from bundlegen.recovery.survey import Survey
from bundlegen.system.text import format_timestamp, truncate_list

NO_REVERT: Final = (
    "This assumes that no disk has silently lost or changed data, for example because it was reverted or restored "
    "again, and that no member was started with --force-new-cluster. A report cannot rule that out."
)


class Gap(NamedTuple):
    """Entries that the ``witness`` shows as committed, and that the data to keep lacks.

    Attributes:
        data: The witness's data that has these entries.
        kept_index: The last Raft index of the data to keep.
    """

    witness: Report
    data: MemberData
    kept_index: int


def find_gap(survey: Survey, kept: Sequence[Report]) -> Gap | None:
    """Return the largest gap between the most complete of the ``kept`` machines and any report of the same cluster."""
    return next(iter(list_gaps(survey, kept)), None)


def list_gaps(survey: Survey, kept: Sequence[Report]) -> list[Gap]:
    """Return all gaps between the ``kept`` machines and the reports of the same cluster, the largest first."""
    best = max(kept, key=lambda report: report.position, default=None)
    if best is None or best.data is None or best.position == (0, 0):
        return []
    gaps = []
    for witness in (*survey.reports, *(item.report for item in survey.set_aside)):
        if any(_may_have_caught_up(survey, report, witness) for report in kept):
            continue
        in_place = None if any(witness is report for report in kept) else witness.data
        gaps += [
            Gap(witness, data, best.data.index)
            for data in (in_place, *witness.other_data, witness.hidden_data, witness.lone_wal, witness.recorded_data)
            if data is not None and data.cluster_id == best.data.cluster_id
            # Without a commit index, as in the reports of 0.5, any entry may have been acknowledged.
            if (data.commit or data.index) > best.data.index
        ]
    return sorted(gaps, key=lambda gap: -gap.data.index)


def _find_database_gap(survey: Survey, report: Report) -> Gap | None:
    """Return the largest gap between a machine's database, whatever its WAL has, and any report of the same cluster."""
    if report.data is None or report.database is None or not report.database.applied_index:
        return None
    applied = report.data.model_copy(update={"index": report.database.applied_index})
    return find_gap(survey, [report.model_copy(update={"data": applied})])


def _may_have_caught_up(survey: Survey, report: Report, witness: Report) -> bool:
    """Return whether a serving member may have received the witness's entries after it wrote its report."""
    may_serve = report.etcd.has_leader or report.etcd.is_silent
    if not may_serve or is_from_earlier_round(witness, report, survey.site.now):
        return False
    view = find_view(report, witness)
    was_in_contact = witness.etcd.has_leader or (view is not None and view.is_healthy)
    return was_in_contact or (report.etcd.has_leader and is_from_earlier_round(report, witness, survey.site.now))


def find_reverted_majority(survey: Survey) -> tuple[list[str], list[Gap]] | None:
    """Return the voters that lack committed entries if they are a majority, which Raft alone never allows."""
    holders = [
        (member, member.report)
        for member in survey.members
        if member.report and member.has_intact_data and member.address in survey.voters
    ]
    holders.sort(key=lambda item: item[1].position[1])
    behind = [(member, report) for member, report in holders if report.position > (0, 0)][: survey.quorum]
    # Entries that were never committed, such as the last ones of a former leader, prove nothing.
    gaps = [gap for gap in list_gaps(survey, [report for _, report in behind]) if gap.data.commit]
    if len(behind) < survey.quorum or not gaps:
        return None
    return sorted(member.name for member, _ in behind), gaps


def describe_gap(survey: Survey, gap: Gap) -> str:
    """Return a sentence that names the entries in a gap, and the report that shows them."""
    # A member learns that an entry is committed only after the client has, so all of its entries count.
    last_index, name = gap.data.index, survey.name_machine(gap.witness)
    holder = f"the data in {gap.data.path} on {name}" if gap.data in gap.witness.other_data else name
    return (
        f"{gap.witness.file} shows that {holder} had reached Raft index {last_index:,}, but the other data ends at "
        f"{gap.kept_index:,}. That data lacks the writes in these {last_index - gap.kept_index:,} entries, and any "
        "later ones that no report shows."
    )


def describe_later_revision(survey: Survey) -> str:
    """Return a sentence that names a snapshot or database file that is ahead of all startable members, if any is."""
    # The revision of a serving member may have risen since its report.
    source = None if survey.serving_reports else sources.choose_alternative(survey)
    if source is None or source.report is None:
        return ""
    file = source.report.database if source.kind is SourceKind.DATABASE else source.snapshot
    kept = (member.report for member in survey.members if member.is_startable)
    if file is None or not all(report and sources.has_later_revision(source, report) for report in kept):
        return ""
    return (
        f"{file.path} on {survey.name_machine(source.report)} has revision {file.revision:,}, which the members that "
        "can start have not reached, as after a reverted disk."
    )


def assess_repair(survey: Survey) -> Loss:
    """Return what is lost if the members that can start keep their data, and the others copy it."""
    keepers = [member for member in survey.members if member.is_startable and member.condition is not Condition.NEW]
    kept = [member.report for member in keepers if member.report]
    has_all_reports = len(kept) == len(keepers)
    gap = find_gap(survey, kept)
    # A member without a report may have what the others lack, unless one of them is serving and so is up to date.
    if gap is not None and (has_all_reports or any(report.etcd.has_leader for report in kept)):
        return KnownLoss(f"The members that stay have lost data. {describe_gap(survey, gap)}")
    if regression := _find_regression(survey) or describe_later_revision(survey):
        return KnownLoss(f"The cluster has less data than before. {regression}")
    if doubt := _doubt_identity(survey, survey.cluster_id):
        return UnknownLoss(doubt)
    voters = [member.name for member in keepers if member.address in survey.voters]
    if len(voters) * 2 < len(survey.voters):
        return UnknownLoss(
            f"Only {len(voters)} of {len(survey.voters)} members have data. If the others have run before, writes that "
            "only they had are lost."
        )
    dropped = [
        member.name
        for member in survey.members
        if member.address not in survey.voters and member.condition is not Condition.JOINING
    ]
    if len(voters) * 2 < len(survey.voters) + len(dropped):
        return UnknownLoss(
            f"etcd no longer lists {_join(dropped)}. If they were removed one at a time, nothing is lost. If "
            f"{_join(voters)} was started with --force-new-cluster, the writes that had not reached it are lost."
        )
    evidence = f"The data of {_describe_share(survey, voters)} is kept, and has every acknowledged write."
    return _doubt_other_clusters(survey) or _doubt_diverged_data(survey) or NoLoss((evidence, NO_REVERT))


def describe_other_etcd(survey: Survey) -> str:
    """Return two sentences about an API server that works without the address of any member, if there is one."""
    changes = (*survey.site.changes, survey.timeline.current)
    known = {address for change in changes for address in change.members.values()}
    for name, report in survey.assignment.by_host.items():
        addresses = report.api_server.etcd_addresses if report.api_server and not report.api_server.is_parked else ()
        if addresses and known.isdisjoint(addresses) and not report.has_failed("api-server"):
            return (
                f"The API server on {name} is configured for the etcd at {_join(addresses)}. Unless that is a proxy "
                "for the members, they lack the writes that it has acknowledged."
            )
    return ""


def _doubt_other_clusters(survey: Survey) -> UnknownLoss | None:
    """Return the claim for a site with a second etcd cluster. No report shows what clients have written to that."""
    holders = [
        member.name
        for member in survey.members
        if (report := member.report) and report.data and not survey.has_own_data(report)
        if report.data.cluster_id in survey.site.cluster_generations or not report.data.is_set_aside
    ]
    if detour := describe_other_etcd(survey):
        return UnknownLoss(f"{detour} The steps do not copy them.")
    if not holders:
        return None
    return UnknownLoss(
        f"The steps keep the data of the cluster {survey.cluster_id}. The data on {_join(holders)} has another cluster "
        "ID, as after a restore or an exchange of disks. Any writes that only it has are given up."
    )


def _doubt_diverged_data(survey: Survey) -> UnknownLoss | None:
    """Return an unknown loss if any member has diverged, because even a majority may then lack writes."""
    # Include the members named with --lost, because their writes count toward the loss.
    diverged = sources.list_diverged_reports(replace(survey, lost=()))
    if not diverged:
        return None
    return UnknownLoss(
        f"The data on {_join(sorted(map(survey.name_machine, diverged)))} has diverged from that of other members, so "
        "either side may have acknowledged writes that the other lacks. The steps do not merge them."
    )


def assess_restore(survey: Survey, source: Source) -> Loss:
    """Return what is lost if every member is re-created from ``source``."""
    report = source.report
    if report is None:
        text = f"Everything that was written after {survey.site.snapshot} was taken is lost."
        return KnownLoss(text, tuple(_list_alternatives(survey, source)))
    name = survey.name_machine(report)
    if source.snapshot is None and (unfinished := find_unfinished_restore(survey, source)):
        restore, holders = unfinished
        return KnownLoss(
            f"The steps restore the data of {name}, which has run {restore.name}. The data on {_join(holders)} is from "
            f"before that. Every write that the earlier cluster acknowledged after the snapshot of {restore.name} is "
            "lost, and so is any later one that only other restored members had."
        )
    if source.later_wal is not None:
        holder = survey.name_machine(source.later_wal)
        base = f"the database of {name}" if source.snapshot is None else f"the snapshot {source.snapshot.path}"
        text = (
            f"The database of {holder} is missing or in doubt, so the steps apply its WAL to {base}, and restore that. "
            f"Writes that had not reached {holder} are lost. If it kept up with the others until the failure, "
            "that is at most the last moment before it."
        )
        gap = find_gap(survey, [source.later_wal])
        return UnknownLoss(text, (describe_gap(survey, gap),) if gap else ())
    basis = tuple(_list_alternatives(survey, source))
    if source.snapshot is not None:
        taken_at = format_timestamp(sources.get_snapshot_time(source.snapshot))
        text = (
            f"The steps restore {source.snapshot.path} from {name}. Every write that is newer than its data is lost. "
            f"The file was written at {taken_at} by that host's clock, and its data may be older. If you have a newer "
            "snapshot, run diagnose again with --snapshot FILE."
        )
        return KnownLoss(text, basis)
    if source.other_data is not None:
        text = (
            f"The steps restore the data in {source.other_data.path} on {name}, which is outside the data directory, "
            f"because the reports show no usable data beyond its Raft index, {source.other_data.index:,}. If it is "
            "only a copy, the writes since it was made are lost. If the members have accepted other writes after "
            "they lost this data, those are lost too. To rule this data out, rename its wal directory, and write a new "
            "report."
        )
        return UnknownLoss(text, basis)
    if source.kind is SourceKind.DATABASE:
        gap = _find_database_gap(survey, report)
        text = (
            f"The reports show no usable WAL that goes further than the database file (member/snap/db) of {name}, so "
            "the steps restore that as a last resort. It lacks any writes that were only in the WAL or on other "
            "members, which are usually those of the last moment before that member stopped. The step that saves it "
            "checks it, and prints its revision."
        )
        return UnknownLoss(text, (*([describe_gap(survey, gap)] if gap else []), *basis))
    if gap := find_gap(survey, [report]):
        return KnownLoss(f"The steps restore the data of {name}. {describe_gap(survey, gap)}", basis)
    if regression := _find_regression(survey):
        return KnownLoss(f"The steps restore the data of {name}, which is less than before. {regression}", basis)
    if doubt := _doubt_identity(survey, report.data.cluster_id if report.data else ""):
        return UnknownLoss(doubt, basis)
    compared = sources.list_compared_members(survey)
    if not sources.has_every_write(survey):
        text = (
            f"The diagnosis relies on the data of only {len(compared)} of {len(survey.voters)} members. Any writes "
            f"that the others acknowledged and that had not reached {name} are lost. If it kept up with them "
            "until the failure, that is at most the last moment before it."
        )
        return UnknownLoss(text, basis)
    term, index = report.position
    evidence = (
        f"The data of {_describe_share(survey, compared)} has every acknowledged write. No WAL goes further than "
        f"that of {name} (Raft term {term}, index {index:,})."
    )
    assumptions = [NO_REVERT]
    if moved := [member.name for member in survey.members if member.condition is Condition.MOVED]:
        assumptions.append(f"It also assumes that the machines taken for {_join(moved)} are the originals, not copies.")
    return _doubt_other_clusters(survey) or _doubt_diverged_data(survey) or NoLoss((evidence, *assumptions))


def find_unfinished_restore(survey: Survey, source: Source) -> tuple[Change, list[str]] | None:
    """Return the restore that created the data in ``source`` and the members that have earlier data, if any do."""
    data = source.other_data or (source.report and (source.report.data or source.report.recorded_data))
    generations, cluster_id = survey.site.cluster_generations, data.cluster_id if data else ""
    restore = next((change for change in survey.site.changes if change.cluster_id == cluster_id), None)
    holders = [
        member.name
        for member in survey.members
        if member.report and member.report.data
        if restore and 0 < generations.get(member.report.data.cluster_id, 0) < restore.number
    ]
    return (restore, holders) if restore and holders else None


def assess_total_loss(survey: Survey) -> Loss:
    """Return the claim for a cluster of which no machine has any data."""
    site = survey.site
    text = (
        "No data survives that the members' reports have found: they list no etcd database and no intact snapshot. "
        "They do not unpack archives or read unmounted disks. If you have a snapshot there or "
        "elsewhere, run diagnose again with --snapshot FILE. If you can still read an old data disk, put it back on a "
        "host and write a new report there."
    )
    if len(site.changes) == 1 and not site.changes[0].confirmed_hosts:
        text += f" If the cluster has never run, follow {site.changes[0].name}/CHANGE.md instead."
    empty = [member.name for member in survey.members if member.report]
    gone = [member.name for member in survey.members if not member.report]
    basis = [f"The reports of {_join(empty)} show no database file of this cluster."] if empty else []
    basis += [f"You have given up {_join(gone)} with --lost, so their disks were not examined."] if gone else []
    basis += [
        f"{', '.join(report.unmounted)} is not mounted on {survey.name_machine(report)}, so it was not examined."
        for report in survey.reports
        if report.unmounted
    ]
    return KnownLoss(text, (*basis, *_list_misplaced_data(survey)))


def _find_regression(survey: Survey) -> str:
    """Quote a member that follows the leader and is still behind its own record, so that the leader is too."""
    for report in survey.serving_reports:
        if _has_regressed_alone(survey, report):
            continue
        for check in report.checks:
            if check.name == "past" and check.verdict == "failed":
                return f'The check past on {survey.name_machine(report)} reports: "{check.text}".'
    return ""


def _has_regressed_alone(survey: Survey, report: Report) -> bool:
    """Return whether a member has the leader's whole log, but a database that no member of the quorum shares."""
    if report.recorded_data and report.position[1] < report.recorded_data.index:
        return False
    keepers = [member for member in survey.members if member.is_startable]
    hashes = {peer.address: peer.hash for peer in report.peers}
    own = hashes.get(survey.find_target(report).address)
    return bool(own) and survey.has_quorum(keepers) and all(hashes.get(member.address) != own for member in keepers)


def _doubt_identity(survey: Survey, cluster_id: str) -> str:
    """Return why data with this cluster ID may not be that of the cluster that clients have used, if it may not."""
    current = survey.timeline.current
    if not current.cluster_id or cluster_id == current.cluster_id:
        return ""
    if cluster_id in survey.site.cluster_generations:
        return (
            "The data is from before the latest restore. Whatever the restored cluster has acknowledged is lost. Only "
            "the disk of a restored member could show whether it has."
        )
    if survey.serving_reports and cluster_id == survey.cluster_id:
        return ""
    # A store that has replaced a lost one starts with a change that no host runs, so only the hosts know the ID.
    records = [report.recorded_data.cluster_id for report in survey.reports if report.recorded_data]
    was_restored = any(change.operation == "restore" for change in survey.site.changes)
    if not was_restored and records.count(cluster_id) >= survey.quorum and current.cluster_id not in records:
        return ""
    return (
        f"The data belongs to the etcd cluster {cluster_id}, but the store expects {current.cluster_id}. Continue "
        "only if you know that it is the right data, for example because it was restored by hand."
    )


def _list_alternatives(survey: Survey, source: Source) -> Iterator[str]:
    """Yield the data that may be more complete than ``source``, and how to choose it instead."""
    yield from _list_misplaced_data(survey)
    on_disk, snapshot = sources.choose_disk(survey), sources.find_newest_snapshot(survey)
    if source.kind is SourceKind.OFFERED_SNAPSHOT and on_disk and on_disk.report:
        name = survey.name_machine(on_disk.report)
        yield f"The data on {name} may be newer than that snapshot. To restore it instead, leave out --snapshot."
    if source.kind is SourceKind.WAL and source.report and (gap := find_gap(survey, [source.report])):
        own, other = survey.find_target(source.report).name, survey.find_target(gap.witness).name
        is_available = other not in survey.lost and any(gap.witness is report for report in survey.reports)
        if own and is_available and gap.data is gap.witness.data and sources.has_damaged_wal(gap.witness):
            yield (
                f"The WAL of {survey.name_machine(gap.witness)} is unusable, but its database file may have these "
                f"writes. To try it instead, add --lost {own}."
            )
    unrestricted = sources.choose_source(replace(survey, lost=()))
    if unrestricted and unrestricted.report and unrestricted.report is not source.report:
        holder = survey.find_target(unrestricted.report).name
        if holder in survey.lost:
            yield (
                f"You have given up the data of {holder}, which may be more complete. If you want it and its disk can "
                f"still be read, leave out --lost {holder}. Or run {survey.site.snapshot_command} there, fetch the "
                "file, and run diagnose again with --snapshot FILE."
            )
    is_on_disk = source.kind in (SourceKind.WAL, SourceKind.OTHER_DATA, SourceKind.DATABASE)
    if is_on_disk and snapshot and snapshot.report and snapshot.snapshot and not sources.has_every_write(survey):
        database = source.report.database if source.report and source.other_data is None else None
        if database is not None and 0 < snapshot.snapshot.revision <= database.revision:
            return
        taken_at = format_timestamp(sources.get_snapshot_time(snapshot.snapshot))
        yield (
            f"The newest snapshot is {snapshot.snapshot.path} on {survey.name_machine(snapshot.report)}, from "
            f"{taken_at}. If that is after the chosen member lost contact, fetch it and add --snapshot FILE."
        )


def list_unread_data(survey: Survey, *, after: int = 0) -> Iterator[str]:
    """Yield how to use the files of unknown content that were written after a time, in seconds since the epoch."""
    archives = [
        f"{archive.path} on {survey.name_machine(report)} "
        f"({format_timestamp(datetime.fromtimestamp(archive.modified_at, UTC))})"
        for report in survey.reports
        for archive in report.archives
        if archive.modified_at > after and survey.find_target(report).name not in survey.lost
    ]
    if archives:
        yield (
            f"These files may hold etcd data, but a report cannot read them: {', '.join(archives)}. To keep that data, "
            f"{_describe_stop(survey)} Then unpack each file and any others like it, or give it its original name. If "
            "that name is taken, move the existing file out of the data directory. Append .bundlegen-done to the name "
            "of each archive that remains, and write new reports."
        )
    for report in survey.reports:
        if (snapshot := report.other_snapshot) and snapshot.taken_at > after:
            yield (
                f"{survey.name_machine(report)} has the etcd snapshot {snapshot.path}, written at "
                f"{format_timestamp(sources.get_snapshot_time(snapshot))}. If it is of this cluster and has newer "
                "data, fetch it, and run diagnose again with --snapshot FILE."
            )


def _list_misplaced_data(survey: Survey) -> Iterator[str]:
    """Yield where to look for the data that members used to have."""
    if survey.site.snapshot is None:
        yield from list_unread_data(survey)
    without_data = [
        (member.name, member.report)
        for member in survey.members
        if member.report and member.report.recorded_data and not member.report.data
    ]
    if holders := [name for name, report in without_data if report.lone_wal]:
        yield (
            f"The WAL on {_join(holders)} has no database. No step uses or deletes it, and it may hold newer writes. "
            f"To apply it to a snapshot, run there: {survey.site.snapshot_command} --onto FILE"
        )
    for name, report in without_data:
        if report.data_mount not in ("", "/"):
            yield (
                f"{name} used to have data, and a file system is mounted at {report.data_mount}. If that is the wrong "
                f"disk, {_describe_stop(survey)} Then correct the mount, and write a new report before you continue."
            )
    if without_data:
        yield (
            f"The data of {_join([name for name, _ in without_data])} is missing or incomplete. A report cannot read "
            "data in archives, compressed files, network shares or unmounted disks. If the data may be there, "
            f"{_describe_stop(survey)} Then put the data back, and write new reports before you continue. If a job "
            "has deleted it, disable that job."
        )


def _describe_stop(survey: Survey) -> str:
    """Return the clause that must precede any advice to put data back.

    kubelet starts etcd as soon as a WAL appears. If that WAL ends before the entries in the database, etcd skips new
    writes up to the database's index, although it acknowledges them.
    """
    command = f"bash {layout.installed_script_path(survey.site.cluster.name)} stop --local"
    return f"first stop the member ({command}), because etcd can lose writes if it starts on outdated files."


def _describe_share(survey: Survey, names: Sequence[str]) -> str:
    return f"{_join(names)} ({len(names)} of {len(survey.voters)} members)"


def _join(names: Sequence[str]) -> str:
    return ", ".join(truncate_list(names, 7))
