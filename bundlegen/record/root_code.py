"""The code that a change runs as root: its installer, and the services and timers that it leaves on the hosts."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from bundlegen import __version__, layout
from bundlegen.bundle import conf, effect_scope, file_table
from bundlegen.bundle.effect_table import CONTROL_PLANE_ROWS, MEMBER_ROWS, EffectRow
from bundlegen.bundle.render import Renderer
from bundlegen.record.formatting import join_with_and, make_verbatim
from bundlegen.record.schema import ChangeRecord, RecordUnit, UnitState
from bundlegen.system.text import truncate_list

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster
    from bundlegen.store.history import History

_SERVICES: Final = {
    layout.CONTAINERD_SERVICE: "containerd.service",
    layout.KUBELET_SERVICE: "kubelet.service",
    layout.KUBELET_DROPIN: "kubelet.service",
    layout.SHUTDOWN_SERVICE: "bundlegen-shutdown.service",
}
"""The service that each file defines or configures. The other services run only when their timers start them."""
_TIMER_PURPOSES: Final = {
    "bundlegen-health.timer": "health check",
    "bundlegen-maintain.timer": "defragmentation",
    "bundlegen-snapshot.timer": "snapshots",
}
_MAJOR_GROUPS: Final = {
    "files": "place certificates",
    "configuration": "reconfigure",
    "services": "stop kubelet",
    "stop-etcd": "stop etcd",
    "move-data": "move data",
    "members": "change members",
    "restore": "restore data",
    "manifests": "edit manifests",
    "stop-kubernetes": "stop API servers",
    "stop-old-etcd": "stop a stacked etcd",
    "kubeadm-upgrade": "upgrade Kubernetes",
}
"""The groups of effects that the summary names, in few words, because it has to fit on one page."""
_ROLLING_TASKS: Final = ("configure", "upgrade", "trust", "adopt")
"""The tasks that restart on a running member whatever its replaced files call for."""
_DEFRAGMENTATION_COST: Final = (
    "A defragmentation stops no member, but holds its requests and watches for 10 s or more per GiB."
)


def list_units(cluster: Cluster, roles: Collection[layout.Role]) -> tuple[RecordUnit, ...]:
    """Return the services and timers that the bundles for hosts with these roles install."""
    roles_by_name: dict[str, dict[layout.Role, None]] = {}
    for role in sorted(roles, key=lambda role: role != layout.ROLE_MEMBER):
        for file in file_table.select_files(cluster, role):
            path = file.resolve_destination(cluster)
            if path in _SERVICES or path.endswith(".timer"):
                roles_by_name.setdefault(_SERVICES.get(path) or path.rpartition("/")[2], {})[role] = None
    renderer = Renderer(cluster, token="")
    return tuple(
        _describe_unit(name, tuple(unit_roles), cluster, renderer) for name, unit_roles in roles_by_name.items()
    )


def _describe_unit(name: str, roles: tuple[layout.Role, ...], cluster: Cluster, renderer: Renderer) -> RecordUnit:
    if not name.endswith(".timer"):
        return RecordUnit(name=name, roles=roles, state="enabled", schedule="")
    switches = {
        "bundlegen-health.timer": cluster.health_timer,
        "bundlegen-maintain.timer": cluster.maintenance and cluster.maintenance.timer,
    }
    is_enabled = switches.get(name, True)
    state: UnitState = "manual" if is_enabled is None else "enabled" if is_enabled else "disabled"
    [schedule] = re.findall(r"^OnCalendar=(.*)$", renderer.render_template(f"{name}.j2"), re.MULTILINE)
    return RecordUnit(name=name, roles=roles, state=state, schedule=schedule)


def list_earlier_installers(history: History, host: str) -> tuple[str, ...]:
    """Return the versions of bundlegen whose installer ``host`` may have, after the changes in ``history``.

    These are the versions that built its latest change and, unless a receipt confirms that one, the version in its last
    receipt. A host can skip a change, or have run a build of it that was regenerated since.
    """
    if history.latest_change_for(host) is None:
        return ()
    unconfirmed: list[str] = []
    for change in reversed(history.changes):
        if host not in change.hosts:
            continue
        builds = [(build.bundlegen, build.hosts.get(host)) for build in change.earlier_builds]
        builds.append((change.bundlegen, change.hosts[host]))
        receipt = history.find_last_receipts(change).get(host)
        if receipt is not None and host in history.hosts_that_completed(change):
            digest = receipt.payload_digest
            confirmed = [version for version, bundle in builds if bundle and bundle.payload_digest == digest]
            return tuple(dict.fromkeys((*(confirmed or [change.bundlegen]), *unconfirmed)))
        if receipt is None or host in history.hosts_touched_by(change):
            unconfirmed = unconfirmed or [version for version, _ in builds]
    return tuple(dict.fromkeys(unconfirmed))


def extend_risk(change: ChangeRecord, risk: str) -> str:
    """Add to the risk of an operation that the change also replaces the installer, if it does."""
    return f"{risk} The scripts that run as root are replaced." if _find_replaced_installers(change) else risk


def list_summary_rows(change: ChangeRecord) -> Iterator[tuple[str, str]]:
    """Yield the rows of the approval summary. A row that does not apply is empty."""
    yield "Able to", _summarize_abilities(change)
    yield "New installer", _summarize_installer(change)
    if len(change.leaving_hosts) < len(change.hosts) and _may_change_units(change):
        yield "Runs as root afterward", _summarize_units(change)
        yield "Runs as root after snapshots", make_verbatim(change.after_snapshot)


def _may_change_units(change: ChangeRecord) -> bool:
    """Return whether a host may run other services, timers or programs after the change than before it."""
    has_new_code = change.sets_up_hosts or change.base is not None or bool(_find_replaced_installers(change))
    return has_new_code or change.edits_any("backup", "health", "maintenance", "binaries")


def _summarize_abilities(change: ChangeRecord) -> str:
    """Say what the bundles may do on hosts that are as the change expects them."""
    return " ".join(f"{role}: {_name_actions(planned)}." for role, planned, _, _ in _list_abilities(change))


def summarize_exceptions(change: ChangeRecord) -> str:
    """Say what else the bundles may do on a damaged host, and what they may never do."""
    roles = _list_abilities(change)
    if not roles:
        return ""
    sentences = []
    if exceptional := [group for _, _, groups, _ in roles for group in groups]:
        sentences.append(
            "In a rollback, or on a host that is down, damaged or interrupted, a bundle can also "
            f"{_name_actions(exceptional)}."
        )
    never = _name_actions([group for _, _, _, groups in roles for group in groups])
    # No group has a function that deletes the data (effects/data.sh).
    sentences.append(f"Never: {', '.join(filter(None, (never, 'delete data')))}.")
    return " ".join((*sentences, "Full list: `bundlegen inspect BUNDLE --effects`."))


def _list_abilities(change: ChangeRecord) -> list[tuple[str, set[str], set[str], set[str]]]:
    """Return each role with the result of ``_list_major_groups``. The table is known only for this release."""
    if change.versions["bundlegen"] != __version__:
        return []
    roles = []
    if change.member_hosts:
        scopes = [effect_scope.get_member_scope(_select_task(change, host.name)) for host in change.member_hosts]
        unused: set[str] = set()
        if all(scope.planned[0] in _ROLLING_TASKS for scope in scopes):
            restarts = list_rolling_restarts(change)
            unused = set() if "etcd" in restarts else {"stop-etcd"} if restarts else {"stop-etcd", "services"}
        roles.append(("Members", *_list_major_groups(MEMBER_ROWS, scopes, unused)))
    if change.control_plane_hosts:
        scope = effect_scope.get_control_plane_scope(moves_in=change.moves_in)
        scope = scope._replace(planned=(*scope.planned, *_list_control_plane_verbs(change)))
        roles.append(
            ("Control planes", *_list_major_groups(CONTROL_PLANE_ROWS, [scope], _list_unused_on_planes(change)))
        )
    return roles


def list_rolling_restarts(change: ChangeRecord) -> set[str]:
    """Return the services that restart on members that keep running. For a host that was not compared, both may."""
    compared = {
        host.name: host.restarts
        for host in (change.compared_with.hosts if change.after and change.compared_with else ())
    }
    restarts: set[str] = set()
    for host in change.member_hosts:
        if (task := _select_task(change, host.name)) in _ROLLING_TASKS:
            restarts.update(compared.get(host.name, ("kubelet",) if task == "adopt" else ("kubelet", "etcd")))
    return restarts


def _list_unused_on_planes(change: ChangeRecord) -> set[str]:
    """Return what an install is allowed to do, but does only on a control plane that lacks its previous files."""
    compared = {host.name: host.files for host in (change.compared_with.hosts if change.compared_with else ())}
    names = [host.name for host in change.control_plane_hosts]
    if change.moves_in or not compared.keys() >= {*names}:
        return set()
    paths = {file.path for name in names for file in compared[name]}
    if not all(path.startswith(f"{layout.PKI_DIR}/") for path in paths - {*layout.VERSION_DEPENDENT_FILES}):
        return set()
    return {"configuration"} if _list_control_plane_verbs(change) else {"configuration", "services"}


def _select_task(change: ChangeRecord, host: str) -> str:
    removed = change.removed_members
    # The record does not say which host is replaced. That task allows everything that the other hosts' task does.
    is_changed = change.operation == "replace" or host in (*change.added_members, *removed)
    removes_members = len(removed) > len(change.leaving_hosts)
    return effect_scope.select_member_task(
        change.operation, change.ca_round, is_changed_member=is_changed, removes_members=removes_members
    )


def _list_control_plane_verbs(change: ChangeRecord) -> set[str]:
    """Return the rows for the further verbs that the steps run on the control planes."""
    kinds = {step.kind for step in change.procedure.steps if step.place == "host"}
    rows = {"link"} if kinds & {"link", "set-endpoints", "restart-api-server"} else set()
    if "apply-config" in kinds:
        rows |= {"apply-config", "upgrade"} if change.edits_any("kubernetesVersion") else {"apply-config"}
    return rows


def _list_major_groups(
    rows: Mapping[str, EffectRow], scopes: Sequence[effect_scope.EffectScope], unused: set[str]
) -> tuple[set[str], set[str], set[str]]:
    """Return the groups that are planned, those that are exceptional, and the installer's remaining ones.

    The ``unused`` groups are allowed, but the files that the change replaces do not call for them.
    """

    def list_groups(names: Iterable[str]) -> set[str]:
        return {
            group for name in names if name in rows for group in rows[name].groups.split() if group in _MAJOR_GROUPS
        }

    planned = list_groups(row for scope in scopes for row in scope.planned) - unused
    exceptional = list_groups(row for scope in scopes for row in (*scope.planned, *scope.exceptional)) - planned
    return planned, exceptional, list_groups(rows) - planned - exceptional


def _name_actions(groups: Collection[str]) -> str:
    return ", ".join(action for group, action in _MAJOR_GROUPS.items() if group in groups)


def _find_replaced_installers(change: ChangeRecord) -> dict[str, list[str]]:
    """Return the other versions of the installer that each host may have, omitting the hosts that have none."""
    compared = {
        host.name: (difference.old,)
        for host in (change.compared_with.hosts if change.compared_with else ())
        for difference in host.changes
        if difference.what == conf.DIFF_LABELS["BUNDLEGEN_VERSION"]
    }
    replaced = {}
    for host in change.hosts:
        versions = dict.fromkeys((*host.earlier_installers, *compared.get(host.name, ())))
        if others := [version for version in versions if version != change.versions["bundlegen"]]:
            replaced[host.name] = others
    return replaced


def _summarize_installer(change: ChangeRecord) -> str:
    version = change.versions["bundlegen"]
    replaced = _find_replaced_installers(change)
    if not replaced:
        new_hosts = [host.name for host in change.hosts if host.after is None]
        return f"The scripts of bundlegen {version}, on {_name_hosts(new_hosts, change)}." if new_hosts else ""
    old_versions = " or ".join(dict.fromkeys(old for versions in replaced.values() for old in versions))
    is_uncertain = any(version in host.earlier_installers for host in change.hosts if host.name in replaced)
    doubt = ", unless a run without a receipt has done that" if is_uncertain else ""
    return (
        f"The scripts change from bundlegen {old_versions} to {version} on {_name_hosts([*replaced], change)}{doubt}. "
        "Review them with `bundlegen diff OLD NEW`, on a bundle of each version."
    )


def _name_hosts(names: Sequence[str], change: ChangeRecord) -> str:
    return "every host" if len(names) == len(change.hosts) > 1 else ", ".join(truncate_list(names))


def _summarize_units(change: ChangeRecord) -> str:
    timers: dict[UnitState, list[str]] = {"enabled": [], "disabled": [], "manual": []}
    for unit in change.units:
        if unit.schedule:
            timers[unit.state].append(_name_unit(unit) + (f" (`{unit.schedule}`)" if unit.state == "enabled" else ""))
    services = [_name_unit(unit) for unit in change.units if not unit.schedule]
    services += ["bundlegen-firstboot (in golden images)"] if change.base else []
    lists = {
        "Timers": timers["enabled"] or ["none enabled"],
        "Disabled": timers["disabled"],
        "Installed, but off unless you enable them": timers["manual"],
        "Services": services,
    }
    sentences = [f"{label}: {', '.join(names)}." for label, names in lists.items() if names]
    if any(unit.name == "bundlegen-maintain.timer" and unit.state == "enabled" for unit in change.units):
        sentences.insert(1, _DEFRAGMENTATION_COST)
    if change.member_hosts and change.control_plane_hosts:
        shared = [_name_unit(unit) for unit in change.units if layout.ROLE_CONTROL_PLANE in unit.roles]
        sentences.append(f"Control planes get only: {join_with_and(shared)}.")
    return " ".join(sentences) if change.units else ""


def _name_unit(unit: RecordUnit) -> str:
    return _TIMER_PURPOSES.get(unit.name) or unit.name.removesuffix(".service")
