"""The functions and variables of a joined shell script, and the layer of each. No I/O.

The script is untrusted, and may be from any release. This is no shell parser: it relies on the layout that shfmt gives
a script. Another layout can put a line under the wrong name, but every line that is not blank belongs to some part.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias

from bundlegen.bundle.effect_gate import TABLE_PART
from bundlegen.bundle.install_script import GENERATED_TABLES
from bundlegen.bundle.script_layout import LAYERS

PartKind: TypeAlias = Literal["function", "variable", "other"]

_FILE_HEADER: Final = re.compile(rf"# ([\w./-]+\.sh|{'|'.join(GENERATED_TABLES)}): ")
_CONTENTS_ROW: Final = re.compile(r"# +\d+  [\w./-]+ +\S")
_FUNCTION: Final = re.compile(r"([\w:.-]+) ?\(\) ?([{(]?)")
_VARIABLE: Final = re.compile(r"(?:(?:readonly|declare|export)(?: -\w+)* +(\w+))|(\w+)=")


@dataclass
class ScriptPart:
    """A function, a variable, or the other lines of a source file.

    Attributes:
        name: The name of the function or the variable, or else of the source file.
        comments: The comment lines that precede the code.
        file: Its source file. A part that has only moved to another file stays equal.
    """

    kind: PartKind
    name: str
    layer: str
    comments: list[str] = field(default_factory=list)
    code: list[str] = field(default_factory=list)
    file: str = field(default="", compare=False)


def split_script(script: str, top_layer: str) -> Iterator[ScriptPart]:
    """Yield the parts of a script in order. What is in no directory of the sources belongs to ``top_layer``."""
    file, layer = top_layer, top_layer
    part = ScriptPart("other", file, layer, file=file)
    comments: list[str] = []
    closing_line = ""
    for line in script.split("\n"):
        if closing_line:
            part.code.append(line)
            closing_line = "" if line == closing_line else closing_line
        elif line.startswith("#") and not line.startswith("#!"):
            if header := _FILE_HEADER.match(line):
                file, layer = header[1], _get_layer(header[1], top_layer)
            if not _CONTENTS_ROW.match(line):
                comments.append(line)
        elif not line:
            if comments:
                yield ScriptPart("other", file, layer, comments, file=file)
                comments = []
        else:
            is_continuation = line.startswith((" ", "\t", ")")) and part.code
            if not is_continuation:
                yield part
                part, closing_line = _start_part(line, file, layer)
                part.file = file
            part.comments += comments
            part.code.append(line)
            comments = []
    yield part
    yield ScriptPart("other", file, layer, comments, file=file)


def _start_part(line: str, file: str, layer: str) -> tuple[ScriptPart, str]:
    """Return the part that begins with ``line`` and, for a function with more lines, the line that ends it."""
    if function := _FUNCTION.match(line):
        closing_line = {"{": "}", "(": ")"}.get(function[2], "") if function.end() == len(line) else ""
        return ScriptPart("function", function[1], layer), closing_line
    if variable := _VARIABLE.match(line):
        return ScriptPart("variable", variable[1] or variable[2], layer), ""
    return ScriptPart("other", file, layer), ""


def _get_layer(file: str, top_layer: str) -> str:
    """Return the directory of a source file that names its layer. Early releases had other layers."""
    if file == TABLE_PART:
        return file
    *directories, _ = file.split("/")
    return next((name for name in directories if name in LAYERS), directories[-1] if directories else top_layer)
