"""How an installer finds the unlock code in a file, on standard input and on a terminal."""

from __future__ import annotations

import json
import os
import pty
import random
import select
import subprocess
import termios
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from bundlegen.bundle.install_script import CALL, build_install_script
from bundlegen.pki import sealed_keys

_RANDOM = random.Random(0)
OTHERS = [sealed_keys.format_unlock_code(_RANDOM.getrandbits(sealed_keys.UNLOCK_CODE_BITS)) for _ in range(3000)]
OWN = next(code for code in OTHERS if {*"V01"} <= {*code})
OTHERS.remove(OWN)
OTHER = OTHERS[0]
TYPO = ("B" if OWN[0] != "B" else "C") + OWN[1:]
HUGE_TABLE = "".join(f"node{number}  {code}\n" for number, code in enumerate(OTHERS))
SCRIPT = f"""
export LC_ALL=C
install_traps
CONF[HOST]=db1 CONF[CLUSTER]=shop HOST_STATE_DIR=${{0%/*}} UNLOCK_FILE=$1 attempts=0
open_box() {{ attempts=$((attempts + 1)); [[ $1 == {sealed_keys.parse_unlock_code(OWN)} ]]; }}
with_unlock_code open_box "the box is sealed"
echo "opened at attempt ${{attempts}}"
"""

ACCEPTED = {
    "no newline": OWN,
    "pasted row": f"db1  {OWN}\n",
    "lower case and spaces": OWN.lower().replace("-", " "),
    "no separators": OWN.replace("-", ""),
    "dashes of a word processor": OWN.replace("-", "\N{EN DASH}"),
    "lookalikes": OWN.replace("V", "U").replace("0", "O").replace("1", "l"),
    "arrow keys": f"\x1b[A{OWN[:9]}\x1b[D\x1bOC{OWN[9:]}",
    "bracketed paste": f"\x1b[200~{OWN}\x1b[201~",
    "addresses": f"HOST ADDRESS UNLOCK CODE\ndb9 10.0.0.9 {OTHER}\ndb1 10.0.0.6 {OWN}\n",
    "note": f"db1 {OWN} (rack 4, given to Ann on 3 May)\n",
    "label": f"Unlock code for db1: {OWN}\n",
    "numbered list": f"1. db9 {OTHER}\n2. DB1.example.net {OWN}\n",
    "names on their own lines": f"db9\n{OTHER}\ndb1\n{OWN}\n",
    "carriage returns": f"db9 {OTHER}\rdb1 {OWN}\r",
    "title of 27 characters": f"Unlock codes of the shop cluster\n{OWN}\n",
    "JSON": json.dumps({"db9": OTHER, "db1": OWN}),
    "escaped JSON": json.dumps({"stdout": f"{OTHER}\n{OWN}\n"}),
    "Markdown": f"| Host | Code |\n|---|---|\n| db1 | `{OWN}` |\n",
    "wrapped": f"db1  {OWN[:18]}\r\n     {OWN[18:]}\r\n",
    "several codes for the host": f"db1 {OTHER}\ndb1 {OWN}\ndb1 {OTHERS[1]}\n",
    "two clusters": f"# test\ndb1 {OTHER}\n# shop\ndb1 {OWN}\n",
    "wrong label": f"db1 {OTHER}\ndb2 {OWN}\n",
    "UTF-16": f"db9 {OTHER}\r\ndb1 {OWN}\r\n".encode("utf-16"),
    "big-endian UTF-16": f"\ufeffdb1 {OWN}".encode("utf-16-be"),
    "last of thousands": f"{HUGE_TABLE}\n\ndb1 {OWN}\n",
}
REFUSED = {
    "blank": (" \r\n\n", "is empty"),
    "other host": (f"HOST  UNLOCK CODE\ndb9  {OTHER}\n", "belongs to another host"),
    "typo": (TYPO, "it contains a typo"),
    "typo in a table": (f"db10 {OTHER}\ndb1 10.0.0.6 {TYPO}\n", "it contains a typo"),
    "missing character": (OWN[:-1], "it has 26 letters and digits instead of 27"),
    "prose": ("This is not the file that you were looking for. " * 3, "nothing that looks like a code"),
    "too many codes": (HUGE_TABLE, "too long to search"),
    "too large": ("." * (2 << 20) + OWN, "too long to search"),
}


@pytest.fixture
def script(tmp_path: Path) -> Path:
    path = tmp_path / "unlock.sh"
    path.write_text(build_install_script().decode().removesuffix(CALL) + SCRIPT)
    return path


