"""The unlock codes that an operator brings to a machine: only those that the steps of a delivered change announce.

A test therefore fails if a bundle asks for a code without that announcement. To run a bundle with other codes or with
none, pass an input.
"""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

_RUNS_BUNDLE = re.compile(r"\.run\b|bundlegen-apply")


def read_announced_code(bundle: Path) -> str:
    """Return the line of input for a bundle or one of its parts, or "" if its steps announce no code for its host."""
    host, record_file = bundle.name.partition(".run")[0], bundle.with_name("change.json")
    record = json.loads(record_file.read_text()) if record_file.exists() else {}
    for step in record.get("procedure", {}).get("preparation", ()):
        if step.get("kind") == "unlock-codes" and host in re.split(",? ", step["description"]):
            return _read_code(bundle.parent, host)
    return ""


def _read_code(change_dir: Path, host: str) -> str:
    """Read a code from ``pki/`` next to the output directory. The guest of tests/vm has no bundlegen to import."""
    record = json.loads((change_dir / "change.json").read_text())
    [number] = (entry["unlockCodeNumber"] for entry in record["hosts"] if entry["name"] == host)
    file = change_dir.parents[2] / "pki" / record["cluster"] / "unlock" / (f"{host}@{number}" if number else host)
    return f"{host} {file.read_text()}" if file.exists() else ""


class CarriedCodes:
    """The announced codes of the bundles that are on one machine."""

    def __init__(self) -> None:
        self._line_by_path: dict[str, str] = {}

    @property
    def text(self) -> str:
        return "".join(dict.fromkeys(reversed(self._line_by_path.values())))

    def note_delivery(self, source: Path, target: str, host: str) -> None:
        """Take along the code for what is copied to ``target``, in place of that for the bundle that it replaces."""
        if source.is_dir():
            source, target = source / f"{host}.run", f"{target}/{host}.run"
        if ".run" in source.suffixes:
            self._line_by_path[target] = read_announced_code(source)

    def look_up(self, change_dir: Path, host: str) -> None:
        """Take along a code that no step can announce, because the test has made the host forget it."""
        self._line_by_path[str(change_dir)] = _read_code(change_dir, host)

    def choose_input(self, argv: Sequence[object]) -> str | None:
        """Return the codes if ``argv`` may run a bundle."""
        return (self.text or None) if any(_RUNS_BUNDLE.search(str(word)) for word in argv) else None

    @contextmanager
    def add_input(self, argv: Sequence[object], options: dict[str, Any]) -> Iterator[dict[str, Any]]:
        """Provide the options for ``subprocess.Popen``, with the codes as its input unless they have one."""
        codes = None if "stdin" in options else self.choose_input(argv)
        if codes is None:
            yield options
            return
        with tempfile.TemporaryFile("w+") as file:
            file.write(codes)
            file.seek(0)
            yield {**options, "stdin": file}
