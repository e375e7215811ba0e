"""Text analysis that finds the values which a bash script evaluates as numbers."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache

NAME = r"[A-Za-z_]\w*"
CONVERSION = re.compile(r"%[-0 ]*\d*(?:\.\d+)?([a-zA-Z(])")
WORD = re.compile(r"""(?:"(?:[^"\\]|\\.|\$\((?:[^()]|\([^()]*\))*\))*"|'[^']*'|[^\s"';&|]+)+""")


@cache
def parse_functions(script: str) -> dict[str, str]:
    """Return the body of each function, with comment lines removed and continuation lines joined."""
    functions = re.findall(rf"^({NAME})\(\) \{{\n(.*?)^\}}$", script, re.MULTILINE | re.DOTALL)
    return {name: re.sub(r"^\s*#.*$", "", body.replace("\\\n", ""), flags=re.MULTILINE) for name, body in functions}


def list_associative_arrays(script: str) -> set[str]:
    """Return the names of the associative arrays. Bash does not evaluate their subscripts."""
    declarations = re.findall(r"^ *(?:declare|local) -\w*A (.*)", script, re.MULTILINE)
    without_values = (re.sub(r"=\([^)]*\)?| #.*", "", line) for line in declarations)
    return {name for line in without_values for name in line.split() if re.fullmatch(NAME, name)} | {"BASH_CMDS"}


def find_expressions(body: str, associative: set[str]) -> Iterator[tuple[int, str]]:
    """Yield the offset and text of each ``((...))``, ``-eq`` operand, substring offset, index and ``%d`` argument."""
    unquoted = re.sub(r"'[^'\n]*'", lambda match: "'" + "_" * (len(match[0]) - 2) + "'", body)
    code = _remove_subscripts(unquoted, associative)
    for match in re.finditer(r"\(\((?!_+')", code):
        yield match.start(), code[match.end() : _find_closing_parentheses(code, match.end())]
    for match in re.finditer(r"(\S+) -(?:eq|ne|lt|le|gt|ge) (\S+)", code):
        yield match.start(), f"{match[1]} {match[2]}"
    for match in re.finditer(rf"\$\{{(?:{NAME}|\d)(?:\[[^]]*\])?:(?![-+=?])((?:[^{{}}]|\$\{{[^{{}}]*\}})*)\}}", code):
        yield match.start(), match[1]
    for match in re.finditer(rf"(?<![\w#!.])({NAME})\[([^][@*]+)\]", code):
        if match[1] not in associative:
            yield match.start(), match[2]
    for match in re.finditer(r"\bprintf (?:-v \S+ )?(.*)", _remove_subscripts(body, associative)):
        yield from ((match.start(), word) for word in _find_numeric_printf_arguments(match[1]))


def _remove_subscripts(text: str, associative: set[str]) -> str:
    """Rewrite ``${CONF[KEY]}`` to ``${CONF.KEY}``, and any other element of an associative array to ``${CONF}``."""
    for name in associative:
        text = re.sub(rf"(?<!\w){name}\[([A-Z_]+)\]", rf"{name}.\1", text)
    previous = ""
    while text != previous:
        previous = text
        text = re.sub(rf"\$\{{({'|'.join(associative)})\[[^][]*\](?:-[^{{}}]*)?\}}", r"${\1}", text)
    return text


def _find_numeric_printf_arguments(arguments: str) -> Iterator[str]:
    words = WORD.findall(re.split(r" (?:>|\|\||&&|\||2>) ", arguments)[0])
    if not words:
        return
    for conversion, word in zip(CONVERSION.findall(words[0].replace("%%", "")), words[1:], strict=False):
        if conversion in "dixXuo":
            yield word.strip("\"'")


def _find_closing_parentheses(text: str, offset: int) -> int:
    depth = 2
    while depth and offset < len(text):
        depth += {"(": 1, ")": -1}.get(text[offset], 0)
        offset += 1
    return offset - 2


def find_operands(expression: str) -> Iterator[str]:
    """Yield the variables of an expression, and its function calls as ``name()``. Lengths are always numeric."""
    rest = re.sub(r"\$\{#[^}]*\}+|\b\d+#|\b0x(?=\$)", " ", expression)
    for function in re.findall(rf"\$\(({NAME})[^()]*(?:\([^()]*\))?\)", rest):
        yield f"{function}()"
    rest = re.sub(rf"\$\({NAME}[^()]*(?:\([^()]*\))?\)", " ", rest)
    for match in re.finditer(rf"\$\{{?(\d|#|\?)|({NAME}(?:\.[A-Z_]+)?)", rest):
        yield f"${match[1]}" if match[1] else match[2]


