"""A model of a site: its machines and etcd. It shares no decision with the recovery planner.

``faults.py`` breaks it, ``observations.py`` reports on it, and ``operator.py`` carries out steps on it. Its changes
come from the real planner.
"""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from typing import NamedTuple

from bundlegen.recovery.inputs.changes import compute_key_ids, plan_details, summarize_changes
from bundlegen.recovery.inputs.site import CaState, Change
from bundlegen.recovery.steps.forecast import Forecast
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import Request
from bundlegen.store.history import History
from tests.support.site_choices import SiteChoices

START = datetime(2030, 1, 1, tzinfo=UTC)
PAST, FUTURE = START - timedelta(days=1), START + timedelta(days=300)


class Entry(NamedTuple):
    """An entry of the Raft log. ``write`` is 0 for one without data, such as the first of a new leader."""

    term: int
    write: int = 0


@dataclass
class Data:
    """A data directory.

    Attributes:
        restored: The writes that came from a snapshot, and so are not in the log.
        damage: ``wal`` or ``database`` if etcd names that part when it exits, ``no-wal`` if the WAL is gone, and
            ``unknown`` if etcd exits with a message that names nothing.
        absence: ``deleted`` or ``moved`` if the part that ``damage`` names is not in its place.
    """

    cluster_id: str
    member_id: str
    log: tuple[Entry, ...] = ()
    commit: int = 0
    restored: frozenset[int] = frozenset()
    written_at: datetime = START
    damage: str = ""
    absence: str = ""
    is_set_aside: bool = False
    is_diverged: bool = False
    is_full: bool = False
    is_copy: bool = False

    @property
    def position(self) -> tuple[int, int]:
        return (self.log[-1].term if self.log else 0), len(self.log)

    @property
    def writes(self) -> frozenset[int]:
        return self.restored | {entry.write for entry in self.log} - {0}


@dataclass(eq=False)
class Snapshot:
    data: Data
    taken_at: datetime
    is_intact: bool = True


@dataclass(eq=False)
class Built:
    """A change, with the details that the recovery planner does not see."""

    change: Change
    ca: str
    keys: dict[str, str]
    expiry: dict[str, datetime]
    settings: int
    snapshot: Snapshot | None = None
    by: str = ""
    store: str = ""

    def get_code(self, host: str) -> tuple[str, str, int] | None:
        """Return what identifies the unlock code of a bundle, if it needs one."""
        number = self.change.code_numbers.get(host)
        return None if number is None else (self.store, host, number)

    @property
    def name(self) -> str:
        return self.change.name


@dataclass(eq=False)
class Machine:
    """A machine.

    Attributes:
        rollback_target: The change that a rollback of the interrupted run returns to, if that run has replaced it.
        record: The cluster and member ID that bundlegen-guard expects.
        other_data: Data that someone has moved or copied out of the data directory.
        hidden_data: Data that a mount on the data directory hides.
        has_foreign_key: Whether someone has overwritten the peer key.
        unmounted: ``data`` or ``certificates`` if that disk is not mounted.
        obstacle: ``known`` if the health check has a remedy for what keeps etcd from starting, or ``unknown``.
        is_stalled: Whether its etcd still claims a leader, but completes no request. That ends with the process.
        is_rejoining: Whether ``rejoin`` has taken it out of the cluster, and has yet to add it again.
    """

    address: str
    host: str = ""
    installed: Built | None = None
    settings: int = 0
    data: Data | None = None
    other_data: Data | None = None
    hidden_data: Data | None = None
    archived_at: datetime | None = None
    record: tuple[str, str] | None = None
    has_foreign_key: bool = False
    is_started: bool = False
    is_damaged: bool = False
    is_cut_off: bool = False
    is_stalled: bool = False
    is_rejoining: bool = False
    has_old_installer: bool = False
    unmounted: str = ""
    obstacle: str = ""
    clock_error: timedelta = timedelta()
    has_payload: bool = False
    has_signers: bool = False
    has_enrolled_verifier: bool = False
    open_change: str = ""
    rollback_target: Built | None = None
    uninstalled_change: str = ""
    snapshots: dict[str, Snapshot] = field(default_factory=dict)
    failed_runs: list[dict[str, object]] = field(default_factory=list)
    keys: set[str] = field(default_factory=set)
    codes: set[object] = field(default_factory=set)
    files: dict[str, object] = field(default_factory=dict)
    api_endpoints: frozenset[str] | None = None
    api_ca: str = ""
    is_api_parked: bool = False


