"""copy_file_content, which copies every installed file, copies exactly what cat would copy."""

import subprocess

import pytest

from bundlegen.bundle import install_script

LIMIT = 16384  # This is MAX_BUILTIN_COPY_BYTES.
CONTENTS = {
    "empty": b"",
    "blank lines at both ends": b"\n\n text \t\n\n",
    "no final newline": b"text",
    "printf and read syntax": b"-n %s \\n \\\n",
    "NUL": b"before\0after",
    "leading NUL": b"\0after",
    "bytes that bash uses internally": b"a\x01\x7f\x01b",
    "not ASCII": b"caf\xc3\xa9 \xff\n",
    **{f"{size} bytes": b"x" * size for size in (LIMIT - 1, LIMIT, LIMIT + 1)},
}


def copy(source, destination, piped_input=None):
    program = install_script.load_script_parts()["effects/files.sh"] + 'copy_file_content "$@"'
    environment = {"LC_ALL": "C", "PATH": "/usr/bin:/bin"}
    argv = ["/bin/bash", "-c", program, "_", source, destination]
    return subprocess.run(argv, env=environment, input=piped_input, capture_output=True, check=False)


@pytest.mark.parametrize("case", CONTENTS)
def test_copy_is_identical_to_the_source(tmp_path, case):
    (tmp_path / "source").write_bytes(CONTENTS[case])
    result = copy(tmp_path / "source", tmp_path / "copy")
    assert (result.returncode, result.stdout, result.stderr) == (0, b"", b"")
    assert (tmp_path / "copy").read_bytes() == CONTENTS[case]


def test_pipe_is_read_only_once(tmp_path):
    content = b"before\0after"
    assert copy("/dev/stdin", tmp_path / "copy", piped_input=content).returncode == 0
    assert (tmp_path / "copy").read_bytes() == content


@pytest.mark.parametrize("name", ["missing", ".", "/proc/self/mem"])
def test_unreadable_source_is_an_error(tmp_path, name):
    result = copy(tmp_path / name, tmp_path / "copy")
    assert result.returncode == 1
    assert b"cat: " in result.stderr


def test_full_disk_is_an_error(tmp_path):
    (tmp_path / "source").write_text("text\n")
    result = copy(tmp_path / "source", "/dev/full")
    assert (result.returncode, result.stdout) == (1, b"")
    assert b"No space left" in result.stderr
