"""The settings of a build that are not recorded in the history."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class BuildSettings:
    """The settings of a build. Each attribute corresponds to the command-line option of the same name.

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
