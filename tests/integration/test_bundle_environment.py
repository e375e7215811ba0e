"""The makeself stub under hostile conditions: environment variables, pipes, truncated copies and unsafe targets."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from bundlegen.bundle.stub import MakeselfStub, make_stub
from bundlegen.reader import bundle_file
from tests.support.bundle_files import SHELLS, make_probe_bundle, read_probe_output, run_bundle_file
from tests.support.prerequisites import require_command

pytestmark = pytest.mark.long("it shows the stub's defenses, and a checksum pins the stub between releases")

# Every command and builtin that the stub uses, including those in the lines that reset the environment.
STUB_COMMANDS = (
    *("awk", "basename", "cat", "cd", "chmod", "cut", "dd", "df", "dirname", "echo", "eval", "exec", "exit", "expr"),
    *("export", "find", "gzip", "head", "id", "mktemp", "mkdir", "printf", "pwd", "read", "return", "rm", "sed", "set"),
    *("sha256sum", "shift", "stat", "tail", "tar", "test", "tr", "trap", "type", "umask", "unset", "wc", "which", "["),
)
COPY_AGAIN_HINT = "Copy the bundle again and compare its SHA-256 with SHA256SUMS."


@pytest.fixture(scope="module")
def stub() -> MakeselfStub:
    return make_stub()


@pytest.fixture(params=SHELLS)
def shell(request: pytest.FixtureRequest) -> list[str]:
    args = SHELLS[request.param]
    require_command(args[0])
    return args


@pytest.fixture
def bundle_path(tmp_path: Path, stub: MakeselfStub) -> Path:
    return make_probe_bundle(tmp_path, stub, images=2)


@pytest.fixture(params=["bash", "as sh"])
def bash(request: pytest.FixtureRequest, tmp_path: Path) -> list[str]:
    """Run bash under its own name and as ``sh``, which is a link to bash on many hosts."""
    if request.param == "bash":
        return ["bash"]
    (tmp_path / "sh").symlink_to(shutil.which("bash") or "/bin/bash")
    return [str(tmp_path / "sh")]


@pytest.mark.parametrize("args", [[], ["--check"], ["--list"], ["--info"], ["--noexec", "--target", "new"]])
def test_exported_shell_functions_are_not_called(bash: list[str], bundle_path: Path, args: list[str]) -> None:
    marker = bundle_path.parent / "called"
    functions = {f"BASH_FUNC_{name}%%": f"() {{ : >> '{marker}'; command {name} \"$@\"; }}" for name in STUB_COMMANDS}
    result = run_bundle_file(bash, bundle_path, *args, extra_env=functions)
    assert result.returncode == 0, result.stderr
    assert not marker.exists()
    assert (bundle_path.parent / "probe" / "where").exists() is (args == [])


@pytest.mark.parametrize(
    "variables",
    [
        {"TAR_OPTIONS": "--checkpoint=1 --checkpoint-action=exec=TOUCH"},
        {"TAR_OPTIONS": "--to-command=TOUCH"},
        {"TAR_OPTIONS": "--exclude=install.sh"},
        {"BASH_ENV": "SCRIPT", "ENV": "SCRIPT"},
        {"SHA_ARG": "; TOUCH"},
        {"finish": "TOUCH"},
        {"GUESS_MD5_PATH": "/nowhere"},
        {"CDPATH": "/"},
        {"GZIP": "-9"},
        {"POSIXLY_CORRECT": "1"},
        {"SETUP_NOCHECK": "1"},
        {"BASH_VERSION": "5.2"},
    ],
    ids=lambda environment: "-".join(environment),
)
def test_environment_variables_do_not_affect_unpacking(
    shell: list[str], bundle_path: Path, variables: dict[str, str]
) -> None:
    marker, script = bundle_path.parent / "called", bundle_path.parent / "script"
    script.write_text(f"touch {marker}\n")
    environment = {
        name: value.replace("TOUCH", f"touch {marker}").replace("SCRIPT", str(script))
        for name, value in variables.items()
    }
    result = run_bundle_file(shell, bundle_path, extra_env=environment)
    assert (result.returncode, result.stdout, result.stderr) == (0, "", "")
    assert "install.sh" in read_probe_output(bundle_path, "unpacked").split()
    if "ENV" not in variables:  # The shell sources that file before the stub's first line runs.
        assert not marker.exists()


def test_setup_nocheck_does_not_disable_checksum(shell: list[str], bundle_path: Path) -> None:
    content = bytearray(bundle_path.read_bytes())
    content[len(bundle_file.read_bundle(bundle_path).stub) + 30] ^= 1
    bundle_path.write_bytes(content)
    result = run_bundle_file(shell, bundle_path, SETUP_NOCHECK="1")
    assert (result.returncode, result.stdout) == (12, "")
    assert COPY_AGAIN_HINT in result.stderr
    assert [path.name for path in bundle_path.parent.glob("bundlegen-unpack*")] == []


def test_truncated_bundle_exits_12_and_reports_its_size(shell: list[str], bundle_path: Path) -> None:
    content = bundle_path.read_bytes()
    start = content.index(b"\nORIG_UMASK=")
    for length in (
        start,
        start + 1,
        5000,
        9000,
        20000,
        len(bundle_file.read_bundle(bundle_path).stub),
        len(content) - 1,
    ):
        bundle_path.write_bytes(content[:length])
        for args in ([], ["--check"], ["--", "preflight"]):
            result = run_bundle_file(shell, bundle_path, *args)
            assert (result.returncode, result.stdout) == (12, ""), (length, result)
            assert f"{length}" in result.stderr
            assert COPY_AGAIN_HINT in result.stderr
    assert not (bundle_path.parent / "probe" / "where").exists()


def test_bundle_truncated_in_first_block_fails(shell: list[str], bundle_path: Path) -> None:
    """Truncation inside the leading comments cannot be detected, because the shell then runs an empty script."""
    content = bundle_path.read_bytes()
    for length in range(content.index(b"\n{\n") + 3, content.index(b"\n}\n"), 97):
        bundle_path.write_bytes(content[:length])
        assert run_bundle_file(shell, bundle_path).returncode != 0, length
    assert not (bundle_path.parent / "probe" / "where").exists()


@pytest.mark.parametrize("source", ["stdin", "cat"])
def test_bundle_read_from_stdin_exits_2_with_hint(shell: list[str], bundle_path: Path, source: str) -> None:
    with bundle_path.open("rb") as file, subprocess.Popen(["cat", bundle_path], stdout=subprocess.PIPE) as cat:
        result = subprocess.run(
            shell,
            stdin=file if source == "stdin" else cat.stdout,
            cwd=bundle_path.parent,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
            env={
                "PATH": os.environ["PATH"],
                "PROBE_DIR": str(bundle_path.parent / "probe"),
                "TMPDIR": str(bundle_path.parent),
            },
        )
    assert (result.returncode, result.stdout) == (2, "")
    assert "sh infra0.run" in result.stderr
    assert not (bundle_path.parent / "probe").exists()


def test_unpacked_files_are_private_with_any_umask(shell: list[str], bundle_path: Path) -> None:
    before = os.umask(0)
    try:
        assert run_bundle_file(shell, bundle_path, "--noexec", "--target", "new").returncode == 0
    finally:
        os.umask(before)
    modes = {
        path.stat().st_mode & 0o077 for path in [bundle_path.parent / "new", *(bundle_path.parent / "new").rglob("*")]
    }
    assert modes == {0}


@pytest.mark.parametrize("args", [["--noexec", "--target"], ["--target"], ["--keep"]])
@pytest.mark.parametrize(
    "existing", ["directory", "empty directory", "file", "symlink", "dangling symlink", "current directory"]
)
def test_existing_target_is_refused(shell: list[str], bundle_path: Path, existing: str, args: list[str]) -> None:
    target, victim = bundle_path.parent / "bundle", bundle_path.parent / "victim"
    victim.mkdir()
    match existing:
        case "directory":
            target.mkdir()
            (target / "files").symlink_to(victim)
        case "empty directory":
            target.mkdir()
        case "file":
            target.write_text("")
        case "symlink":
            target.symlink_to(victim)
        case "dangling symlink":
            target.symlink_to(victim / "nothing")
        case _:
            target = bundle_path.parent
    if existing == "current directory" and args == ["--keep"]:
        pytest.skip("--keep chooses its own directory name")
    name = "." if existing == "current directory" else "bundle"
    result = run_bundle_file(shell, bundle_path, *args, *([] if args == ["--keep"] else [name]))
    assert (result.returncode, result.stdout) == (2, "")
    assert list(victim.iterdir()) == []
    assert not (bundle_path.parent / "probe" / "where").exists()


@pytest.mark.parametrize("parent_kind", ["foreign parent", "foreign ancestor", "world-writable"])
def test_target_that_other_users_can_replace_is_refused(shell: list[str], bundle_path: Path, parent_kind: str) -> None:
    if os.geteuid() != 0:
        pytest.skip("chown requires root")
    directory = bundle_path.parent / "theirs"
    directory.mkdir()
    inner = directory
    match parent_kind:
        case "foreign parent":
            os.chown(directory, 65534, 65534)
        case "foreign ancestor":
            os.chown(directory, 65534, 65534)
            inner = directory / "ours"
            inner.mkdir()
        case _:
            directory.chmod(0o777)
    result = run_bundle_file(shell, bundle_path, "--noexec", "--target", str(inner / "new"))
    assert result.returncode == 2
    assert str(directory) in result.stderr
    assert list(inner.iterdir()) == []
    # The sticky bit, as on /tmp, stops other users from replacing the directory.
    if parent_kind == "world-writable":
        directory.chmod(0o1777)
        assert run_bundle_file(shell, bundle_path, "--noexec", "--target", str(directory / "new")).returncode == 0
