"""Assembly of the installer scripts from their source files.

There are three scripts:

* ``install.sh`` for etcd members consists of the generated tables and every shell file in ``templates/install`` and
  ``templates/shared`` that does not have ``golden`` in its path.
* ``image.sh`` consists of the files that do. ``install.sh`` sources it for the golden-image verbs.
* ``install.sh`` for control planes consists of the shell files in ``templates/control-plane`` and ``templates/shared``.

Shared files may call only each other, and on a control plane the functions in the files named ``role.sh``.

The scripts contain no host-specific data, so each one is identical in every bundle of a bundlegen version.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import Final

from bundlegen.bundle import conf, effect_gate, effect_table, restart_effects
from bundlegen.bundle.script_layout import join_with_contents, sort_parts
from bundlegen.spec import etcd_flags
from bundlegen.system.resources import list_templates, read_template

GENERATED_TABLES: Final[Mapping[str, Callable[[], str]]] = {
    effect_gate.TABLE_PART: lambda: effect_gate.render_allowed_effects(effect_table.MEMBER_ROWS),
    "keys": conf.render_conf_shell_table,
    "effects": restart_effects.render_effects_shell_table,
    "gates": etcd_flags.render_feature_gate_table,
}
"""The parts that are generated from Python tables: allowed effects, bundle.conf keys, restarts and feature gates."""

CALL: Final = 'main "$@"\n'
"""The last line of an installer. All other code is in functions, so a truncated script does nothing."""

_SHELLCHECK_DIRECTIVE: Final = "# shellcheck shell=bash\n"


def join_script_parts(names: Iterable[str], parts: Mapping[str, str]) -> str:
    """Concatenate the named parts into one script, with a table of contents after the first one.

    Each part loses its shellcheck directive, and its opening comment is prefixed with its name.

    Args:
        names: The names of the parts to include, in order.
        parts: The text of each part, by name.

    Raises:
        KeyError: A part is missing.
        ValueError: A part starts with neither the directive nor a shebang, or has incorrect line endings.
    """
    texts = []
    for name in names:
        text = parts[name]
        if not text.startswith((_SHELLCHECK_DIRECTIVE, "#!")):
            raise ValueError(f"{name} does not begin with {_SHELLCHECK_DIRECTIVE.strip()!r}")
        if "\r" in text or not text.endswith("\n"):
            raise ValueError(f"{name} must use LF line endings and end with a newline")
        body = text.removeprefix(_SHELLCHECK_DIRECTIVE)
        if body.startswith("# "):
            body = f"# {name}: {body.removeprefix('# ')}"
        texts.append(body.strip("\n") + "\n")
    return join_with_contents(texts[0], texts[1:])


def read_shell_files(directory: str) -> dict[str, str]:
    """Return the text of each shell file below a directory of the templates, by its path in that directory."""
    return {
        name.removeprefix(f"{directory}/"): read_template(name)
        for name in list_templates()
        if name.startswith(f"{directory}/") and name.endswith(".sh")
    }


@cache
def load_script_parts() -> Mapping[str, str]:
    """Return the text of every part of the members' install.sh and image.sh, by name and in script order."""
    tables = {name: f"{_SHELLCHECK_DIRECTIVE}{render()}" for name, render in GENERATED_TABLES.items()}
    parts = read_shell_files("install") | read_shell_files("shared") | tables
    return {name: parts[name] for name in sort_parts(parts)}


@cache
def load_control_plane_parts() -> Mapping[str, str]:
    """Return the text of every part of the control planes' install.sh, by name and in script order."""
    parts = read_shell_files("control-plane") | read_shell_files("shared")
    allowed_effects = effect_gate.render_allowed_effects(effect_table.CONTROL_PLANE_ROWS)
    parts[effect_gate.TABLE_PART] = _SHELLCHECK_DIRECTIVE + allowed_effects
    parts["effects"] = load_script_parts()["effects"]
    parts["keys"] = _SHELLCHECK_DIRECTIVE + conf.render_conf_shell_table(conf.CONTROL_PLANE_KEYS)
    return {name: parts[name] for name in sort_parts(parts)}


def _is_golden_image_part(name: str) -> bool:
    return "golden" in name


@cache
def build_install_script() -> bytes:
    """Return the install.sh for etcd members."""
    parts = load_script_parts()
    script = join_script_parts((name for name in parts if not _is_golden_image_part(name)), parts)
    return f"{script}\n{CALL}".encode()


@cache
def build_image_script() -> bytes:
    """Return image.sh, which defines the functions and constants for golden images but runs nothing."""
    parts = load_script_parts()
    return join_script_parts(filter(_is_golden_image_part, parts), parts).encode()


@cache
def build_control_plane_script() -> bytes:
    """Return the install.sh for control planes."""
    parts = load_control_plane_parts()
    return f"{join_script_parts(parts, parts)}\n{CALL}".encode()


def build_host_selector() -> bytes:
    """Return the script that enroll.run and report.run start, which chooses one of the installers."""
    wrapping = read_template("shared/core/wrapping.sh").removeprefix(_SHELLCHECK_DIRECTIVE)
    return "\n".join((read_template("enroll/select_host.sh"), wrapping, CALL)).encode()
