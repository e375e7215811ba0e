"""The store's metadata file, ``store.json``, which is written when the initial CA is chosen."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final, Literal

from pydantic import Field

from bundlegen.errors import NewerStoreError, StoreError
from bundlegen.store.private_files import read_private_file
from bundlegen.system.json_model import JsonModel

STORE_FORMAT: Final = 2
"""Format 1 has the same fields."""


class InitialCa(JsonModel):
    """The store's initial CA. ``validity`` is in seconds, and is None for an external CA."""

    source: Literal["external", "created"]
    fingerprint: str
    validity: int | None = None

    @property
    def is_external(self) -> bool:
        """Whether the user provided the CA."""
        return self.source == "external"


class StoreInfo(JsonModel):
    """The content of ``store.json``. ``has_history`` is false in stores created by bundlegen 0.1."""

    format: Literal[1, 2] = STORE_FORMAT
    cluster: str
    created: str
    token: str = Field(alias="initialClusterToken")
    ca: InitialCa
    has_history: bool = Field(default=False, alias="history")

    def to_json(self) -> bytes:
        """Serialize the metadata as the content of ``store.json``."""
        return (json.dumps(self.model_dump(by_alias=True), indent=2) + "\n").encode()


def load_store_info(path: Path, cluster: str) -> StoreInfo | None:
    """Load ``store.json``, or return None if it does not exist.

    Raises:
        StoreError: The file is damaged, has a newer format or belongs to a different cluster.
    """
    try:
        content = json.loads(read_private_file(path))
        number = content.get("format") if isinstance(content, dict) else None
        if isinstance(number, int) and number > STORE_FORMAT:
            raise NewerStoreError(str(path), f"it has format {number}")
        info = StoreInfo.model_validate(content, strict=True)
    except FileNotFoundError:
        return None
    except ValueError:
        raise StoreError(f"{path} is damaged", hint="restore it from a backup") from None
    if info.cluster != cluster:
        hint = f"use that cluster name, or move {path.parent} away"
        raise StoreError(f"{path} belongs to the cluster {info.cluster!r}", hint=hint)
    return info
