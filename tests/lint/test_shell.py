"""Shell lints for the rendered templates and the standalone scripts."""

from __future__ import annotations

import re
from collections import Counter

import pytest

from bundlegen.binaries.downloads import render_download_script
from bundlegen.bundle import install_script
from bundlegen.bundle.render import Renderer
from bundlegen.spec import load
from bundlegen.system import resources
from tests.lint.syntax import list_calls_with_too_few_arguments, parse_calls
from tests.lint.tree import ROOT, check, shell_scripts
from tests.lint.variables import find_variable_problems

SHELLCHECK = ("shellcheck", "--norc", "--enable=all")
SHFMT = ("shfmt", "-i", "2", "-ci", "-bn", "-sr", "-d")
MAX_COLUMNS = 120
RENDERED = (
    "install.sh",
    "health-command.sh",
    "guard.sh",
    "snapshot-command.sh",
    "etcdctl-command.sh",
    "maintain-command.sh",
    "apply.sh",
    "control-plane.sh",
    "join-command.sh",
    "select_host.sh",
)
JOINED = ("install.sh", "control-plane.sh")
# The first three are disabled in header.sh. The others are about names that another file declares or uses.
EXCLUDED_IN_PARTS = "SC2310,SC2311,SC2312,SC2004,SC2034,SC2119,SC2120,SC2153,SC2154"


def list_installer_sources() -> list[str]:
    return [
        f"templates/{name}"
        for name in resources.list_templates()
        if re.match(r"(install|shared|control-plane)/.*\.sh$", name)
    ]


def list_shell_templates() -> set[str]:
    return {
        name
        for name in resources.list_templates()
        if name.removesuffix(".j2").endswith((".sh", ".bash")) or resources.read_template(name).startswith("#!")
    }


@pytest.fixture(scope="module")
def rendered() -> dict[str, str]:
    """Return the scripts that bundles contain, keyed by their names in RENDERED."""
    cluster = load.load_spec(ROOT / "examples/three-hosts.yaml").cluster
    *parts, call = install_script.build_install_script().decode().splitlines(keepends=True)
    return {
        # install.sh sources image.sh, so the two are linted as one script.
        "install.sh": "".join(parts) + install_script.build_image_script().decode() + "\n" + call,
        "health-command.sh": Renderer(cluster, "token").render_template("health-command.sh.j2"),
        "guard.sh": Renderer(cluster, "token").render_template("guard.sh.j2"),
        "apply.sh": Renderer(cluster, "token").render_template("apply.sh.j2", signer="ops@example.net"),
        "snapshot-command.sh": Renderer(cluster, "token").render_template("snapshot-command.sh.j2"),
        "etcdctl-command.sh": Renderer(cluster, "token").render_template("etcdctl-command.sh.j2"),
        "maintain-command.sh": Renderer(cluster, "token").render_template("maintain-command.sh.j2"),
        "control-plane.sh": install_script.build_control_plane_script().decode(),
        "join-command.sh": Renderer(cluster, "token").render_template("control-plane/join-command.sh.j2"),
        "select_host.sh": install_script.build_host_selector().decode(),
    }


def test_every_shell_template_is_linted() -> None:
    shell = list_shell_templates()
    packer = {name for name in shell if name.startswith("packer/scripts/")}
    parts = {
        f"{directory}/{name}"
        for directory in ("install", "shared", "control-plane")
        for name in install_script.read_shell_files(directory)
    }
    commands = {f"{name}.j2" for name in ("apply.sh", "guard.sh", "health-command.sh", "snapshot-command.sh")}
    commands |= {"control-plane/join-command.sh.j2", "etcdctl-command.sh.j2", "maintain-command.sh.j2"}
    commands |= {"binaries/download.sh.j2", "binaries/wrapper.sh.j2"}
    assert shell == parts | commands | {"stub/first.sh", "enroll/select_host.sh"} | packer
    assert packer


@pytest.mark.parametrize("name", [name for name in resources.list_templates() if name.startswith("packer/scripts/")])
def test_packer_script_passes_linters(name: str) -> None:
    text = resources.read_template(name)
    assert text.startswith("#!/bin/bash\n")
    assert "\nset -Eeuo pipefail\n" in text
    assert text.endswith('\nmain "$@"\n')
    check([*SHELLCHECK, "-"], stdin=text)
    check([*SHFMT, "-ln", "bash"], stdin=text)


def test_stub_prologue_is_posix_shell() -> None:
    """The prologue runs under the host's /bin/sh."""
    text = resources.read_template("stub/first.sh")
    check([*SHELLCHECK, "-"], stdin=text)
    check([*SHFMT, "-ln", "posix"], stdin=text)


def test_download_script_and_wrapper_are_posix_shell() -> None:
    cluster = load.load_spec(ROOT / "examples/three-hosts.yaml").cluster
    wrapper = Renderer(cluster, "token").render_template("binaries/wrapper.sh.j2", name="ctr")
    for text in (render_download_script(cluster, "amd64"), wrapper):
        check([*SHELLCHECK, "-"], stdin=text)
        check([*SHFMT, "-ln", "posix"], stdin=text)


@pytest.mark.parametrize("name", RENDERED)
def test_rendered_script_passes_linters(rendered: dict[str, str], name: str) -> None:
    text = rendered[name]
    assert text.startswith("#!/bin/bash")
    assert "\nset -Eeuo pipefail\n" in text
    if name not in JOINED:
        check([*SHELLCHECK, "-"], stdin=text)
    check([*SHFMT, "-ln", "bash"], stdin=text)


