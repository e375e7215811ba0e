"""Read a specification from its file: every problem at once, each with file, line and field.

Reads the specification and looks at the files it names (own CA, images); writes nothing.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, TypeAlias

from bundlegen.addresses import escape_for_message
from bundlegen.errors import Problem, SpecError
from bundlegen.spec import canonical, referenced_files
from bundlegen.spec.confusables import truncate_findings
from bundlegen.spec.finding import FieldPath, SpecFinding
from bundlegen.spec.model import Cluster
from bundlegen.spec.validate import validate_spec
from bundlegen.spec.yaml_tree import YamlParseError, YamlTree, parse_yaml
from bundlegen.system import file_types
from bundlegen.system.files import open_regular_file

MAX_BYTES: Final = 1 << 20
_BOM: Final = b"\xef\xbb\xbf"
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f]")
"""Every control character but for tabs and the ends of lines."""


@dataclass(frozen=True)
class LoadedSpec:
    """A sound specification: ``cluster.pki.ca`` holds absolute paths, ``images`` the files that the globs match."""

    cluster: Cluster
    warnings: tuple[Problem, ...]
    path: Path
    images: tuple[Path, ...] = ()
    tree: YamlTree = field(default_factory=YamlTree, repr=False, compare=False)

    def locate_field(self, path: FieldPath) -> str:
        """Where in the file the field at ``path`` is, as users are told; the file itself for no field."""
        return f"{self.path}:{self.tree.get_position(path)[0]}" if path else str(self.path)


Running: TypeAlias = Callable[[Cluster], Mapping[str, Any]]
"""Looks up the specification, as data, that a cluster runs with; empty for a new cluster."""


def load_spec(path: Path, *, with_images: bool = True, running: Running = lambda _new: {}) -> LoadedSpec:
    """The cluster that the file at ``path`` describes. ``with_images``: they must be there. Raises SpecError with every
    problem, in file order."""
    try:
        tree = parse_yaml(_read_text(path))
    except YamlParseError as error:
        raise SpecError(_located(truncate_findings(error.findings), YamlTree(), path)) from error
    if tree.data is None and not tree.findings:
        message = "holds no specification"
        raise SpecError([Problem(f"{path}:1", "", message, "bundlegen init NAME=ADDRESS... writes one to start from")])
    unseen = [
        *tree.confusables_in_keys,
        *(found for found in tree.confusables_in_values if not _names_a_file(found.path)),
    ]
    checked = validate_spec(tree.data, [*tree.findings, *truncate_findings(unseen)], tree.raw_scalars)
    folder = path.parent.absolute()
    images, image_problems = referenced_files.resolve_image_archives(checked, folder) if with_images else ((), ())
    cluster, ca_problems = referenced_files.resolve_ca_files(checked, folder)
    cluster, trust_problems = referenced_files.resolve_allowed_signers(cluster, folder)
    mistakes = [found for found in checked.problems if not checked.is_valid(found.path)]
    broken_rules = [
        *checked.new_cluster_problems,
        *(found for found in checked.problems if checked.is_valid(found.path)),
    ]
    broken_rules += [found for found in trust_problems if found.blocks_only_new_clusters]
    kept = _in_force_already(cluster, broken_rules, running) if checked.is_valid(("name",)) else {}
    problems = [*mistakes, *broken_rules, *ca_problems, *trust_problems, *image_problems]
    if problems := [found for found in problems if found not in kept]:
        raise SpecError(_located(_explained(problems, tree), tree, path))
    return LoadedSpec(cluster, tuple(_located((*checked.warnings, *kept), tree, path)), path, images, tree)


def load_existing_spec(path: Path) -> LoadedSpec:
    """The same of a cluster that exists, and may break younger rules. Its images may be elsewhere."""
    return load_spec(path, with_images=False, running=canonical.spec_to_dict)


def read_cluster_name(path: Path) -> str | None:
    """What the specification at ``path`` calls its cluster; None where it cannot be read, or says nothing of it."""
    try:
        data = parse_yaml(_read_text(path)).data
    except (SpecError, YamlParseError):
        return None
    name = data.get("name") if isinstance(data, dict) else None
    return name if isinstance(name, str) else None


def _in_force_already(cluster: Cluster, findings: list[SpecFinding], running: Running) -> dict[SpecFinding, None]:
    """Which ``findings`` are about values that the cluster runs with already: a rule may be younger than it."""
    there = running(cluster) if findings else {}
    wanted = canonical.spec_to_dict(cluster) if there else {}
    return {
        found: None
        for found in findings
        if _at(wanted, found.path) is not None
        and all(_at(wanted, path) == _at(there, path) for path in (found.path, *found.depends_on))
    }


def _at(tree: Any, path: FieldPath) -> Any:
    """The value at ``path``, as it is written; None if there is none."""
    for part in path:
        try:
            tree = tree[part]
        except (LookupError, TypeError):
            return None
    return json.dumps(tree, sort_keys=True)  # to Python, 1 is the same as true


def _names_a_file(path: FieldPath) -> bool:
    """Whether the field names files here, whose names may hold whatever the file system takes."""
    return path[:1] == ("images",) or path[:2] in (("pki", "ca"), ("trust", "allowedSigners"))


def _explained(problems: list[SpecFinding], tree: YamlTree) -> Iterator[SpecFinding]:
    """``problems``; those with a file whose name holds a character that nobody sees give way to that character."""
    for problem in problems:
        causes = [found for found in tree.confusables_in_values if found.path == problem.path]
        yield from causes if causes and _names_a_file(problem.path) else (problem,)


def _located(findings: Iterable[SpecFinding], tree: YamlTree, path: Path) -> list[Problem]:
    """``findings`` as problems of the file at ``path``, in the order of the file; each one once."""
    placed = [(found.position or tree.get_position(found.path), found) for found in dict.fromkeys(findings)]
    ordered = sorted(placed, key=lambda each: each[0])
    return [Problem(f"{path}:{line}", found.field, found.message, found.hint) for (line, _), found in ordered]


def _read_text(path: Path) -> str:
    """The text of the specification. Raises SpecError if it cannot be read as text."""
    try:
        with open_regular_file(path) as file:
            raw = file.read(MAX_BYTES + 1)
    except (OSError, ValueError) as error:
        raise _unreadable(path, *referenced_files.explain_read_error(error)) from error
    if len(raw) > MAX_BYTES:
        hint = "no specification is that large: is it the right file?"
        raise _unreadable(path, f"is larger than {MAX_BYTES >> 20} MiB", hint)
    if other := file_types.diagnose_non_text(raw):
        raise _unreadable(path, *other)
    raw = raw.removeprefix(_BOM)
    try:
        text = raw.decode("utf-8")
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        raise _unreadable(path, f"is not UTF-8: byte 0x{raw[error.start]:02x}", "save it as UTF-8", line) from error
    if found := _CONTROL.search(text):
        line = text.count("\n", 0, found.start()) + 1
        hint = "remove it: a specification is plain text"
        raise _unreadable(path, f"contains the control character {escape_for_message(found[0])}", hint, line)
    return text


def _unreadable(path: Path, message: str, hint: str, line: int = 0) -> SpecError:
    shown = escape_for_message(str(path), 4096)
    return SpecError([Problem(f"{shown}:{line}" if line else shown, "", message, hint)])
