"""What a script takes from the texts of another one."""

from __future__ import annotations

from bundlegen.bundle.install_script import build_control_plane_script
from bundlegen.bundle.shell_library import extract_needed_definitions

LIBRARY = """# shellcheck shell=bash
# A part.

MOST=3 # of what is counted
declare -A SEEN=()

# say TEXT: prints it.
say() {
  printf '%s\\n' "$1"
}

# count_all: uses what is above.
count_all() {
  if after "$1"; then say "${MOST}"; fi
}

after() {
  [[ -n $1 ]]
}

never_called() {
  SEEN[x]=y
}
"""


def test_what_is_called_comes_with_what_that_calls() -> None:
    taken = extract_needed_definitions("main() {\n  count_all x\n}\n", [LIBRARY])
    assert "MOST=3 # of what is counted\n" in taken
    assert "# say TEXT: prints it.\nsay() {" in taken
    assert "after() {" in taken
    assert "never_called" not in taken
    assert "SEEN" not in taken


def test_words_that_are_only_said_bring_nothing() -> None:
    assert extract_needed_definitions("# count_all\nmain() {\n  printf 'look after %s' it\n}\n", [LIBRARY]) == ""


def test_what_the_script_defines_itself_counts() -> None:
    taken = extract_needed_definitions('after() {\n  :\n}\n\nmain() {\n  count_all "$@"\n}\n', [LIBRARY])
    assert "count_all() {" in taken
    assert "after() {" not in taken


def test_control_planes_get_nothing_that_changes_members() -> None:
    """A word where a command may stand is enough to bring a function, and all that it calls."""
    assert b"change_members" not in build_control_plane_script()