@pytest.mark.parametrize("path", list_installer_sources())
def test_installer_source_passes_shellcheck(path: str) -> None:
    check([*SHELLCHECK, f"--exclude={EXCLUDED_IN_PARTS}", path])


@pytest.mark.long("the default run checks each source file, and the variables of the joined script")
@pytest.mark.parametrize("name", JOINED)
def test_joined_script_passes_shellcheck(rendered: dict[str, str], name: str) -> None:
    check([*SHELLCHECK, "-"], stdin=rendered[name])


def test_every_return_names_its_status() -> None:
    """A rollback runs in the EXIT trap, where a bare `return` gives the status from before the trap."""
    bare = re.compile(r"(^|[;|&]) *return *($|;)", re.MULTILINE)
    assert [name for name in list_shell_templates() if bare.search(resources.read_template(name))] == []


def test_every_function_is_used() -> None:
    """Verbs and checks are called by a computed name, and makeself calls its own functions."""
    code = re.sub(r"(?m)^ *#.*", "", "".join(resources.read_template(name) for name in list_shell_templates()))
    mentions = Counter(re.findall(r"\w+", code))
    functions = re.findall(r"(?m)^(?!do_|check_|hygiene_|MS_)(\w+)\(\) ", code)
    assert functions
    assert [name for name in functions if mentions[name] == 1] == []


@pytest.mark.parametrize("name", JOINED)
def test_every_call_passes_the_arguments_that_its_function_needs(rendered: dict[str, str], name: str) -> None:
    """In a pipeline or a command substitution, an unbound argument can leave an empty result without ending the run."""
    assert list_calls_with_too_few_arguments(rendered[name]) == []


def test_installer_has_no_unused_or_unassigned_variable() -> None:
    assert find_variable_problems(install_script.load_script_parts().values()) == (set(), set())


def test_control_plane_installer_has_no_unassigned_variable() -> None:
    """It may have unused ones, because the shared files also define variables for a member's installer."""
    assert find_variable_problems(install_script.load_control_plane_parts().values()).unassigned == set()


def test_unused_and_unassigned_variables_are_detected() -> None:
    script = 'A=1 B=2\nf() { local c d; read -r e; echo "${A}${e}${F}${G-}$((c))"; }\n'
    assert find_variable_problems([script]) == ({"B", "d"}, {"F"})


def test_shfmt_has_not_reformatted_an_array_key(rendered: dict[str, str]) -> None:
    """shfmt formats `${TABLE[${dir}/name]}` as a division, and the added spaces change the key."""
    assert not re.findall(r".*\[\$\{\w+\} [-+*/] .*", "".join(rendered.values()))


def test_no_timeout_uses_the_wall_clock(rendered: dict[str, str]) -> None:
    """$SECONDS jumps when the clock is set during a first boot, which would shorten or extend a wait."""
    for name, text in rendered.items():
        assert not re.search(r"[({]SECONDS\b", text), name


@pytest.mark.parametrize("name", JOINED)
def test_no_function_is_defined_twice(rendered: dict[str, str], name: str) -> None:
    """Bash would silently use the later definition for the callers of both."""
    functions = re.findall(r"^(\w+)\(\) [{(]$", rendered[name], re.MULTILINE)
    assert len(functions) == len(set(functions)) > 0


@pytest.mark.parametrize("name", JOINED)
def test_no_warning_has_a_second_hint(rendered: dict[str, str], name: str) -> None:
    """Unlike the functions that print errors, these would drop it."""
    warnings = [call for call in parse_calls(rendered[name]) if call.words[0] in {"warn", "warn_unconfirmed"}]
    assert warnings
    assert [call.function for call in warnings if len(call.words) > 3] == []


@pytest.mark.parametrize("name", JOINED)
def test_main_is_called_on_the_last_line(rendered: dict[str, str], name: str) -> None:
    """A truncated script then only defines functions."""
    assert rendered[name].splitlines()[-1] == 'main "$@"'


def test_installer_sources_are_formatted() -> None:
    check([*SHFMT, *list_installer_sources()])


def test_standalone_scripts_pass_linters() -> None:
    scripts = [file.as_posix() for file in shell_scripts()]
    assert {".ci/run", ".ci/setup"} <= set(scripts)
    # The test stubs need only shellcheck's default checks.
    stubs = [name for name in scripts if name.startswith("tests/shell/")]
    check([*SHELLCHECK, *(name for name in scripts if name not in stubs)])
    check(["shellcheck", "--norc", *stubs])
    check([*SHFMT, *scripts])


def test_shell_template_lines_fit_the_column_limit() -> None:
    """Neither shfmt nor shellcheck limits line length."""
    long_lines = [
        f"templates/{name}:{number}"
        for name in sorted(list_shell_templates())
        for number, line in enumerate(resources.read_template(name).splitlines(), start=1)
        if len(line) > MAX_COLUMNS
    ]
    assert long_lines == []


def test_linters_reject_bad_scripts() -> None:
    with pytest.raises(pytest.fail.Exception, match="SC2086"):
        check([*SHELLCHECK, "-"], stdin="#!/bin/bash\necho $1\n")
    with pytest.raises(pytest.fail.Exception, match="orig"):
        check(SHFMT, stdin="if true; then\n        echo\nfi\n")
