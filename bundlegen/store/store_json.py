"""What a store says about itself: ``store.json``, written once, when its CA is settled."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final, Literal

from pydantic import Field

from bundlegen.errors import StoreError
from bundlegen.store.private_files import read_private_file
from bundlegen.system.json_model import JsonModel

STORE_FORMAT: Final = 1


class InitialCa(JsonModel):
    """The CA that ties the store to one cluster for good. ``validity`` is in seconds, None for one brought along."""

    source: Literal["external", "created"]
    fingerprint: str
    validity: int | None = None

    @property
    def is_external(self) -> bool:
        """Whether the user has brought it along."""
        return self.source == "external"


class StoreInfo(JsonModel):
    """``has_history``: changes are written down in the store, which bundlegen 0.1 did not do."""

    format: Literal[1] = STORE_FORMAT
    cluster: str
    created: str
    token: str = Field(alias="initialClusterToken")
    ca: InitialCa
    has_history: bool = Field(default=False, alias="history")

    def to_json(self) -> bytes:
        return (json.dumps(self.model_dump(by_alias=True), indent=2) + "\n").encode()


def load_store_info(path: Path, cluster: str) -> StoreInfo | None:
    """What the store says; None if it says nothing yet. Raises StoreError if it is damaged, newer or another
    cluster's."""
    try:
        content = json.loads(read_private_file(path))
        number = content.get("format") if isinstance(content, dict) else None
        if isinstance(number, int) and number > STORE_FORMAT:
            raise StoreError(f"{path} was written by a newer bundlegen (format {number})", hint="use that one")
        about = StoreInfo.model_validate(content, strict=True)
    except FileNotFoundError:
        return None
    except ValueError:
        raise StoreError(f"{path} is damaged", hint="restore it from a backup") from None
    if about.cluster != cluster:
        hint = f"name that cluster, or move {path.parent} away"
        raise StoreError(f"{path} belongs to the cluster {about.cluster!r}", hint=hint)
    return about
