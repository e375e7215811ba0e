"""Rendering of the operation-specific parts of the change record from ``templates/change/operations``.

A template defines one top-level variable or macro for each field of :class:`~bundlegen.record.narrative.Narrative`
that it sets. Its own helper variables start with an underscore, which keeps Jinja from exporting them. The ``*_notes``
fields use the syntax of :func:`bundlegen.record.blocks.parse_blocks`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from bundlegen import layout
from bundlegen.bundle.file_table import RUNTIME_FILES
from bundlegen.bundle.kubeadm import API_SERVER_CLIENT_BASE_NAME
from bundlegen.bundle.restart_effects import EFFECT_DESCRIPTIONS, RestartEffect
from bundlegen.procedure.outline import outline_record
from bundlegen.procedure.way_back import find_downgrade_target
from bundlegen.record.blocks import parse_blocks
from bundlegen.record.difference_subject import CertificateField, parse_subject
from bundlegen.record.formatting import join_with_and, quorum_size
from bundlegen.record.narrative import Narrative
from bundlegen.record.private_keys import describe_ca_key_removal
from bundlegen.record.risk import describe_risk, list_effects
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.record.snapshot_section import format_time
from bundlegen.system.jinja import get_jinja_environment
from bundlegen.system.text import format_timestamp, pluralize

_TEMPLATE_GLOBALS: Final = {
    "client_base_name": API_SERVER_CLIENT_BASE_NAME,
    "effect_descriptions": EFFECT_DESCRIPTIONS,
    "find_downgrade_target": lambda change: find_downgrade_target(outline_record(change)),
    "format_snapshot_time": format_time,
    "format_timestamp": format_timestamp,
    "join_with_and": join_with_and,
    "layout": layout,
    "pluralize": pluralize,
    "quorum_size": quorum_size,
}


def render_operation_narrative(change: ChangeRecord) -> Narrative:
    """Render the narrative of a change, covering both its members and its control planes."""
    narrative = _combine_roles(change)
    if removal := describe_ca_key_removal(change):
        narrative = narrative._replace(rollback_limit=f"{narrative.rollback_limit} {removal}".strip())
    return narrative._replace(risk=f"{describe_risk(list_effects(change))} {narrative.risk_note}".strip())


def _combine_roles(change: ChangeRecord) -> Narrative:
    if change.restore_test_of:
        return Narrative(**_render_fields("restore-test", change))
    if change.moves_in:
        return Narrative(**_render_fields("move-in", change))
    template_name = "-".join(filter(None, (change.operation, change.ca_round)))
    if not change.control_plane_hosts:
        return Narrative(**_render_fields(template_name, change))
    if not change.member_hosts:
        return Narrative(**_render_fields("control-planes-only", change))

    members_only = change.model_copy(update={"hosts": change.member_hosts})
    members = Narrative(**_render_fields(template_name, members_only, len(change.hosts)))
    control_planes = _render_fields("with-control-planes", change)

    def describe_host_action(host: RecordHost) -> str:
        if host.role == layout.ROLE_MEMBER:
            return members.describe_host_action(host)
        return str(control_planes["describe_host_action"](host))

    summary = f"{members.summary} {control_planes['summary']}"
    return members._replace(summary=summary, describe_host_action=describe_host_action)


def _render_fields(template_name: str, change: ChangeRecord, host_count: int = 0) -> dict[str, Any]:
    """Evaluate an operation's template and return the ``Narrative`` fields that it sets.

    ``host_count`` is the number of all hosts with a bundle, if ``change`` has only the members among them.

    Raises:
        TypeError: The template exports a name that is not a field. A misspelled optional field would otherwise be
            ignored silently.
    """
    template = get_jinja_environment().get_template(f"change/operations/{template_name}.j2")
    variables = {**_build_comparison_variables(change), **_build_procedure_variables(change), "change": change}
    variables["hosts_in_change"] = host_count or len(change.hosts)
    variables["hosts_in_cluster"] = len(change.member_endpoints) + len(change.control_planes)
    module = template.make_module({**_TEMPLATE_GLOBALS, **variables})
    fields: dict[str, Any] = {}
    for name, value in vars(module).items():
        if name.startswith("_"):
            continue
        if name not in Narrative._fields:
            raise TypeError(f"{template.name} sets {name}, which is not a field of Narrative")
        fields[name] = _convert_field(name, value)
    return fields


def _convert_field(name: str, value: Any) -> Any:
    """Convert a value that a template exports to the type of the ``Narrative`` field of that name."""
    if name.endswith("_notes"):
        return tuple(parse_blocks(value))
    if callable(value):
        return partial(_call_host_macro, value)
    if isinstance(value, str):
        return _collapse_whitespace(value)
    return tuple(value) if isinstance(value, list) else value


def _build_procedure_variables(change: ChangeRecord) -> dict[str, bool]:
    """Return the template variables that say what the steps do on the control planes."""
    return {
        "copies_files_by_hand": any(step.copies_client_key for step in change.procedure.implementation),
        "reverts_files_by_hand": any(step.copies_client_key for step in change.procedure.rollback),
    }


def _build_comparison_variables(change: ChangeRecord) -> dict[str, Any]:
    """Return the template variables and functions that derive from the comparison with the previous change."""
    compared_hosts = () if change.compared_with is None else change.compared_with.hosts
    replaced_files = {host.name: host.files for host in compared_hosts}

    def list_restart_effects(host: RecordHost) -> tuple[RestartEffect, ...]:
        """Return the distinct restarts on a host, assuming the worst case if the host was not compared."""
        if host.name not in replaced_files:
            return ("kubelet", "pod")
        effects = {file.effect for file in replaced_files[host.name]}
        return tuple(effect for effect in EFFECT_DESCRIPTIONS if effect in effects and effect != "none")

    def list_hosts_with_effect(*effects: RestartEffect) -> list[str]:
        return [host.name for host in change.hosts if {*effects} & {*list_restart_effects(host)}]

    def list_hosts_with_new_runtime(hosts: Sequence[RecordHost]) -> list[str]:
        """Return those of ``hosts`` that get a new kubelet or container runtime, or new settings for it."""
        names = (host.name for host in hosts)
        return [name for name in names if any(file.path in RUNTIME_FILES for file in replaced_files.get(name, ()))]

    previous_expiries = [
        difference.old
        for host in compared_hosts
        for difference in host.changes
        if parse_subject(difference).certificate_field is CertificateField.EXPIRY and difference.old
    ]
    return {
        "list_restart_effects": list_restart_effects,
        "list_hosts_with_effect": list_hosts_with_effect,
        "list_hosts_with_new_runtime": list_hosts_with_new_runtime,
        "hosts_without_restart": [host.name for host in change.hosts if not list_restart_effects(host)],
        "replaces_keys": any(file.path.endswith(".key") for files in replaced_files.values() for file in files),
        "earliest_previous_expiry": min(previous_expiries, default=""),
    }


def _call_host_macro(macro: Callable[[RecordHost], str], host: RecordHost) -> str:
    return _collapse_whitespace(macro(host))


def _collapse_whitespace(text: str) -> str:
    return " ".join(text.split())
