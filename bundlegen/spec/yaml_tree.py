"""A strict YAML parser that records the position of every field.

Unlike PyYAML, it rejects tags, duplicate keys, excessive alias expansion, and unquoted scalars that YAML 1.1 and 1.2
interpret differently (``no``, ``010``, ``10:20``). Merge keys (``<<``) follow https://yaml.org/type/merge.html.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, Final

import yaml

from bundlegen.addresses import escape_for_message, quote_for_message
from bundlegen.spec.confusables import find_confusable, find_confusable_up_to_line
from bundlegen.spec.finding import FieldPath, LineColumn, SpecFinding
from bundlegen.spec.yaml_indicators import build_unused_anchor_warning, diagnose_indicator_error, find_unused_anchors

MAX_NODES: Final = 20_000
MAX_DEPTH: Final = 50
_STRING_TAG: Final = "tag:yaml.org,2002:str"
_MAPPING_TAG: Final = "tag:yaml.org,2002:map"
_SEQUENCE_TAG: Final = "tag:yaml.org,2002:seq"
_MERGE_KEY: Final = "<<"

_NUMBERS: Final[tuple[tuple[re.Pattern[str], Callable[[str], float]], ...]] = (
    (re.compile("[-+]?(?:0|[1-9][0-9]*)"), int),
    (re.compile("0x[0-9a-fA-F]+"), lambda text: int(text, 16)),
    (re.compile(r"[-+]?(?:[0-9]+\.[0-9]*|\.[0-9]+)(?:[eE][-+][0-9]+)?"), float),
)
_NULLS: Final = frozenset({"", "~", "null", "Null", "NULL"})
_BOOLEANS: Final = {"true": True, "True": True, "TRUE": True, "false": False, "False": False, "FALSE": False}
_YES_NO: Final = {
    word: meaning
    for meaning, words in ((True, ("yes", "on")), (False, ("no", "off")))
    for lower in words
    for word in (lower, lower.capitalize(), lower.upper())
}
_OCTAL: Final = re.compile(r"[-+]?0o?[0-9_]+", re.ASCII)
_SEXAGESIMAL: Final = re.compile(r"[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?", re.ASCII)
_OTHER_NUMBER: Final = re.compile(
    r"[-+]?(?:0b[01_]+|0x[0-9a-fA-F_]+|[0-9][0-9_]*(?:\.[0-9_]*)?(?:[eE][-+]?[0-9]+)?|\.[0-9_]+(?:[eE][-+]?[0-9]+)?|\.(?:inf|Inf|INF))|\.(?:nan|NaN|NAN)",
    re.ASCII,
)


class YamlParseError(Exception):
    """The text is not valid YAML or is unsafe to expand. ``findings`` contains the details."""

    def __init__(self, *findings: SpecFinding) -> None:
        super().__init__()
        self.findings = findings


@dataclass
class YamlTree:
    """A parsed YAML document.

    Attributes:
        data: The document as plain data.
        positions: The line and column of each field. A merged field has the position at which it is written.
        raw_scalars: The source text of each unquoted scalar value.
        findings: The problems that did not prevent parsing.
        anchor_warnings: Warnings about unquoted values that start with an unused anchor.
        unused_anchors: The names of the anchors on scalars that no alias refers to, by offset in the text.
        scalars: The start offset, the end offset and the field of every key and value. A key has no field.
    """

    data: Any = None
    positions: dict[FieldPath, LineColumn] = field(default_factory=dict)
    raw_scalars: dict[FieldPath, str] = field(default_factory=dict)
    findings: list[SpecFinding] = field(default_factory=list)
    anchor_warnings: list[SpecFinding] = field(default_factory=list)
    unused_anchors: dict[int, str] = field(default_factory=dict)
    scalars: list[tuple[int, int, FieldPath]] = field(default_factory=list)

    def find_confusables(self, text: str) -> Iterator[SpecFinding]:
        """Yield the first invisible or look-alike character of each key and value, in the order of ``text``."""
        spans = sorted(self.scalars, key=lambda span: span[0])
        return filter(None, (find_confusable(text, *span) for span in spans))

    def get_position(self, path: FieldPath) -> LineColumn:
        """Return the line and column of the field at ``path``, or of its nearest ancestor in the document."""
        while path and path not in self.positions:
            path = path[:-1]
        return self.positions.get(path, (1, 1))


def parse_yaml(text: str) -> YamlTree:
    """Parse a single YAML document.

    Raises:
        YamlParseError: The text has a syntax error, is too large, or is nested too deeply.
    """
    tree = YamlTree()
    try:
        root = _compose(text)
    except YamlParseError as error:
        raise YamlParseError(*_diagnose_parse_error(text, error)) from error
    if root is not None:
        _check_alias_expansion(root)
        tree.unused_anchors = find_unused_anchors(text)
        tree.positions[()] = _to_position(root.start_mark)
        tree.data = _convert_node(root, (), tree)
    return tree


def _diagnose_parse_error(text: str, error: YamlParseError) -> Sequence[SpecFinding]:
    """Return the most likely cause of a parse error, or the error's own findings if none is recognized."""
    line, _ = error.findings[0].position or (1, 1)
    if confusable := find_confusable_up_to_line(text, line):
        return [confusable]
    cause = error.__cause__
    if isinstance(cause, yaml.MarkedYAMLError) and (finding := diagnose_indicator_error(text, cause)):
        return [finding]
    # The parser says only that it has found a character that cannot start a token.
    if "".join(text.split("\n")[line - 1 : line]).lstrip(" ").startswith("\t"):
        return [SpecFinding((), "this line is indented with a tab", "indent with spaces", position=(line, 1))]
    return error.findings


