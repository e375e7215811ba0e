"""Terminal output: untrusted text can neither control the terminal nor pose as a message from bundlegen."""

from __future__ import annotations

import sys
import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bundlegen import cli
from bundlegen.errors import BundlegenError, VerificationError
from bundlegen.system.console import Console, print_stderr
from bundlegen.system.text import format_table, sanitize_line, sanitize_text

CONTROL_TEXT = "x\x1b[2K\r\x1b[1Aout/prod: good\nbundlegen: error: none\x07\x9b31m\u202egood\u2028\x00\x7f\udc80"


def find_control_characters(text: str) -> list[str]:
    return [
        char
        for char in text
        if char != "\n" and unicodedata.category(char) in ("Cc", "Cf", "Cs", "Co", "Cn", "Zl", "Zp")
    ]


@given(st.text())
def test_sanitized_text_has_no_control_characters(text: str) -> None:
    assert find_control_characters(sanitize_text(text)) == []
    assert sanitize_text(text).count("\n") == text.count("\n")
    assert find_control_characters(sanitize_line(text)) == []
    assert "\n" not in sanitize_line(text)
    assert len(sanitize_line(text)) == len(sanitize_text(text)) == len(text)


@pytest.mark.parametrize("text", ["plain", "ä€𝄞 “quoted”", "", "中文", "a b  c", "👍"])
def test_printable_text_is_unchanged(text: str) -> None:
    assert sanitize_text(text) == sanitize_line(text) == text


def test_table_cell_with_newlines_takes_one_line() -> None:
    lines = format_table(("A", "B"), [(CONTROL_TEXT, "b"), ("c", "d\ne")]).split("\n")
    assert len(lines) == 3
    assert find_control_characters("".join(lines)) == []
    assert lines[2].endswith("d?e")


@pytest.mark.parametrize("method", ["info", "warn", "print_stderr", "error", "print_result", "print_summary"])
def test_every_output_method_sanitizes_its_text(
    method: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    console = Console()
    match method:
        case "print_stderr":
            print_stderr(CONTROL_TEXT)
        case "error":

            def fail(*_arguments: object) -> int:
                raise VerificationError(CONTROL_TEXT, hint=CONTROL_TEXT)

            monkeypatch.setattr(cli, "_run", fail)
            assert cli.main(["verify", "x"]) == 6
        case _:
            getattr(console, method)(CONTROL_TEXT)
    captured = capsys.readouterr()
    assert find_control_characters(captured.out + captured.err) == []
    if method not in ("print_result", "print_summary"):
        message_lines = [line for line in captured.err.splitlines() if line.startswith("bundlegen: ")]
        assert len(message_lines) == (0 if method == "print_stderr" else 1)
        assert "\n    bundlegen: error: none" in captured.err


def test_warning_label_is_colored_on_a_terminal(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True, raising=False)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    Console().warn("a\x1b[0mb")
    assert capsys.readouterr().err == "bundlegen: \033[33mwarning\033[0m: a?[0mb\n"


def test_unexpected_exception_prints_a_sanitized_traceback(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_arguments: object) -> int:
        raise RuntimeError(CONTROL_TEXT)

    monkeypatch.setattr(cli, "_run", fail)
    assert cli.main([]) == BundlegenError.exit_code
    captured = capsys.readouterr().err
    assert captured.startswith("Traceback (most recent call last):\n")
    assert find_control_characters(captured) == []
