"""The layers of the package, and the separation of pure modules from those that do I/O.

A module may import only from its own layer or a lower one. A pure module uses no disk, clock, randomness or subprocess,
and imports only pure modules. Imports inside functions and under TYPE_CHECKING count like any other.
"""

from __future__ import annotations

import ast
from collections.abc import Mapping
from fnmatch import fnmatchcase
from functools import cache
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

from bundlegen.commands.definitions import COMMAND_DEFINITIONS

PACKAGE = Path(__file__).parents[2] / "bundlegen"

# The module patterns of each layer, from the top down.
LAYERS: dict[str, tuple[str, ...]] = {
    "cli": ("__main__", "cli"),
    "commands": ("commands", "commands.*"),
    "manual": ("manual", "manual.*"),
    "change": ("change", "change.*"),
    "host_files": ("host_files", "host_files.*"),
    "status": ("status", "status.*"),
    "forks": ("forks", "forks.*"),
    "payload": ("payload", "payload.*"),
    "snapshot": ("snapshot", "snapshot.*"),
    "output": ("output", "output.*"),
    "recovery": ("recovery", "recovery.*"),
    "verify": ("verify", "verify.*"),
    "diff": ("diff", "diff.*"),
    "reader": ("reader", "reader.*"),
    "plan": ("plan", "plan.*"),
    "procedure": ("procedure", "procedure.*"),
    "record": ("record", "record.*"),
    "packer": ("packer",),
    "binaries": ("binaries", "binaries.*"),
    "images": ("images", "images.*"),
    "bundle": ("bundle", "bundle.*"),
    "store": ("store", "store.*"),
    "pki": ("pki", "pki.*"),
    "spec": ("spec", "spec.*", "kubernetes", "releases", "upstream"),
    "steps": ("steps",),
    "system": ("system", "system.*"),
    "base": ("bundlegen", "addresses", "durations", "errors", "layout"),
}
RANK = {layer: rank for rank, layer in enumerate(reversed(LAYERS))}

# The modules that do I/O, or import one that does. All others must be pure, including the whole of plan/.
IO_MODULES = (
    "__main__",
    "cli",
    "commands.*",
    "change.*",
    "host_files.*",
    "status.*",
    "forks.*",
    "payload.*",
    "snapshot.*",
    "output.*",
    "diff.*",
    "verify.*",
    "reader.*",
    "manual.pages",
    "record.files",
    "binaries.pack",
    "binaries.sources",
    "images.archive",
    "images.pack",
    "bundle.payload_entries",
    "bundle.pieces",
    "bundle.stub",
    "store.*",
    "pki.entropy",
    "spec.load",
    "spec.referenced_files",
    "spec.spec_file",
    "system.activity",
    "system.archives",
    "system.clock",
    "system.console",
    "system.files",
    "system.pager",
    "system.process",
    "system.signals",
    "system.threads",
    "system.git",
    "system.workers",
)

# Modules that match IO_MODULES but must be pure, because the planner uses them.
PURE_EXCEPTIONS = (
    "store.compact_members",
    "store.entries",
    "store.field_types",
    "store.formats",
    "store.history",
    "store.history_lines",
    "store.lineage",
    "store.migration",
    "store.receipt_order",
    "store.snapshots",
    "store.stored_payload",
    "store.ways_out",
)

# Packaged templates are as constant as the code, so reading them through this module does not count as I/O.
RESOURCE_READER = "system.resources"

# Standard library modules that give access to the disk, subprocesses, the clock, randomness or the network.
IO_LIBRARIES = {
    "asyncio",
    "fcntl",
    "glob",
    "io",
    "multiprocessing",
    "os",
    "random",
    "secrets",
    "shutil",
    "signal",
    "socket",
    "subprocess",
    "sys",
    "tempfile",
    "threading",
    "time",
    "uuid",
}


@cache
def parse_modules() -> dict[str, ast.Module]:
    """Return the syntax tree of every module, by its dotted name without ``bundlegen.``."""
    trees = {}
    for file in sorted(PACKAGE.rglob("*.py")):
        parts = file.relative_to(PACKAGE.parent).with_suffix("").parts
        name = ".".join(parts[1:] if parts[-1] != "__init__" else parts[1:-1]) or "bundlegen"
        trees[name] = ast.parse(file.read_text(encoding="utf-8"))
    return trees


