"""The build of a restore test, which moves a snapshot into a temporary cluster on one spare machine.

The real cluster's store is only read. The temporary cluster's store, and with it its CA key, ends with the build.
Only the spare machine's unlock code stays, in the place of that store, where ``unlock-codes`` finds it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from bundlegen import layout
from bundlegen.addresses import InvalidValueError, canonical_member_address
from bundlegen.bundle.metadata import TestedKeys
from bundlegen.change import contents, saved_stub
from bundlegen.change.amendment import Amendment
from bundlegen.change.build import BuildResult
from bundlegen.change.certificates import obtain_certificates
from bundlegen.change.inputs import BuildSettings, Inputs
from bundlegen.change.model import BuildPlan, ProgressCallback
from bundlegen.change.restored_snapshot import review_snapshot
from bundlegen.errors import ConflictError, UsageError, VerificationError
from bundlegen.output.directory import StagingDirectory, require_output_outside_store, staging_directory
from bundlegen.output.ownership import take_inventory, warn_about_foreign_files
from bundlegen.payload.change_payload import list_payload_warnings, prepare_payload
from bundlegen.payload.downloads import read_downloads
from bundlegen.pki import entropy
from bundlegen.plan.model import Plan
from bundlegen.plan.planner import plan_change
from bundlegen.record.files import load_change_record
from bundlegen.sealing import change_codes, sealed_snapshot
from bundlegen.sealing.sealed_file import read_plain_snapshot
from bundlegen.sealing.sealed_snapshot import SnapshotSource, seals_snapshot
from bundlegen.snapshot.validation import resolve_snapshot_digest
from bundlegen.spec.load import LoadedSpec, load_spec
from bundlegen.spec.model import Cluster
from bundlegen.spec.restore_test import SPARE_HOST, derive_test_cluster, list_addresses
from bundlegen.store import discovery
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, Request
from bundlegen.store.history import History
from bundlegen.store.history_file import load_history
from bundlegen.store.private_files import StagedFiles, remove_staged_files
from bundlegen.store.store import Store, load_recorded_specs
from bundlegen.system import clock


def build_restore_test(
    spec: Path, address: str, request: Request, settings: BuildSettings, progress: ProgressCallback
) -> BuildResult:
    """Write the directory of a restore test, in place of any earlier one.

    Args:
        spec: The path of the real cluster's specification.
        address: The address of the spare machine.
        request: What the user asked for.
        settings: Where and how to build, with the file of the snapshot.
        progress: Called to report progress.

    Raises:
        BundlegenError: An input is invalid, the address belongs to the cluster, or a write failed.
    """
    recorded = partial(load_recorded_specs, settings.pki)
    loaded = load_spec(spec, recorded=recorded, tolerates_violations=True, needs_ca=False)
    cluster = loaded.cluster
    plan = _plan_test(loaded, address, request, settings)
    stub = saved_stub.obtain_stub(settings.pki / cluster.name)
    with _open_test_store(settings.pki, plan.cluster.name) as test_store:
        # Every test has the same code, so that an earlier one on a drive still opens.
        codes = change_codes.obtain_codes(plan, test_store.path)
        # The next test removes what a killed one has left in this place.
        temporary = test_store.path / StagedFiles.STAGING_DIR / "pki"
        with Store.open(temporary, plan.cluster.name) as store, staging_directory(plan.directory) as staging:
            issued = obtain_certificates(plan, store, progress)
            if not plan.seals_snapshot:
                _copy_snapshot(Path(settings.snapshot or ""), staging, plan)
            record = contents.write_change_files(staging, plan, issued, codes, store, stub, progress).record
            inventory = take_inventory(plan.directory)
            staging.publish(inventory)
    warnings = (
        *clock.list_clock_warnings(),
        *list_payload_warnings(plan, plan.payload),
        *plan.snapshot.warnings,
        *warn_about_foreign_files(plan.directory, inventory.foreign),
    )
    notes = list(plan.snapshot.notes)
    if cluster.trust is not None or settings.sign_key is not None:
        notes.append(f"a restore test is never signed, so that no host of {cluster.name} accepts it as a change")
    return BuildResult(record, issued.issuance_messages, warnings, True, plan, History(), notes=tuple(notes))


def _plan_test(loaded: LoadedSpec, address: str, request: Request, settings: BuildSettings) -> BuildPlan:
    """Plan the first change of the temporary cluster, which moves the snapshot in."""
    cluster, snapshot = loaded.cluster, settings.snapshot or ""
    real_store = settings.pki / cluster.name
    real_history = load_history(real_store)
    request = request.model_copy(update={"snapshot": resolve_snapshot_digest(snapshot, loaded, real_store)})
    test_cluster = derive_test_cluster(cluster, _require_spare_address(address, cluster, real_history))
    clock.require_usable_clock(test_cluster.pki.certificate_validity_period, allow_skew=settings.source_date)
    directory = settings.output / test_cluster.name / layout.change_name(FIRST_CHANGE_NUMBER, request.operation)
    require_output_outside_store(directory, settings.pki)
    _require_replaceable(directory, cluster.name, settings.pki / test_cluster.name)
    downloads = read_downloads(
        replace(loaded, cluster=test_cluster), real_history.latest, settings.output / cluster.name, are_optional=False
    )
    now = clock.issuing_time(allow_skew=settings.source_date)
    inputs = Inputs(downloads=downloads, request=request, settings=settings, history=History(), now=now)

    token, source = entropy.generate_token(), SnapshotSource(Path(snapshot), real_store)
    change = plan_change(inputs.spec, request, History(), locate=loaded.locate_field, now=now, random_token=token)
    review = review_snapshot(change, real_history, settings, real_store, cluster.name)
    spare = change.host_plans[SPARE_HOST]
    if summary := review.recorded:
        # The bundle's verdict compares what etcd serves with these numbers.
        keys = TestedKeys(summary.object_count + summary.other_key_count, summary.revision)
        spare = replace(spare, position=spare.position._replace(tested_keys=keys))
    change = replace(change, host_plans={SPARE_HOST: spare}, seals_snapshot=seals_snapshot(change, source))
    return BuildPlan(
        **vars(change),
        inputs=inputs,
        amendment=Amendment(History(), request),
        payload=prepare_payload(change, downloads, is_exact_rebuild=False),
        snapshot=review,
        snapshot_source=source,
        restore_test_of=cluster.name,
    )


def _require_spare_address(text: str, cluster: Cluster, history: History) -> str:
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


def _require_replaceable(directory: Path, cluster: str, namesake_store: Path) -> None:
    """Raise ConflictError if the test would take the place of anything but an earlier test."""
    if discovery.is_store(namesake_store) or discovery.has_enrollments(namesake_store):
        raise ConflictError(
            f"{namesake_store} is the store of a cluster that has the name of this restore test",
            hint="if it is left from an earlier test, delete it; otherwise, select another directory with --pki",
        )
    if not os.path.lexists(directory / layout.RECORD_JSON):
        return
    with suppress(UsageError, VerificationError):
        if load_change_record(directory).restore_test_of == cluster:
            return
    raise ConflictError(
        f"{directory} exists, and is not a restore test of {cluster}", hint="move it away, or use --output"
    )


def _copy_snapshot(snapshot: Path, staging: StagingDirectory, plan: Plan) -> None:
    """Put the plain snapshot where the bundle finds it. Raise UsageError if it has changed since it was checked."""
    with snapshot.open("rb") as stream:
        blocks = sealed_snapshot.require_checksum(read_plain_snapshot(stream).blocks, plan.request.snapshot, snapshot)
        staging.write(layout.TESTED_SNAPSHOT_FILE, blocks, layout.MODE_SECRET)


@contextmanager
def _open_test_store(pki: Path, name: str) -> Iterator[Store]:
    """Lock the directory for the test's unlock code, and remove the temporary store in it afterward."""
    with Store.open(pki, name) as store:
        try:
            yield store
        finally:
            remove_staged_files(store.path)
