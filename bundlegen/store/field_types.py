"""The types of the fields that several files of a store share."""

from __future__ import annotations

from typing import Annotated, TypeAlias

from pydantic import Field

Sha256: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]
