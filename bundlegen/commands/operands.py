"""The assignment of words to operands where the specification may be omitted.

docopt gives the first word to the first operand. That word is moved on only if ``cluster.yaml`` exists and the word is
evidently not a specification, so a command line that names one means the same in every directory.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Any, Final

from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_operands, list_required_operands
from bundlegen.errors import UsageError
from bundlegen.system.invocation import DEFAULT_OUTPUT
from bundlegen.system.prose import mark_command

DEFAULT_SPEC: Final = "cluster.yaml"
SPEC_SUFFIXES: Final = (".yaml", ".yml")
_SPEC_SUFFIX: Final = re.compile(r"\.y[aml]{1,3}.?$")
"""Also matches a mistyped suffix, which must be reported as a missing specification."""


def is_spec_path(word: str) -> bool:
    """Return whether ``word`` looks like the path of a specification rather than a host, operation or cluster."""
    return "/" in word or _SPEC_SUFFIX.search(word) is not None


def resolve_operands(values: Mapping[str, Any], command: str) -> dict[str, Any]:
    """Return docopt's result with each word assigned to its operand, and with the default for the specification.

    Raises:
        UsageError: The specification is omitted, and there is no default.
    """
    definition = COMMAND_DEFINITIONS[command]
    names = list_operands(definition)
    # Without an operand, status lists every cluster.
    if not names or names[0] in list_required_operands(definition) or command in ("status", "schema", "init"):
        return dict(values)
    if command == "backup":
        return _resolve_backup_operands(values)
    first, *others = names
    words = [word for name in names for word in _list_words(values.get(name))]
    if not words or (others and os.path.lexists(DEFAULT_SPEC) and _omits_first_operand(words, others[0])):
        words.insert(0, _require_default_spec(command, first))
    if first == "CHANGE" and len(words) == 1:
        raise UsageError(f"{command} needs both CHANGE and RECEIPT here", hint=f"see: bundlegen {command} --help")

    if not others:
        return {**values, first: words}
    if "HOST" not in others:
        return {**values, first: words[0], others[0]: words[1:]}
    count = 1 + len(list(takewhile(is_spec_path, words[1:])))
    operands: dict[str, Any] = {first: words[:count], "HOST": words[count:]}
    if "OPERATION" in others and operands["HOST"]:
        operands["OPERATION"] = operands["HOST"].pop(0)
    return {**values, **operands}


def _resolve_backup_operands(values: Mapping[str, Any]) -> dict[str, Any]:
    """Take a single word for the backup, unless it is named like a specification. Only writing needs the latter."""
    word = values["SPEC"]
    if values["FILE"] or values["--restore"] or values["--check"] or (word and _SPEC_SUFFIX.search(word)):
        return dict(values)
    return {**values, "SPEC": _require_default_spec("backup", "SPEC"), "FILE": word}


def _list_words(value: str | Sequence[str] | None) -> Sequence[str]:
    return [value] if isinstance(value, str) else value or ()


def _require_default_spec(command: str, operand: str) -> str:
    if not os.path.lexists(DEFAULT_SPEC):
        raise UsageError(
            f"{command} needs {operand}, because there is no {DEFAULT_SPEC} in this directory",
            hint="name your specification, or create one: "
            + mark_command(f"bundlegen init NAME=ADDRESS... --file {DEFAULT_SPEC}"),
        )
    return DEFAULT_SPEC


def _omits_first_operand(words: Sequence[str], next_operand: str) -> bool:
    """Return whether the first of ``words`` is a value of ``next_operand``."""
    word = words[0]
    if _SPEC_SUFFIX.search(word):
        return False
    if next_operand in ("HOST", "OPERATION"):
        return not is_spec_path(word) and not _has_cluster_name(word)
    if next_operand == "RECEIPT":
        return (len(words) == 1 and (_may_have_receipts(word) or not _has_changes(word))) or _is_receipt(word)
    return not _has_cluster_name(word)


def _has_cluster_name(word: str) -> bool:
    """Return whether ``word`` is a specification, whatever its file name is."""
    from bundlegen.spec.spec_file import read_cluster_name  # Imported here to keep --help instant.

    return os.path.isfile(word) and read_cluster_name(Path(word)) is not None  # noqa: PTH113 - it never raises


def _has_changes(word: str) -> bool:
    """Return whether ``word`` is a change record, a change directory or a cluster's output directory."""
    path = Path(word)
    return path.name == "change.json" or any(path.glob("change.json")) or any(path.glob("*/change.json"))


def _may_have_receipts(word: str) -> bool:
    """Return whether ``word`` may be a drive or a change on it, as opposed to a part of the output directory."""
    path = Path(word)
    return os.path.isdir(word) and (DEFAULT_OUTPUT.name not in path.parts or any(path.rglob("receipts")))  # noqa: PTH112 - it never raises


def _is_receipt(word: str) -> bool:
    if not os.path.isfile(word) or not os.access(word, os.R_OK):  # noqa: PTH113 - it never raises
        return False
    with Path(word).open("rb") as file:
        return b'"startedAt"' in file.read(1 << 16)