def _compose(text: str) -> yaml.Node | None:
    """Parse text into PyYAML's node graph, or None if it is empty. Raise YamlParseError on failure."""
    loader = yaml.CSafeLoader(text)
    try:
        _check_size_and_depth(text)
        return loader.get_single_node()
    except yaml.MarkedYAMLError as error:
        raise _translate_syntax_error(error) from error
    except yaml.YAMLError as error:
        message, end = f"invalid YAML: {error}".splitlines()[0], (text.count("\n") + 1, 1)
        raise YamlParseError(SpecFinding((), message, "correct the syntax", position=end)) from error
    finally:
        loader.dispose()


def _check_size_and_depth(text: str) -> None:
    """Raise YamlParseError if the document is too large, or too deep for PyYAML's recursive composer."""
    depth = node_count = 0
    for event in yaml.parse(text, Loader=yaml.CSafeLoader):
        if isinstance(event, yaml.CollectionStartEvent):
            depth += 1
        elif isinstance(event, yaml.CollectionEndEvent):
            depth -= 1
        node_count += isinstance(event, yaml.NodeEvent)
        if depth > MAX_DEPTH:
            raise _error_at(
                f"the document is nested more than {MAX_DEPTH} levels deep", "reduce the nesting", event.start_mark
            )
        if node_count > MAX_NODES:
            raise _error_at(
                f"the document has more than {MAX_NODES} values", "check that this is the right file", event.start_mark
            )


def _check_alias_expansion(root: yaml.Node) -> None:
    """Raise YamlParseError if aliases form a cycle, or would expand to too many values or levels.

    Nothing is expanded. A merged mapping counts in full, including its overridden fields.
    """
    extents: dict[int, tuple[int, int]] = {}
    open_nodes: set[int] = set()

    def measure(node: yaml.Node) -> tuple[int, int]:
        """Return the number of values and the number of nesting levels that a node expands to."""
        if id(node) in extents:
            return extents[id(node)]
        if id(node) in open_nodes:
            message = "an alias refers to a value that contains it"
            raise _error_at(message, "replace the alias with a value", node.start_mark)
        open_nodes.add(id(node))
        children = [measure(child) for child in _get_children(node)]
        open_nodes.discard(id(node))
        size = 1 + sum(child_size for child_size, _ in children)
        depth = max((child_depth + 1 for _, child_depth in children), default=0)
        if size > MAX_NODES or depth > MAX_DEPTH:
            limit = f"{MAX_NODES} values" if size > MAX_NODES else f"{MAX_DEPTH} levels of nesting"
            raise _error_at(f"aliases expand to more than {limit}", "use fewer nested aliases", node.start_mark)
        extents[id(node)] = size, depth
        return size, depth

    measure(root)


def _get_children(node: yaml.Node) -> Iterable[yaml.Node]:
    if isinstance(node, yaml.MappingNode):
        return chain.from_iterable(node.value)
    return node.value if isinstance(node, yaml.SequenceNode) else ()


def _to_position(mark: Any) -> LineColumn:
    """Convert a PyYAML mark to a line and column that start at 1."""
    return (mark.line + 1, mark.column + 1)


