"""The import of a restore test's receipt. The store gets a proof, and its history stays as it is."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.host_files.reconciliation import Evidence, Reconciliation, reconcile_with_records
from bundlegen.record.files import load_change_record
from bundlegen.record.receipts import ReceiptFile, classify_run
from bundlegen.record.schema import ChangeRecord
from bundlegen.store.discovery import is_store
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, ID_LENGTH
from bundlegen.store.restore_proofs import save_restore_proof
from bundlegen.store.restore_tests import locate_test_record
from bundlegen.store.snapshots import RestoreProof
from bundlegen.store.store import Store

_MAX_CLOCK_LEAD: Final = timedelta(days=1)


class ImportedTest(NamedTuple):
    """A restore test, and what its receipts show. The notes of ``state`` say what the store has recorded."""

    evidence: Evidence
    state: Reconciliation


def import_restore_test(
    receipts: Sequence[ReceiptFile], cluster_output: Path, pki: Path, now: datetime
) -> ImportedTest | None:
    """Judge each restore test that the receipts are from, and record in the store those that have passed.

    Returns:
        The test that ran last, with the notes about all of them. None if no receipt is from a known test.
    """
    # The uninstall that ends a test takes nothing from its result.
    installs = [file for file in receipts if file.receipt.verb == "install"]
    latest_first = sorted(installs, key=lambda file: file.receipt.ended_at, reverse=True)
    tests = []
    for digest in dict.fromkeys(file.receipt.payload_digest for file in latest_first):
        if record := _find_record(digest, cluster_output, pki):
            runs = [file for file in installs if file.receipt.payload_digest == digest]
            tests.append(_import_test(record, runs, pki, now))
    if not tests:
        return None
    last, *earlier = tests
    notes = [f"earlier test of the snapshot {_name_snapshot(test)}: {test.state.notes[0]}" for test in earlier]
    return last._replace(state=replace(last.state, notes=(*reversed(notes), *last.state.notes)))


def _name_snapshot(test: ImportedTest) -> str:
    return test.evidence.records[0].snapshot[:ID_LENGTH]


def _find_record(payload_digest: str, cluster_output: Path, pki: Path) -> ChangeRecord | None:
    """Return the record of the test with this bundle, which another workstation may have put into the output."""
    name = layout.name_restore_test(cluster_output.name)
    directory = cluster_output.with_name(name) / layout.change_name(FIRST_CHANGE_NUMBER, "restore")
    paths = (locate_test_record(pki / name, payload_digest), directory / layout.RECORD_JSON)
    for record in map(load_change_record, filter(os.path.exists, paths)):
        if (record.restore_test_of, record.hosts[0].payload_digest) == (cluster_output.name, payload_digest):
            return record
    return None


def _import_test(record: ChangeRecord, runs: Sequence[ReceiptFile], pki: Path, now: datetime) -> ImportedTest:
    evidence = Evidence(record.cluster, [record], runs, covers_cluster=False)
    state = reconcile_with_records(evidence)
    passed = [file for file in state.receipts.accepted if classify_run(file.receipt)[0] == "installed"]
    note = "the restore test has not passed, so it was not recorded"
    if passed and state.is_complete:
        note = _record_proof(record, passed[-1], pki, now)
    return ImportedTest(evidence, replace(state, notes=(note,)))


def _record_proof(record: ChangeRecord, file: ReceiptFile, pki: Path, now: datetime) -> str:
    """Save the proof if the test is one for the cluster, and return the message that says whether it is."""
    cluster, summary = record.restore_test_of, record.snapshot_summary
    if record.tested_key_count is None or summary is None:
        return "the restore test was not recorded, because its bundle had no number of keys to compare with"
    if summary.origin == "foreign":
        return "the restore test was not recorded, because its snapshot is from another cluster"
    if file.receipt.ended_at > now + _MAX_CLOCK_LEAD:
        return "the restore test was not recorded, because it is dated in the future; correct the clock, and repeat it"
    if not is_store(pki / cluster):
        return f"the restore test was not recorded, because there is no store in {pki / cluster}"
    proof = RestoreProof(
        proven_at=file.receipt.ended_at,
        snapshot=record.snapshot,
        snapshot_taken_at=summary.taken_at,
        revision=summary.revision,
        key_count=record.tested_key_count,
    )
    with Store.open(pki, cluster) as store:
        save_restore_proof(store.path, proof, file.receipt.receipt_digest)
    return "recorded the restore test: etcd has served every key of the snapshot"
