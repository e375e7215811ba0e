"""The claim about the writes that a recovery loses, and its evidence."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.assessment.members import Condition, Member
from bundlegen.recovery.data import rivals, sources
from bundlegen.recovery.data.sources import Source
from bundlegen.recovery.inputs.copies import DataCopy, Form, Order, compare
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import Change
from bundlegen.recovery.inputs.values import quote_host_word
from bundlegen.recovery.result import KnownLoss, Loss, NoLoss, UnknownLoss
from bundlegen.system.text import format_timestamp, truncate_list

NO_REVERT: Final = (
    "This assumes that no disk was reverted or silently damaged, and that nobody used --force-new-cluster."
)


def assess_repair(survey: Survey, fragile: Sequence[Member] = ()) -> Loss:
    """Return what is lost if the members that can start keep their data, and the ``fragile`` ones serve meanwhile."""
    keepers = [member for member in survey.members if member.is_startable and member.condition is not Condition.NEW]
    kept = survey.list_data_dirs(keepers)
    leads = _describe_leads(survey, kept)
    # A member without a report may have what the others lack, unless one of them is serving and so is up to date.
    if leads and (all(member.report for member in keepers) or any(copy.report.etcd.has_leader for copy in kept)):
        return KnownLoss(f"The members that stay have lost data. {leads[0]}", leads[1:])
    if regression := _find_regression(survey):
        return KnownLoss(f"The cluster has less data than before. {regression}")
    if doubt := _doubt_identity(survey, survey.cluster_id):
        return UnknownLoss(doubt)
    voters = [member.name for member in (*keepers, *fragile) if member.address in survey.voters]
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
    evidence = f"The data of {_describe_share(survey, voters)} is kept."
    return _doubt_other_clusters(survey) or _doubt_diverged_data(survey) or NoLoss((evidence, NO_REVERT))


def _describe_leads(survey: Survey, kept: Sequence[DataCopy]) -> tuple[str, ...]:
    """Describe the copy that is furthest ahead of the ``kept`` data, and each other one that could still be used."""
    newer = rivals.list_newer_copies(survey, kept)
    named = newer[:1] + [copy for copy in newer[1:] if copy.is_usable and copy in survey.copies]
    return tuple(rivals.describe_lead(survey, copy, kept) for copy in named)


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
    """Return the claim for a site with a second etcd cluster."""
    holders = [survey.name_machine(copy.report) for copy in rivals.list_other_clusters(survey)]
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
    copy = source.copy
    if copy is None:
        text = f"Everything that was written after {survey.site.snapshot} was taken is lost."
        return KnownLoss(text, tuple(_list_alternatives(survey, None)))
    name, leads = survey.name_machine(copy.report), _describe_leads(survey, [source.later_wal or copy])
    if unfinished := find_unfinished_restore(survey, copy):
        restore, holders = unfinished
        return KnownLoss(
            f"The steps restore the data of {name}, which has run {restore.name}. The data on {_join(holders)} is from "
            f"before that. Every write that the earlier cluster acknowledged after the snapshot of {restore.name} is "
            "lost, and so is any later one that only other restored members had."
        )
    if source.later_wal is not None:
        holder = survey.name_machine(source.later_wal.report)
        base = f"the snapshot {copy.path}" if copy.form is Form.SNAPSHOT else f"the database of {name}"
        text = (
            f"The database of {holder} is missing or in doubt, so the steps apply its WAL to {base}, and restore that. "
            f"Writes that had not reached {holder} are lost. If it kept up with the others until the failure, "
            "that is at most the last moment before it."
        )
        return UnknownLoss(text, leads)
    basis = (*leads, *_list_alternatives(survey, copy))
    if copy.form is Form.SNAPSHOT:
        taken_at = _format_time(copy)
        text = (
            f"The steps restore {copy.path} from {name}. Every write that is newer than its data is lost. "
            f"The file was written at {taken_at} by that host's clock, and its data may be older. If you have a newer "
            "snapshot, run diagnose again with --snapshot FILE."
        )
        return KnownLoss(text, basis)
    if copy.form is Form.OTHER_DATA:
        text = (
            f"The steps restore the data in {copy.path} on {name}, which is outside the data directory, "
            f"because the reports show no usable data beyond its Raft index, {copy.index:,}. If it is "
            "only a copy, the writes since it was made are lost. If the members have accepted other writes after "
            "they lost this data, those are lost too. To rule this data out, rename its wal directory, and write a new "
            "report."
        )
        return UnknownLoss(text, basis)
    if copy.form is Form.DATABASE:
        text = (
            f"The reports show no usable WAL that goes further than the database file (member/snap/db) of {name}, so "
            "the steps restore that as a last resort. It lacks any writes that were only in the WAL or on other "
            "members, which are usually those of the last moment before that member stopped. The step that saves it "
            "checks it, and prints its revision."
        )
        return UnknownLoss(text, basis)
    if leads:
        return KnownLoss(f"The steps restore the data of {name}. {leads[0]}", basis[1:])
    if regression := _find_regression(survey):
        return KnownLoss(f"The steps restore the data of {name}, which is less than before. {regression}", basis)
    if doubt := _doubt_identity(survey, copy.cluster_id):
        return UnknownLoss(doubt, basis)
    compared = sources.list_compared_members(survey)
    if not sources.has_every_write(survey):
        text = (
            f"The diagnosis relies on the data of only {len(compared)} of {len(survey.voters)} members. Any writes "
            f"that the others acknowledged and that had not reached {name} are lost. If it kept up with them "
            "until the failure, that is at most the last moment before it."
        )
        return UnknownLoss(text, basis)
    term, index = copy.position
    evidence = (
        f"The data of {_describe_share(survey, compared)} has every acknowledged write. No WAL goes further than "
        f"that of {name} (Raft term {term}, index {index:,})."
    )
    assumptions = [NO_REVERT]
    if moved := [member.name for member in survey.members if member.condition is Condition.MOVED]:
        assumptions.append(f"It also assumes that the machines taken for {_join(moved)} are the originals, not copies.")
    return _doubt_other_clusters(survey) or _doubt_diverged_data(survey) or NoLoss((evidence, *assumptions))


def find_unfinished_restore(survey: Survey, copy: DataCopy) -> tuple[Change, list[str]] | None:
    """Return the restore that created a copy and the members that have earlier data, if any do."""
    generations = survey.site.cluster_generations
    restore = next((change for change in survey.site.changes if change.cluster_id == copy.cluster_id != ""), None)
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
    if len(site.changes) == 1 and not site.changes[0].touched_hosts:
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


def _list_alternatives(survey: Survey, source: DataCopy | None) -> Iterator[str]:
    """Yield the data that may be more complete than ``source`` or the operator's snapshot, and how to choose it."""
    yield from _list_misplaced_data(survey)
    if source is None:
        if on_disk := sources.choose_disk(survey):
            name = survey.name_machine(on_disk.report)
            yield f"The data on {name} may be newer than that snapshot. To restore it instead, leave out --snapshot."
        return
    best = (sources.choose_source(replace(survey, lost=())) or Source()).copy
    if best and best.report is not source.report and survey.is_given_up(best.report):
        name = survey.name_machine(best.report)
        yield f"You have given up the data of {name}, which may be more complete. To use it, leave out --lost {name}."
    databases = (copy for copy in survey.list_copies(Form.DATABASE) if copy.report.has_lost_wal)
    for copy in (*databases, *filter(None, [sources.find_newest_snapshot(survey)])):
        is_open = copy.form is not source.form and compare(copy, source) is Order.UNKNOWN
        if is_open and sources.is_available(survey, copy) and not sources.has_every_write(survey):
            date = f", from {_format_time(copy)}," if copy.written_at else ""
            subject = f"The {copy.form.value} {copy.path}".strip()
            yield f"{subject} on {survey.name_machine(copy.report)}{date} may be newer. {describe_use(survey, copy)}"