def matches_any(name: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def get_layer(name: str) -> str:
    layers = [layer for layer, patterns in LAYERS.items() if matches_any(name, patterns)]
    assert len(layers) == 1, f"bundlegen.{name} must be in exactly one of LAYERS, but is in {layers}"
    return layers[0]


def is_pure(name: str) -> bool:
    return name in PURE_EXCEPTIONS or not matches_any(name, IO_MODULES)


@cache
def list_imports(tree: ast.AST) -> set[str]:
    """Return the dotted names that a module imports. ``from a import b`` counts as both ``a`` and ``a.b``."""
    names: set[str] = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            names.add(node.module)
            names.update(f"{node.module}.{alias.name}" for alias in node.names)
    return names


def build_import_graph() -> dict[str, set[str]]:
    """Return the modules of the package that each module imports."""
    trees = parse_modules()
    graph = {}
    for name, tree in trees.items():
        imported = {path.removeprefix("bundlegen.") for path in list_imports(tree) if path.startswith("bundlegen.")}
        graph[name] = (imported & trees.keys()) - {name}
    return graph


def find_cycle(graph: Mapping[str, set[str]]) -> list[str]:
    """Return the modules of one import cycle, or an empty list if there is none."""
    try:
        tuple(TopologicalSorter(graph).static_order())
    except CycleError as error:
        return list(error.args[1])
    return []


def test_every_module_is_in_one_layer() -> None:
    assert {"cli", "change.build", "spec.model", "store.store", "system.process"} <= parse_modules().keys()
    assert {get_layer(name) for name in parse_modules()} == LAYERS.keys()


def test_every_pattern_matches_a_module() -> None:
    patterns = [*IO_MODULES, *PURE_EXCEPTIONS, *(pattern for layer in LAYERS.values() for pattern in layer)]
    assert [pattern for pattern in patterns if not any(fnmatchcase(name, pattern) for name in parse_modules())] == []


def test_every_command_has_a_module_with_a_run_function() -> None:
    run_functions = {
        name.removeprefix("commands."): node
        for name, tree in parse_modules().items()
        for node in tree.body
        if name.startswith("commands.") and isinstance(node, ast.FunctionDef) and node.name == "run"
    }
    # This is not a command, but runs one for several specifications.
    del run_functions["multi_spec"]
    assert run_functions.keys() == {
        definition.module or command.replace("-", "_") for command, definition in COMMAND_DEFINITIONS.items()
    }
    for function in run_functions.values():
        assert [argument.arg for argument in function.args.args] == ["arguments", "console"]


def test_no_module_imports_a_higher_layer() -> None:
    upward_imports = [
        f"{name} ({get_layer(name)}) imports {other} ({get_layer(other)})"
        for name, imported in build_import_graph().items()
        for other in sorted(imported)
        if RANK[get_layer(other)] > RANK[get_layer(name)]
    ]
    assert upward_imports == []


def test_there_are_no_import_cycles() -> None:
    assert find_cycle(build_import_graph()) == []


def test_every_package_has_one_layer_so_the_packages_form_no_cycle() -> None:
    layers: dict[str, set[str]] = {}
    graph: dict[str, set[str]] = {}
    for name, imported in build_import_graph().items():
        package = name.partition(".")[0]
        layers.setdefault(package, set()).add(get_layer(name))
        graph.setdefault(package, set()).update({other.partition(".")[0] for other in imported} - {package})
    assert {package: names for package, names in layers.items() if len(names) > 1} == {}
    assert find_cycle(graph) == []


def test_pure_modules_do_no_io() -> None:
    pure_modules = [name for name in parse_modules() if is_pure(name)]
    assert {name for name in parse_modules() if get_layer(name) == "plan"} < set(pure_modules)
    io_imports = {
        name: libraries
        for name in pure_modules
        if name != RESOURCE_READER
        and (libraries := IO_LIBRARIES & {path.split(".")[0] for path in list_imports(parse_modules()[name])})
    }
    assert io_imports == {}
    graph = build_import_graph()
    assert [f"{name} imports {other}" for name in pure_modules for other in graph[name] if not is_pure(other)] == []
