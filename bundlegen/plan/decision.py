"""Which change a build makes: found out from what the history records and what the specification says. Pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeAlias

from pydantic import ValidationError

from bundlegen import __version__
from bundlegen.errors import ConflictError, Problem, SpecError, StoreError, UsageError
from bundlegen.plan.model import Plan
from bundlegen.plan.operations import registry
from bundlegen.plan.operations.operation import Operation
from bundlegen.spec import differences
from bundlegen.spec.differences import SpecDifference
from bundlegen.spec.finding import FieldPath
from bundlegen.spec.model import Cluster
from bundlegen.spec.sections import Ca
from bundlegen.spec.types import NO_HOST
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History

FieldLocator: TypeAlias = Callable[[FieldPath], str]
"""Says where in which file a field of the specification is; of no field: the file."""

_TOKEN: Final[FieldPath] = ("etcd", "initialClusterToken")


def decide_from_spec(history: History, wanted: Cluster, where: FieldLocator) -> Plan:
    """The next change: from what ``history`` records to what ``wanted`` says.

    Raises SpecError where no one change can do that, ConflictError where the history holds another cluster, or where
    the newest change is to be withdrawn instead.
    """
    newest = history.latest
    if newest is None:
        _check_not_adopted(history, wanted)
        return Plan(registry.CREATE, history.next_number, wanted, None, History())
    _check_same_cluster(newest, wanted)
    before = load_recorded_cluster(newest, wanted)
    wanted = _keeping_ca_key(before, wanted)
    found = _host_differences(before, wanted)
    if not found:
        return plan_rebuild(history, newest, wanted)
    _check_not_taken_back(history, newest, wanted)
    operation = _only_operation(found, newest, where)
    if refused := [Problem(where(()), "", *each) for each in operation.find_blockers(before, wanted)]:
        raise SpecError([*(_problem(each, newest, where) for each in found), *refused])
    return Plan(operation, history.next_number, wanted, before, history, differences=found)


def decide_from_request(history: History, wanted: Cluster, where: FieldLocator, request: Request) -> Plan:
    """The operation that is asked for by its name, which changes nothing of what the specification says.

    But for address and machine of the host that it is asked for, where it replaces that, and for all hosts where it
    restores the cluster. Raises SpecError where the specification differs as well, UsageError for an operation that is
    not asked for by its name, ConflictError where the history holds no cluster yet, or another one.
    """
    name, hosts = request.operation, request.hosts
    operation, newest = registry.get_operation(name), history.latest
    if not operation.is_explicit:
        known = ", ".join(each.name for each in registry.OPERATIONS if each.is_explicit)
        hint = "build finds it out from the specification" if operation.is_known else f"there is {known}"
        raise UsageError(f"{name!r} is no operation that is asked for by name", hint=hint)
    if operation.adopts_cluster:
        return _adopted(operation, history, wanted, where)
    if newest is None:
        what = (
            "was made by bundlegen 0.1, which wrote down no change"
            if history.is_legacy_store
            else "knows no change yet"
        )
        hint = "build once with its specification, unedited" if history.is_legacy_store else "make the first one: build"
        raise ConflictError(f"the store of {wanted.name} {what}, so there is nothing to {name}", hint=hint)
    if operation.restores_cluster:
        return _restored(operation, history, newest, wanted, where)
    _check_same_cluster(newest, wanted)
    before = load_recorded_cluster(newest, wanted)
    wanted = _keeping_ca_key(before, wanted)
    found = _host_differences(before, wanted)
    if operation.replaces_member and len(hosts) != 1:
        raise UsageError(f"{name} is of one host at a time", hint=f"bundlegen {name} SPEC HOST")
    new_members = frozenset(hosts if operation.replaces_member else ())
    if found and all(each.host in new_members and _comes_with_member(each) for each in found):
        return Plan(operation, history.next_number, wanted, before, history, differences=found, new_members=new_members)
    if found:
        said = f"the specification differs from {newest.name}, and {name} changes nothing else"
        order = [each.name for each in registry.operations_for_differences(found) if not each.is_explicit]
        hint = f"do one at a time, each built and run: {', then '.join((*order, name))}; or put it back"
        mixed = Problem(where(()), "", said, hint)
        raise SpecError([*(_problem(each, newest, where) for each in found), mixed])
    cluster = _without_former_control_planes(before, wanted)
    if operation.rotates_ca:
        # the CA that is demanded is to be another one
        pki = before.pki.model_copy(update={"ca": wanted.pki.ca})
        cluster = cluster.model_copy(update={"pki": pki})
    no_effect = _without_effect(before, wanted)
    return Plan(
        operation,
        history.next_number,
        cluster,
        before,
        history,
        no_effect_differences=no_effect,
        new_members=new_members,
    )


def _adopted(operation: Operation, history: History, wanted: Cluster, where: FieldLocator) -> Plan:
    """The cluster is there already, and the store knows nothing of it yet."""
    newest = history.latest
    if newest is not None or history.is_legacy_store:
        hint = f"{operation.name} begins a store; bundlegen build makes the next change"
        if newest is not None and newest.operation == operation.name and not history.hosts_that_ran(newest):
            hint = f"to {operation.name} it again, if no host has run that: bundlegen withdraw first"
        name = "create" if newest is None else newest.name
        raise ConflictError(
            f"the store of {wanted.name} knows this cluster already: {name} is its newest change", hint=hint
        )
    if refused := [Problem(where(()), "", *each) for each in operation.find_blockers(wanted, wanted)]:
        raise SpecError(refused)
    return Plan(operation, history.next_number, wanted, None, History())


def _restored(
    operation: Operation, history: History, newest: HistoryEntry, wanted: Cluster, where: FieldLocator
) -> Plan:
    """The cluster begins anew: with other hosts, if the specification says so, and with nothing else that differs."""
    before = load_recorded_cluster(newest, wanted)
    wanted = _keeping_ca_key(before, wanted)
    found = _host_differences(before, wanted)
    other = [each for each in found if not _comes_with_member(each) and each.path != _TOKEN]
    problems = [_problem(each, newest, where) for each in other]
    problems += [Problem(where(()), "", *each) for each in operation.find_blockers(before, wanted)]
    if problems:
        raise SpecError(problems)
    everybody = frozenset(host.name for host in wanted.hosts)
    return Plan(operation, history.next_number, wanted, before, history, differences=found, new_members=everybody)


def _comes_with_member(found: SpecDifference) -> bool:
    """Whether a member that begins anew may bring it along: another host, address or machine."""
    return found.kind.startswith("member ") or (found.path[0], found.path[-1]) == ("hosts", "machineID")


def plan_rebuild(history: History, change: HistoryEntry, wanted: Cluster) -> Plan:
    """The change as it was made before.

    ``wanted`` says where files of this machine are: images, and a CA brought along. Raises StoreError where this
    bundlegen does not know its operation.
    """
    earlier = history.before_change(change.number)
    before = None if earlier.latest is None else load_recorded_cluster(earlier.latest, wanted)
    cluster = load_recorded_cluster(change, wanted)
    operation = registry.get_operation(change.operation)
    if not operation.is_known:
        raise StoreError(
            f"bundlegen {__version__} does not know the operation of {change.name}", hint="use a newer one"
        )
    return Plan(
        operation,
        change.number,
        cluster,
        before,
        earlier,
        request=change.request,
        existing_entry=change,
        differences=() if before is None else _host_differences(before, cluster),
        no_effect_differences=_without_effect(cluster, wanted),
    )


def plan_rebuild_by_name(history: History, name: str, wanted: Cluster) -> Plan:
    """The change ``name`` as it was made before. Raises UsageError where there is none, StoreError as above."""
    change = history.find_by_name(name)
    if change is None:
        what = "it was withdrawn" if history.is_withdrawn(name) else "the history has no such change"
        known = ", ".join(each.name for each in history.changes)
        hint = f"it has {known}" if known else "it has none yet: leave --change out"
        raise UsageError(f"--change {name}: {what}", hint=hint)
    return plan_rebuild(history, change, wanted)


def load_recorded_cluster(change: HistoryEntry, wanted: Cluster) -> Cluster:
    """The cluster as ``change`` made it; where files of this machine are, images and a CA's, ``wanted`` says.

    Raises StoreError for a specification that no bundlegen wrote.
    """
    try:
        found = Cluster.model_validate(change.spec)
    except ValidationError as error:
        raise StoreError(f"the history's specification of {change.name} is damaged", hint="restore a backup") from error
    pki = found.pki.model_copy(update={"ca": _located(found, wanted)})
    return found.model_copy(update={"images": wanted.images, "pki": pki})


def _located(found: Cluster, wanted: Cluster) -> Ca | None:
    """The CA as ``found`` brings one or does not, with the files of each that ``wanted`` names."""
    known = wanted.pki.all_ca_files
    named = [None, *known] if found.pki.ca_files is None else [*known, None]
    own, previous = (*named, None)[:2]
    files = {} if own is None else own.model_dump()
    ca = Ca.model_construct(**files, fingerprint=found.pki.ca_fingerprint, previous=previous)
    return ca if ca != Ca() else None


def _keeping_ca_key(before: Cluster, wanted: Cluster) -> Cluster:
    """``wanted``, with the CA's key on the host that has it, where nothing else is said and that host stays.

    Without that it would go to whoever is named first, and to one host more each time.
    """
    holder = before.ca_key_host
    if wanted.pki.ca_key_host is not None or holder not in {host.name for host in wanted.hosts}:
        return wanted
    return wanted.model_copy(update={"pki": wanted.pki.model_copy(update={"ca_key_host": holder})})


def without_ca_key(before: Cluster) -> Cluster:
    """``before``, as the bundles of hosts that leave are made from it: none of them is given the CA's key again."""
    return before.model_copy(update={"pki": before.pki.model_copy(update={"ca_key_host": NO_HOST})})


