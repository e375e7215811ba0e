"""The operator who types a host's unlock code whenever a test runs a bundle without choosing its input.

To run a bundle without a code, pass an empty input. The codes come from the stores that the tests have used last.
"""

from __future__ import annotations

import re
import tempfile
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

_RUNS_BUNDLE = re.compile(r"\.run\b|bundlegen-apply")
_pki_roots: deque[Path] = deque(maxlen=4)


def remember_command(directory: Path, arguments: Sequence[str]) -> None:
    """Note the PKI directory of a bundlegen command that runs in ``directory``."""
    words = [*map(str, arguments)]
    _remember(directory / (words[words.index("--pki") + 1] if "--pki" in words[:-1] else "pki"))


def remember_bundle(file: Path) -> None:
    """Note the PKI directory beside the output directory that contains ``file``, if there is one."""
    if len(file.parents) > 3 and (file.parents[3] / "pki").is_dir():
        _remember(file.parents[3] / "pki")


def _remember(root: Path) -> None:
    if root in _pki_roots:
        _pki_roots.remove(root)
    _pki_roots.appendleft(root)


def choose_input(host: str, argv: Sequence[object]) -> str | None:
    """Return the codes if ``argv`` may run a bundle, those of ``host`` first. A machine may run another's bundle."""
    if not any(_RUNS_BUNDLE.search(str(word)) for word in argv):
        return None
    files = [file for root in _pki_roots.copy() for file in sorted(root.glob("*/unlock/[!.]*"), reverse=True)]
    # Some tests leave a store that git-crypt has encrypted.
    files = [file for file in files if file.read_bytes().isascii()]
    files.sort(key=lambda file: file.name.partition("@")[0] != host)
    return "".join(f"{file.name.partition('@')[0]} {file.read_text()}" for file in files) or None


@contextmanager
def add_input(host: str, argv: Sequence[object], options: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Provide the options for ``subprocess.Popen``, with the codes as its input unless they have one."""
    codes = None if "stdin" in options else choose_input(host, argv)
    if codes is None:
        yield options
        return
    with tempfile.TemporaryFile("w+") as file:
        file.write(codes)
        file.seek(0)
        yield {**options, "stdin": file}
