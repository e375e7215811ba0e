"""What the record says of a change that depends on its operation: texts in ``templates/change/operations``. Pure.

A template sets the fields of :class:`Story`, running text where nothing else is said, and some blocks, as
:func:`bundlegen.record.blocks.read_blocks` reads them.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from bundlegen import layout
from bundlegen.bundle.kubeadm import API_SERVER_CLIENT_BASE_NAME
from bundlegen.bundle.restart_effects import EFFECT_DESCRIPTIONS, RestartEffect
from bundlegen.record import bundle_commands, runbook
from bundlegen.record.blocks import parse_blocks
from bundlegen.record.formatting import join_with_and, quorum_size
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.system.jinja import get_jinja_environment
from bundlegen.system.text import format_timestamp, pluralize

_BLOCKS: Final = ("preparation", "first", "afterwards")
_HELPERS: Final = {
    "client_pair": API_SERVER_CLIENT_BASE_NAME,
    "effect_words": EFFECT_DESCRIPTIONS,
    "here": runbook.IN_BUNDLE_DIRECTORY,
    "in_turn": runbook.format_deferred_preflight_note,
    "layout": layout,
    "listed": join_with_and,
    "next_host": runbook.format_next_host_message,
    "plural": pluralize,
    "quorum": quorum_size,
    "stamp": format_timestamp,
}


def render_operation_narrative(change: ChangeRecord, option: str) -> Narrative:
    """The texts of ``change``. ``option``: what the operator confirms with each bundle of a member."""
    name = "-".join(filter(None, (change.operation, change.ca_round)))
    if not change.control_plane_hosts:
        return Narrative(**_fields(name, change, option))
    if not change.member_hosts:
        return Narrative(**_fields("control-planes", change, ""))
    told = Narrative(**_fields(name, change.model_copy(update={"hosts": change.member_hosts}), option))
    more = _fields("with-control-planes", change, "")
    return told._replace(
        summary=f"{told.summary} {more['summary']}",
        order=f"{told.order} {more['order']}",
        late_checks=f"{told.late_checks} {more['late_checks']}".strip(),
        on_host=lambda host: (told.on_host if host.role == layout.ROLE_MEMBER else more["on_host"])(host),
        says={**told.says, **{host.name: "…" for host in change.control_plane_hosts}},
        afterwards=(*told.afterwards, *more["afterwards"]),
    )


def _fields(name: str, change: ChangeRecord, option: str) -> dict[str, Any]:
    """The fields that the template sets."""
    template = get_jinja_environment().get_template(f"change/operations/{name}.j2")
    told = vars(template.make_module({**_HELPERS, **_facts(change), "change": change, "option": option}))
    found: dict[str, Any] = {"option": option}
    for field in Narrative._fields:
        value = told.get(field)
        if field == "says" and value is not None:
            lines = {host.name: _line(value(host, number)) for number, host in enumerate(change.hosts, start=1)}
            found[field] = {host: line for host, line in lines.items() if line}
        elif callable(value):
            found[field] = partial(_called, value)
        elif field in _BLOCKS and value is not None:
            found[field] = tuple(parse_blocks(value))
        elif isinstance(value, str):
            found[field] = _line(value)
        elif value is not None:
            found[field] = tuple(value) if isinstance(value, list) else value
    return found


def _facts(change: ChangeRecord) -> dict[str, Any]:
    """What a template is told of the comparison with the change before."""
    compared = {} if change.compared_with is None else {host.name: host for host in change.compared_with.hosts}
    files = {name: host.files for name, host in compared.items()}

    def effects_on(host: RecordHost) -> tuple[RestartEffect, ...]:
        """What has to be restarted there, each once. A host of which that is not known counts with the most."""
        if host.name not in files:
            return ("kubelet", "pod")
        found = {file.effect for file in files[host.name]}
        return tuple(effect for effect in EFFECT_DESCRIPTIONS if effect in found and effect != "none")

    def hosts_with(*effects: RestartEffect) -> list[str]:
        return [host.name for host in change.hosts if {*effects} & {*effects_on(host)}]

    def control_planes_with_new(path: str) -> list[str]:
        hosts = (host.name for host in change.control_plane_hosts)
        return [host for host in hosts if path in {file.path for file in files.get(host, ())}]

    changes = [each for host in compared.values() for each in host.changes]
    return {
        "effects_on": effects_on,
        "hosts_with": hosts_with,
        "control_planes_with_new": control_planes_with_new,
        "untouched_hosts": [host.name for host in change.hosts if not effects_on(host)],
        "replaces_keys": any(file.path.endswith(".key") for some in files.values() for file in some),
        "old_expiries": sorted(each.old for each in changes if each.what.endswith(", expiry") and each.old),
        "run": partial(bundle_commands.format_run_command, change),
    }


def _called(macro: Callable[[RecordHost], str], host: RecordHost) -> str:
    return _line(macro(host))


def _line(text: str) -> str:
    return " ".join(text.split())
