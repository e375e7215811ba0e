"""The code with which a bundle may change its host, cut out of the bundle's own installer. No I/O."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from bundlegen import layout
from bundlegen.bundle.effect_gate import GATE_FUNCTION
from bundlegen.bundle.effect_scope import EffectScope, get_bundle_scope
from bundlegen.diff.effect_table import ScriptTable, read_script_table
from bundlegen.diff.installer import EFFECTS_LAYER, split_installer
from bundlegen.diff.shell_script import ScriptPart
from bundlegen.diff.verb_rows import list_reachable_rows, list_verbs
from bundlegen.errors import UsageError
from bundlegen.reader import known_scripts
from bundlegen.reader.bundle_file import Bundle

_LINE_WIDTH: Final = 120
_WORD: Final = re.compile(r"\w+")
_ASSIGNED_NAME: Final = re.compile(r"\b([A-Z][A-Z_]*)=")
_RESTART_TABLE: Final = "EFFECTS"
_PATH_KEYS: Final = ("STATE_DIR", "PKI_DIR", "DATA_DIR")
_TERMS: Final = (
    "An effect is a function that changes the host or the cluster, and belongs to a group. A table has one row of "
    "allowed groups for each task, each verb, and each phase that all runs share, such as start."
)
_LIMITS: Final = (
    "The rest of the installer decides when to call these functions, and with which arguments. It also creates "
    "temporary files and containers that end with the run (scratch/). A rollback is never refused: it reverses what "
    "the journal lists, and uses the row rollback. The table guards against mistakes, and not against a malicious "
    "author, who could change a host from any line of the script."
)


def format_effect_extract(bundle: Bundle, row: str = "") -> str:
    """Return the functions that a bundle's task may call to change a host, after an introduction.

    Args:
        bundle: The bundle.
        row: What to show instead of the rows that the bundle is planned to use: a verb, which stands for every row
            that it can reach, or any other row of the table.

    Raises:
        UsageError: The installer has no table, or the table lacks the row.
    """
    scripts = {name: bundle.content(name) or b"" for name in (layout.INSTALLER, layout.IMAGE_SCRIPT)}
    parts = split_installer(scripts)
    table = read_script_table(parts)
    if not table.rows:
        raise UsageError(
            f"the installer in {bundle.path} has no table of allowed effects, as is the case before bundlegen 0.10",
            hint="any of its tasks can use all of effects/; extract the bundle, and read that part of install.sh",
        )
    verbs = list_verbs(parts)
    if row in verbs:
        scope = EffectScope(tuple(list_reachable_rows(parts, row)), ())
    else:
        scope = EffectScope((row,), ()) if row else get_bundle_scope(bundle.conf)
    if unknown := [name for name in scope.planned if name not in table.rows]:
        raise UsageError(
            f"the installer in {bundle.path} has no task or verb {unknown[0]}",
            hint=f"give --task one of these: {', '.join(sorted({*table.rows, *verbs}))}",
        )
    groups = _list_groups(table, scope.planned)
    code = _format_code(_select_parts(parts, table, groups), parts, table, groups)
    return "\n".join((*_format_introduction(bundle, table, scope), *code))


def _list_groups(table: ScriptTable, rows: Collection[str]) -> list[str]:
    """Return the groups that any of the rows allows, in the order of the table."""
    allowed = [group for row in rows for group in table.rows.get(row, ())]
    return [group for group in dict.fromkeys((*table.actions, *allowed)) if group in allowed]


def _format_introduction(bundle: Bundle, table: ScriptTable, scope: EffectScope) -> Iterator[str]:
    conf, version = bundle.conf, known_scripts.detect_installer_version(bundle)
    groups = _list_groups(table, scope.planned)
    yield from _format_comment(
        f"The code with which {bundle.path.name} of {conf['CHANGE']} may change a host. It is from the bundle's "
        f"{layout.INSTALLER}, which is {f'that of bundlegen {version}' if version else 'an UNKNOWN script'}."
    )
    yield f"# SHA-256: {known_scripts.get_manifest_checksum(bundle, layout.INSTALLER)}"
    yield "#"
    yield from _format_comment(_TERMS)
    yield "#"
    yield from _format_comment(
        f"These rows of the table ALLOWED_EFFECTS apply: {', '.join(scope.planned)}. They allow a run to:"
    )
    yield from (f"#   {group:16} {table.actions.get(group, '')}" for group in groups)
    yield (
        "# Under these rows, the installer refuses every other effect, except in a rollback."
        if groups
        else "#   change nothing"
    )
    if scope.exceptional:
        yield "#"
        yield from _format_comment(
            "On a host that is down, damaged or uninstalled, after an interrupted run, or in a rollback, other rows "
            "apply without a confirmation. To print the code of such a row, or that of any verb, add --task NAME."
        )
        for row in scope.exceptional:
            further = [group for group in _list_groups(table, [row]) if group not in groups]
            yield from _format_comment(" ".join(further) or "no further group", label=f"  {row:16} ")
        if further := [group for group in _list_groups(table, scope.exceptional) if group not in groups]:
            yield "# These further groups allow a run to:"
            yield from (f"#   {group:16} {table.actions.get(group, '')}" for group in further)
        if bundle.is_control_plane:
            yield "# The steps of the change can also run these rows: link, apply-config, upgrade."
    yield "#"
    yield from _format_comment(_LIMITS)
    yield "#"
    paths = ", ".join(f"{key} is {conf[key]}" for key in _PATH_KEYS if conf.get(key))
    yield from _format_comment(
        f"CONF holds the bundle's settings, in which {paths}. HOST_STATE_DIR is STATE_DIR, and ROOT is empty without "
        "--root. Without --effects, this command lists the bundle's files."
    )


def _format_comment(text: str, label: str = "") -> list[str]:
    indent = f"# {' ' * len(label)}"
    return textwrap.wrap(
        text,
        _LINE_WIDTH,
        initial_indent=f"# {label}",
        subsequent_indent=indent,
        break_on_hyphens=False,
        break_long_words=False,
    )


def _select_parts(parts: Sequence[ScriptPart], table: ScriptTable, groups: Collection[str]) -> list[ScriptPart]:
    """Return the allowed functions, with the helpers and variables in ``effects/`` that they use, in script order."""
    effects = [part for part in parts if part.layer == EFFECTS_LAYER and part.code]
    selected = [part for part in effects if any(group in groups for group in table.functions.get(part.name, ()))]
    helpers = [part for part in effects if part.name not in table.functions]
    newest = selected
    while newest:
        lines = (line for part in newest for line in part.code if not line.lstrip().startswith("#"))
        words = set(_WORD.findall("\n".join(lines)))
        newest = [part for part in helpers if part not in selected and words & set(_list_defined_names(part))]
        selected = [*selected, *newest]
    return [part for part in effects if part in selected]


def _list_defined_names(part: ScriptPart) -> list[str]:
    return [part.name, *(_ASSIGNED_NAME.findall(part.code[0]) if part.kind == "variable" else ())]


def _format_code(
    selected: Sequence[ScriptPart], parts: Sequence[ScriptPart], table: ScriptTable, groups: Sequence[str]
) -> Iterator[str]:
    """Yield the gate, and then the source files in the order of their first group. Files of helpers come last."""

    def rank_file(file: str) -> int:
        used = {group for part in selected if part.file == file for group in table.functions.get(part.name, ())}
        return next((index for index, group in enumerate(groups) if group in used), len(groups))

    shown = [part for part in parts if part.name == GATE_FUNCTION]
    for file in sorted(dict.fromkeys(part.file for part in selected), key=rank_file):
        shown.append(next(part for part in parts if part.file == file))
        shown += [part for part in selected if part.file == file and part is not shown[-1]]
    if "files" in groups and "configuration" not in groups:
        # This table decides which files the task must leave alone.
        shown += [part for part in parts if part.name == _RESTART_TABLE]
    previous = None
    for part in shown:
        if part.comments or previous is None or (previous.kind, part.kind) != ("variable", "variable"):
            yield ""
        yield from (*part.comments, *part.code)
        previous = part