def _without_former_control_planes(before: Cluster, wanted: Cluster) -> Cluster:
    """``before``, without those that are not named any more: no change of its own is made for that."""
    section, named = before.control_plane, {host.name for host in wanted.control_planes}
    stay = tuple(host for host in before.control_planes if host.name in named)
    if section is None or stay == section.hosts:
        return before
    return before.model_copy(update={"control_plane": section.model_copy(update={"hosts": stay}) if stay else None})


def _host_differences(before: Cluster, after: Cluster) -> tuple[SpecDifference, ...]:
    """What differs on a host, or would if it could."""
    return tuple(each for each in differences.diff_specs(before, after) if each.kind != "no effect")


def _without_effect(before: Cluster, after: Cluster) -> tuple[SpecDifference, ...]:
    """What differs in the specification, and on no host."""
    return tuple(each for each in differences.diff_specs(before, after) if each.kind == "no effect")


def _check_not_adopted(history: History, wanted: Cluster) -> None:
    """What was to be adopted runs already: a new cluster in its place would move its data aside."""
    withdrawn = history.last_withdrawn
    if withdrawn is not None and (operation := registry.get_operation(withdrawn.operation)).adopts_cluster:
        raise ConflictError(
            f"{wanted.name} is a cluster that is there already: {withdrawn.name}, which is withdrawn, was to adopt it",
            hint=f"bundlegen {operation.name} SPEC; for a new cluster: name another store with --pki",
        )


