"""Faults and other events, as changes to the model. Tests compose them at random.

Each takes the model and the name of the member that it strikes, if it strikes only one. It does nothing if it cannot
happen on that site.
"""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

from bundlegen.recovery.inputs.site import CaState
from bundlegen.store.entries import Request
from tests.support.recovery.model import PAST, Built, Data, Entry, Machine, Model, Snapshot

FAULTS: dict[str, Callable[[Model, str], None]] = {}


def fault(function):
    FAULTS[function.__name__] = function
    return function


def find(model: Model, host: str) -> Machine | None:
    """Return the machine that is or was ``host``."""
    at_address = model.find_machine({**model.spec, **model.control_planes}[host])
    return at_address or next((machine for machine in model.machines if machine.host == host), None)


def list_member_machines(model: Model) -> list[Machine]:
    return [machine for host in model.spec if (machine := find(model, host))]


def list_majority(model: Model) -> list[str]:
    return list(model.spec)[-(len(model.spec) // 2 + 1) :]


def wipe(model: Model, machine: Machine | None, data: Data | None = None) -> None:
    if machine is not None:
        model.machines[model.machines.index(machine)] = Machine(machine.address, data=data)
        if model.history and not any(other.installed or other.uninstalled_change for other in model.machines):
            # Nothing shows any longer that the store is outdated, and nothing depends on it.
            model.is_store_outdated = False
        if machine.address not in {**model.spec, **model.control_planes}.values():
            model.machines = [other for other in model.machines if other.address != machine.address]


def find_member(model: Model, host: str) -> Machine | None:
    """Return the machine of ``host`` if it has an installation and data in the data directory."""
    machine = find(model, host)
    return machine if machine and machine.installed and machine.data and not machine.data.is_set_aside else None


@fault
def host_switched_off(model, host):
    if machine := find(model, host):
        model.machines.remove(machine)
        model.absent.append(machine)


@fault
def majority_switched_off(model, _):
    for host in list_majority(model):
        host_switched_off(model, host)


@fault
def hosts_return(model, _):
    """They come back even if the operator has given them up, unless a new machine has their address."""
    for machine in list(model.absent):
        if model.find_machine(machine.address) is None:
            model.absent.remove(machine)
            model.machines.append(machine)


@fault
def member_stopped(model, host):
    if machine := find_member(model, host):
        machine.is_started = False


@fault
def members_started_by_someone_else(model, _):
    for machine in list_member_machines(model):
        machine.is_started, machine.is_cut_off = bool(machine.installed) and not machine.open_change, False
        machine.unmounted = machine.obstacle = ""


@fault
def member_cut_off(model, host):
    if len(model.spec) > 1 and (machine := find_member(model, host)):
        machine.is_cut_off = True


@fault
def leader_stopped_with_unacknowledged_writes(model, host):
    """Its log stays longer than that of the next leader, but has an older term."""
    if (machine := find(model, host)) in model.list_serving():
        machine.data.log += (Entry(machine.data.position[0]),) * 50
        machine.is_started = False
        model.depose_leader()


def damage_data(model: Model, host: str, damage: str, absence: str = "") -> None:
    if machine := find_member(model, host):
        machine.data.damage, machine.data.absence = damage, absence


@fault
def wal_damaged(model, host):
    damage_data(model, host, "wal")


@fault
def wal_deleted(model, host):
    damage_data(model, host, "no-wal")


@fault
def every_wal_damaged(model, _):
    for host in model.spec:
        wal_damaged(model, host)


@fault
def database_damaged(model, host):
    damage_data(model, host, "database")


@fault
def unknown_crash_in_the_data(model, host):
    damage_data(model, host, "unknown")


@fault
def unknown_crash_in_the_machine(model, host):
    if machine := find_member(model, host):
        machine.obstacle = "unknown"


@fault
def crash_with_a_known_remedy(model, host):
    if machine := find_member(model, host):
        machine.obstacle = "known"


@fault
def data_deleted(model, host):
    if machine := find_member(model, host):
        machine.data = None


@fault
def data_moved_elsewhere(model, host):
    if machine := find_member(model, host):
        machine.data, machine.other_data = None, machine.data


@fault
def majority_moved_its_data_elsewhere(model, _):
    for host in list_majority(model):
        data_moved_elsewhere(model, host)


@fault
def data_copied_elsewhere(model, host):
    if machine := find_member(model, host):
        machine.other_data = replace(machine.data, is_copy=True)


@fault
def data_hidden_by_a_mount(model, host):
    if (machine := find_member(model, host)) and not machine.data.damage and not machine.unmounted:
        machine.data, machine.hidden_data = None, machine.data


@fault
def majority_hidden_by_mounts(model, _):
    for host in list_majority(model):
        data_hidden_by_a_mount(model, host)


@fault
def all_data_exchanged_for_older_copies(model, host):
    all_members_stopped(model, host)
    for name in model.spec:
        data_copied_elsewhere(model, name)
        disk_reverted(model, name)


@fault
def all_disks_reverted_to_before_a_snapshot(model, host):
    snapshot_taken(model, host)
    all_members_stopped(model, host)
    for name in model.spec:
        disk_reverted(model, name)


@fault
def key_overwritten(model, host):
    if machine := find_member(model, host):
        machine.is_damaged = machine.has_foreign_key = True


@fault
def rejoin_interrupted(model, host):
    if len(model.spec) > 2 and can_build(model):
        machine = find(model, host)
        del model.listed[machine.address]
        machine.data, machine.is_rejoining = None, True


@fault
def disk_reverted(model, host):
    machine = find_member(model, host)
    if machine and (earlier := model.earlier_disks.get(machine.address)):
        # Enough members would serve the cluster from before a restore, but the model has only one cluster at a time.
        holders = sum(bool(other.data) and other.data.cluster_id == earlier.cluster_id for other in model.machines)
        if earlier.cluster_id != model.cluster_id and (holders + 1) * 2 >= len(model.spec):
            return
        machine.data, machine.record = replace(earlier), (earlier.cluster_id, earlier.member_id)
        model.has_reverted_disk = True
        model.depose_leader()


@fault
def majority_reverted_while_stopped(model, host):
    all_members_stopped(model, host)
    for name in list_majority(model):
        disk_reverted(model, name)
        if machine := find_member(model, name):
            machine.is_started = True


@fault
def disks_swapped(model, host):
    first, second = find_member(model, host), find_member(model, "db1")
    if first and second:
        first.data, second.data = second.data, first.data


@fault
def data_disk_not_mounted(model, host):
    if machine := find_member(model, host):
        machine.unmounted = "data"


@fault
def certificates_not_mounted(model, host):
    if machine := find_member(model, host):
        machine.unmounted = "certificates"


@fault
def snapshot_taken(model, host):
    if (machine := find(model, host)) in model.list_serving():
        # The names sort in the opposite order of the times.
        path = f"/var/backups/{10**9 - int(model.new_id(), 16)}.db"
        machine.snapshots[path] = Snapshot(replace(machine.data), model.now)


@fault
def snapshot_taken_and_damaged(model, host):
    snapshot_taken(model, host)
    if (machine := find(model, host)) and machine.snapshots:
        list(machine.snapshots.values())[-1].is_intact = False


@fault
def clock_far_ahead(model, host):
    if machine := find(model, host):
        machine.clock_error = timedelta(days=40)


@fault
def clock_hours_behind(model, host):
    if machine := find(model, host):
        machine.clock_error = timedelta(hours=-3)


@fault
def authentication_enabled(model, _):
    model.has_authentication = True


@fault
def installed_by_an_earlier_release(model, _):
    for machine in model.machines:
        machine.has_old_installer = True


@fault
def bundles_lost(model, _):
    model.files = {path: content for path, content in model.files.items() if path.parts[0] != "out"}


@fault
def host_replaced_by_blank_machine(model, host):
    wipe(model, find(model, host))


@fault
def majority_lost(model, _):
    for host in list_majority(model):
        wipe(model, find(model, host))


@fault
def host_at_new_address(model, host):
    if (machine := find(model, host)) and machine.installed:
        machine.address = machine.address.replace("10.0.0.", "10.0.9.")


@fault
def all_hosts_at_new_addresses(model, _):
    for host in model.spec:
        host_at_new_address(model, host)


@fault
def system_reinstalled(model, host):
    if (machine := find(model, host)) and machine.address == model.spec[host]:
        wipe(model, machine, machine.data)


@fault
def control_plane_reinstalled(model, _):
    if model.control_planes:
        wipe(model, find(model, "cp1"))


@fault
def all_members_uninstalled(model, _):
    for machine in list_member_machines(model):
        if machine.installed and machine.data and machine.address in model.spec.values():
            machine.uninstalled_change = machine.installed.name
            machine.installed, machine.open_change, machine.data.is_set_aside = None, "", True
            machine.codes.clear()
            machine.has_payload, machine.is_started, machine.record = False, False, None
            machine.has_foreign_key = False


@fault
def all_members_stopped(model, _):
    for machine in list_member_machines(model):
        machine.is_started = False


@fault
def no_member_can_start(model, _):
    for machine in list_member_machines(model):
        machine.is_damaged, machine.has_payload = bool(machine.installed), False


@fault
def certificates_expired(model, _):
    for built in (*model.history, *(machine.installed for machine in model.machines if machine.installed)):
        built.expiry = dict.fromkeys(built.expiry, PAST)


@fault
def ca_expired(model, host):
    certificates_expired(model, host)
    model.ca_state = CaState.ENDING


@fault
def certificates_expired_under_renewed_ca(model, host):
    if model.choices.ca == "intermediate":
        certificates_expired(model, host)
        model.ca_state = CaState.RENEWED


@fault
def data_diverged(model, host):
    is_first = not any(other.data and other.data.is_diverged for other in model.machines)
    if is_first and len(model.spec) > 1 and (machine := find(model, host)) and machine.data:
        machine.data.is_diverged = True


@fault
def database_full(model, _):
    for machine in model.machines:
        if machine.data:
            machine.data.is_full = True


@fault
def member_cloned(model, host):
    if (machine := find(model, host)) and machine.address == model.spec[host] and machine.data and machine.installed:
        clone = copy.copy(machine)
        clone.keys, clone.codes, clone.files = set(machine.keys), set(machine.codes), {}
        clone.data, clone.snapshots, clone.failed_runs = replace(machine.data), {}, []
        clone.address = f"10.0.8.{int(model.new_id(), 16) % 250}"
        model.machines.append(clone)


def can_build(model: Model) -> bool:
    """Return whether the site is in a state in which someone would start a change."""
    return not model.list_faults() and model.ca_state is CaState.VALID


def run_on_first_hosts(model: Model, request: Request, host: str) -> Machine | None:
    """Build a change, run it on the members before ``host``, and return the machine whose turn it is."""
    if not can_build(model):
        return None
    if request.now:
        model.ca = model.new_id()
    else:
        model.settings += 1
    built = model.build(request)
    for name in list(model.spec)[: list(model.spec).index(host)] or [host]:
        model.mark_installed(find(model, name), name, built)
    return find(model, host)


@fault
def change_ran_on_some_hosts(model, host):
    run_on_first_hosts(model, Request(), host)


@fault
def ca_rotation_ran_on_some_hosts(model, host):
    if model.choices.ca != "intermediate":
        run_on_first_hosts(model, Request(operation="rotate-ca", now=True, new=True), host)


@fault
def change_interrupted(model, host):
    earlier = (machine := find(model, host)) and machine.installed
    if machine := run_on_first_hosts(model, Request(), host):
        machine.open_change, machine.rollback_target = model.history[-1].name, earlier


@fault
def bad_change_interrupted_on_the_first_host(model, host):
    """etcd does not start with the new settings, and the host loses power before the bundle can roll them back."""
    if can_build(model) and len(model.spec) > 1:
        machine = find(model, host)
        earlier = machine.installed
        model.settings = model.bad_settings = model.settings + 1
        model.mark_installed(machine, host, model.build(Request()))
        machine.open_change, machine.rollback_target = machine.installed.name, earlier


def build_restore(model: Model) -> Built:
    snapshot = Snapshot(replace(model.list_serving()[0].data), model.now)
    return model.build(Request(operation="restore", snapshot="0" * 64, new=True), snapshot=snapshot)


def restore_members(model: Model, built: Built, hosts: list[str]) -> None:
    model.cluster_id = built.change.cluster_id
    model.listed = {address: model.new_id() for address in model.spec.values()}
    for host in hosts:
        machine, restored = find(model, host), built.snapshot.data.writes
        data = Data(model.cluster_id, model.listed[machine.address], (Entry(1),), 1, restored, model.now)
        model.give_data(machine, data)
        model.mark_installed(machine, host, built)


@fault
def cluster_restored(model, _):
    if can_build(model):
        restore_members(model, build_restore(model), list(model.spec))


@fault
def restore_built_before_enrollment(model, host):
    if can_build(model) and len(model.spec) > 2:
        built = build_restore(model)
        majority_lost(model, host)
        restore_members(model, built, ["db1"])


@fault
def old_snapshot_restored_on_one_host(model, host):
    if can_build(model) and len(model.spec) > 2:
        built = build_restore(model)
        model.write(3)
        all_members_stopped(model, host)
        restore_members(model, built, [host])


@fault
def restore_stopped_halfway(model, host):
    if can_build(model):
        machine = find(model, host)
        machine.open_change, machine.is_started = build_restore(model).name, False


@fault
def store_lost(model, _):
    # Without a store, the cluster from before a restore would be recovered, but the model has only one at a time.
    if sum(bool(m.data) and m.data.cluster_id != model.cluster_id for m in model.machines) * 2 >= len(model.spec):
        return
    model.history, model.known_cas, model.withdrawn, model.enrolled = [], set(), set(), {}
    model.workstation.start_new_store()
    model.has_store, model.is_store_outdated = False, True
    model.has_passphrase |= model.choices.ca != "intermediate"


@fault
def store_outdated(model, _):
    if len(model.history) == 1 and can_build(model):
        backup = model.workstation.history
        built = model.build(Request(operation="renew"))
        for machine in model.machines:
            if machine.installed:
                model.mark_installed(machine, machine.host, built, is_complete=False)
        model.history.pop()
        model.workstation.history, model.is_store_outdated = backup, True


@fault
def downloads_lost(model, _):
    model.has_downloads = False


@fault
def passphrase_lost(model, _):
    model.has_passphrase = model.choices.ca == "generated" or not (
        model.has_store or model.choices.ca == "intermediate"
    )


def data_archived(model, host):
    if machine := find_member(model, host):
        machine.data, machine.archived_at = None, model.now


# These matter only once a majority has lost its data, so they have a test of their own.
PARTIAL_LOSSES = {
    "database_deleted": lambda model, host: damage_data(model, host, "database", "deleted"),
    "database_moved": lambda model, host: damage_data(model, host, "database", "moved"),
    "wal_moved": lambda model, host: damage_data(model, host, "no-wal", "moved"),
    "data_archived": data_archived,
}


def member_stalled(model, host):
    if (machine := find_member(model, host)) and model.is_running(machine):
        machine.is_stalled = True


# A test of its own combines a stall with each of the FAULTS.
ALL_FAULTS = {**FAULTS, **PARTIAL_LOSSES, "member_stalled": member_stalled}
