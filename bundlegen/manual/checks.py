"""The reference of the checks, generated from the installer's tables and comments.

The description of a check is the comment above its function, ``check_NAME`` or ``hygiene_NAME``. A health check that
has no such function is described by a comment that starts with ``# Verdict "NAME":``. A description ends before the
first line with a label for developers, such as ``Globals:`` or ``Requires:``.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Final

from bundlegen.bundle import install_script
from bundlegen.manual.markdown import escape_text, render_table

_Row = tuple[str, str]

_FUNCTION_COMMENT: Final = r"((?:^#.*\n)+){prefix}_(\w+)\(\)"
_VERDICT_COMMENT: Final = re.compile(r'^ *# Verdict "([a-z0-9-]+)": (.*\n(?: *#(?! Verdict ).*\n)*)', re.MULTILINE)
_DEVELOPER_LABELS: Final = ("Arguments:", "Globals:", "Outputs:", "Requires:", "Returns:", "Source:")

_PAGE: Final = """\
# Checks

A check that fails or warns prints its remedy on the host. This page lists what each check looks for.

A check that is `ok` has passed, unless its text starts with "does not apply". One that is `unknown` applies but could
not run, and a line that starts with "Not checked:" gives its remedy. Only `failed` changes the exit status.

A terminal shows only the number of passed checks, followed by the other results. To list them all, add `| cat`.

## Preflight checks

A bundle runs the checks that apply to its change before it modifies an etcd host. If one fails, the bundle prints the
remedy and exits with status 11. To turn a failure into a warning, add `--ignore NAME`. The receipt records it.

To run the checks without installing anything:

```sh host
sudo sh /mnt/usb/prod-etcd-create/infra0.run -- preflight
```

{preflight}

## Health checks

[`bundlegen-health`](routine-care.md#check-cluster-health) runs these checks on an etcd host, and prints the remedy for
each problem. It exits with status 14 if one fails. A problem that would only prevent the next start of etcd is a
warning, except with `--before-reboot`.

{health}

## Control plane checks

The bundle of a [control plane](control-plane.md) runs these checks before an install. If one fails, the bundle prints
the remedy and exits with status 11. To turn a failure into a warning, add `--ignore NAME`.

{control_plane}

On a control plane, `bundlegen-health` also has these checks:

{control_plane_health}

## Hygiene checks

Before you share a [golden image](golden-images.md), `hygiene` looks for data that must not be cloned, and exits with
status 11 if it finds any. To accept a file, add `--allow PATH`. To turn a failure into a warning, add `--ignore NAME`.

{hygiene}
"""


def render_checks_page() -> str:
    """Return the page as Markdown."""
    member_script = install_script.build_install_script().decode()
    table = _read_check_table(member_script)
    functions = _describe_functions(member_script, "check")
    preflight, mandatory = _select_checks(table, "preflight"), _select_checks(table, "mandatory")
    health = {name: functions.get(name, "") for name, columns in table.items() if columns[0] != "-"}
    health |= _describe_verdicts(member_script)

    control_plane_script = install_script.build_control_plane_script().decode()
    control_plane_table = _read_check_table(control_plane_script)
    control_plane_functions = _describe_functions(control_plane_script, "check")
    image_script = install_script.build_image_script().decode()
    preflight_rows = _make_rows(preflight, functions, mandatory)
    control_plane_rows = _make_rows(
        _select_checks(control_plane_table, "preflight"),
        control_plane_functions,
        _select_checks(control_plane_table, "mandatory"),
    )
    control_plane_health_rows = _make_rows(
        ["components", "kubeadm-config", "member-list", "timers", "unfinished"],
        control_plane_functions | _describe_verdicts(control_plane_script),
    )
    hygiene = _read_words(image_script, "HYGIENE_CHECKS")
    return _PAGE.format(
        preflight=_render_checks(preflight_rows),
        health=_render_checks(_make_rows(health, health), _make_rows(preflight, functions)),
        control_plane=_render_checks(control_plane_rows, preflight_rows),
        control_plane_health=_render_checks(control_plane_health_rows),
        hygiene=_render_checks(_make_rows(hygiene, _describe_functions(image_script, "hygiene"))),
    )


def _make_rows(names: Iterable[str], descriptions: Mapping[str, str], mandatory: Collection[str] = ()) -> list[_Row]:
    rows = []
    for name in sorted(names):
        description = escape_text(descriptions.get(name, ""))
        rows.append((f"`{name}`", f"{description} **Cannot be ignored.**" if name in mandatory else description))
    return rows


def _render_checks(rows: Sequence[_Row], preflight_rows: Collection[_Row] = ()) -> str:
    """Return a table of checks, followed by the names of any that are described among the preflight checks."""
    table = render_table(("Check", "Description"), [row for row in rows if row not in preflight_rows])
    shared_names = ", ".join(row[0] for row in rows if row in preflight_rows)
    return f"{table}\n\nThese [preflight checks](#preflight-checks) run too: {shared_names}." if shared_names else table


def _read_check_table(script: str) -> dict[str, list[str]]:
    """Return the other columns of each row in a script's table of checks, by the name of the check."""
    return {name: columns for name, *columns in map(str.split, _read_constant(script, "CHECK_TABLE"))}


def _select_checks(table: Mapping[str, list[str]], wanted_property: str) -> list[str]:
    return [name for name, columns in table.items() if wanted_property in columns]


def _read_constant(script: str, name: str) -> list[str]:
    """Return the lines of a read-only string or array."""
    (value,) = re.findall(rf"^readonly {name}=['(]([^')]*)", script, re.MULTILINE)
    lines: list[str] = value.strip().splitlines()
    return lines


def _read_words(script: str, name: str) -> list[str]:
    return " ".join(_read_constant(script, name)).split()


def _describe_functions(script: str, prefix: str) -> dict[str, str]:
    """Return the description of each function ``PREFIX_NAME``, by the name of its check."""
    comments = re.findall(_FUNCTION_COMMENT.format(prefix=prefix), script, re.MULTILINE)
    return {function.replace("_", "-"): _extract_description(comment) for comment, function in comments}


def _describe_verdicts(script: str) -> dict[str, str]:
    """Return the description of each verdict that a comment introduces, by name."""
    return {name: _extract_description(comment) for name, comment in _VERDICT_COMMENT.findall(script)}


def _extract_description(comment: str) -> str:
    """Return the part of a comment that is meant for operators."""
    lines = (line.lstrip(" #") for line in comment.splitlines())
    return " ".join(takewhile(lambda line: not line.startswith(_DEVELOPER_LABELS), lines))
