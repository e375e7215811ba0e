"""Lint that the installers' directories are layers, whose functions call only their own layer or a lower one.

``checks/``, ``health/`` and ``facts/`` are below ``effects/``. Together with test_effects.py, this shows that they
change neither the host nor the cluster.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

import pytest

from bundlegen.bundle import install_script
from tests.lint.syntax import list_functions, parse_calls
from tests.support.prerequisites import require_command

PARTS = install_script.load_script_parts()
CONTROL_PLANE_PARTS = install_script.load_control_plane_parts()
both_installers = pytest.mark.parametrize("parts", [PARTS, CONTROL_PLANE_PARTS], ids=["member", "control-plane"])
LAYERS = ("main.sh", *re.findall(r"^#   (\w+)/ ", PARTS["header.sh"], re.MULTILINE))
"""The layers from the top down, as the script's header lists them for its readers."""


def get_layer(part: str) -> int:
    return LAYERS.index(part.partition("/")[0])


def find_upward_calls(parts: Mapping[str, str]) -> set[tuple[str, str]]:
    """Return each caller with the function of a higher layer that it calls or passes as a callback.

    An argument counts as a callback only if it contains an underscore, because names such as ``fail`` are also words.
    """
    layers = {name: get_layer(part) for part, text in parts.items() for name in list_functions(text)}
    return {
        (call.function, word)
        for part, text in parts.items()
        for call in parse_calls(text, part)
        for position, word in enumerate(call.words)
        if word in layers and (position == 0 or "_" in word) and layers[word] < get_layer(part)
    }


@pytest.fixture(autouse=True)
def require_shfmt() -> None:
    require_command("shfmt")


def test_header_lists_every_directory() -> None:
    assert {part.partition("/")[0] for part in PARTS if "/" in part} == set(LAYERS[1:])


def test_layers_that_must_change_nothing_are_below_effects() -> None:
    assert {"health", "checks", "facts"} <= set(LAYERS[LAYERS.index("effects") :])


@both_installers
def test_functions_call_only_their_own_layer_or_a_lower_one(parts: Mapping[str, str]) -> None:
    assert find_upward_calls(parts) == set()


@both_installers
def test_preflight_checks_are_defined_in_checks(parts: Mapping[str, str]) -> None:
    """run_checks calls them by a computed name, so a check in a higher layer could change the host unnoticed."""
    files = {part for part, text in parts.items() if any(name.startswith("check_") for name in list_functions(text))}
    assert {part for part in files if not part.startswith("checks/")} == set()


def test_shared_code_reaches_a_control_plane_only_through_its_role_files() -> None:
    own_parts = install_script.read_shell_files("control-plane")
    shared_parts = install_script.read_shell_files("shared")
    assert shared_parts.keys().isdisjoint(own_parts | install_script.read_shell_files("install"))
    files = {name: part for part, text in own_parts.items() for name in list_functions(text)}
    called = {
        word
        for part in shared_parts
        for call in parse_calls(PARTS[part], part)
        for word in call.words
        if word in files and "_" in word
    }
    assert called == {name for name, part in files.items() if part.endswith("/role.sh")}


def test_only_one_file_parses_the_member_lists() -> None:
    """All other code looks members up in its tables."""
    pattern = re.compile(r"\$\{\w*(member|MEMBERS\[.\]|VOTERS\[.\])(%%=\*|#\*=)|CONF\[MEMBERS_BEFORE\]")
    assert [part for part, text in PARTS.items() if pattern.search(text)] == ["bundle/members.sh"]


@pytest.mark.parametrize(
    "line", ["write_file", "if ! write_file; then :; fi", 'echo "$(write_file)"', "retry 1 1 write_file"]
)
def test_upward_call_is_detected(line: str) -> None:
    parts = {"checks/a.sh": f"check_a() {{\n  {line}\n}}\n", "effects/b.sh": "write_file() {\n  check_a\n}\n"}
    assert find_upward_calls(parts) == {("check_a", "write_file")}
