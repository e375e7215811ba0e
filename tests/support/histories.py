"""Minimal fake history entries."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Any

from bundlegen import layout
from bundlegen.store.entries import (
    BundleChecksums,
    HistoryEntry,
    NamedAddress,
    ReceiptEntry,
    Request,
    StoredMember,
    WithdrawalEntry,
)

START = datetime(2026, 11, 22, 20, 0, tzinfo=UTC)
DIGEST = "a" * 64


def make_history_entry(
    number: int,
    operation: str,
    hosts: Iterable[str] = ("infra0", "infra1", "infra2"),
    *,
    members: Iterable[str] = ("infra0", "infra1", "infra2"),
    before: Iterable[str] | None = None,
    **fields: Any,
) -> HistoryEntry:
    """Return a change entry. ``before`` lists the previous members, and defaults to ``members`` except for create."""
    members = tuple(members)
    earlier = (() if operation == "create" else members) if before is None else tuple(before)
    return HistoryEntry(
        number=number,
        name=layout.change_name(number, operation),
        operation=operation,
        time=START + timedelta(days=number),
        bundlegen="0.3.0",
        spec={"name": "prod"},
        request=Request(),
        members_before=tuple(NamedAddress(name=name, address="10.0.0.6") for name in earlier),
        members=tuple(
            StoredMember(name=name, address="10.0.0.6", initial_cluster=f"{name}=https://10.0.0.6:2380", state="new")
            for name in members
        ),
        cas=(DIGEST,),
        cert_generations=dict.fromkeys(members, 0),
        hosts={host: BundleChecksums(payload_digest=DIGEST, sha256=DIGEST) for host in hosts},
    ).model_copy(update=fields)


def make_withdrawal(number: int) -> WithdrawalEntry:
    return WithdrawalEntry(number=number, time=START)


def make_history_receipt(number: int, host: str, outcome: str = "installed", *, minutes: int = 0) -> ReceiptEntry:
    return ReceiptEntry(
        number=number,
        host=host,
        payload_digest=DIGEST,
        verb="rollback" if outcome == "rolled-back" else "install",
        outcome=outcome,
        exit_code=0,
        ended_at=START + timedelta(minutes=minutes),
        receipt_digest=f"{number:032x}{minutes:032x}",
    )
