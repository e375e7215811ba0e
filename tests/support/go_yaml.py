"""YAML as kubeadm and kubelet read it, and strings that they could mistake for another type."""

from __future__ import annotations

import random
import re
from typing import Any

import yaml

_WORDS = ("y", "yes", "on", "true", "n", "no", "off", "false", "null", "~", "", ".inf", "+.inf", "-.inf", ".nan")
_KEYWORDS = {".NaN", *(form for word in _WORDS for form in (word, word.upper(), word.title()))} - {".Nan"}
_FRAGMENTS = (*"000011789__..eE+-", "0x", "0X", "0o", "0O", "0b", "0B", "f", ":", " ", "#", "'", '"', "\\", "é")


def make_tricky_strings(count: int) -> list[str]:
    """Return some known traps and up to ``count`` random strings, which are the same in every run."""
    generator = random.Random(1)
    strings = {"".join(generator.choices(_FRAGMENTS, k=generator.randint(1, 5))) for _ in range(count)}
    traps = {"0123456789", "1e3", "-08", "0o17", "0b-1", "-_1", "-.5", "2027-1-2", "2027-01-02", "10:20", "=", "---"}
    return sorted(strings | traps | _KEYWORDS)


def _is_number(text: str) -> bool:
    """Follow go-yaml v2's resolve.go, with Python's conversions in place of Go's."""
    digits = text.replace("_", "")
    if not re.fullmatch(r"[-+.0-9]\S*", text):
        return False
    for convert in (lambda: int(digits, 0), lambda: float(digits)):
        try:
            convert()
        except ValueError:
            continue
        return True
    return bool(re.fullmatch("0b[-+][01]+", digits))


def _convert(node: yaml.Node) -> Any:
    if isinstance(node, yaml.MappingNode):
        return {_convert(key): _convert(value) for key, value in node.value}
    if isinstance(node, yaml.SequenceNode):
        return [_convert(item) for item in node.value]
    return None if not node.style and (node.value in _KEYWORDS or _is_number(node.value)) else node.value


def load_strings(text: str) -> list[Any]:
    """Return the documents in ``text``, with None for each scalar that is not a string."""
    return [_convert(document) for document in yaml.compose_all(text, yaml.CSafeLoader)]
