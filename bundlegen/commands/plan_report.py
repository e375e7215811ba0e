"""The text that ``bundlegen plan`` prints: a summary, the steps, and the details that ``--files`` adds."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.bundle import member
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import BundleEntry
from bundlegen.change.preview import ChangePreview
from bundlegen.pki.catalog import host_cert_requests
from bundlegen.plan.model import Plan
from bundlegen.plan.procedure import outline_plan, plan_procedure
from bundlegen.procedure.restore_test import list_restore_test_steps
from bundlegen.record.formatting import format_ca_round
from bundlegen.record.procedure import Procedure
from bundlegen.system.prose import Remark
from bundlegen.system.text import format_table, pluralize, truncate_line, truncate_list

_SUMMARY_WIDTH: Final = 100
_MAX_SUMMARY_DIFFERENCES: Final = 8


def format_plan(preview: ChangePreview, *, detailed: bool) -> list[str]:
    """Return the lines that describe a new change.

    Args:
        preview: The planned change.
        detailed: Also list every file and certificate. Otherwise, long lines and a long list of differences are
            truncated, so that the text fits in 100 columns.
    """
    lines = [*_format_summary(preview, detailed=detailed), "", "Steps:"]
    lines += (
        Remark(f"{number:3}. {step.description}")
        for number, step in enumerate(preview_procedure(preview).required_steps, start=1)
    )
    if detailed:
        return [*lines, *_format_details(preview)]
    lines += ["", "Add --files to list every file and certificate."]
    return [Remark(truncate_line(line, _SUMMARY_WIDTH)) for line in lines]


def preview_procedure(preview: ChangePreview) -> Procedure:
    """Return the steps of the planned change."""
    plan, items = preview.plan, {bundle.host: bundle.items for bundle in preview.bundles}
    if not plan.restore_test_of:
        return plan_procedure(plan, items)
    keys = plan.host_plans[plan.hosts[0]].position.tested_keys
    return list_restore_test_steps(outline_plan(plan, items), None if keys is None else keys.number)


def _format_summary(preview: ChangePreview, *, detailed: bool) -> list[str]:
    """Return the lines of the summary: the change, the edited fields, the hosts, and the resulting cluster."""
    plan = preview.plan
    cluster, ports = plan.cluster, plan.cluster.ports
    previous = plan.prior_history.latest
    after = "" if previous is None else f" (after {previous.name})"
    differences = [str(difference) for difference in plan.differences]
    if not detailed:
        differences = truncate_list(differences, _MAX_SUMMARY_DIFFERENCES)
    issuance = preview.issuance_messages
    title = f"Next change of {cluster.name}: {plan.name}{format_ca_round(plan.ca_round)}{after}"
    return [
        f"Restore test for {plan.restore_test_of}, which it does not change" if plan.restore_test_of else title,
        *(Remark(f"  {difference}") for difference in differences),
        "",
        *_format_host_table(preview, 0 if detailed else _SUMMARY_WIDTH).splitlines(),
        "",
        f"Outcome:           {plan.outcome}",
        f"Output:            {', '.join(str(path) for path in (plan.directory, plan.archive) if path)}",
        f"Members:           {', '.join(host.name for host in cluster.hosts)}",
        f"etcd image:        {member.etcd_image(cluster)}",
        f"Ports:             {ports.client} (client), {ports.peer} (peer), {ports.metrics} (metrics)",
        f"New certificates:  {'unknown' if issuance is None else len(issuance)}",
        *(
            ["Private keys:      stay on the hosts; the bundles contain no secrets"]
            if cluster.pki.has_host_keys
            else []
        ),
    ]


def _format_host_table(preview: ChangePreview, width: int) -> str:
    """Format a table with one row per bundle: its host, its number of files, and its effect on that host."""
    plan = preview.plan
    previous_hosts = () if plan.previous_cluster is None else plan.previous_cluster.all_hosts
    addresses = {host.name: host.address for host in (*previous_hosts, *plan.cluster.all_hosts)}
    rows = [
        (bundle.host, addresses[bundle.host], str(len(bundle.entries)), _describe_effect(preview, bundle))
        for bundle in preview.bundles
    ]
    if preview.base is not None:
        rows.append((f"({layout.bundle_name(preview.base.host)})", "-", str(len(preview.base.entries)), "-"))
    return format_table(("HOST", "ADDRESS", "FILES", "EFFECT"), rows, width)


def _describe_effect(preview: ChangePreview, bundle: BundlePlan) -> str:
    """Describe in a few words what a bundle restarts and removes on its host."""
    if preview.plan.host_plans[bundle.host].is_leaving and bundle.kind != layout.ROLE_CONTROL_PLANE:
        effect = "leaves the cluster and stops etcd"
    elif bundle.kind == layout.ROLE_CONTROL_PLANE and preview.plan.moves_in:
        effect = "switches the API server to the members"
    elif bundle.host in preview.starting_hosts and preview.restarts[bundle.host]:
        effect = f"starts {' and '.join(preview.restarts[bundle.host])}"
    else:
        effect = f"restarts {' and '.join(preview.restarts[bundle.host]) or 'nothing'}"
    removed_count = len(preview.removed_files[bundle.host])
    return f"{effect}; removes {pluralize(removed_count, 'file')}" if removed_count else effect


def _format_details(preview: ChangePreview) -> list[str]:
    """Return the lines that ``--files`` adds: the certificate names, each bundle's files and the new certificates."""
    lines = ["", _format_certificate_names(preview.plan)]
    for bundle in preview.bundles:
        lines += _format_file_list(bundle, bundle.host, preview.removed_files[bundle.host])
    if preview.base is not None:
        lines += _format_file_list(preview.base, "golden images")
    if preview.issuance_messages:
        lines += ["", "Certificates to issue:", *(f"  {message}" for message in preview.issuance_messages)]
    return lines


def _format_certificate_names(plan: Plan) -> str:
    """Format a table of the members after the change, with the DNS names and IP addresses in their certificates."""
    rows = []
    for host in plan.cluster.hosts:
        requests = host_cert_requests(plan.cluster, host)
        names = dict.fromkeys(name for request in requests for name in (*request.dns_names, *request.ip_addresses))
        rows.append((host.name, host.address, " ".join(names)))
    return format_table(("MEMBER", "ADDRESS", "SUBJECT ALTERNATIVE NAMES"), rows)


def _format_file_list(bundle: BundlePlan, target: str, removed: Sequence[BundleEntry] = ()) -> list[str]:
    """Return a heading and a table of the files that a bundle contains and of those that it removes from ``target``."""
    removed_paths = {entry.destination for entry in removed}
    rows = [
        (f"{entry.mode:04o}", entry.destination, entry.description)
        for entry in bundle.entries
        if entry.destination not in removed_paths
    ]
    rows += [("-", entry.destination, f"removed: {entry.description}") for entry in removed]
    return [
        "",
        f"{layout.bundle_name(bundle.host)}: {len(bundle.entries)} files for {target}",
        textwrap.indent(format_table(("MODE", "PATH", "DESCRIPTION"), rows), "  "),
    ]
