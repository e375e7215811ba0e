"""Unlock codes and deterministic sealing."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bundlegen.pki import sealing

numbers = st.integers(0, (1 << sealing.UNLOCK_CODE_BITS) - 1)


@given(numbers)
def test_unlock_code_has_nine_groups_and_encodes_its_number(number: int) -> None:
    code = sealing.format_unlock_code(number)
    assert [len(group) for group in code.split("-")] == [3] * 9
    password = sealing.parse_unlock_code(code)
    assert len(password) == 26
    assert (
        sum(sealing.ALPHABET.index(character) << 5 * place for place, character in enumerate(reversed(password)))
        == number
    )


@given(numbers, st.integers(0, 1 << 32))
def test_unlock_code_ignores_case_separators_and_lookalikes(number: int, seed: int) -> None:
    code = sealing.format_unlock_code(number)
    typed = code.lower().replace("-", random.Random(seed).choice(["", " ", "-", " - "]))
    typed = typed.replace("0", "o").replace("1", random.Random(seed).choice("iIlL"))
    assert sealing.parse_unlock_code(f" {typed}\n") == sealing.parse_unlock_code(code)


@pytest.mark.parametrize("number", [0, 1, (1 << 130) - 1, 0x2DEADBEEF0123456789ABCDEF01234567])
def test_every_single_typo_is_detected(number: int) -> None:
    """This covers a wrong character, swapped neighbors, and a missing or doubled character."""
    plain = sealing.format_unlock_code(number).replace("-", "")
    typos = [
        plain[:index] + other + plain[index + 1 :]
        for index in range(27)
        for other in sealing.ALPHABET
        if other != plain[index]
    ]
    typos += [
        plain[:index] + plain[index + 1] + plain[index] + plain[index + 2 :]
        for index in range(26)
        if plain[index] != plain[index + 1]
    ]
    typos += [plain[:-1], plain + plain[-1], "", "U" * 27]
    assert len(typos) > 27 * 31
    for typo in typos:
        with pytest.raises(ValueError, match="unlock code"):
            sealing.parse_unlock_code(typo)


def test_sealing_is_deterministic_and_salted_by_all_inputs() -> None:
    code, other = sealing.format_unlock_code(7), sealing.format_unlock_code(8)
    sealed = sealing.seal(b"key", code, "a")
    assert sealing.seal(b"key", code.lower(), "a") == sealed
    outputs = [
        sealed,
        sealing.seal(b"key", code, "b"),
        sealing.seal(b"kez", code, "a"),
        sealing.seal(b"key", other, "a"),
    ]
    assert len(sealing.seal(b"key", code, "a", sealing.FIPS_SALT_SIZE)) == len(sealed) + 8
    assert len({output[8:16] for output in outputs}) == 4
    assert all(output.startswith(b"Salted__") and len(output) == 32 for output in outputs)
