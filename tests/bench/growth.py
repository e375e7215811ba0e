"""How the time and memory of the commands grow with ten times the hosts, the changes or the receipts.

Name some of the three to limit the run, as in ``growth:changes``. With ``tiny`` among them, the first site is shrunk.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from bundlegen.store.history_file import HISTORY_FILE
from tests.bench.commands import AUDIT_ALL, FIRST_BUILD, LATER_BUILD, print_header, print_row, time_commands
from tests.bench.timing import Usage
from tests.bench.workstation_site import Shape, write_inputs

BASE: Final = Shape(9, 5, "ECDSA-P256", changes=60, archived=2)
FACTORS: Final = {"hosts": ("members", "control_planes"), "changes": ("changes", "archived"), "receipts": ("receipts",)}
COMMANDS: Final = (
    FIRST_BUILD,
    "verify",
    AUDIT_ALL,
    "plan",
    LATER_BUILD,
    "diff",
    "reconcile",
    "status",
    "diagnose",
    "renew",
)


def main(work: Path, *words: str) -> None:
    """Print a Markdown table with the factors by which the elapsed time and the peak memory grow."""
    base = BASE.shrink() if "tiny" in words else BASE
    names = [word for word in words if word != "tiny"] or list(FACTORS)
    shapes = [base._replace(**{field: 10 * getattr(base, field) for field in FACTORS[name]}) for name in names]
    (first, first_size), *larger = (measure_site(work / "site", shape) for shape in (base, *shapes))
    title = f"{base.members} + {base.control_planes} hosts, {base.changes} changes"
    print_header("Command", title, *(f"10 times the {name}: time, memory (aim 10)" for name in names))
    for command, usage in first.items():
        factors = (
            f"{other[command].wall / usage.wall:.1f}, {other[command].mebibytes / usage.mebibytes:.1f}"
            for other, _ in larger
        )
        print_row(command, f"{usage.wall:.2f} s, {usage.mebibytes:.0f} MiB", *factors)
    print_row(f"size of {HISTORY_FILE}", f"{first_size >> 10} KiB", *(f"{size / first_size:.1f}" for _, size in larger))


def measure_site(site: Path, shape: Shape) -> tuple[dict[str, Usage], int]:
    """Return what each command uses on a new site, and the size of its history."""
    write_inputs(site, shape)
    usages = dict(time_commands(site, shape, COMMANDS))
    size = (site / "pki/prod" / HISTORY_FILE).stat().st_size
    shutil.rmtree(site)
    return usages, size
