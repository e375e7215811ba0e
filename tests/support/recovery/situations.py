"""The failures that the planner must handle, as changes to the model.

Each takes the model and the name of the member that it strikes, if it strikes only one. It does nothing if it cannot
happen on that site.
"""

from __future__ import annotations

import copy
from collections.abc import Callable

from bundlegen.recovery.site import CaState
from tests.support.recovery.model import PAST, Data, Machine, Model

SITUATIONS: dict[str, Callable[[Model, str], None]] = {}


def situation(function):
    SITUATIONS[function.__name__] = function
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
            model.lost.add(machine.host)


@situation
def host_lost(model, host):
    if machine := find(model, host):
        model.machines = [other for other in model.machines if other is not machine]
    model.lost.add(host)


@situation
def host_replaced_by_blank_machine(model, host):
    wipe(model, find(model, host))


@situation
def majority_lost(model, _):
    for host in list_majority(model):
        wipe(model, find(model, host))


@situation
def host_at_new_address(model, host):
    if (machine := find(model, host)) and machine.installed:
        machine.address = machine.address.replace("10.0.0.", "10.0.9.")


@situation
def all_hosts_at_new_addresses(model, _):
    for host in model.spec:
        host_at_new_address(model, host)


@situation
def system_reinstalled(model, host):
    if (machine := find(model, host)) and machine.address == model.spec[host]:
        wipe(model, machine, machine.data)


@situation
def control_plane_reinstalled(model, _):
    if model.control_planes:
        wipe(model, find(model, "cp1"))


@situation
def all_members_uninstalled(model, _):
    for machine in list_member_machines(model):
        if machine.installed and machine.data and machine.address in model.spec.values():
            machine.uninstalled_change = machine.installed.name
            machine.installed, machine.open_change, machine.data.is_set_aside = None, "", True
            machine.has_payload = machine.is_started = False


@situation
def all_members_stopped(model, _):
    for machine in list_member_machines(model):
        machine.is_started = False


@situation
def no_member_can_start(model, _):
    for machine in list_member_machines(model):
        machine.is_damaged, machine.has_payload = bool(machine.installed), False


@situation
def certificates_expired(model, _):
    for built in (*model.history, *(machine.installed for machine in model.machines if machine.installed)):
        built.expiry = dict.fromkeys(built.expiry, PAST)


@situation
def ca_expired(model, host):
    certificates_expired(model, host)
    model.ca_state = CaState.ENDING


@situation
def certificates_expired_under_renewed_ca(model, host):
    if model.choices.ca == "intermediate":
        certificates_expired(model, host)
        model.ca_state = CaState.RENEWED


@situation
def data_diverged(model, host):
    is_first = not any(other.data and other.data.is_diverged for other in model.machines)
    if is_first and len(model.spec) > 1 and (machine := find(model, host)) and machine.data:
        machine.data.is_diverged = True


@situation
def database_full(model, _):
    for machine in model.machines:
        if machine.data:
            machine.data.is_full = True


@situation
def member_cloned(model, host):
    if (machine := find(model, host)) and machine.address == model.spec[host] and machine.data and machine.installed:
        clone = copy.copy(machine)
        clone.address, clone.keys, clone.files = f"10.0.8.{len(model.machines)}", set(machine.keys), {}
        clone.data = copy.copy(machine.data)
        clone.data.index -= 10
        model.machines.append(clone)


def run_on_first_hosts(model: Model, operation: str, host: str, **details) -> Machine | None:
    """Build a change, run it on the members before ``host``, and return the machine whose turn it is."""
    if model.is_store_outdated or len(model.list_serving()) < len(model.spec):
        return None
    if "ca_round" in details:
        model.ca = model.new_id()
    built = model.build(operation, model.host_names if details else model.members, **details)
    for name in list(model.spec)[: list(model.spec).index(host)] or [host]:
        model.mark_installed(find(model, name), name, built)
    return find(model, host)


@situation
def change_ran_on_some_hosts(model, host):
    run_on_first_hosts(model, "configure", host)


@situation
def ca_rotation_ran_on_some_hosts(model, host):
    if model.choices.ca != "intermediate":
        run_on_first_hosts(model, "rotate-ca", host, ca_round="now", rekeyed=model.host_names)


@situation
def change_interrupted(model, host):
    if machine := run_on_first_hosts(model, "configure", host):
        machine.open_change = model.history[-1].name


@situation
def restore_built_before_enrollment(model, host):
    survivor = find(model, "db1")
    if model.is_store_outdated or not survivor or not model.is_running(survivor) or len(model.spec) == 1:
        return
    majority_lost(model, host)
    built = model.build("restore", model.members, snapshot=survivor.data.index)
    model.cluster_id, model.listed = (
        built.change.cluster_id,
        {address: model.new_id() for address in model.spec.values()},
    )
    survivor.data = Data(
        model.cluster_id, model.listed[survivor.address], survivor.data.index, is_full=survivor.data.is_full
    )
    model.mark_installed(survivor, "db1", built)


@situation
def restore_stopped_halfway(model, host):
    if (
        not model.is_store_outdated
        and (machine := find(model, host))
        and model.is_running(machine)
        and not machine.open_change
    ):
        machine.open_change, machine.is_started = model.build("restore", model.members).name, False


@situation
def store_lost(model, _):
    model.history, model.known_cas, model.withdrawn = [], set(), set()
    model.has_store, model.is_store_outdated, model.next_number = False, True, 1
    model.has_passphrase |= model.choices.ca != "intermediate"


@situation
def store_outdated(model, _):
    if len(model.history) == 1 and len(model.list_serving()) == len(model.spec):
        built = model.build("renew", model.host_names, rekeyed=model.host_names)
        for machine in model.machines:
            if machine.installed:
                model.mark_installed(machine, machine.host, built, is_complete=False)
        model.history.pop()
        model.is_store_outdated = True


@situation
def downloads_lost(model, _):
    model.has_downloads = False


@situation
def passphrase_lost(model, _):
    model.has_passphrase = model.choices.ca == "generated" or not (
        model.has_store or model.choices.ca == "intermediate"
    )
