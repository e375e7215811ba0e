"""A model of a site: its workstation, its machines and etcd. It shares no decision with the planner."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from bundlegen.recovery.report import Report
from bundlegen.recovery.site import BundleFacts, CaState, Change, EnrollmentFile, Site, SourceText
from bundlegen.spec.model import Cluster
from tests.support.site_choices import SiteChoices

NOW = datetime(2030, 1, 1, tzinfo=UTC)
PAST, FUTURE = NOW - timedelta(days=1), NOW + timedelta(days=300)
ACKNOWLEDGED = 100
"""The index of the last acknowledged write."""
FIRST_HOST_LINE = 10
_SPEC = Cluster.model_validate(
    {"name": "prod", "hosts": [{"name": "h", "address": "10.0.0.1"}], "kubernetesVersion": "v1.34.3"}
)


@dataclass
class Data:
    cluster_id: str
    member_id: str
    index: int
    is_set_aside: bool = False
    is_diverged: bool = False
    is_full: bool = False


@dataclass(eq=False)
class Built:
    """A change, with the details that the planner does not see."""

    change: Change
    ca: str
    keys: dict[str, str]
    expiry: dict[str, datetime]
    store: int
    settings: int
    snapshot: int = 0
    by: str = ""

    @property
    def name(self) -> str:
        return self.change.name


@dataclass(eq=False)
class Machine:
    address: str
    host: str = ""
    installed: Built | None = None
    settings: int = 0
    data: Data | None = None
    is_started: bool = False
    is_damaged: bool = False
    has_payload: bool = False
    has_signers: bool = False
    is_starting: bool = False
    open_change: str = ""
    uninstalled_change: str = ""
    keys: set[str] = field(default_factory=set)
    files: dict[str, object] = field(default_factory=dict)
    api_endpoints: frozenset[str] | None = None
    api_ca: str = ""
    is_api_parked: bool = False


class Model:
    """A healthy site. ``situations.py`` breaks it, and ``operator.py`` carries out steps on it."""

    def __init__(self, choices: SiteChoices) -> None:
        self.choices = choices
        self._ids = itertools.count(0x100)
        self.spec = {f"db{number}": f"10.0.0.{number}" for number in range(1, choices.members + 1)}
        self.spec_lines = list(self.spec)
        self.commented_out: set[str] = set()
        self.control_planes = {f"cp{number}": f"10.0.1.{number}" for number in range(1, choices.control_planes + 1)}
        self.machines = [Machine(address) for address in {**self.spec, **self.control_planes}.values()]
        self.history: list[Built] = []
        self.withdrawn: set[str] = set()
        self.next_number, self.store, self.has_store, self.is_store_outdated = 1, 1, True, False
        self.ca, self.ca_state = self.new_id(), CaState.VALID
        self.known_cas = {self.ca}
        self.enrolled: dict[str, str] = {}
        self.files: dict[Path, object] = {}
        self.has_downloads, self.has_passphrase = True, True
        self.lost: set[str] = set()

        for name, machine in zip(self.host_names, self.machines, strict=True):
            self.enrolled[name] = self.generate_keys(machine)
        created = self.build("create", self.host_names, rekeyed=self.host_names)
        self.cluster_id = created.change.cluster_id
        self.listed = {address: self.new_id() for address in self.spec.values()}
        for name, machine in zip(self.host_names, self.machines, strict=True):
            self.mark_installed(machine, name, created)
            machine.api_ca = self.ca
            if name in self.spec:
                # The first member of a larger cluster lags behind, so that the choice of the data matters.
                index = ACKNOWLEDGED - (name == "db1" and choices.members > 1)
                machine.data = Data(self.cluster_id, self.listed[machine.address], index)
            else:
                machine.api_endpoints = frozenset(self.spec.values())

    @property
    def members(self) -> dict[str, str]:
        """The members in the specification."""
        return {name: address for name, address in self.spec.items() if name not in self.commented_out}

    @property
    def host_names(self) -> list[str]:
        return [*self.members, *self.control_planes]

    @property
    def quorum(self) -> int:
        return len(self.listed) // 2 + 1

    def new_id(self) -> str:
        return f"{next(self._ids):x}"

    def generate_keys(self, machine: Machine) -> str:
        key = self.new_id()
        machine.keys.add(key)
        return key

    def find_machine(self, address: str) -> Machine | None:
        return next((machine for machine in self.machines if machine.address == address), None)

    def build(self, operation: str, hosts, *, rekeyed=(), ca_round: str = "", joining=(), **details) -> Built:
        """Add a change to the history, and write its files."""
        previous = self.history[-1] if self.history else None
        keys, expiry = (dict(previous.keys), dict(previous.expiry)) if previous else ({}, {})
        for name in hosts:
            if name in self.enrolled and (name in rekeyed or operation == "restore"):
                keys[name] = self.enrolled.pop(name)
        expiry |= dict.fromkeys(rekeyed, FUTURE)
        cluster_id = (
            self.new_id() if operation in ("create", "restore") else previous.change.cluster_id if previous else ""
        )
        change = Change(
            number=self.next_number,
            operation=operation,
            bundles=dict.fromkeys(hosts, BundleFacts()),
            members=self.members,
            cluster_id=cluster_id,
            ca_round=ca_round,
            joining=frozenset(self.members if operation == "create" else joining),
        )
        settings = (previous.settings if previous else max(m.settings for m in self.machines)) + (
            operation == "configure"
        )
        built = Built(change, self.ca, keys, expiry, self.store, settings, **details)
        self.next_number += 1
        self.history.append(built)
        self.known_cas.add(self.ca)
        for name in (*(f"{host}.run" for host in hosts), "SHA256SUMS", "SHA256SUMS.sig"):
            self.files[Path("out/prod", change.name, name)] = built
        return built

    def mark_installed(self, machine: Machine, host: str, built: Built, *, is_complete: bool = True) -> None:
        machine.host, machine.installed, machine.open_change = host, built, ""
        if is_complete:
            machine.settings, machine.is_started, machine.is_damaged, machine.has_payload = (
                built.settings,
                True,
                False,
                True,
            )

    def has_member_data(self, machine: Machine) -> bool:
        """Return whether a machine has the data of the member that etcd lists at its address."""
        data = machine.data
        return bool(data) and (data.cluster_id, data.member_id) == (self.cluster_id, self.listed.get(machine.address))

    def is_running(self, machine: Machine) -> bool:
        if not (machine.installed and machine.data and machine.is_started) or machine.is_damaged:
            return False
        return not machine.data.is_set_aside and machine.installed.change.members.get(machine.host) == machine.address

    def has_expired(self, machine: Machine) -> bool:
        return bool(machine.installed) and machine.installed.expiry[machine.host] < NOW

    def list_serving(self) -> list[Machine]:
        """Return the members that form a quorum. They must run, have valid certificates, and trust each other."""
        ready = [m for m in self.machines if self.is_running(m) and self.has_member_data(m) and not self.has_expired(m)]
        groups = (
            [machine for machine in ready if machine.installed.ca == ca] for ca in {m.installed.ca for m in ready}
        )
        return next((group for group in groups if len(group) >= self.quorum), [])

    def replicate(self) -> None:
        """Let the members of a quorum catch up with each other."""
        serving = self.list_serving()
        for machine in serving:
            machine.data.index = max(other.data.index for other in serving)

    def can_start_majority(self) -> bool:
        intact = [
            machine for machine in self.machines if self.has_member_data(machine) and not machine.data.is_diverged
        ]
        return len(intact) >= self.quorum

    def list_faults(self) -> list[str]:
        """Return everything that keeps the site from being healthy."""
        if self.is_store_outdated or not self.has_passphrase:
            return ["the store is unusable"]
        # A change that no machine has is only a plan.
        started = [built for built in self.history if any(machine.installed is built for machine in self.machines)]
        serving, latest = self.list_serving(), (started or self.history)[-1]
        faults = [] if set(self.listed) == set(latest.change.members.values()) else ["etcd lists other members"]
        faults += ["the specification differs"] * (self.members != latest.change.members)
        for name, address in latest.change.members.items():
            machine = self.find_machine(address)
            if machine not in serving or machine.data.is_diverged or machine.data.is_full:
                faults.append(f"{name} does not serve correct data")
            elif machine.settings != latest.settings or machine.open_change or machine.installed.store != self.store:
                faults.append(f"{name} is not up to date")
        for name, address in self.control_planes.items():
            machine = self.find_machine(address)
            if (
                not machine.installed
                or self.has_expired(machine)
                or machine.is_api_parked
                or machine.api_ca != latest.ca
            ):
                faults.append(f"{name} cannot reach etcd")
            elif machine.api_endpoints != set(self.listed):
                faults.append(f"{name} has other endpoints")
        copies = [m for m in self.machines if m not in serving and m.data and not m.data.is_set_aside]
        return faults + [f"{machine.address} has data that it could start" for machine in copies]

    def write_report(self, machine: Machine) -> Report:
        """Return what report.run would find out, and let it enroll the machine."""
        serving, installed, data = self.list_serving(), machine.installed, machine.data
        addresses = {address: name for name, address in {**self.spec, **self.control_planes}.items()}
        host = addresses.get(machine.address, machine.host)
        if self.choices.keys == "host" and host:
            self.files[Path(f"reports/{machine.address}/{host}.enroll.json")] = (host, self.generate_keys(machine))
        facts = {
            "format": 1,
            "cluster": "prod",
            "host": host,
            "created_at": NOW,
            "machine": {"addresses": [machine.address]},
            "interrupted_change": machine.open_change,
            "uninstalled_change": "" if installed else machine.uninstalled_change,
            "key_ids": machine.keys,
            "has_payload": bool(installed) and machine.has_payload,
            "is_kubelet_active": machine.is_started,
            "checks": [{"name": "files", "verdict": "failed"}] if machine.is_damaged else [],
        }
        if installed:
            facts["installed"] = {
                "host": machine.host,
                "address": {**installed.change.members, **self.control_planes}[machine.host],
                "change": installed.name,
                "ca_fingerprint": installed.ca,
                "ca_not_after": int((NOW + timedelta(days=3000 if self.ca_state is CaState.VALID else 1)).timestamp()),
                "not_after": int(installed.expiry[machine.host].timestamp()),
                "has_ca_key": machine.host == "db1" and self.choices.ca == "generated" and self.choices.keys != "host",
                "has_verifier": self.choices.signatures == "signed",
            }
        if data:
            sizes = {"database_bytes": 1000 if data.is_full else 1, "quota_bytes": 1000}
            facts["data"] = {**vars(data), "term": 2, **sizes}
        if machine.api_endpoints is not None:
            facts["api_server"] = {"is_parked": machine.is_api_parked, "etcd_addresses": machine.api_endpoints}
        if self.is_running(machine):
            facts["etcd"] = {"is_running": True, "has_leader": machine in serving}
            if self.has_member_data(machine) and not self.has_expired(machine):
                facts["etcd"]["members"] = [{"id": key, "address": address} for address, key in self.listed.items()]
            if machine in serving and data.is_full:
                facts["etcd"]["alarms"] = [{"type": "NOSPACE"}]
        if host not in self.control_planes:
            facts["peers"] = [self._describe_peer(machine, address, serving) for address in self.listed]
        return Report.model_validate(facts)

    def _describe_peer(self, machine: Machine, address: str, serving: list[Machine]) -> dict[str, object]:
        peer = self.find_machine(address)
        is_reachable = peer is not None and self.is_running(peer)
        is_trusted = is_reachable and machine.installed and not self.has_expired(machine) and not self.has_expired(peer)
        is_trusted = bool(is_trusted) and peer.installed.ca == machine.installed.ca
        return {
            "address": address,
            "is_reachable": is_reachable,
            "is_healthy": is_trusted and peer in serving and not peer.data.is_full,
            "hash": ("bad" if peer.data.is_diverged else "a") if is_trusted and self.has_member_data(peer) else "",
        }

    def describe_site(self) -> Site:
        """Return what the workstation would find out."""
        choices, has_host_keys = self.choices, self.choices.keys == "host"
        changes = tuple(
            replace(
                built.change,
                ca_state=self.ca_state,
                bundles={
                    name: BundleFacts(built.expiry[name], frozenset([built.keys[name]] if has_host_keys else []))
                    for name in built.change.bundles
                },
            )
            for built in self.history
        )
        sources = {}
        for line, name in enumerate(self.spec_lines, start=FIRST_HOST_LINE):
            sources |= {(name, ""): SourceText(line, line), (name, "address"): SourceText(line, line, self.spec[name])}
        offers = ((path, offer) for path, offer in self.files.items() if path.parts[0] == "reports")
        return Site(
            cluster=self._describe_cluster(),
            spec=Path("cluster.yaml"),
            store=Path("pki/prod"),
            output=Path("out/prod"),
            now=NOW,
            changes=changes,
            next_number=self.next_number,
            withdrawn=frozenset(self.withdrawn),
            has_store=self.has_store,
            ca_state=self.ca_state if self.has_store or choices.ca == "intermediate" else CaState.VALID,
            ca_dirs={ca: None if choices.ca == "intermediate" else Path("pki/prod/ca") for ca in self.known_cas},
            enrolled_key_ids={name: frozenset([key]) for name, key in self.enrolled.items() if has_host_keys},
            sources=sources,
            can_write_payload=self.has_downloads,
            enrollment_files=tuple(EnrollmentFile(path, host, frozenset([key])) for path, (host, key) in offers),
            is_passphrase_lost=not self.has_passphrase,
        )

    def _describe_cluster(self) -> Cluster:
        choices, template = self.choices, _SPEC.hosts[0]
        data = {
            "name": "prod",
            "kubernetesVersion": "v1.34.3",
            "hosts": [{"name": "h", "address": "10.0.0.1"}],
            "pki": {},
        }
        if choices not in _CLUSTERS:
            if choices.keys == "host":
                data["pki"]["keys"] = "host"
            if choices.ca == "intermediate":
                data["pki"]["ca"] = {"certificate": "ca.p12"}
            if choices.signatures == "signed":
                data["trust"] = {"signer": "ops", "allowedSigners": "signers"}
            if choices.software != "packages":
                data["images"] = ["downloads/*.tar"]
            if self.control_planes:
                hosts = [{"name": name, "address": address} for name, address in self.control_planes.items()]
                data["controlPlane"] = {"endpoint": "k8s.example.com", "hosts": hosts}
            _CLUSTERS[choices] = Cluster.model_validate(data)
        hosts = (
            template.model_copy(update={"name": name, "address": address}) for name, address in self.members.items()
        )
        return _CLUSTERS[choices].model_copy(update={"hosts": tuple(hosts)})


_CLUSTERS: dict[SiteChoices, Cluster] = {}
