"""Diagnosis of unquoted strings that YAML mistakes for an alias (``*``), an anchor (``&``) or a tag (``!``)."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final

import yaml

from bundlegen.addresses import escape_for_message, quote_for_message
from bundlegen.spec.finding import FieldPath, SpecFinding

_MEANINGS: Final = {"*": "an alias", "&": "an anchor", "!": "a tag"}
_BLOCK_VALUE: Final = re.compile(r".*?(?=[ \t]#|$)", re.MULTILINE)
_FLOW_VALUE: Final = re.compile(r".*?(?=[ \t]#|[,\]}]|$)", re.MULTILINE)
_MAX_QUOTED_LENGTH: Final = 300


def diagnose_indicator_error(text: str, error: yaml.MarkedYAMLError) -> SpecFinding | None:
    """Return advice to quote the value that caused a syntax error, or None if the error has another cause."""
    # The scanner's context mark is the start of the token that it could not finish.
    is_scanner_error = isinstance(error, yaml.scanner.ScannerError)
    mark = error.context_mark if is_scanner_error else error.problem_mark
    if mark is None or (indicator := text[mark.index : mark.index + 1]) not in _MEANINGS:
        return None
    value = _read_value(text, mark.index)
    position = (mark.line + 1, mark.column + 1)
    if value.startswith("* ") and not text[mark.index - mark.column : mark.index].strip():
        return SpecFinding((), "this line starts with '*'", "start list items with '- '", position=position)
    hint = f"quote it: {quote_for_message(value, _MAX_QUOTED_LENGTH)}"
    if not isinstance(error, yaml.composer.ComposerError):
        return SpecFinding((), _describe(value), hint, position=position)
    # The composer rejects only well-formed tokens: an undefined alias, or an anchor that is defined twice.
    if indicator == "*":
        message = f"{_describe(value)}, but no such anchor is defined above"
        return SpecFinding((), message, f"define the anchor; if you meant a string, {hint}", position=position)
    message = f"{_describe(value)}, but that anchor is already defined"
    return SpecFinding((), message, f"rename the anchor; if you meant a string, {hint}", position=position)


def find_unused_anchors(text: str) -> dict[int, str]:
    """Return the names of the anchors on scalars that no alias refers to, by offset. ``text`` must be valid YAML."""
    if "&" not in text:
        return {}
    anchors: dict[int, str] = {}
    aliases = set()
    for event in yaml.parse(text, Loader=yaml.CSafeLoader):
        if isinstance(event, yaml.AliasEvent):
            aliases.add(event.anchor)
        elif isinstance(event, yaml.ScalarEvent) and event.anchor and event.start_mark:
            anchors[event.start_mark.index] = event.anchor
    return {offset: name for offset, name in anchors.items() if name not in aliases}


def build_unused_anchor_warning(path: FieldPath, anchor: str, value: str) -> SpecFinding:
    """Return a warning that YAML dropped ``&anchor`` from the start of an unquoted value, leaving ``value``."""
    quoted = quote_for_message(f"&{anchor} {value}".rstrip(), _MAX_QUOTED_LENGTH)
    message = f"{_describe(f'&{anchor}')}, not as part of the value"
    return SpecFinding(
        path, message, f"remove the unused anchor; if you meant a string, quote it: {quoted}", is_warning=True
    )


def _describe(value: str) -> str:
    """Describe how YAML interprets a value that starts with an indicator."""
    return f"YAML reads {escape_for_message(value)} as {_MEANINGS[value[0]]}"


def _read_value(text: str, offset: int) -> str:
    """Return the unquoted string that was probably intended at ``offset``, without any trailing comment."""
    flow_depth = 0
    with suppress(yaml.YAMLError):  # The text is cut off at the offset, so the scanner may fail at its end.
        for token in yaml.scan(text[:offset], Loader=yaml.CSafeLoader):
            flow_depth += isinstance(token, yaml.FlowMappingStartToken | yaml.FlowSequenceStartToken)
            flow_depth -= isinstance(token, yaml.FlowMappingEndToken | yaml.FlowSequenceEndToken)
    match = (_FLOW_VALUE if flow_depth else _BLOCK_VALUE).match(text, offset)
    return match[0].rstrip() if match else text[offset]
