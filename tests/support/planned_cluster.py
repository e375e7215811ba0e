"""A cluster that exists only as a history, to which the real planner adds changes."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

from bundlegen import __version__
from bundlegen.pki.catalog import NEW_CA, KeySet
from bundlegen.pki.host_keys import get_signing_key
from bundlegen.plan.facts import StoreFacts
from bundlegen.plan.model import Plan
from bundlegen.plan.planner import plan_change
from bundlegen.spec import canonical
from bundlegen.store.entries import HistoryLine, HostKeysEntry, NamedAddress, Request
from bundlegen.store.history import History
from tests.support.change_planning import HOSTS, locate_field, make_decision_cluster
from tests.support.enrollment import encode_key, generate_keys
from tests.support.histories import DIGEST, START, make_history_entry, make_history_receipt


def generate_public_keys(host: str, algorithm: str = "ECDSA-P256") -> KeySet:
    return {name: encode_key(key) for name, key in generate_keys(host, algorithm).items()}


class PlannedCluster:
    """A specification, a history and a clock. Nothing is issued or written.

    Attributes:
        fields: The fields of the specification, which a test edits.
        facts: The arguments for ``StoreFacts``.
    """

    def __init__(self, **fields: Any) -> None:
        self.fields: dict[str, Any] = {"hosts": HOSTS, **fields}
        self.facts: dict[str, Any] = {}
        self.history = History()
        self.now = START

    def plan(self, operation: str = "", *hosts: str, rebuild: str | None = None, **options: Any) -> Plan:
        return plan_change(
            make_decision_cluster(**self.fields), Request(operation=operation, hosts=hosts, **options), self.history,
            locate=locate_field, now=self.now, random_token="5eed", facts=StoreFacts(**self.facts), rebuild=rebuild,
        )  # fmt: skip

    def build(self, operation: str = "", *hosts: str, **options: Any) -> Plan:
        """Plan a change, and record it as a build would."""
        plan = self.plan(operation, *hosts, **options)
        cas = plan.required_certificates.cas.fingerprints or (DIGEST,)
        recorded = {
            "time": self.now,
            "bundlegen": __version__,
            "spec": canonical.spec_to_dict(plan.cluster),
            "request": plan.request,
            "members": plan.members,
            "members_before": tuple(NamedAddress(name=name, address=address) for name, address in plan.members_before),
            "cas": tuple(f"{plan.number:064x}" if ca == NEW_CA else ca for ca in cas),
            "cert_generations": plan.cert_generations,
            "public_keys": plan.required_certificates.public_keys,
        }
        self.append(make_history_entry(plan.number, plan.operation.name, plan.hosts).model_copy(update=recorded))
        return plan

    def run(self, plan: Plan, *hosts: str) -> None:
        """Import the receipts of the given hosts, or of all hosts of the change."""
        for host in hosts or plan.hosts:
            self.append(make_history_receipt(plan.number, host))

    def append(self, entry: HistoryLine) -> None:
        self.history = replace(self.history, entries=(*self.history.entries, entry))

    def wait(self, **duration: int) -> None:
        self.now += timedelta(**duration)

    def offer_keys(self, host: str, signer: KeySet | None = None, algorithm: str = "ECDSA-P256") -> KeySet:
        """Import an enrollment or, with a ``signer``, the next keys from a receipt."""
        keys = generate_public_keys(host, algorithm)
        offer = HostKeysEntry(
            host=host,
            time=self.now,
            public_keys=keys,
            signed_by=get_signing_key(signer or {}),
            after_change=self.history.next_number - 1,
        )
        self.history = replace(self.history, key_offers=(*self.history.key_offers, offer))
        return keys

    def report_stolen(self, keys: KeySet) -> None:
        self.history = replace(self.history, stolen_keys=self.history.stolen_keys | {*keys.values()})
