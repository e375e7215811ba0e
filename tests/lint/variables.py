"""Unused and unassigned variables in a shell script.

shellcheck finds these only in a whole script, for which it needs over a minute and several gigabytes. Like shellcheck,
this module ignores scopes.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from tests.lint.syntax import flatten_word, parse_tree, walk

_NAME = re.compile(r"[A-Za-z_]\w*")
_SHELL_VARIABLE = re.compile(
    r"BASH\w*|EPOCH\w+|EUID|FUNCNAME|HOME|HOSTNAME|IFS|LINENO|OLDPWD|PATH|PIPESTATUS|PPID|PWD|RANDOM|REPLY|_|\W|\d+"
)
_ASSIGNING_COMMANDS = ("mapfile", "read")


class VariableProblems(NamedTuple):
    """The variables that a script assigns but never mentions again, and those that it expands but never assigns."""

    unused: set[str]
    unassigned: set[str]


def find_variable_problems(parts: Iterable[str]) -> VariableProblems:
    """Return the unused and the unassigned variables of the script that consists of these texts."""
    assigned: set[str] = set()
    exempt: set[str] = set()  # These are assigned too, but may stay unused: loop variables, for example.
    required: set[str] = set()
    mentioned: set[str] = set()
    optional: set[str] = set()
    sources = {text: text.encode() for text in parts}
    for source, node in ((source, node) for text, source in sources.items() for _, node in walk(parse_tree(text))):
        match node.get("Type"):
            case "ParamExp":
                mentioned.add(node["Param"]["Value"])
                # An expansion with a default, such as ${NAME-}, may refer to the environment.
                has_default = source.startswith((b"-", b":-", b"+", b":+"), node["Param"]["End"])
                (optional if has_default or "Names" in node else required).add(node["Param"]["Value"])
            case "Lit":
                # Arithmetic and arguments refer to a variable by its bare name.
                mentioned.update(_NAME.findall(node["Value"]) if re.fullmatch(r"[\w{}]+", node["Value"]) else ())
            case "DeclClause":
                names = {argument["Name"]["Value"] for argument in node.get("Args", ()) if "Name" in argument}
                is_reference = re.match(rb"\w+ -\w*n", source[node["Pos"] : node["End"]])
                (exempt if node["Variant"]["Value"] == "export" or is_reference else assigned).update(names)
            case "CallExpr":
                names = {assignment["Name"]["Value"] for assignment in node.get("Assigns", ())}
                words = [flatten_word(word) for word in node.get("Args", ())]
                (exempt if words else assigned).update(names)
                if words and words[0] in _ASSIGNING_COMMANDS:
                    exempt.update(words[1:])
            case "WordIter":
                exempt.add(node["Name"]["Value"])
    return VariableProblems(
        {name for name in assigned - mentioned - exempt if not _SHELL_VARIABLE.fullmatch(name)},
        {name for name in required - assigned - exempt - optional if not _SHELL_VARIABLE.fullmatch(name)},
    )
