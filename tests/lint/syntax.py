"""What shfmt reads in shell: each command, and in which function it is."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Any, NamedTuple

POSITIONS = {"Pos", "End"}


class Call(NamedTuple):
    """A command: in which part and function, with which words. A write has the word ``>`` for its program."""

    part: str
    function: str
    words: tuple[str, ...]


def _text(word: dict[str, Any]) -> str:
    found = ""
    for part in word["Parts"]:
        match part["Type"]:
            case "Lit" | "SglQuoted":
                found += part.get("Value", "")
            case "DblQuoted":
                found += _text({"Parts": part.get("Parts", [])})
            case _:
                found += "$"
    return found


def _calls(tree: Any, part: str, source: bytes) -> Iterator[Call]:
    waiting = [(tree, "")]
    while waiting:
        node, function = waiting.pop()
        if isinstance(node, list):
            waiting += [(each, function) for each in node]
            continue
        if node.get("Type") == "FuncDecl":
            function = node["Name"]["Value"]
        if node.get("Type") == "CallExpr" and node.get("Args"):
            yield Call(part, function, tuple(_text(word) for word in node["Args"]))
        for redirection in node.get("Redirs", ()):
            operator = source[redirection["OpPos"]["Offset"] :][:2]
            if operator[:1] in b">&" or operator == b"<>":
                yield Call(part, function, (">", _text(redirection["Word"])))
        # but for positions, which most of the tree consists of
        waiting += [
            (each, function) for name, each in node.items() if isinstance(each, dict | list) and name not in POSITIONS
        ]


def parsed(text: str, part: str = "part") -> list[Call]:
    done = subprocess.run(["shfmt", "--to-json", "-ln", "bash"], input=text.encode(), capture_output=True, check=True)
    return list(_calls(json.loads(done.stdout), part, text.encode()))


@cache
def builtins() -> frozenset[str]:
    done = subprocess.run(["bash", "-c", "compgen -b"], capture_output=True, text=True, check=True)
    return frozenset(done.stdout.split())


def functions(text: str) -> frozenset[str]:
    return frozenset(re.findall(r"^([\w-]+)\(\) \{", text, re.MULTILINE))


def programs(calls: Iterable[Call], text: str) -> set[str]:
    """What these calls start beside the REQUIRED_TOOLS that this script asks for."""
    (tools,) = re.findall(r"^readonly REQUIRED_TOOLS=\(([^)]*)\)", text, re.MULTILINE)
    called = {word for call in calls for word in call.words[:1] if "$" not in word}
    return called - functions(text) - builtins() - {"", ">", *tools.split()}
