"""What the build of a restore test adds to that of a move-in, for a temporary cluster on one spare machine.

The real cluster's store is only read. The temporary cluster's store, and with it its CA key, ends with the build. In
the place of that store, only the spare machine's unlock code and the records of the tests stay.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.addresses import InvalidValueError, canonical_member_address
from bundlegen.bundle.metadata import TestedKeys
from bundlegen.errors import ConflictError, UsageError, VerificationError
from bundlegen.plan.model import Plan
from bundlegen.record.files import load_change_record
from bundlegen.spec.model import Cluster
from bundlegen.spec.restore_test import SPARE_HOST, list_addresses
from bundlegen.store import discovery, restore_tests
from bundlegen.store.entries import BundleChecksums, EarlierBuild, HistoryEntry, Request
from bundlegen.store.history import History
from bundlegen.store.private_files import make_private_dir, replace_private_file, translate_os_errors
from bundlegen.store.snapshots import RestoredSnapshot
from bundlegen.store.store import Store
from bundlegen.system import git
from bundlegen.system.files import file_sha256

_THROWAWAY_DIR: Final = ".throwaway"


class RestoreTest(NamedTuple):
    """The inputs that only a restore test has.

    Attributes:
        cluster: The specification of the real cluster.
        history: Its history.
        replaced: The earlier test in the output directory, if any.
        builds: Every earlier test that is known.
    """

    cluster: Cluster
    history: History
    replaced: EarlierBuild | None
    builds: tuple[EarlierBuild, ...]


def read_restore_test(cluster: Cluster, history: History, directory: Path, test_store: Path) -> RestoreTest:
    """Read the earlier tests of ``cluster``. The new one goes into ``directory``.

    Raises:
        ConflictError: The test would take the place of something other than an earlier test.
    """
    if discovery.is_store(test_store) or discovery.has_enrollments(test_store):
        raise ConflictError(
            f"{test_store} is the store of a cluster that has the name of this restore test",
            hint="if it is left from an earlier test, delete it; otherwise, select another directory with --pki",
        )
    replaced = _read_earlier_test(directory, cluster.name) if os.path.lexists(directory / layout.RECORD_JSON) else None
    builds = (*restore_tests.load_test_builds(test_store), *filter(None, [replaced]))
    return RestoreTest(cluster, history, replaced, builds)


def _read_earlier_test(directory: Path, cluster: str) -> EarlierBuild:
    """Describe the test in ``directory``, which another workstation or an earlier release may have built."""
    with suppress(UsageError, VerificationError):
        record = load_change_record(directory)
        if record.restore_test_of == cluster:
            [spare] = record.hosts
            return EarlierBuild(
                bundlegen=record.versions["bundlegen"],
                request=Request(ticket=record.ticket),
                hosts={spare.name: BundleChecksums(payload_digest=spare.payload_digest, sha256=spare.sha256)},
                checksums_digest=file_sha256(directory / layout.CHECKSUMS_FILE),
            )
    raise ConflictError(
        f"{directory} exists, and is not a restore test of {cluster}", hint="move it away, or use --output"
    )


def require_spare_address(text: str, cluster: Cluster, history: History) -> str:
    """Return the canonical address. Raise UsageError if it is invalid, or if the cluster may still use it."""
    try:
        address = canonical_member_address(text)
    except InvalidValueError as error:
        raise UsageError(f"--test-on: {error.message}", hint=error.hint) from error
    owners = {member.address: member.name for member in history.possibly_running_members}
    if history.latest is not None:
        # The specification may have edits that are not built yet.
        owners |= {member.address: member.name for member in history.latest.members}
        planes = history.latest.spec.get("controlPlane", {}).get("hosts", ())
        owners |= {host["address"]: host["name"] for host in planes}
    owners |= dict(list_addresses(cluster))
    if address in owners:
        raise UsageError(
            f"--test-on: {address} belongs to {owners[address]} of {cluster.name}",
            hint="give the address of a spare machine that is not part of the cluster",
        )
    return address


def add_tested_keys(change: Plan, summary: RestoredSnapshot) -> Plan:
    """Return the plan with the numbers against which the bundle compares what etcd serves."""
    keys = TestedKeys(summary.object_count + summary.other_key_count, summary.revision)
    spare = change.host_plans[SPARE_HOST]
    return replace(change, host_plans={SPARE_HOST: replace(spare, position=spare.position._replace(tested_keys=keys))})


@contextmanager
def open_throwaway_store(test_store: Path) -> Iterator[Store]:
    """Provide an empty store inside the locked ``test_store``, and delete it afterward, or after a killed build."""
    root = test_store / _THROWAWAY_DIR

    def remove() -> None:
        with translate_os_errors("remove", root), suppress(FileNotFoundError):
            shutil.rmtree(root)

    remove()
    try:
        make_private_dir(root)
        replace_private_file(root / git.IGNORE_FILE, git.IGNORE_EVERYTHING)
        with Store.open(root, test_store.name) as store:
            yield store
    finally:
        remove()


def keep_records(test: RestoreTest, entry: HistoryEntry, staged: Path, directory: Path, test_store: Path) -> None:
    """Keep the records of the ``staged`` test and of the one in ``directory``, so that their receipts stay valid."""
    if test.replaced is not None:
        with suppress(FileNotFoundError):
            restore_tests.save_test(test_store, test.replaced, (directory / layout.RECORD_JSON).read_bytes())
    build = EarlierBuild(
        bundlegen=entry.bundlegen, request=entry.request, hosts=entry.hosts, checksums_digest=entry.checksums_digest
    )
    restore_tests.save_test(test_store, build, (staged / layout.RECORD_JSON).read_bytes())
