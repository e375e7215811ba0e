"""print_file, which copies every installed file, prints exactly what cat would print."""

import subprocess
from pathlib import Path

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


def run_print_file(file, stdout=subprocess.PIPE, piped_input=None):
    program = install_script.load_script_parts()["core/files.sh"] + 'print_file "$1"'
    environment = {"LC_ALL": "C", "PATH": "/usr/bin:/bin"}
    argv = ["/bin/bash", "-c", program, "_", file]
    return subprocess.run(argv, env=environment, input=piped_input, stdout=stdout, stderr=subprocess.PIPE, check=False)


@pytest.mark.parametrize("case", CONTENTS)
def test_output_is_identical_to_the_file(tmp_path, case):
    file = tmp_path / "file"
    file.write_bytes(CONTENTS[case])
    result = run_print_file(file)
    assert (result.returncode, result.stdout, result.stderr) == (0, CONTENTS[case], b"")


def test_pipe_is_read_only_once():
    content = b"before\0after"
    assert run_print_file("/dev/stdin", piped_input=content).stdout == content


@pytest.mark.parametrize("name", ["missing", ".", "/proc/self/mem"])
def test_unreadable_file_is_an_error(tmp_path, name):
    result = run_print_file(tmp_path / name)
    assert (result.returncode, result.stdout) == (1, b"")
    assert result.stderr.startswith(b"cat: ")


def test_full_disk_is_an_error(tmp_path):
    file = tmp_path / "file"
    file.write_text("text\n")
    with Path("/dev/full").open("wb") as full_disk:
        assert run_print_file(file, stdout=full_disk).returncode == 1
