"""The restore tests that have passed. Each is a file of its own beside the history, so copies of a store merge well."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from bundlegen.errors import StoreError
from bundlegen.store.entries import ID_LENGTH
from bundlegen.store.private_files import StagedFiles, make_private_dir, read_private_file
from bundlegen.store.snapshots import RestoreProof

PROOFS_DIR: Final = "restore-tests"


def save_restore_proof(store: Path, proof: RestoreProof, receipt_digest: str) -> None:
    """Add the proof in a receipt to a store that the caller has locked, unless the store has it already."""
    path = store / PROOFS_DIR / f"{receipt_digest[:ID_LENGTH]}.json"
    if not os.path.lexists(path):
        make_private_dir(path.parent)
        with StagedFiles(store) as staged:
            staged.add_file(path, f"{proof.model_dump_json(by_alias=True, indent=2)}\n".encode())
            staged.commit()


def load_last_restore_proof(store: Path) -> tuple[RestoreProof | None, tuple[str, ...]]:
    """Return the most recent proof, if there is any, and a warning for each file that cannot be read."""
    proofs, warnings = [], []
    for path in sorted((store / PROOFS_DIR).glob("[!.]*.json")):
        try:
            proofs.append(RestoreProof.model_validate_json(read_private_file(path)))
        except StoreError as error:
            warnings.append(error.lines()[0])
        except (FileNotFoundError, ValidationError):
            warnings.append(f"{path} is damaged; restore it from a backup, or delete it")
    return max(proofs, key=lambda proof: proof.proven_at, default=None), tuple(warnings)