def run_with_file(script: Path, content: str | bytes) -> subprocess.CompletedProcess[str]:
    file = script.with_name("codes")
    file.write_bytes(content if isinstance(content, bytes) else content.encode())
    return subprocess.run(["bash", script, file], capture_output=True, text=True, check=False, start_new_session=True)


@contextmanager
def start_with_open_input(script: Path) -> Iterator[subprocess.Popen[str]]:
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(["bash", script, ""], text=True, start_new_session=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize("name", ACCEPTED)
def test_file_that_contains_the_code_works(script: Path, name: str) -> None:
    result = run_with_file(script, ACCEPTED[name])
    assert result.returncode == 0, result.stderr
    assert int(result.stdout.split()[-1]) <= 5


@pytest.mark.parametrize("name", REFUSED)
def test_file_without_the_code_is_refused_with_the_cause(script: Path, name: str) -> None:
    content, message = REFUSED[name]
    result = run_with_file(script, content)
    assert (result.returncode, message in result.stderr) == (2, True), result.stderr
    assert "bundlegen unlock-codes shop" in result.stderr
    assert not any(code[4:] in result.stderr for code in (OWN, OTHER))


def test_remembered_code_is_not_defeated_by_a_file_and_waits_for_no_input(script: Path) -> None:
    script.with_name("unlock-codes").write_text(f"{OTHER}\n{OWN}\n")
    assert run_with_file(script, "nonsense").returncode == 0
    with start_with_open_input(script) as process:
        assert process.wait(60) == 0


@pytest.mark.parametrize(
    ("code", "status"),
    [(OWN, 0), pytest.param(OTHER, 2, marks=pytest.mark.long("it waits for more input"))],
    ids=["right", "wrong"],
)
def test_standard_input_need_not_be_closed(script: Path, code: str, status: int) -> None:
    with start_with_open_input(script) as process:
        print(code, file=process.stdin, flush=True)
        assert process.wait(60) == status


class Terminal:
    """The script on a terminal that stays open afterward, as the operator's does."""

    def __init__(self, script: Path) -> None:
        self.keyboard, self.device = pty.openpty()
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), self.device)
        session = 'trap : INT; bash "$0" ""; echo "ended $?"; read -r line; echo "next: ${line}."'
        argv = ["env", "--default-signal", "setsid", "--ctty", "bash", "-c", session, script]
        self.process = subprocess.Popen(argv, **streams)
        self.screen = ""

    def read_until(self, text: str, count: int = 1) -> None:
        while self.screen.count(text) < count:
            assert select.select([self.keyboard], [], [], 60)[0], self.screen
            self.screen += os.read(self.keyboard, 65536).decode()

    def answer_prompt(self, number: int, keys: str) -> None:
        self.read_until("Unlock code for db1: ", number)
        # Bash postpones a signal that arrives between its prompt and its read, which is faster than anyone can type.
        (script,) = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        while "\nState:\tS" not in Path(f"/proc/{script}/status").read_text():
            time.sleep(0.01)
        os.write(self.keyboard, keys.encode())

    def assert_ends_cleanly(self, status: int) -> None:
        self.read_until(f"ended {status}")
        assert termios.tcgetattr(self.device)[3] & (termios.ECHO | termios.ICANON) == termios.ECHO | termios.ICANON
        os.write(self.keyboard, b"ls\n")
        self.read_until("next: ls.")
        assert not any(code[4:15] in self.screen for code in (OWN, OTHER))


@pytest.fixture
def terminal(script: Path) -> Iterator[Terminal]:
    terminal = Terminal(script)
    yield terminal
    terminal.process.kill()
    terminal.process.wait()
    os.close(terminal.keyboard)
    os.close(terminal.device)


def test_prompt_echoes_nothing_asks_again_and_takes_a_whole_pasted_table(terminal: Terminal) -> None:
    terminal.answer_prompt(1, f"{TYPO}\n")
    terminal.answer_prompt(2, f"db9 {OTHER}\ndb1 {OWN}\ndb8 {OTHER}")
    terminal.assert_ends_cleanly(0)
    assert "it contains a typo" in terminal.screen


@pytest.mark.parametrize(("key", "status"), [("\x03", 130), ("\x04\x04", 2)], ids=["Ctrl-C", "Ctrl-D"])
def test_canceled_prompt_restores_the_terminal(terminal: Terminal, key: str, status: int) -> None:
    terminal.answer_prompt(1, OWN[:16] + key)
    terminal.assert_ends_cleanly(status)
