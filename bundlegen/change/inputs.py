"""The inputs of a build: the specification, the command line, the history, the downloads and the time."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cache, partial
from pathlib import Path

from bundlegen import layout
from bundlegen.change import correction
from bundlegen.change.restore_test import RestoreTest, read_restore_test, require_spare_address
from bundlegen.change.store_location import require_expected_store
from bundlegen.errors import ConflictError
from bundlegen.forks.contradictions import find_divergence
from bundlegen.output.directory import require_output_outside_store
from bundlegen.output.ownership import Build, list_builds
from bundlegen.payload.downloads import Downloads, read_downloads
from bundlegen.plan.defaults import apply_first_release_defaults
from bundlegen.plan.operations.registry import get_operation
from bundlegen.snapshot.validation import resolve_snapshot_digest
from bundlegen.spec.load import load_spec
from bundlegen.spec.model import Cluster
from bundlegen.spec.restore_test import derive_test_cluster
from bundlegen.store import history_file
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, Request
from bundlegen.store.history import History
from bundlegen.store.private_files import STORE_JSON, require_private_dir
from bundlegen.store.store import load_recorded_specs, require_unchanged_ca
from bundlegen.system import clock
from bundlegen.system.invocation import SPEC, Command


@dataclass(frozen=True)
class BuildSettings:
    """The options that the history does not record. Each attribute is the option of the same name.

    Attributes:
        output: The output directory.
        pki: The directory that contains the PKI stores.
        jobs: The number of keys to generate in parallel, or None for one per CPU.
        replace: Whether an existing change directory may be replaced.
        sign_key: The SSH key to sign SHA256SUMS with.
        allow_unsigned: Whether the change may lack a signature, or a signer for golden images, that earlier ones had.
        previous: A change directory that the record of a first change is compared with. Later changes are compared
            with their predecessor.
        source_date: Whether to use SOURCE_DATE_EPOCH even if it is far from the current time.
        change: The name of a change to rebuild, or None to build the next one.
        amend: The name of a change to withdraw and correct, or None.
        existing: Whether the store must already exist.
        snapshot: The file of the snapshot to restore, or its checksum. The history records only the checksum.
        accept_loss: Whether to restore a snapshot that is known to be another cluster's.
        test_on: The address of the spare machine, if the restore is only a test.
    """

    output: Path
    pki: Path
    jobs: int | None = None
    replace: bool = False
    sign_key: Path | None = None
    allow_unsigned: bool = False
    previous: Path | None = None
    source_date: bool = False
    change: str | None = None
    amend: str | None = None
    existing: bool = False
    snapshot: str | None = None
    accept_loss: bool = False
    test_on: str = ""


@dataclass(frozen=True, kw_only=True)
class Inputs:
    """Everything that a change is planned from. Nothing in it is read a second time.

    Attributes:
        downloads: The specification, with the binaries and image archives that it names.
        request: What the user asked for.
        settings: Where and how to build.
        history: The history of the cluster's store, which is empty if there is no store yet.
        now: The time of issuance.
        test: In a restore test, the real cluster and the earlier tests. The other attributes and the directories are
            then those of the temporary cluster.
    """

    downloads: Downloads
    request: Request
    settings: BuildSettings
    history: History
    now: datetime
    test: RestoreTest | None = None

    @property
    def spec(self) -> Cluster:
        """The user's specification."""
        return self.downloads.spec.cluster

    @property
    def store(self) -> Path:
        """The directory of the cluster's store."""
        return self.settings.pki / self.spec.name

    @property
    def real_store(self) -> Path:
        """The store of the user's cluster, which a restore test only reads."""
        return self.store if self.test is None else self.settings.pki / self.test.cluster.name

    @property
    def cluster_output(self) -> Path:
        """The directory that contains the cluster's change directories."""
        return self.settings.output / self.spec.name

    @property
    def has_only_history(self) -> bool:
        """Whether the store is a copy of the history, which has no secrets. That is enough for a preview."""
        return bool(self.history.changes) and not os.path.lexists(self.store / STORE_JSON)

    def list_builds(self, history: History, name: str) -> list[Build]:
        """Return the builds that may have written files for the change ``name``."""
        return list_builds(history, name) if self.test is None else [*self.test.builds]


