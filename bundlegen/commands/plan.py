"""``bundlegen plan``: what the next change would be, put where and issue."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, TypeAlias

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.bundle import member
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import BundleEntry
from bundlegen.change.preview import ChangePreview, preview_change
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.build import NothingDueAnswer, build_request, build_settings, report_nothing_due
from bundlegen.errors import EXIT_CHANGES, EXIT_OK, UsageError
from bundlegen.pki.catalog import host_cert_requests
from bundlegen.plan.host_selection import NothingDueError
from bundlegen.plan.model import Plan
from bundlegen.record.comparison import SpecEdit
from bundlegen.record.schema import RecordHostAddress
from bundlegen.system.console import Console
from bundlegen.system.text import format_table


class _File(TypedDict):
    path: str
    mode: str
    what: str


class _Bundle(TypedDict):
    bundle: str
    files: list[_File]


class _Host(_Bundle):
    name: str
    restarts: list[str]
    removes: list[str]


class PlanAnswer(TypedDict):
    """The change that would be made; ``new`` is false where it was made already.

    ``issue``: null where the certificates that would be issued are not known, as with the history alone.
    """

    format: Literal[1]
    cluster: str
    change: str
    operation: str
    new: bool
    differences: list[SpecEdit]
    members: list[RecordHostAddress]
    etcdImage: str
    hosts: list[_Host]
    base: _Bundle | None
    issue: list[str] | None
    warnings: list[str]


Answer: TypeAlias = PlanAnswer | NothingDueAnswer


def run(arguments: Arguments, console: Console) -> int:
    """Print what build, or the operation that is asked for, would put where."""
    if not arguments.operation and arguments.within is not None:
        raise UsageError("--within is for an operation that is asked for", hint="bundlegen plan SPEC renew --within …")
    request = build_request(arguments, arguments.operation)
    try:
        found = preview_change(arguments.spec, request, build_settings(arguments))
    except NothingDueError as reason:
        return report_nothing_due(reason, arguments, arguments.operation, console)
    for warning in found.warnings:
        console.warn(warning)
    if arguments.json:
        console.print_json(_listing_data(found))
    else:
        console.print_result(_listing(found))
    return EXIT_CHANGES if arguments.exit_code and found.plan.existing_entry is None else EXIT_OK


def _listing(found: ChangePreview) -> str:
    lines = [*_what(found.plan), *_cluster(found.plan)]
    for each in found.bundles:
        restarts = " and ".join(found.restarts[each.host]) or "nothing"
        lines += _files(each, f"for {each.host}; restarts {restarts}", found.removed_files[each.host])
    if found.base is not None:
        lines += _files(found.base, "for images of all hosts")
    if found.issuance_messages is not None:
        lines.append(
            "To be issued:" if found.issuance_messages else "Nothing is to be issued: the store has every certificate."
        )
        lines += [f"  {sentence}" for sentence in found.issuance_messages]
    return "\n".join(lines)


def _what(plan: Plan) -> list[str]:
    newest = plan.prior_history.latest
    if plan.existing_entry is not None:
        return [f"Nothing differs from {plan.name}: built as it was then, it comes out again, the same bytes.", ""]
    if newest is None:
        return []
    return [
        f"The next change is {plan.name}, after {newest.name}:",
        *(f"  {each}" for each in plan.differences),
        "",
    ]


def _cluster(plan: Plan) -> list[str]:
    """The cluster as it is afterwards: who is a member, where, of which image, with which names in certificates."""
    cluster = plan.cluster
    rows = []
    for host in cluster.hosts:
        requests = host_cert_requests(cluster, host)
        names = dict.fromkeys(name for each in requests for name in (*each.dns_names, *each.ip_addresses))
        rows.append((host.name, host.address, " ".join(names)))
    ports = cluster.ports
    return [
        *format_table(("MEMBER", "ADDRESS", "NAMES IN ITS CERTIFICATES"), rows).splitlines(),
        f"ports: {ports.client} for clients, {ports.peer} for members, {ports.metrics} for metrics",
        f"image: {member.etcd_image(cluster)}",
        "",
    ]


def _files(bundle: BundlePlan, whose: str, removes: Sequence[BundleEntry] = ()) -> list[str]:
    title = f"{layout.bundle_name(bundle.host)}: {len(bundle.entries)} files {whose}"
    gone = {each.destination for each in removes}
    there = (each for each in bundle.entries if each.destination not in gone)
    cells = [(f"{each.mode:04o}", each.destination, each.description) for each in there]
    cells += [("-", each.destination, f"is removed: {each.description}") for each in removes]
    return [title, *(f"  {line}" for line in format_table(("MODE", "PATH", "WHAT"), cells).splitlines()), ""]


def _files_data(bundle: BundlePlan) -> _Bundle:
    return {
        "bundle": layout.bundle_name(bundle.host),
        "files": [
            {"path": each.destination, "mode": f"{each.mode:04o}", "what": each.description} for each in bundle.entries
        ],
    }


def _listing_data(found: ChangePreview) -> PlanAnswer:
    return {
        "format": 1,
        "cluster": found.plan.cluster.name,
        "change": found.plan.name,
        "operation": found.plan.operation.name,
        "new": found.plan.existing_entry is None,
        "differences": [
            SpecEdit(field=each.field, old=each.old, new=each.new).to_json_data() for each in found.plan.differences
        ],
        "members": [
            RecordHostAddress(name=host.name, address=host.address).to_json_data() for host in found.plan.cluster.hosts
        ],
        "etcdImage": member.etcd_image(found.plan.cluster),
        "hosts": [
            {
                "name": each.host,
                **_files_data(each),
                "restarts": list(found.restarts[each.host]),
                "removes": [entry.destination for entry in found.removed_files[each.host]],
            }
            for each in found.bundles
        ],
        "base": None if found.base is None else _files_data(found.base),
        "issue": None if found.issuance_messages is None else list(found.issuance_messages),
        "warnings": list(found.warnings),
    }