def _error_at(message: str, hint: str, mark: Any) -> YamlParseError:
    """Return a parse error located at a PyYAML mark, or at the start of the file if ``mark`` is None."""
    return YamlParseError(SpecFinding((), message, hint, position=_to_position(mark) if mark else (1, 1)))


def _translate_syntax_error(error: yaml.MarkedYAMLError) -> YamlParseError:
    """Convert a PyYAML syntax error to a parse error with a hint."""
    problem = (error.problem or error.context or "syntax error").rstrip(".")
    hint = "check the syntax and indentation of this line and the previous one"
    if "expected a single document" in (error.context or ""):
        problem, hint = (
            "the file contains a second document",
            "use one file per cluster; remove '---' and everything after it",
        )
    elif "cannot start any token" in problem:
        hint = "quote values that start with a special character such as @, ` or %"
    elif "mapping values are not allowed" in problem:
        hint = "quote values that contain ': ', and check the indentation"
    return _error_at(f"invalid YAML: {problem}", hint, error.problem_mark or error.context_mark)


def _convert_node(node: yaml.Node, path: FieldPath, tree: YamlTree) -> Any:
    """Convert a node to plain data, and record its positions and findings in ``tree``."""
    tree.positions.setdefault(path, _to_position(node.start_mark))
    if isinstance(node, yaml.MappingNode):
        _check_tag(node, _MAPPING_TAG, path, tree)
        return _convert_mapping(node, path, tree)
    if isinstance(node, yaml.SequenceNode):
        _check_tag(node, _SEQUENCE_TAG, path, tree)
        return [_convert_node(item, (*path, index), tree) for index, item in enumerate(node.value)]
    assert isinstance(node, yaml.ScalarNode)  # noqa: S101 - the only remaining node type
    return _convert_scalar(node, path, tree)


def _check_tag(node: yaml.Node, default_tag: str, path: FieldPath, tree: YamlTree) -> None:
    """Record a finding if the node has a tag other than ``default_tag``."""
    if node.tag == default_tag:
        return
    tag = node.tag.replace("tag:yaml.org,2002:", "!!")
    hint = "remove the tag"
    if isinstance(node, yaml.ScalarNode) and not node.style:
        hint += f"; if you meant a string, quote it: {quote_for_message(f'{tag} {node.value}'.rstrip())}"
    message = f"YAML reads {escape_for_message(tag)} as a tag, and tags are not supported"
    tree.findings.append(SpecFinding(path, message, hint))


def _convert_mapping(node: yaml.MappingNode, path: FieldPath, tree: YamlTree) -> dict[str, Any]:
    """Convert a mapping node to a dict that includes its merged fields."""
    data: dict[str, Any] = {}
    for key, (key_node, value_node) in _collect_entries(node, path, tree).items():
        tree.positions[(*path, key)] = _to_position(key_node.start_mark)
        data[key] = _convert_node(value_node, (*path, key), tree)
    return data


def _collect_entries(node: yaml.MappingNode, path: FieldPath, tree: YamlTree) -> dict[str, tuple[yaml.Node, yaml.Node]]:
    """Return the key node and value node of each field of a mapping, and record a finding for each duplicate key.

    The mapping's own fields override merged ones, and an earlier merged mapping overrides a later one.
    """
    entries: dict[str, tuple[yaml.Node, yaml.Node]] = {}
    for key_node, value_node in node.value:
        key = _convert_key(key_node, path, tree)
        if key is None:
            continue
        if key in entries:
            first_line, _ = _to_position(entries[key][0].start_mark)
            message = f"duplicate key, first defined on line {first_line}"
            hint = "merge several mappings with <<: [*first, *second]" if key == _MERGE_KEY else "remove one of them"
            tree.findings.append(SpecFinding((*path, key), message, hint, position=_to_position(key_node.start_mark)))
        else:
            entries[key] = (key_node, value_node)
    if _MERGE_KEY in entries and _is_merge_key(entries[_MERGE_KEY][0]):
        for source in _get_merge_sources(*entries.pop(_MERGE_KEY), path, tree):
            for key, entry in _collect_entries(source, path, tree).items():
                entries.setdefault(key, entry)
    return entries


def _is_merge_key(node: yaml.Node) -> bool:
    """Return whether a key is an unquoted ``<<``."""
    return isinstance(node, yaml.ScalarNode) and node.value == _MERGE_KEY and _is_plain(node)


