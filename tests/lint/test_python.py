"""Python lints: ruff, mypy and the banned-API rules."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from tests.lint.tree import ROOT, check, python_tool

# ruff.toml exempts these modules from all bans. This table limits each module to the API that it wraps.
OWNERS = {
    "use bundlegen.system.process": "bundlegen/system/process.py",
    "use bundlegen.system.clock": "bundlegen/system/clock.py",
    "use bundlegen.pki.entropy": "bundlegen/pki/entropy.py",
    "use bundlegen.spec.load": "bundlegen/spec/load.py",
}
BANNED = [
    "import subprocess\n",
    "from subprocess import run\n",
    "import os\n\nprint(os.system('true'))\n",
    "import datetime\n\nprint(datetime.datetime.now(datetime.UTC))\n",
    "import time\n\nprint(time.time())\n",
    "from time import monotonic\n",
    "import secrets\n",
    "import os\n\nprint(os.urandom(1))\n",
    "import random\n",
    "import uuid\n",
    "import argparse\n",
    "import socket\n",
    "import asyncio\n",
    "from urllib.request import urlopen\n",
]


def test_ruff_check_passes() -> None:
    check([*python_tool("ruff"), "check", "."])


def test_python_is_formatted() -> None:
    check([*python_tool("ruff"), "format", "--check", "--diff", "."])


def test_strict_mypy_passes() -> None:
    check(python_tool("mypy"))


def find_banned_api_uses(*arguments: str, source: str = "") -> list[tuple[str, str]]:
    """Return ``(file, message)`` for each use of a banned API, ignoring the per-file exemptions."""
    result = subprocess.run(
        [
            *python_tool("ruff"), "check", "--output-format=json", "--select=TID251",
            "--config=lint.per-file-ignores={}", *arguments,
        ],
        cwd=ROOT, input=source, capture_output=True, text=True, check=False,
    )  # fmt: skip
    return [
        (Path(finding["filename"]).relative_to(ROOT).as_posix(), finding["message"])
        for finding in json.loads(result.stdout)
    ]


@pytest.mark.parametrize("source", BANNED)
def test_banned_api_is_detected(source: str) -> None:
    assert len(find_banned_api_uses(f"--stdin-filename={ROOT}/bundlegen/spec/model.py", "-", source=source)) == 1


def test_each_wrapper_uses_only_its_own_banned_api() -> None:
    uses = find_banned_api_uses("bundlegen")
    assert {file for file, _ in uses} >= {
        "bundlegen/system/process.py",
        "bundlegen/system/clock.py",
        "bundlegen/pki/entropy.py",
    }
    assert [
        (file, text) for file, text in uses if not any(owner == file and ban in text for ban, owner in OWNERS.items())
    ] == []