class Model:
    """A healthy site that has acknowledged some writes.

    Attributes:
        absent: The machines that are switched off, and that the operator cannot reach.
        bad_settings: The settings with which etcd does not start, if a change has introduced any.
        carried_codes: The unlock codes that a step has told the operator to take along.
        learners: The addresses that etcd lists without a vote.
        moved_aside: The addresses of the machines whose data a step has moved aside.
        has_reverted_disk: Whether the assumption of every claim that nothing is lost has been broken.
    """

    def __init__(self, choices: SiteChoices) -> None:
        self.choices, self.now = choices, START
        self._ids = itertools.count(0x100)
        self.spec = {f"db{number}": f"10.0.0.{number}" for number in range(1, choices.members + 1)}
        self.commented_out: set[str] = set()
        self.settings = 0
        self.bad_settings: int | None = None
        self.control_planes = {f"cp{number}": f"10.0.1.{number}" for number in range(1, choices.control_planes + 1)}
        self.machines = [Machine(address) for address in {**self.spec, **self.control_planes}.values()]
        self.absent: list[Machine] = []
        self.workstation = Forecast(self.describe_cluster(), History(), START)
        self.history: list[Built] = []
        self.withdrawn: set[str] = set()
        self.has_store, self.is_store_outdated = True, False
        self.ca, self.ca_state = self.new_id(), CaState.VALID
        self.known_cas = {self.ca}
        self.store = "first"
        self.carried_codes: set[object] = set()
        self.enrolled: dict[str, str] = {}
        self._keys_by_id: dict[frozenset[str], str] = {}
        self.files: dict[Path, object] = {}
        self.has_downloads, self.has_passphrase, self.has_authentication = True, True, False
        self.lost: set[str] = set()
        self.learners: set[str] = set()
        self.accepts_loss = False
        self.acknowledged: set[int] = set()
        self.moved_aside: set[str] = set()
        self.has_reverted_disk = False
        self._leader: Machine | None = None

        for name, machine in zip(self.host_names, self.machines, strict=True):
            self.enroll(name, self.generate_keys(machine))
        created = self.build(Request())
        self.cluster_id = created.change.cluster_id
        self.listed = {address: self.new_id() for address in self.spec.values()}
        for name, machine in zip(self.host_names, self.machines, strict=True):
            if name in self.spec:
                self.give_data(machine, Data(self.cluster_id, self.listed[machine.address], (Entry(1),)))
            else:
                machine.api_endpoints, machine.api_ca = frozenset(self.spec.values()), self.ca
            self.mark_installed(machine, name, created)
        self.write(5)
        self.earlier_disks = {machine.address: replace(machine.data) for machine in self.machines if machine.data}
        self.write(5)

    @property
    def members(self) -> dict[str, str]:
        """The members in the specification."""
        return {name: address for name, address in self.spec.items() if name not in self.commented_out}

    @property
    def host_names(self) -> list[str]:
        return [*self.members, *self.control_planes]

    @property
    def quorum(self) -> int:
        return len(self.listed.keys() - self.learners) // 2 + 1

    def new_id(self) -> str:
        return f"{next(self._ids):x}"

    def generate_keys(self, machine: Machine) -> str:
        key = self.new_id()
        machine.keys.add(key)
        return key

    def enroll(self, host: str, key: str) -> None:
        if self.choices.keys == "host":
            self.workstation.enroll([host])
            self.enrolled[host] = key
            self._keys_by_id[compute_key_ids(self.workstation.history.key_offers[-1].public_keys)] = key

    def find_machine(self, address: str) -> Machine | None:
        return next((machine for machine in self.machines if machine.address == address), None)

    def describe_cluster(self) -> Cluster:
        """Return the specification as it is written now."""
        return _parse_spec(self.choices, tuple(self.members.items()), self.settings)

    def build(self, request: Request, *, renews_ca: bool = False, snapshot: Snapshot | None = None) -> Built:
        """Let the real planner add a change to the history, and write its files."""
        self.workstation.spec = self.describe_cluster()
        plan = self.workstation.build(request, renews_ca=renews_ca)
        history, previous = self.workstation.history, self.history[-1] if self.history else None
        details, _ = plan_details(history, history.latest, self.workstation.spec)
        *_, change = summarize_changes(history, "", lambda _: details)
        cluster_id = self.new_id() if change.operation in ("create", "restore") else ""
        change = replace(change, cluster_id=cluster_id or (previous.change.cluster_id if previous else ""))
        change = replace(change, built_at=self.now)
        keys = {host: self._keys_by_id[compute_key_ids(keys)] for host, keys in history.latest.public_keys.items()}
        self.enrolled = {host: key for host, key in self.enrolled.items() if keys.get(host) != key}
        earlier = plan.prior_history.latest.cert_generations if plan.prior_history.latest else {}
        expiry = {
            host: previous.expiry[host] if earlier.get(host) == generation else FUTURE
            for host, generation in plan.cert_generations.items()
        }
        built = Built(change, self.ca, keys, expiry, self.settings, snapshot, request.by, self.store)
        self.history.append(built)
        self.known_cas.add(self.ca)
        for name in (*(f"{host}.run" for host in plan.hosts), "SHA256SUMS", "SHA256SUMS.sig"):
            self.files[Path("out/prod", change.name, name)] = built
        if snapshot is not None and plan.request.seal:
            self.files[Path("out/prod", change.name, "snapshot.sealed")] = snapshot
        return built

    def withdraw_latest_change(self) -> None:
        self.workstation.withdraw(self.history[-1].change.number)
        self.withdrawn.add(self.history.pop().name)
        self.ca = self.history[-1].ca

    def give_data(self, machine: Machine, data: Data) -> None:
        """Let the installer give a machine new data, and move the previous data aside."""
        if machine.data is not None:
            self.moved_aside.add(machine.address)
        machine.data, machine.record = data, (data.cluster_id, data.member_id)
        machine.is_stalled = False

    def mark_installed(self, machine: Machine, host: str, built: Built, *, is_complete: bool = True) -> None:
        machine.has_old_installer &= built is machine.installed
        machine.host, machine.installed, machine.open_change, machine.failed_runs = host, built, "", []
        machine.rollback_target = None
        machine.codes.add(built.get_code(host))
        if is_complete:
            machine.settings, machine.is_started = built.settings, True
            machine.is_damaged, machine.has_payload, machine.is_rejoining = False, True, False

    def knows(self, built: Built) -> bool:
        """Return whether the store has a change of that name. A host cannot tell two stores apart in any other way."""
        return any((built.name, built.ca) == (other.name, other.ca) for other in self.history)

    def has_member_data(self, machine: Machine) -> bool:
        """Return whether a machine has the data of the member that etcd lists at its address."""
        data = machine.data
        return bool(data) and (data.cluster_id, data.member_id) == (self.cluster_id, self.listed.get(machine.address))

    def is_blocked(self, machine: Machine) -> bool:
        """Return whether bundlegen-guard keeps kubelet from starting."""
        data = None if machine.unmounted == "data" else machine.data
        identity = (data.cluster_id, data.member_id) if data and data.damage != "no-wal" else None
        return machine.record is not None and machine.record != identity

    def tries_to_run(self, machine: Machine) -> bool:
        if not (machine.installed and machine.data and machine.is_started) or machine.is_damaged:
            return False
        if machine.settings == self.bad_settings:
            return False
        return not machine.data.is_set_aside and not self.is_blocked(machine)

    def is_running(self, machine: Machine) -> bool:
        if not self.tries_to_run(machine) or machine.data.damage or machine.obstacle or machine.unmounted:
            return False
        return machine.installed.change.members.get(machine.host) == machine.address

    def has_expired(self, machine: Machine) -> bool:
        return bool(machine.installed) and machine.installed.expiry[machine.host] < self.now

    def list_serving(self) -> list[Machine]:
        """Return the members that form a quorum. They must run, have valid certificates, and trust each other."""
        ready = [
            machine
            for machine in self.machines
            if self.is_running(machine) and self.has_member_data(machine)
            if not self.has_expired(machine) and not machine.is_cut_off and not machine.is_stalled
        ]
        groups = ([machine for machine in ready if machine.installed.ca == other.installed.ca] for other in ready)
        return next((group for group in groups if len(group) >= self.quorum), [])

    def replicate(self, write: int = 0) -> None:
        """Let a quorum elect a leader if it has none, append a write if there is one, and copy the leader's log."""
        for machine in self.machines:
            machine.is_stalled &= self.is_running(machine)
        serving = self.list_serving()
        if not serving:
            self._leader = None
            return
        best = max(serving, key=lambda machine: machine.data.position)
        if self._leader not in serving or self._leader.data.position < best.data.position:
            self._leader = best
            best.data.log += (Entry(best.data.position[0] + 1),)
        leader = self._leader.data
        log = leader.log + ((Entry(leader.position[0], write),) if write else ())
        for data in (machine.data for machine in serving):
            # Raft never rolls back an entry that a member has applied.
            data.is_diverged |= data.log[: data.commit] != log[: data.commit]
            if data.log != log:
                data.written_at = self.now
            data.log, data.commit, data.restored = log, len(log), leader.restored
        if self.has_reverted_disk and sum(machine.data.is_diverged for machine in serving) >= self.quorum:
            # Clients and new members get the data of the majority, so it is the others that differ.
            for machine in serving:
                machine.data.is_diverged = not machine.data.is_diverged

    def depose_leader(self) -> None:
        self._leader = None

    def write(self, count: int) -> None:
        """Let a client send writes, which etcd acknowledges if it has a quorum."""
        for _ in range(count):
            if self.list_serving():
                write = next(self._ids)
                self.replicate(write)
                self.acknowledged.add(write)

    def list_faults(self) -> list[str]:
        """Return everything that keeps the site from being healthy."""
        if self.is_store_outdated or not self.has_passphrase:
            return ["the store is unusable"]
        # A change that no machine has is only a plan.
        started = [built for built in self.history if any(machine.installed is built for machine in self.machines)]
        serving, latest = self.list_serving(), (started or self.history)[-1]
        faults = [] if set(self.listed) == set(latest.change.members.values()) else ["etcd lists other members"]
        for name, address in latest.change.members.items():
            machine = self.find_machine(address)
            if machine not in serving or machine.data.is_diverged or machine.data.is_full:
                faults.append(f"{name} does not serve correct data")
            elif machine.settings != latest.settings or machine.open_change or not self.knows(machine.installed):
                faults.append(f"{name} is not up to date")
        for name, address in self.control_planes.items():
            machine = self.find_machine(address)
            if not machine.installed or self.has_expired(machine) or machine.is_api_parked:
                faults.append(f"{name} cannot reach etcd")
            elif (machine.api_ca, machine.api_endpoints) != (latest.ca, set(self.listed)):
                faults.append(f"{name} has another CA or other endpoints")
        copies = [m for m in self.machines if m not in serving and m.data and not m.data.is_set_aside]
        copies = [m for m in copies if m.unmounted != "data"]
        return faults + [f"{m.address} has data that it could start" for m in copies if m.data.damage != "no-wal"]


@cache
def _parse_spec(choices: SiteChoices, members: tuple[tuple[str, str], ...], settings: int) -> Cluster:
    data = {
        "name": "prod",
        "kubernetesVersion": "v1.34.3",
        "hosts": [{"name": name, "address": address} for name, address in members],
        "etcd": {"extraArgs": {"snapshot-count": str(1000 + settings)}},
        "pki": {"encryptionAlgorithm": "ECDSA-P256"},
    }
    if choices.keys == "host":
        data["pki"]["keys"] = "host"
    if choices.ca != "generated":
        data["pki"]["caKeyHost"] = "none"
    if choices.ca == "intermediate":
        data["pki"]["ca"] = {"certificate": "ca.p12"}
    if choices.signatures == "signed":
        data["trust"] = {"signer": "ops", "allowedSigners": "signers"}
    if choices.software != "packages":
        data["images"] = ["downloads/*.tar"]
    if choices.control_planes:
        hosts = [{"name": f"cp{n}", "address": f"10.0.1.{n}"} for n in range(1, choices.control_planes + 1)]
        data["controlPlane"] = {"endpoint": "k8s.example.com", "hosts": hosts}
    return Cluster.model_validate(data)
