"""The groups of effects that the code under each row of an installer's table can reach.

The graph errs on the side of more calls, because a missing one could make the installer refuse an effect that it needs:
any word that names a function counts as a call, unless it is in a comment or is only compared.
That includes callbacks and commands in arrays.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from bundlegen.bundle.effect_gate import GATE_FUNCTION

_FUNCTION = re.compile(r"^(\w+)\(\) \{\n(.*?)^\}$", re.MULTILINE | re.DOTALL)
_GATE = re.compile(rf" +{GATE_FUNCTION} ([\w -]+)")
_ROW_FOR_REST = re.compile(r"  (?:local )?EFFECT_ROW=(\S+)")
_ROW_FOR_CALL = re.compile(r" +EFFECT_ROW=([\w-]+) (.+)")
_COMPARISON = re.compile(r" == [\w*\[\]:]+ \]\]")
_ROLLBACK_HANDLER = re.compile(r"  +(?:begin_transaction |ROLLBACK_HANDLER=)(\w+)")

TASK_ROWS, VERB_ROWS = "<task>", "<verb>"
"""Placeholders for the rows that are chosen at run time."""


@dataclass
class Reach:
    """What the code under a row reaches.

    Attributes:
        gates: For the groups of each gate, of which one has to be allowed, a chain of calls that leads to it.
        switches: Each function that selects another row, with that row.
        skipped_calls: The excluded calls that were met.
    """

    gates: dict[tuple[str, ...], tuple[str, ...]] = field(default_factory=dict)
    switches: set[tuple[str, str]] = field(default_factory=set)
    skipped_calls: set[tuple[str, str]] = field(default_factory=set)


class CallGraph:
    """The calls of an installer, by function and by the row that the function selects for them.

    Attributes:
        calls: The callees by function, and then by row. The row is empty for calls under the caller's row.
        gates: The groups that a function asks for.
    """

    def __init__(self, parts: Mapping[str, str]) -> None:
        self.files = {name: part for part, text in parts.items() for name, _ in _FUNCTION.findall(text)}
        self.calls: dict[str, dict[str, list[str]]] = {}
        self.gates: dict[str, tuple[str, ...]] = {}
        for text in parts.values():
            for name, body in _FUNCTION.findall(text):
                self.calls[name] = defaultdict(list)
                for row, line in _assign_rows(name, body):
                    if gate := _GATE.fullmatch(line):
                        self.gates[name] = tuple(gate[1].split())
                    else:
                        self.calls[name][row] += self.list_named_functions(line)

    def list_named_functions(self, text: str) -> list[str]:
        """Return the functions that a text names. Nothing calls ``main``, which is also a word in messages."""
        return [word for word in re.findall(r"\w+", _COMPARISON.sub("", text)) if word in self.files and word != "main"]

    def list_calls_under(self, row: str) -> list[tuple[str, str]]:
        """Return each caller and callee for which the caller selects ``row``."""
        return [(caller, callee) for caller, calls in self.calls.items() for callee in calls.get(row, ())]

    def follow(self, first_calls: Iterable[tuple[str, str]], excluded: Collection[tuple[str, str]] = ()) -> Reach:
        """Return what the given calls reach while the row stays the same, without the ``excluded`` calls."""
        reach, visited = Reach(), set()
        chains: list[tuple[str, ...]] = list(first_calls)
        for chain in chains:
            caller, function = chain[-2:]
            if (caller, function) in excluded:
                reach.skipped_calls.add((caller, function))
            elif function not in visited:
                visited.add(function)
                if function in self.gates:
                    reach.gates.setdefault(self.gates[function], chain)
                reach.switches |= {(function, row) for row in self.calls[function] if row}
                chains += [(*chain, callee) for callee in self.calls[function].get("", ())]
        return reach


def _assign_rows(function: str, body: str) -> Iterator[tuple[str, str]]:
    """Yield each line of code with the row that the function has selected for it."""
    row = ""
    for line in body.splitlines():
        if line.lstrip().startswith("#"):
            continue
        if call := _ROW_FOR_CALL.fullmatch(line):
            yield call[1], call[2]
        elif handler := _ROLLBACK_HANDLER.fullmatch(line):
            # on_exit selects this row before it calls the handler.
            yield "rollback", handler[1]
            yield row, line.removesuffix(handler[1])
        elif selection := _ROW_FOR_REST.fullmatch(line):
            row = VERB_ROWS if selection[1].startswith("${VERB") else selection[1]
            yield row, ""
        elif line == "  select_task_effects":
            row = TASK_ROWS
        else:
            assert "EFFECT_ROW=" not in line or function == "select_task_effects", f"cannot follow {function}: {line}"
            yield row, line