def _check_same_cluster(newest: HistoryEntry, wanted: Cluster) -> None:
    """Two clusters of one name would share a CA and a token."""
    if not newest.has_any_member((host.name, host.address) for host in wanted.hosts):
        hosts = ", ".join(f"{place.name}={place.address}" for place in newest.members[:3])
        more = ", …" if len(newest.members) > 3 else ""
        raise ConflictError(
            f"the store of {wanted.name} is that of a cluster with other hosts ({hosts}{more}), "
            "and none of them is in this specification",
            hint="give this cluster a name of its own, or name the folder of its own store with --pki; "
            "if it is the same cluster, and all of it is elsewhere now: bundlegen restore",
        )


def _check_not_taken_back(history: History, newest: HistoryEntry, wanted: Cluster) -> None:
    """An edit that was taken back leaves nothing to change, if no host has run it."""
    earlier = history.before_change(newest.number).latest
    if (
        earlier is None
        or _host_differences(load_recorded_cluster(earlier, wanted), wanted)
        or history.hosts_that_ran(newest)
    ):
        return
    raise ConflictError(
        f"the specification is again what it was before {newest.name}, and no receipt says that a host has run that",
        hint="if none has, take it back: bundlegen withdraw; if one has, take in its receipt "
        "(bundlegen reconcile --pki) and build again",
    )


def _only_operation(found: Sequence[SpecDifference], newest: HistoryEntry, where: FieldLocator) -> Operation:
    """The one operation that the differences ask for. Raises SpecError with all of them where that is not so."""
    asked = registry.operations_for_differences(found)
    if len(asked) == 1 and not asked[0].is_explicit and all(each.kind != "fixed" for each in found):
        return asked[0]
    problems = [_problem(each, newest, where) for each in found]
    if len(asked) > 1:
        order = ", then ".join(each.name for each in asked)
        what = f"these are {len(asked)} kinds of change, and one change is of one kind"
        problems.append(Problem(where(()), "", what, f"do one at a time, each built and run: {order}"))
    raise SpecError(problems)


def _problem(found: SpecDifference, newest: HistoryEntry, where: FieldLocator) -> Problem:
    values = f"{found.old or '(none)'} -> {found.new or '(none)'}"
    if found.kind == "fixed":
        said = f"differs from {newest.name}: {values}, and cannot be changed on a cluster that exists"
        return Problem(where(found.path), found.field, said, "put it back")
    [operation] = registry.operations_for_differences([found])
    hint = ""
    if found.kind == "member moved":
        hint = "a member keeps its name: put it back, or remove the host and add it, one change each"
        if found.host:
            hint = f"if the host has another address now: bundlegen {operation.name} SPEC {found.host}"
    said = f"differs from {newest.name} ({operation.name}): {values}"
    return Problem(where(found.path), found.field, said, hint)
