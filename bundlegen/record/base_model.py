"""The base class and the field types of the models in ``change.json`` and in the JSON output of commands."""

from __future__ import annotations

from typing import Annotated, Any, TypeAlias

from pydantic import AwareDatetime, BaseModel, ConfigDict, Field, PlainSerializer, model_validator
from pydantic.alias_generators import to_camel

from bundlegen.system.text import format_timestamp

Timestamp: TypeAlias = Annotated[
    AwareDatetime,
    PlainSerializer(format_timestamp, return_type=str, when_used="json"),
    Field(description="a UTC time, such as 2026-11-22T19:45:00Z"),
]
Sha256Hex: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$", description="SHA-256, in hexadecimal")]


class RecordModel(BaseModel):
    """Base class for immutable models that use camelCase JSON keys and reject unknown keys."""

    model_config = ConfigDict(
        frozen=True, extra="forbid", alias_generator=to_camel, populate_by_name=True, defer_build=True
    )

    def to_json_data(self) -> Any:
        """Return the model as JSON-compatible data with camelCase keys."""
        return self.model_dump(mode="json", by_alias=True)


def drop_retired_keys(*keys: str) -> Any:
    """Return a validator with which a model still reads the JSON ``keys`` that only earlier releases wrote."""

    def drop_keys(data: Any) -> Any:
        return {key: value for key, value in data.items() if key not in keys} if isinstance(data, dict) else data

    return model_validator(mode="before")(drop_keys)
