"""The reading order of the installers, and their tables of contents."""

from __future__ import annotations

import re
from collections.abc import Callable
from itertools import groupby

import pytest

from bundlegen.bundle.install_script import build_control_plane_script, build_install_script, load_script_parts

ROW = re.compile(r"^# +(\d+)  (\S+)  ", re.MULTILINE)


@pytest.mark.parametrize("build", [build_install_script, build_control_plane_script])
def test_contents_give_the_line_of_every_part_in_the_order_of_the_layers(build: Callable[[], bytes]) -> None:
    script = build().decode()
    rows = ROW.findall(script.partition("\n# main.sh: ")[0])
    lines = enumerate(script.split("\n"), start=1)
    starts = ((number, re.match(r"# (\S+\.sh|allowed-effects|keys|effects|gates): ", line)) for number, line in lines)
    assert rows == [(str(number), match[1]) for number, match in starts if match]
    names = [name for _, name in rows if "/" in name and name != "core/patterns.sh"]
    layers = [layer for layer, _ in groupby(name.partition("/")[0] for name in names)]
    assert ["golden", *layers] == re.findall(r"^#   (\w+)/ ", load_script_parts()["header.sh"], re.MULTILINE)


def test_install_is_the_first_verb() -> None:
    script = build_install_script().decode()
    assert next(name for _, name in ROW.findall(script) if name.startswith("verbs/")) == "verbs/install.sh"
