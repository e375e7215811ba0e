"""The syntax tree and the commands of a shell script, as parsed by shfmt."""

from __future__ import annotations

import fcntl
import hashlib
import json
import re
import subprocess
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple, TypeAlias

Node: TypeAlias = dict[str, Any]

TREE_DIR = Path(__file__).parents[2] / "build/syntax-trees"
SHFMT = ("shfmt", "--to-json", "-ln", "bash")


class Call(NamedTuple):
    """A command with its source file and function. An output redirection is a call of the command ``>``."""

    part: str
    function: str
    words: tuple[str, ...]


def flatten_word(word: Node) -> str:
    """Return the literal text of a word, with ``$`` in place of each expansion."""
    text = ""
    for part in word["Parts"]:
        match part["Type"]:
            case "Lit" | "SglQuoted":
                text += part.get("Value", "")
            case "DblQuoted":
                text += re.sub(r'\\([\\"$`])', r"\1", flatten_word({"Parts": part.get("Parts", [])}))
            case _:
                text += "$"
    return text


@cache
def parse_tree(text: str) -> Node:
    """Return the syntax tree of a script, with each position reduced to its byte offset.

    shfmt needs several seconds for the installer, so pytest's workers share the trees through TREE_DIR.
    """
    path = TREE_DIR / hashlib.sha256(_describe_parser() + text.encode()).hexdigest()
    TREE_DIR.mkdir(parents=True, exist_ok=True)
    with path.open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        try:
            return json.load(file)
        except json.JSONDecodeError:  # The file is new, or its writer was interrupted.
            result = subprocess.run(SHFMT, input=text.encode(), capture_output=True, check=True)
            tree = json.loads(result.stdout, object_hook=lambda node: node["Offset"] if "Line" in node else node)
            file.truncate(0)
            file.write(json.dumps(tree))
            return tree


@cache
def _describe_parser() -> bytes:
    """Return everything besides the script that a tree depends on."""
    return subprocess.check_output(["shfmt", "--version"]) + Path(__file__).read_bytes()


def walk(tree: Node) -> Iterator[tuple[str, Node]]:
    """Yield every node with the name of the function that contains it, which is empty at the top level."""
    pending: list[tuple[Any, str]] = [(tree, "")]
    while pending:
        node, function = pending.pop()
        if isinstance(node, list):
            pending += [(child, function) for child in node]
            continue
        if node.get("Type") == "FuncDecl":
            function = node["Name"]["Value"]
        yield function, node
        pending += [(child, function) for child in node.values() if isinstance(child, dict | list)]


def parse_calls(text: str, part: str = "part") -> list[Call]:
    calls, source = [], text.encode()
    for function, node in walk(parse_tree(text)):
        if node.get("Type") == "CallExpr" and node.get("Args"):
            calls.append(Call(part, function, tuple(flatten_word(word) for word in node["Args"])))
        for redirection in node.get("Redirs", ()):
            operator = source[redirection["OpPos"] :][:2]
            if operator[:1] in b">&" or operator == b"<>":
                calls.append(Call(part, function, (">", flatten_word(redirection["Word"]))))
    return calls


def list_calls_with_too_few_arguments(text: str) -> list[str]:
    """Return the calls that lack an argument which their function reads without a default."""
    nodes, source, needed = list(walk(parse_tree(text))), text.encode(), Counter[str]()
    for function, node in nodes:
        if node.get("Type") == "ParamExp" and node["Param"]["Value"].isdecimal() and not node.get("Exp"):
            needed[function] = max(needed[function], int(node["Param"]["Value"]))
    calls = (node["Args"] for _, node in nodes if node.get("Type") == "CallExpr" and node.get("Args"))
    texts = (
        source[words[0]["Pos"] : words[-1]["End"]].decode()
        for words in calls
        if len(words) <= needed[flatten_word(words[0])]
    )
    # "$@" and arrays can stand for any number of arguments.
    return [call for call in texts if not re.search(r"\$@|@\]|\{@", call)]


@cache
def list_builtins() -> frozenset[str]:
    result = subprocess.run(["bash", "-c", "compgen -b"], capture_output=True, text=True, check=True)
    return frozenset(result.stdout.split())


def list_functions(text: str) -> frozenset[str]:
    return frozenset(re.findall(r"^([\w-]+)\(\) \{", text, re.MULTILINE))


def list_optional_commands(calls: Iterable[Call], text: str) -> set[str]:
    """Return the external commands in ``calls`` that are not in the script's REQUIRED_TOOLS."""
    (tools,) = re.findall(r"^readonly REQUIRED_TOOLS=\(([^)]*)\)", text, re.MULTILINE)
    called = {word for call in calls for word in call.words[:1] if "$" not in word}
    return called - list_functions(text) - list_builtins() - {"", ">", *tools.split()}
