"""The rule that a skipped test fails in CI."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.lint.tree import ROOT

# One test module for each way to skip.
SKIPS = {
    "test_inside.py": "import pytest\n\ndef test_it():\n    pytest.skip('no hosts here')\n",
    "test_marked.py": "import pytest\n\n@pytest.mark.skipif(True, reason='no hosts here')\ndef test_it():\n    pass\n",
    "test_fixture.py": (
        "import pytest\n\n@pytest.fixture\ndef hosts():\n    pytest.skip('no hosts here')\n\n"
        "def test_it(hosts):\n    pass\n"
    ),
    "test_module.py": "import pytest\n\npytest.skip('no hosts here', allow_module_level=True)\n",
}


def run_pytest(
    directory: Path, tier: str, sources: dict[str, str], *, ci: bool, options: Sequence[str] = ()
) -> subprocess.CompletedProcess[str]:
    tests = directory / "tests"
    (tests / tier).mkdir(parents=True)
    shutil.copy(ROOT / "setup.cfg", directory)
    for needed in (*(ROOT / "tests").glob("*.py"), *(ROOT / "tests").glob("*.txt")):
        shutil.copy(needed, tests)
    (tests / "support").mkdir()
    shutil.copy(ROOT / "tests/support/cpu_time.py", tests / "support")
    for name, source in sources.items():
        (tests / tier / name).write_text(source, encoding="utf-8")
    environment = {name: value for name, value in os.environ.items() if name != "CI" and not name.startswith("PYTEST_")}
    return subprocess.run(
        [sys.executable, "-m", "pytest", "--continue-on-collection-errors", f"tests/{tier}", *options],
        cwd=directory,
        capture_output=True,
        text=True,
        check=False,
        env=environment | ({"CI": "true"} if ci else {}),
    )


def test_skip_is_a_failure_in_ci(tmp_path: Path) -> None:
    result = run_pytest(tmp_path, "e2e", SKIPS, ci=True)
    assert result.returncode == 1
    assert "this test must not be skipped in CI: Skipped: no hosts here" in result.stdout
    assert "= 1 failed, 3 errors in" in result.stdout.splitlines()[-1]
