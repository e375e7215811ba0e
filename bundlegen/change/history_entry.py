"""A change as the history keeps it, and whether one that is made again is still the same."""

from __future__ import annotations

from datetime import datetime

from bundlegen import layout
from bundlegen.errors import ConflictError
from bundlegen.plan.model import Plan
from bundlegen.plan.request import format_options, strip_change_selection
from bundlegen.record import schema
from bundlegen.spec import canonical
from bundlegen.store.entries import HISTORY_FORMAT, BundleChecksums, HistoryEntry, NamedAddress
from bundlegen.store.history import History
from bundlegen.store.store import IssuedCertificates


def make_history_entry(
    plan: Plan, issued: IssuedCertificates, record: schema.ChangeRecord, sums: str, moment: datetime
) -> HistoryEntry:
    """The change as the history keeps it. ``sums``: the SHA-256 of its SHA256SUMS."""
    inside = f"{layout.PKI_DIR}/"
    return HistoryEntry(
        format=HISTORY_FORMAT,
        number=plan.number,
        name=plan.name,
        operation=plan.operation.name,
        time=moment,
        bundlegen=record.versions["bundlegen"],
        spec=canonical.spec_to_dict(plan.cluster),
        request=plan.request,
        members_before=tuple(NamedAddress(name=name, address=address) for name, address in plan.members_before),
        members=plan.members,
        cas=tuple(dict.fromkeys((issued.ca.fingerprint, issued.signer.fingerprint))),
        issues=dict(plan.cert_generations),
        token="" if (token := plan.cluster_token(issued.token)) == issued.token else token,
        hosts={
            host.name: BundleChecksums(
                payload_digest=host.payload_digest,
                sha256=host.sha256,
                files={
                    each.path: each.sha256 for each in host.files if each.placed and not each.path.startswith(inside)
                },
            )
            for host in record.hosts
        },
        sums=sums,
    )


def is_same_except_time(one: HistoryEntry, other: HistoryEntry) -> bool:
    """Whether they differ at most in when they were made."""
    return one == other.model_copy(update={"time": one.time})


def require_identical_rebuild(history: History, made: HistoryEntry, entry: HistoryEntry, *, replace: bool) -> None:
    """A change that was approved does not become another one. Raises ConflictError."""
    digests = [{host: each.payload_digest for host, each in change.hosts.items()} for change in (made, entry)]
    differing = [host for host in digests[1] if digests[0].get(host) != digests[1][host]]
    told_the_same = made.request.ticket == entry.request.ticket
    if not differing and told_the_same and (not replace or is_same_except_time(made, entry)):
        return
    what = ", ".join(differing[:4]) or "its record and signature"
    said = f"{made.name} would come out different from what was built before, for {what}"
    then, now = (format_options(strip_change_selection(each.request)) for each in (made, entry))
    if then != now:
        said += f" (built then with {then or 'no options'})"
    elif not replace and all(_places_the_same(made, entry, host) for host in differing):
        said += " (its images were others)"
    ran = history.hosts_that_ran(made)
    if ran:
        raise ConflictError(f"{said}, and {', '.join(ran[:4])} ran it", hint="build it as it was built then")
    if not differing and replace:
        return
    if history.latest != made:
        raise ConflictError(said, hint="build it as it was built then: only the newest change can be made anew")
    if not replace:
        raise ConflictError(said, hint="build it as it was built then; or give --replace, if no host has run it")


def _places_the_same(one: HistoryEntry, other: HistoryEntry, host: str) -> bool:
    """Whether the host is given the same files by both, and the bundles differ in what they only carry."""
    return host in one.hosts and one.hosts[host].files == other.hosts[host].files
