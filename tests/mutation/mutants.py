"""The bugs that are planted in the installers."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from tests.lint.syntax import Node, flatten_word, parse_tree, walk

# These patterns match the words of a command, in which `$` stands for an expansion.
REFUSAL = re.compile(
    r"(die|fail|refuse)(_\w+)?( |$)|(return|exit) [1-9]|exit \$|record_verdict \S+ (failed|\$) "
    r"|(report_rollback_error|record_divergence|postpone_rejoin)\b"
)
GUARD = re.compile(
    r"((require|check|confirm|verify|enforce)_\w+|(take|renew|request|try|wait_for)_(\w+_)?lock|flock|\w+_or_fail"
    r"|\w+_check_quorum|assess_quorum|run_(\w+_)?checks|run_preflight|ask_for_confirmation)( |$)"
)
DURABLE_WRITE = re.compile(r"(flush_paths|sync|journal_append|write_journal)( |$)")
OFF_BY_ONE = {b">=": b">", b">": b">=", b"<=": b"<", b"<": b"<=", b"+ 1": b"+ 0", b"- 1": b"- 0"}
AND_OR = (b"&&", b"||")


@dataclass(frozen=True, order=True)
class Mutant:
    """A replacement for the command between two byte offsets of a file."""

    path: str
    start: int
    end: int
    replacement: bytes
    kind: str

    def apply(self, source: bytes) -> bytes:
        return source[: self.start] + self.replacement + source[self.end :]

    def describe(self, source: bytes) -> str:
        line = source.count(b"\n", 0, self.start) + 1
        original = source[self.start : self.end].partition(b"\n")[0]
        replacement = b"first item only" if self.kind == "loop" else b" ".join(self.replacement.split())
        return f"{self.kind:9} {self.path}:{line}: {original.decode()[:100]} -> {replacement.decode()}"


def list_mutants(path: str, source: bytes) -> Iterator[Mutant]:
    for function, node in walk(parse_tree(source.decode())):
        if not function:
            continue
        if node.get("Type") in ("ArithmCmd", "CallExpr", "TestClause"):
            for replacement, kind in _list_replacements(node, source):
                yield Mutant(path, node["Pos"], node["End"], replacement, kind)
        if node.get("Type") == "ForClause":
            loop = re.sub(rb"\bcontinue\b", b"break", source[node["Pos"] : node["End"]])
            yield Mutant(path, node["Pos"], node["End"], loop.removesuffix(b"done") + b"break; done", "loop")
        for condition in _list_conditions(function, node):
            for command, replacement in _list_operands(condition, source):
                yield Mutant(path, command["Pos"], command["End"], replacement, "condition")


def _list_replacements(node: Node, source: bytes) -> Iterator[tuple[bytes, str]]:
    command = source[node["Pos"] : node["End"]]
    words = " ".join(flatten_word(word) for word in node.get("Args", ()))
    if REFUSAL.match(words):
        yield b":", "refusal"
    elif GUARD.match(words):
        yield b":", "guard"
    elif DURABLE_WRITE.match(words):
        yield b":", "write"
    elif re.fullmatch(rb"(\w+=\$)?\(\(.*\)\)", command):
        for match in re.finditer(rb"(?<= )(?:[<>]=?(?= )|[-+] 1\b)", command):
            yield command[: match.start()] + OFF_BY_ONE[match[0]] + command[match.end() :], "boundary"
    if node["Type"] != "CallExpr":
        for _, pair in walk(node):
            if pair.get("Type") in ("BinaryTest", "BinaryArithm") and _get_operator(pair, source) in AND_OR:
                # shfmt applies a leading `!` to the whole pair, but bash only to its first operand.
                start = len(source[: pair["Pos"]].removesuffix(b"! "))
                for kept in (source[start : pair["X"]["End"]], source[pair["Y"]["Pos"] : pair["End"]]):
                    yield source[node["Pos"] : start] + kept + source[pair["End"] : node["End"]], "condition"


def _list_conditions(function: str, node: Node) -> list[Node]:
    """Return the condition of an ``if`` or a ``while``, or the last statement of a predicate."""
    if node.get("Type") == "FuncDecl" and re.match("(is|has|can|needs)_", function):
        return node["Body"]["Cmd"]["Stmts"][-1:]
    return node["Cond"] if isinstance(node.get("Cond"), list) else []


def _list_operands(statement: Node, source: bytes, operator: bytes = b"") -> Iterator[tuple[Node, bytes]]:
    """Yield each command in a chain of ``&&`` and ``||``, with the replacement that takes away its influence."""
    command = statement["Cmd"]
    if command["Type"] == "BinaryCmd":
        if (operator := _get_operator(command, source)) in AND_OR:
            yield from _list_operands(command["X"], source, operator)
            yield from _list_operands(command["Y"], source, operator)
    elif operator:
        yield command, b"true" if (operator == b"&&") != statement.get("Negated", False) else b"false"


def _get_operator(node: Node, source: bytes) -> bytes:
    return source[node["OpPos"] : node["OpPos"] + 2]
