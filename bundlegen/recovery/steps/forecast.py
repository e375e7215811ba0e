"""A copy of the specification and the history, on which the real planner shows what a step would build.

Keys, checksums and CAs that do not exist yet are placeholders. A command that the planner would refuse raises
:class:`~bundlegen.recovery.result.NoPlanError`, so it is never printed.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import datetime

from cryptography.hazmat.primitives.asymmetric import ec, rsa

from bundlegen.errors import BundlegenError
from bundlegen.pki import catalog
from bundlegen.pki.host_keys import encode_public_key
from bundlegen.pki.issuance import CURVES, RSA_BITS
from bundlegen.plan.code_choice import choose_code_numbers, list_hosts_with_code
from bundlegen.plan.facts import StoreFacts
from bundlegen.plan.model import Plan
from bundlegen.plan.planner import plan_change
from bundlegen.plan.recorded_spec import drop_removed_control_planes, load_recorded_cluster
from bundlegen.recovery.result import NoPlanError
from bundlegen.spec import canonical, rules_hosts
from bundlegen.spec.model import Cluster, HostSpec
from bundlegen.store.entries import (
    BundleChecksums,
    HistoryEntry,
    HistoryLine,
    HostKeysEntry,
    NamedAddress,
    ReceiptEntry,
    Request,
    WithdrawalEntry,
)
from bundlegen.store.history import History


class Forecast:
    """The workstation after the steps so far."""

    def __init__(self, spec: Cluster, history: History, now: datetime, lost_codes: Iterable[str] = ()) -> None:
        self.spec = spec
        self.history = history
        self._now = now
        self._lost_codes = frozenset(lost_codes)
        self._recorded_changes = history.changes
        self._hosts = {host.name: host for host in spec.hosts}
        # A running cluster may break a rule that is newer than it.
        self._tolerated_problems = _list_host_problems(spec)

    def start_new_store(self, superseded_number: int = 0) -> None:
        """Forget the history, and continue after the change ``superseded_number``."""
        self.history = History(superseded_number=superseded_number)

    def withdraw(self, number: int) -> None:
        """Withdraw a change."""
        self._append(WithdrawalEntry(number=number, time=self._now))

    def undo_edits(self) -> None:
        """Return to the specification of the latest change."""
        if self.history.latest is not None:
            self.spec = drop_removed_control_planes(load_recorded_cluster(self.history.latest, self.spec), self.spec)

    def set_members(self, members: Mapping[str, str], machine_ids: Mapping[str, str]) -> None:
        """List exactly these members, and update those machine IDs that the specification sets."""
        for name, address in members.items():
            host = self._hosts.get(name) or self._find_recorded_host(name)
            machine_id = host.machine_id and machine_ids.get(name, host.machine_id)
            self._hosts[name] = host.model_copy(update={"address": address, "machine_id": machine_id})
        self.spec = self.spec.model_copy(update={"hosts": tuple(self._hosts[name] for name in members)})

    def drop_cluster_token(self) -> None:
        """Delete ``etcd.initialClusterToken``."""
        etcd = self.spec.etcd.model_copy(update={"initial_cluster_token": None})
        self.spec = self.spec.model_copy(update={"etcd": etcd})

    def set_quota(self, quota: int) -> None:
        """Set ``quota-backend-bytes`` in ``etcd.extraArgs``."""
        extra_args = {**self.spec.etcd.extra_args, "quota-backend-bytes": str(quota)}
        self.spec = self.spec.model_copy(update={"etcd": self.spec.etcd.model_copy(update={"extra_args": extra_args})})

    def enroll(self, hosts: Iterable[str]) -> None:
        """Import new keys of these hosts."""
        for name in hosts:
            key = _make_placeholder_key(self.spec.pki.encryption_algorithm, len(self.history.key_offers))
            offer = HostKeysEntry(
                host=name,
                time=self._now,
                public_keys={catalog.APISERVER_ETCD_CLIENT: key},
                after_change=self.history.next_number - 1,
            )
            self.history = replace(self.history, key_offers=(*self.history.key_offers, offer))

    def import_receipt(self, host: str, number: int) -> None:
        """Record that ``host`` has run a change."""
        digest = make_placeholder_digest(f"{host} {number}")
        self._append(
            ReceiptEntry(
                number=number,
                host=host,
                payload_digest=digest,
                verb="install",
                outcome="installed",
                exit_code=0,
                ended_at=self._now,
                receipt_digest=digest,
            )
        )

    def build(self, request: Request, *, renews_ca: bool = False) -> Plan:
        """Plan a new change, and add it to the history.

        Raises:
            NoPlanError: The real command would refuse, or would only rebuild an earlier change.
        """
        command = f"bundlegen {request.operation or 'build'}"
        if problems := _list_host_problems(self.spec) - self._tolerated_problems:
            raise NoPlanError(f"The recovery needs other members in the specification, but then {min(problems)}.")
        try:
            plan = plan_change(
                self.spec,
                request,
                self.history,
                locate=lambda _: "",
                now=self._now,
                random_token=make_placeholder_digest(command),
                facts=StoreFacts(renews_ca=renews_ca),
            )
        except BundlegenError as error:
            refusal = "; ".join(error.lines())
            raise NoPlanError(f"The recovery needs {command}, which would refuse: {refusal}.") from error
        if plan.existing_entry is not None:
            raise NoPlanError(f"The recovery needs a new change, but {command} would only repeat {plan.name}.")
        plan = replace(plan, hosts_with_lost_code=self._lost_codes)
        self._lost_codes -= set(list_hosts_with_code(plan))
        self._append(self._make_entry(plan))
        return plan

    def _find_recorded_host(self, name: str) -> HostSpec:
        """Return a member that the specification no longer lists, as the last change with it has recorded it."""
        change = next(change for change in reversed(self._recorded_changes) if name in change.members_by_name)
        return next(host for host in load_recorded_cluster(change, self.spec).hosts if host.name == name)

    def _append(self, entry: HistoryLine) -> None:
        self.history = replace(self.history, entries=(*self.history.entries, entry))

    def _make_entry(self, plan: Plan) -> HistoryEntry:
        digest = make_placeholder_digest(plan.name)
        cas = plan.operation.list_cas_after(plan) or (catalog.NEW_CA,)
        return HistoryEntry(
            number=plan.number,
            name=plan.name,
            operation=plan.operation.name,
            time=self._now,
            bundlegen="",
            spec=canonical.spec_to_dict(plan.cluster),
            request=plan.request,
            members_before=tuple(NamedAddress(name=name, address=address) for name, address in plan.members_before),
            members=plan.members,
            cas=tuple(digest if ca == catalog.NEW_CA else ca for ca in cas),
            cert_generations=dict(plan.cert_generations),
            hosts=dict.fromkeys(plan.hosts, BundleChecksums(payload_digest=digest, sha256=digest)),
            public_keys={host: dict(keys) for host, keys in plan.required_certificates.public_keys.items()},
            moves_in=plan.moves_in,
            code_numbers=choose_code_numbers(plan),
        )


def make_placeholder_digest(subject: str) -> str:
    """Return a checksum that stands for a file that does not exist yet."""
    return hashlib.sha256(subject.encode()).hexdigest()


def _make_placeholder_key(algorithm: str, serial: int) -> str:
    """Return a public key that differs for each serial. It is only compared, and never certified."""
    if algorithm in CURVES:
        return encode_public_key(ec.derive_private_key(serial + 1, CURVES[algorithm]()).public_key())
    return encode_public_key(rsa.RSAPublicNumbers(65537, 2 ** RSA_BITS[algorithm] - 2 * serial - 1).public_key())


def _list_host_problems(spec: Cluster) -> set[str]:
    findings = (finding for rule in rules_hosts.RULES for finding in rule(spec) if not finding.is_warning)
    return {f"{'.'.join(map(str, finding.path))} {finding.message} ({finding.hint})" for finding in findings}