def is_only_assigned_numbers(name: str, code: str, numeric: set[str], setters: tuple[str, ...]) -> bool:
    """Return whether ``code`` sets a variable, and only to literals, arithmetic results, lengths or indexes.

    Args:
        name: The variable.
        code: The shell code that may set it.
        numeric: Other operands that are known to be numbers.
        setters: Functions that store a number in the variable that they are passed.
    """
    values = re.findall(rf"(?<![\w$\{{\[-]){name}\+?=(\$\(\([^\n]*?\)\)|\$\([^)]*\)|\"[^\"]*\"|[^\s;)]*)", code)
    if re.search(rf"\bread (?:-\S+ )*(?:{NAME} )*{name}\b|\bmapfile [^\n<]*\b{name}\b|printf -v {name}\b", code):
        return False
    loops = re.findall(rf"\bfor {name} in ([^;\n]*)", code)
    command_start = r"(?:^\s*|&& |\|\| |; |if |! |\{ )"
    has_setter = re.search(rf"{command_start}(?:{'|'.join(setters)}) (?:[^\n;|&]* )?{name}\b", code, re.MULTILINE)
    is_counter = re.search(rf"\(\({name}(?:\+\+|--| [-+]?= )", code)
    if not (values or loops or has_setter or is_counter):
        return False
    variables = "|".join(re.escape(operand) for operand in numeric if not operand.endswith("()")) or "-"
    functions = "|".join(operand[:-2] for operand in numeric if operand.endswith("()")) or "-"
    number = rf"-?\d*|\$\(\(.*\)\)|\"?\$\{{#[^}}]*\}}\"?|\$[?#]|\$\{{(?:{variables})\}}|\$\((?:{functions})[^()]*\)"
    return all(re.fullmatch(number, value) for value in values) and all(
        re.fullmatch(rf"[\d ]+|\"\$\{{!{NAME}\[@\]\}}\"", loop.strip()) for loop in loops
    )


def _prints_only_numbers(body: str) -> bool:
    formats = re.findall(r"\bprintf (?!-v)(\S+)", body)
    return bool(formats) and all(re.fullmatch(r"'%d'|\d+", word) for word in formats)


def is_validated_before(name: str, body: str, offset: int) -> bool:
    """Return whether a function passes a plain variable to ``is_number`` or ``is_uint64`` before ``offset``."""
    return bool(re.search(rf'\bis_(?:number|uint64) "\$\{{?{re.escape(name.lstrip("$"))}\b(?!\[)', body[:offset]))


def list_numeric_operands(script: str, builtin: set[str], setters: tuple[str, ...]) -> set[str]:
    """Return the constants, global counters and functions that yield a number wherever they are used."""
    constants = "\n".join(re.findall(r"^readonly [A-Z].*", script, re.MULTILINE))
    numeric = set(re.findall(r"(?<= )([A-Z_]+)=\d+\b", constants)) | builtin
    numeric |= {f"{name}()" for name, body in parse_functions(script).items() if _prints_only_numbers(body)}
    global_names = set(re.findall(r"^([A-Z_]+)=", script, re.MULTILINE))
    chunks = script.split("\n}\n")

    def code_using(name: str) -> str:
        # Searching the whole script for every name would take seconds.
        return "\n}\n".join(chunk for chunk in chunks if name in chunk)

    return numeric | {
        name for name in global_names if is_only_assigned_numbers(name, code_using(name), numeric, setters)
    }


def list_writers(script: str, operand: str) -> set[str]:
    """Return the functions that may set a global: ``NAME``, any element of it, or the element ``NAME.KEY``."""
    name, _, key = operand.partition(".")
    subscript = rf"\[(?:{key}|\$[^=\n]*)\]" if key else r"\[[^=\n]*\]"
    assignment = rf"(?<![\w{{]){name}(?:{subscript})?\+?=(?!\(\)|''(?:\s|$))"
    by_name = rf"\b(?:read|mapfile)\b[^\n<]* {name}\b|printf -v \"?{name}\b"
    return {
        function
        for function, body in parse_functions(script).items()
        if name in body and re.search(f"{assignment}|{by_name}", body)
    }
