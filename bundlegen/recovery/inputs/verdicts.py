"""A host's own verdicts in its report: those of the health check, and the runs that have failed."""

from __future__ import annotations

from typing import Annotated, Final, Literal

from pydantic import Field

from bundlegen.recovery.inputs.values import (
    MAX_ITEMS,
    Hex,
    Name,
    Text,
)
from bundlegen.system.json_model import JsonModel
from bundlegen.system.prose import mark_command

_EXIT_REFUSED: Final = 11


class Check(JsonModel):
    """A verdict of bundlegen-health. ``core/problems.sh`` defines its classification. Its texts are only quoted."""

    name: Name
    verdict: Literal["ok", "warning", "failed"]
    code: Name = ""
    kind: Name = ""
    paths: tuple[Text, ...] = Field(default=(), max_length=MAX_ITEMS)
    edited_paths: tuple[Text, ...] = Field(default=(), max_length=MAX_ITEMS)
    text: Text = ""
    hint: Text = ""

    @property
    def quotation(self) -> str:
        """The text and the hint, as one or two sentences."""
        return _quote(self.text, self.hint)


class FailedRun(JsonModel):
    """A run of the installer that has failed since the last one that succeeded.

    Attributes:
        code: The code of the check that has refused it, ``etcd-crashed``, ``unreadable-data`` or ``unknown``.
        error_id: A value that is the same for runs with the same error.
        has_served_since: Whether the member was seen serving afterward.
    """

    verb: Name
    code: Name = "unknown"
    error_id: Hex = ""
    has_remedy: bool = False
    has_served_since: bool = False
    change: Name = ""
    exit_code: Annotated[int, Field(ge=0, le=255)] = 0
    error: Text = ""
    hint: Text = ""

    @property
    def is_refusal(self) -> bool:
        """Whether a check stopped the run before it tried anything."""
        return self.exit_code == _EXIT_REFUSED

    @property
    def quotation(self) -> str:
        """The error and the remedy, as one or two sentences."""
        return _quote(self.error or f"exit status {self.exit_code}", self.hint)


def _quote(text: str, hint: str) -> str:
    # The hint may have commands anywhere, so no line break is added to it.
    return f'"{text}". The host advises: "{mark_command(hint)}"' if hint else f'"{text}".'