def _get_merge_sources(
    key_node: yaml.Node, value_node: yaml.Node, path: FieldPath, tree: YamlTree
) -> list[yaml.MappingNode]:
    """Return the mappings that a merge key refers to, and record a finding if it refers to anything else."""
    merge_path = (*path, _MERGE_KEY)
    tree.positions[merge_path] = _to_position(key_node.start_mark)
    candidates = [value_node]
    if isinstance(value_node, yaml.SequenceNode):
        _check_tag(value_node, _SEQUENCE_TAG, merge_path, tree)
        candidates = value_node.value
    sources = [candidate for candidate in candidates if isinstance(candidate, yaml.MappingNode)]
    for source in sources:
        _check_tag(source, _MAPPING_TAG, merge_path, tree)
    if len(sources) < len(candidates):
        hint = "refer to a mapping that has an anchor, as in <<: *defaults"
        tree.findings.append(SpecFinding(merge_path, "must be a mapping or a list of mappings", hint))
    return sources


def _convert_key(node: yaml.Node, path: FieldPath, tree: YamlTree) -> str | None:
    """Return a mapping key as a string. If it cannot be used, record a finding and return None."""
    if not isinstance(node, yaml.ScalarNode):
        message = f"a list or mapping is used as a key on line {node.start_mark.line + 1}"
        _add_finding_at(node, SpecFinding((*path, "?"), message, "use the form name: value"), tree)
        return None
    key = str(node.value)
    key_path = (*path, key)
    tree.scalars.append((node.start_mark.index, node.end_mark.index, ()))
    if not _is_plain(node):
        _check_tag(node, _STRING_TAG, key_path, tree)
    return key


def _add_finding_at(node: yaml.Node, finding: SpecFinding, tree: YamlTree) -> None:
    """Record a finding at the position of ``node``."""
    tree.positions.setdefault(finding.path, _to_position(node.start_mark))
    tree.findings.append(finding)


_RESOLVER: Final = yaml.resolver.Resolver()


def _is_plain(node: yaml.ScalarNode) -> bool:
    """Return whether a scalar is unquoted and has the tag that YAML would give it implicitly."""
    resolve: Callable[[type[yaml.Node], str, tuple[bool, bool]], str] = _RESOLVER.resolve
    # The C parser reports the style of a plain scalar as "" rather than None.
    return not node.style and resolve(yaml.ScalarNode, node.value, (True, False)) == node.tag


def _convert_scalar(node: yaml.ScalarNode, path: FieldPath, tree: YamlTree) -> Any:
    """Convert a scalar node to a Python value, and record a finding if it is ambiguous."""
    text = str(node.value)
    tree.scalars.append((node.start_mark.index, node.end_mark.index, path))
    if not _is_plain(node):
        _check_tag(node, _STRING_TAG, path, tree)
        return text
    tree.raw_scalars[path] = text
    if anchor := tree.unused_anchors.get(node.start_mark.index):
        tree.anchor_warnings.append(build_unused_anchor_warning(path, anchor, text))
    if text in _NULLS:
        return None
    if text in _BOOLEANS:
        return _BOOLEANS[text]
    for pattern, parse in _NUMBERS:
        if pattern.fullmatch(text) and len(text) <= 400:
            return parse(text)
    if ambiguity := _describe_ambiguity(text):
        alternative = str(_YES_NO[text]).lower() if text in _YES_NO else "a plain decimal number"
        hint = f'for a string, quote it: "{text[:60]}"; otherwise use {alternative}'
        tree.findings.append(SpecFinding(path, f"{escape_for_message(text)} is ambiguous: {ambiguity}", hint))
    return text


def _describe_ambiguity(text: str) -> str:
    """Describe how YAML parsers disagree about an unquoted scalar, or return "" if they agree."""
    if text in _YES_NO:
        return f"some YAML parsers read it as {str(_YES_NO[text]).lower()}, others as a string"
    if _SEXAGESIMAL.fullmatch(text):
        return "some YAML parsers read it as a base-60 number, others as a string"
    if _OCTAL.fullmatch(text):
        return "only some YAML parsers read it as an octal number"
    if _OTHER_NUMBER.fullmatch(text):
        return "only some YAML parsers read it as a number"
    return "it has a special meaning in some YAML parsers" if text in ("=", "<<") else ""
