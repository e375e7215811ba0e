"""Base class for the models of JSON files that bundlegen or a host wrote."""

from __future__ import annotations

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel


class JsonModel(BaseModel):
    """Immutable model with camelCase JSON keys. Unknown keys are ignored, because later versions may add some."""

    model_config = ConfigDict(
        frozen=True, extra="ignore", alias_generator=to_camel, populate_by_name=True, defer_build=True
    )
