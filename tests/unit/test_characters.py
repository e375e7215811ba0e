"""Detection of invisible and look-alike characters. The exact messages are in fixtures/specs/broken.txt."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundlegen.errors import SpecError
from bundlegen.spec.confusables import find_confusable
from bundlegen.spec.load import load_spec

BASE = "name: a\nkubernetesVersion: v1.31.4\nhosts:\n  - {name: h0, address: 10.0.0.1}\n"
SPACES = "\u1680\u2000\u2003\u2009\u205f\u3000"
INVISIBLE = "\u00ad\u034f\u061c\u180e\u200b\u200c\u200d\u200e\u200f\u202a\u202e\u2060\u2066\u2069\ufe0f\ufeff\U000e0020"
DASHES = "\u2010\u2011\u2012\u2013\u2014\u2015\u2212\u2022\u00b7\ufe63\uff0d"
QUOTES = "\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb\u2039\u203a\u2032\u2033\u00b4"
LINE_ENDS = "\u0085\u2028\u2029"


@pytest.mark.parametrize("character", [*SPACES, *INVISIBLE, *DASHES, *QUOTES, *LINE_ENDS], ids=ascii)
def test_confusable_is_reported_with_position_and_code_point(character: str) -> None:
    finding = find_confusable(f"a: b\nc:{character}d\n", 0, 9)
    assert finding is not None
    assert finding.position == (2, 3)
    assert f"(U+{ord(character):04X})" in finding.message


@pytest.mark.parametrize(
    "text", ["plain - 'text' \"x\"", "Gr\u00f6\u00dfe", "\u96c6\u7fa4", "\u00e9\u0301 \u20ac \U0001f600"]
)
def test_ordinary_unicode_text_is_not_reported(text: str) -> None:
    assert find_confusable(text, 0, len(text)) is None


@pytest.mark.parametrize("character", [*SPACES, *INVISIBLE, *DASHES, *QUOTES], ids=ascii)
@pytest.mark.parametrize(
    ("old", "line"),
    [("name: a", 1), ("hosts:", 3), ("  - {", 4), ("address: 10", 4)],
)
def test_confusable_anywhere_yields_one_problem_on_its_line(
    tmp_path: Path, character: str, old: str, line: int
) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_text(BASE.replace(old, old[:-1] + character + old[-1]), "utf-8")
    with pytest.raises(SpecError) as caught:
        load_spec(path)
    problems = caught.value.lines()
    assert len(problems) == 1, problems
    assert problems[0].startswith(f"{path}:{line}: ")


@pytest.mark.parametrize(
    "extra_text",
    [
        "# Notiz \u2013 mit \u201eAnf\u00fchrung\u201c und\u00a0Leerzeichen\u200b\n",
        "ports: {client: 2379}  # \u2013 as ever\n",
        "images: ['\u96c6\u7fa4\u2013 alt/etcd.tar']\n",
        "pki: {ca: {certificate: \u96c6\u7fa4\u2013/ca.crt, key: \u96c6\u7fa4\u2013/ca.key}}\n",
    ],
)
def test_confusables_are_allowed_in_comments_and_file_names(tmp_path: Path, extra_text: str) -> None:
    for name in (
        "\u96c6\u7fa4\u2013 alt/etcd.tar",
        "\u96c6\u7fa4\u2013/ca.crt",
        "\u96c6\u7fa4\u2013/ca.key",
    ):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text("x")
    path = tmp_path / "cluster.yaml"
    path.write_text(BASE + extra_text, "utf-8")
    assert load_spec(path).cluster.name == "a"