def describe_use(survey: Survey, copy: DataCopy) -> str:
    """Return how to restore a copy instead of the data that the diagnosis would choose."""
    if copy.form in (Form.HIDDEN_DATA, Form.MISPLACED_DATABASE):
        action = (
            "unmount whatever hides it"
            if copy.form is Form.HIDDEN_DATA
            else "move member/snap/db aside, copy this file there"
        )
        return f"To keep it, stop kubelet and etcd on all members, {action}, and write new reports."
    options = {Form.DATABASE: " --without-wal", Form.OTHER_DATA: f" --data-dir {quote_host_word(copy.path)}"}
    saving = (
        "" if copy.form is Form.SNAPSHOT else f"run {survey.site.snapshot_command}{options.get(copy.form, '')} there, "
    )
    return f"To restore it instead, {saving}fetch the file, and run diagnose again with --snapshot FILE."


def _format_time(copy: DataCopy) -> str:
    return format_timestamp(datetime.fromtimestamp(copy.written_at, UTC))


def list_unread_data(survey: Survey, *, after: int = 0) -> Iterator[str]:
    """Yield how to use the files of unknown content that were written after a time, in seconds since the epoch."""
    archives = [
        f"{copy.path} on {survey.name_machine(copy.report)} ({_format_time(copy)})"
        for copy in survey.list_copies(Form.ARCHIVE)
        if copy.written_at > after and not survey.is_given_up(copy.report)
    ]
    if archives:
        yield (
            f"These files may hold etcd data, but a report cannot read them: {', '.join(archives)}. To keep that data, "
            f"{_describe_stop(survey)} Then unpack each file and any others like it, or give it its original name. If "
            "that name is taken, move the existing file out of the data directory. Append .bundlegen-done to the name "
            "of each archive that remains, and write new reports."
        )
    for copy in survey.list_copies(Form.OTHER_SNAPSHOT):
        if copy.written_at > after:
            yield (
                f"{survey.name_machine(copy.report)} has the etcd snapshot {copy.path}, written at {_format_time(copy)}"
                ". If it is of this cluster and has newer data, fetch it, and run diagnose again with --snapshot FILE."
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
    command = f"sudo {survey.site.format_verb_command('stop', '--local')}"
    return f"first stop the member ({command}), because etcd can lose writes if it starts on outdated files."


def _describe_share(survey: Survey, names: Sequence[str]) -> str:
    return f"{_join(names)} ({len(names)} of {len(survey.voters)} members)"


def _join(names: Sequence[str]) -> str:
    return ", ".join(truncate_list(names, 7))
