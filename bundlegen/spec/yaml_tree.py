"""YAML as a plain tree, with the place of every field. Pure: text in, tree and findings out.

Stricter than PyYAML: no tags, no duplicate keys, no merge keys, no aliases that multiply, and no plain scalar
that YAML 1.1 and 1.2 read differently (``no``, ``010``, ``10:20``).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, Final

import yaml

from bundlegen.addresses import escape_for_message
from bundlegen.spec.confusables import (
    ScalarSpan,
    diagnose_yaml_typo,
    find_confusables_outside_comments,
    find_confusables_up_to_line,
    normalize_confusables,
)
from bundlegen.spec.finding import FieldPath, LineColumn, SpecFinding

MAX_NODES: Final = 20_000
MAX_DEPTH: Final = 50
_STR: Final = "tag:yaml.org,2002:str"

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
    """The text is not YAML, or not YAML that is safe to expand; ``findings`` say where and why."""

    def __init__(self, *findings: SpecFinding) -> None:
        super().__init__()
        self.findings = findings


@dataclass
class YamlTree:
    """``data`` is what the text says; ``places`` and ``written``: where and how each field was written. ``unseen``:
    misleading characters in and between names of fields; ``unseen_in_values``: in values."""

    data: Any = None
    places: dict[FieldPath, LineColumn] = field(default_factory=dict)
    raw_scalars: dict[FieldPath, str] = field(default_factory=dict)
    findings: list[SpecFinding] = field(default_factory=list)
    confusables_in_keys: list[SpecFinding] = field(default_factory=list)
    confusables_in_values: list[SpecFinding] = field(default_factory=list)
    scalars: list[ScalarSpan] = field(default_factory=list)

    def get_position(self, path: FieldPath) -> LineColumn:
        """Line and column of ``path``, or of the nearest thing around it that is there."""
        while path and path not in self.places:
            path = path[:-1]
        return self.places.get(path, (1, 1))


def parse_yaml(text: str) -> YamlTree:
    """The tree of the one document in ``text``. Raises :class:`UnreadableError`."""
    tree = YamlTree()
    try:
        root = _compose(text)
    except YamlParseError as error:
        line, _ = error.findings[0].position or (1, 1)
        raise YamlParseError(
            *(find_confusables_up_to_line(text, line) or diagnose_yaml_typo(text, line) or error.findings)
        ) from error
    if root is not None:
        _refuse_bombs(root)
        tree.places[()] = _place(root.start_mark)
        tree.data = _convert(root, (), tree)
        tree.confusables_in_keys, tree.confusables_in_values = find_confusables_outside_comments(text, tree.scalars)
    return tree


def _compose(text: str) -> yaml.Node | None:
    loader = yaml.CSafeLoader(text)
    try:
        _refuse_depth(text)
        return loader.get_single_node()
    except yaml.MarkedYAMLError as error:
        raise _syntax(error) from error
    except yaml.YAMLError as error:
        message, end = f"is not YAML: {error}".splitlines()[0], (text.count("\n") + 1, 1)
        raise YamlParseError(SpecFinding((), message, "correct the text there", position=end)) from error
    finally:
        loader.dispose()


def _refuse_depth(text: str) -> None:
    """Stop before the composer, which recurses, meets a document nested without end."""
    depth = nodes = 0
    for event in yaml.parse(text, Loader=yaml.CSafeLoader):
        if isinstance(event, yaml.CollectionStartEvent):
            depth += 1
        elif isinstance(event, yaml.CollectionEndEvent):
            depth -= 1
        nodes += isinstance(event, yaml.NodeEvent)
        if depth > MAX_DEPTH:
            raise _unreadable(f"is nested more than {MAX_DEPTH} levels deep", "no specification is", event.start_mark)
        if nodes > MAX_NODES:
            raise _unreadable(f"has more than {MAX_NODES} values", "no specification has", event.start_mark)


def _refuse_bombs(root: yaml.Node) -> None:
    """Aliases may repeat a value, not multiply without end: count what they expand to, without expanding it."""
    sizes: dict[int, int] = {}
    open_nodes: set[int] = set()

    def size(node: yaml.Node) -> int:
        if id(node) in open_nodes:
            raise _unreadable("contains itself through an alias", "write the value out", node.start_mark)
        if id(node) not in sizes:
            open_nodes.add(id(node))
            sizes[id(node)] = 1 + sum(size(child) for child in _children(node))
            open_nodes.discard(id(node))
        if sizes[id(node)] > MAX_NODES:
            message = f"expands to more than {MAX_NODES} values through aliases"
            raise _unreadable(message, "write the values out", node.start_mark)
        return sizes[id(node)]

    size(root)


def _children(node: yaml.Node) -> Iterable[yaml.Node]:
    if isinstance(node, yaml.MappingNode):
        return chain.from_iterable(node.value)
    return node.value if isinstance(node, yaml.SequenceNode) else ()


def _place(mark: Any) -> LineColumn:
    return (mark.line + 1, mark.column + 1)


def _unreadable(message: str, hint: str, mark: Any) -> YamlParseError:
    return YamlParseError(SpecFinding((), message, hint, position=_place(mark) if mark else (1, 1)))


def _syntax(error: yaml.MarkedYAMLError) -> YamlParseError:
    problem = (error.problem or error.context or "it cannot be read").rstrip(".")
    hint = "correct the text or the indentation, there or in the line above"
    if "expected a single document" in (error.context or ""):
        problem, hint = "a second document begins", "one file describes one cluster: remove '---' and what follows"
    elif "cannot start any token" in problem:
        hint = "quote values that start with one of @ ` % and the like"
    elif "undefined alias" in problem:
        hint = 'quote values that start with "*"'
    elif "mapping values are not allowed" in problem:
        hint = "quote values that contain ': ', and check the indentation"
    return _unreadable(f"is not YAML: {problem}", hint, error.problem_mark or error.context_mark)


def _convert(node: yaml.Node, path: FieldPath, tree: YamlTree) -> Any:
    tree.places.setdefault(path, _place(node.start_mark))
    if isinstance(node, yaml.MappingNode):
        _check_tag(node, "tag:yaml.org,2002:map", path, tree)
        return _mapping(node, path, tree)
    if isinstance(node, yaml.SequenceNode):
        _check_tag(node, "tag:yaml.org,2002:seq", path, tree)
        return [_convert(item, (*path, index), tree) for index, item in enumerate(node.value)]
    assert isinstance(node, yaml.ScalarNode)  # noqa: S101 - the third and last kind of node
    return _scalar(node, path, tree)


def _check_tag(node: yaml.Node, usual: str, path: FieldPath, tree: YamlTree) -> None:
    if node.tag != usual:
        shown = escape_for_message(node.tag.replace("tag:yaml.org,2002:", "!!"))
        hint = "remove it: a specification is plain data, without tags"
        tree.findings.append(SpecFinding(path, f"has the tag {shown}", hint))


def _mapping(node: yaml.MappingNode, path: FieldPath, tree: YamlTree) -> dict[str, Any]:
    data: dict[str, Any] = {}
    for key_node, value_node in node.value:
        key = _key(key_node, path, tree)
        if key is None:
            continue
        where = (*path, key)
        before, tree.places[where] = tree.places.get(where), _place(key_node.start_mark)
        if key in data and before:
            tree.findings.append(SpecFinding(where, f"is there already, in line {before[0]}", "keep one of the two"))
        else:
            data[key] = _convert(value_node, where, tree)
    return data


def _key(node: yaml.Node, path: FieldPath, tree: YamlTree) -> str | None:
    """The name of a field; None where it is none."""
    if not isinstance(node, yaml.ScalarNode):
        message = f"a list or mapping is used as the name of a field in line {node.start_mark.line + 1}"
        _note_at(node, SpecFinding((*path, "?"), message, "write name: value"), tree)
        return None
    key = normalize_confusables(str(node.value)) or str(node.value)
    where = (*path, key)
    tree.scalars.append((node.start_mark.index, node.end_mark.index, where, True))
    if node.tag == "tag:yaml.org,2002:merge" and not node.style:
        _note_at(node, SpecFinding(where, "merging with << is not supported", "write the fields out"), tree)
        return None
    if not _is_plain(node):
        _check_tag(node, _STR, where, tree)
    return key


def _note_at(node: yaml.Node, finding: SpecFinding, tree: YamlTree) -> None:
    tree.places.setdefault(finding.path, _place(node.start_mark))
    tree.findings.append(finding)


_RESOLVER: Final = yaml.resolver.Resolver()


def _is_plain(node: yaml.ScalarNode) -> bool:
    """Whether it is written without quotes, and its tag is the one that YAML gives it, not one written before it."""
    resolve: Callable[[type[yaml.Node], str, tuple[bool, bool]], str] = _RESOLVER.resolve
    # the C parser's style of a plain scalar is the empty text
    return not node.style and resolve(yaml.ScalarNode, node.value, (True, False)) == node.tag


def _scalar(node: yaml.ScalarNode, path: FieldPath, tree: YamlTree) -> Any:
    text = str(node.value)
    tree.scalars.append((node.start_mark.index, node.end_mark.index, path, False))
    if not _is_plain(node):
        _check_tag(node, _STR, path, tree)
        return text
    tree.raw_scalars[path] = text
    if text in _NULLS:
        return None
    if text in _BOOLEANS:
        return _BOOLEANS[text]
    for pattern, read in _NUMBERS:
        if pattern.fullmatch(text) and len(text) <= 400:
            return read(text)
    if reading := _second_reading(text):
        other = str(_YES_NO[text]).lower() if text in _YES_NO else "a plain decimal number"
        hint = f'if it is text, quote it: "{text[:60]}"; if not, write {other}'
        tree.findings.append(SpecFinding(path, f"{escape_for_message(text)} is {reading}", hint))
    return text


def _second_reading(text: str) -> str:
    if text in _YES_NO:
        return f"{str(_YES_NO[text]).lower()} to some YAML readers and text to others"
    if _SEXAGESIMAL.fullmatch(text):
        return "a number to base 60 to some YAML readers and text to others"
    if _OCTAL.fullmatch(text):
        return "an octal number to some YAML readers and something else to others"
    if _OTHER_NUMBER.fullmatch(text):
        return "a number to some YAML readers and something else to others"
    return "special to some YAML readers" if text in ("=", "<<") else ""