def read_inputs(spec: Path, request: Request, settings: BuildSettings) -> Inputs:
    """Read the specification, the history, the snapshot and the downloads, and check that they belong together.

    Raises:
        SpecError: The specification is invalid, or a file that it names is missing or invalid.
        StoreError: The store is not where it is expected, has forked, or has another CA.
        UsageError: The output directory and the store overlap, the clock is far behind, or the snapshot is unusable.
    """
    if settings.test_on:
        return _read_test_inputs(spec, request, settings)
    load_history = cache(history_file.load_history)
    loaded = load_spec(
        spec,
        recorded=partial(load_recorded_specs, settings.pki, amended=settings.amend, load_history=load_history),
        is_adoption=get_operation(request.operation).adopts_cluster,
        defer_download_problems=True,
    )
    cluster = loaded.cluster
    store, cluster_output = settings.pki / cluster.name, settings.output / cluster.name
    history = load_history(store)
    if settings.snapshot is not None:
        request = request.model_copy(update={"snapshot": resolve_snapshot_digest(settings.snapshot, loaded, store)})
    clock.require_usable_clock(cluster.pki.certificate_validity_period, allow_skew=settings.source_date)
    # This comes first, because a fork would also show as a wrong CA or as edits, whose remedies do not apply.
    if fork := find_divergence(store, history):
        raise fork.to_error()
    require_expected_store(spec, cluster, settings.pki, settings.output, request, history, existing=settings.existing)
    if not get_operation(request.operation).rotates_ca:
        with correction.suggest_new_store(history):
            require_unchanged_ca(store, cluster, history)
    require_output_outside_store(cluster_output / (settings.change or layout.FIRST_CHANGE), settings.pki)
    if os.path.lexists(store):
        require_private_dir(store)

    # The history stands in for lost downloads, unless their absence might be an edit.
    are_optional = bool(request.operation or request.thin or request.by or settings.change)
    change = history.find_by_name(settings.change or "") or history.latest
    downloads = read_downloads(loaded, change, cluster_output, are_optional=are_optional, accepts_thin=True)
    now = clock.issuing_time(allow_skew=settings.source_date)
    inputs = Inputs(downloads=downloads, request=request, settings=settings, history=history, now=now)
    return _continue_migration(inputs) if history.is_inherited else inputs


def _read_test_inputs(spec: Path, request: Request, settings: BuildSettings) -> Inputs:
    """Return the inputs for the first change of a temporary cluster, which moves the snapshot in."""
    recorded = partial(load_recorded_specs, settings.pki)
    loaded = load_spec(spec, recorded=recorded, tolerates_violations=True, needs_ca=False)
    cluster, store = loaded.cluster, settings.pki / loaded.cluster.name
    history = history_file.load_history(store)
    request = request.model_copy(update={"snapshot": resolve_snapshot_digest(settings.snapshot or "", loaded, store)})
    temporary = derive_test_cluster(cluster, require_spare_address(settings.test_on, cluster, history))
    clock.require_usable_clock(temporary.pki.certificate_validity_period, allow_skew=settings.source_date)
    directory = settings.output / temporary.name / layout.change_name(FIRST_CHANGE_NUMBER, request.operation)
    require_output_outside_store(directory, settings.pki)
    test = read_restore_test(cluster, history, directory, settings.pki / temporary.name)
    # The warnings about the specification concern the real cluster.
    loaded = replace(loaded, cluster=temporary, warnings=())
    downloads = read_downloads(loaded, history.latest, settings.output / cluster.name, are_optional=False)
    now = clock.issuing_time(allow_skew=settings.source_date)
    return Inputs(downloads=downloads, request=request, settings=settings, history=History(), now=now, test=test)


def _continue_migration(inputs: Inputs) -> Inputs:
    """Return the inputs of an ordinary first change, for a store of 0.1 whose hosts already have that change."""
    if inputs.settings.change != layout.FIRST_CHANGE:
        raise ConflictError(
            f"the history of {inputs.store} still lacks the change that the hosts have",
            hint="with the specification that created the cluster, run: "
            f"{Command('build', SPEC, '--change', layout.FIRST_CHANGE)}",
        )
    loaded = replace(inputs.downloads.spec, cluster=apply_first_release_defaults(inputs.spec))
    return replace(
        inputs, downloads=replace(inputs.downloads, spec=loaded), settings=replace(inputs.settings, change=None)
    )
