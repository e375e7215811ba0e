"""The one install.sh, and image.sh, which it reads for what only images need: their parts, and how these are joined.

Every shell file in templates/install is a part; those of images have ``golden`` in their names. Control planes get an
install.sh of their own: the parts in templates/control-plane, and of the others only what these need. The results are
the same bytes in every bundle of a bundlegen version, because nothing but the parts goes in.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import Final

from bundlegen.bundle import conf, restart_effects, shell_library
from bundlegen.spec import etcd_flags
from bundlegen.system.resources import list_templates, read_template

GENERATED_TABLES: Final[Mapping[str, Callable[[], str]]] = {
    "keys": conf.render_conf_shell_table,
    "effects": restart_effects.render_effects_shell_table,
    "gates": etcd_flags.render_feature_gate_table,
}
"""What is made from tables of the program: the keys of bundle.conf, what a changed file costs, etcd's feature gates."""

_FIRST: Final = ("golden/header.sh", "header.sh", "main.sh")
"""What a reader begins with: the header, and the table of contents."""
CONTROL_PLANE_PARTS: Final = (
    "header.sh",
    "main.sh",
    "usage.sh",
    "preflight.sh",
    "etcd_client.sh",
    "api_server.sh",
    "next_steps.sh",
    "join.sh",
    "health.sh",
    "rollback.sh",
)
"""The parts in templates/control-plane, in order."""
_DIALECT = "# shellcheck shell=bash\n"
CALL: Final = 'main "$@"\n'


def join_script_parts(names: Iterable[str], parts: Mapping[str, str]) -> str:
    """The text of a script from the texts of its parts, by name. Raises KeyError for a missing part, ValueError for a
    wrong one.

    A part's line for shellcheck goes, as the header has the shebang, and its first comment gets the part's name.
    """
    texts = []
    for name in names:
        text = parts[name]
        if not text.startswith((_DIALECT, "#!")):
            raise ValueError(f"{name} does not begin with {_DIALECT.strip()!r}")
        if "\r" in text or not text.endswith("\n"):
            raise ValueError(f"{name} must have LF line ends, and end with one")
        text = re.sub(rf"\A{_DIALECT}# ", f"# {name}: ", text)
        texts.append(text.removeprefix(_DIALECT).strip("\n") + "\n")
    return "\n".join(texts)


@cache
def load_script_parts() -> Mapping[str, str]:
    """The texts of all parts by name, those of tables included, in the order in which they are joined."""
    files = [name.removeprefix("install/") for name in list_templates() if name.startswith("install/")]
    scripts = {name: read_template(f"install/{name}") for name in files if name.endswith(".sh")}
    first = {name: scripts.pop(name) for name in _FIRST}
    return first | {name: f"{_DIALECT}{table()}" for name, table in GENERATED_TABLES.items()} | scripts


@cache
def build_install_script() -> bytes:
    """The bytes of install.sh, the same for every host. Its last line calls ``main``, so a script that is cut off does
    nothing."""
    return f"{join_script_parts((name for name in load_script_parts() if 'golden' not in name), load_script_parts())}\n{CALL}".encode()


@cache
def build_image_script() -> bytes:
    """The bytes of image.sh, which defines functions and constants, and calls nothing."""
    return join_script_parts((name for name in load_script_parts() if "golden" in name), load_script_parts()).encode()


@cache
def build_control_plane_script() -> bytes:
    """The bytes of the install.sh of control planes, the same for every one of them."""
    own = join_script_parts(
        CONTROL_PLANE_PARTS, {name: read_template(f"control-plane/{name}") for name in CONTROL_PLANE_PARTS}
    )
    own += f"\n{conf.render_conf_shell_table(conf.CONTROL_PLANE_KEYS)}"
    # These functions are called through names that are built at run time.
    dispatched = (
        "do_rollback do_uninstall check_root check_tools check_architecture check_systemd check_clock check_trust"
    )
    shared = shell_library.extract_needed_definitions(
        own + dispatched, (text for name, text in load_script_parts().items() if "golden" not in name)
    )
    return f"{own}\n{shared}\n{CALL}".encode()
