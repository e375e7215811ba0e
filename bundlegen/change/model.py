"""The plan of a build, which ``plan`` prints and the building commands write."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias

from bundlegen.change.amendment import Amendment
from bundlegen.change.inputs import BuildSettings, Inputs
from bundlegen.change.restored_snapshot import SnapshotReview
from bundlegen.change.sealed_snapshot import SnapshotSource
from bundlegen.output.ownership import Build
from bundlegen.payload.change_payload import ChangePayload
from bundlegen.plan.model import Plan
from bundlegen.store.history import History

ProgressCallback: TypeAlias = Callable[[str, int, int], None]
"""Progress callback: ``(label, done, total)``."""


@dataclass(frozen=True, kw_only=True)
class BuildPlan(Plan):
    """A change, and the files on the workstation from which and to which it is built. It is never modified.

    Attributes:
        inputs: What it was planned from.
        amendment: The changes that ``--amend`` withdraws, if any.
        signing_key: The key that signs the change, if any.
        payload: The binaries and images that each bundle names or embeds.
        snapshot: What the snapshot of a restore contains.
        snapshot_source: The file from which the sealed snapshot is written, if there is one.
        archive: The path of the ZIP file for the ticket, without a part number or an extension. None if there is none.
    """

    inputs: Inputs
    amendment: Amendment
    signing_key: Path | None = None
    payload: ChangePayload
    snapshot: SnapshotReview
    snapshot_source: SnapshotSource | None
    archive: Path | None = None

    @property
    def settings(self) -> BuildSettings:
        """The directories and options of the build."""
        return self.inputs.settings

    @property
    def store(self) -> Path:
        """The directory of the cluster's store, which need not exist yet."""
        return self.inputs.store

    @property
    def has_payload_file(self) -> bool:
        """Whether the steps can take the shared payload file from the change directory."""
        return self.request.thin and not self.payload.lacks_file

    @property
    def directory(self) -> Path:
        """The change directory."""
        return self.inputs.cluster_output / self.name

    @property
    def history(self) -> History:
        """The complete history, including the withdrawals that ``--amend`` has yet to record."""
        return self.amendment.history

    @property
    def builds(self) -> list[Build]:
        """The builds that may have written files into the change directory, or the archive for a ticket."""
        return self.inputs.list_builds(self.history, self.name)

    @property
    def restore_test_of(self) -> str:
        """In a restore test, the name of the real cluster. Otherwise, it is empty."""
        return "" if self.inputs.test is None else self.inputs.test.cluster.name
