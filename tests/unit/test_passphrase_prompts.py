"""Passphrases that are typed on a terminal."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from bundlegen.errors import StoreError, UsageError
from bundlegen.store.passphrases import Passphrases

CORRECT = "correct horse battery staple"


@pytest.fixture
def typed(monkeypatch):
    """The lines that the user will type."""
    lines = []
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: True))
    monkeypatch.setattr("getpass.getpass", lambda _prompt: lines.pop(0))
    return lines


def decrypt(passphrases):
    return passphrases.decrypt(Path("ca.key"), b"key", lambda key, text: key if text == CORRECT.encode() else None)[0]


def test_new_passphrase_must_be_typed_twice_alike_within_three_attempts(typed):
    typed += [CORRECT, CORRECT + "s"] * 3 + ["short", CORRECT, CORRECT + "s", CORRECT, CORRECT]
    with pytest.raises(UsageError, match="do not match"):
        Passphrases().choose_new()
    assert Passphrases().choose_new() == CORRECT.encode()


def test_wrong_passphrase_can_be_typed_again(typed):
    typed += ["wrong", CORRECT]
    assert decrypt(Passphrases()) == b"key"


@pytest.mark.parametrize("options", [{"may_prompt": False}, {"is_optional": True}])
def test_command_that_must_not_wait_never_prompts(typed, options):
    typed.append(CORRECT)
    with pytest.raises(StoreError, match="no passphrase was given"):
        decrypt(Passphrases(**options))
