"""Every entry of the table of allowed effects is used by a run, and no such run is refused an effect.

An entry is a group in a row. To run the scenarios of one row, select it as in ``-k member-renew``.
"""

import tempfile
from functools import cache
from pathlib import Path

import pytest

from bundlegen.bundle.effect_table import CONTROL_PLANE_ROWS, MEMBER_ROWS
from tests.support.shell import control_plane, payload
from tests.support.shell.effect_scenarios import SCENARIOS
from tests.support.shell.effect_site import Site, add_probe
from tests.support.shell.sandbox import Sandbox

pytestmark = pytest.mark.long("tests/lint/test_effect_table.py compares the table with the call graph")

TABLES = {"member": MEMBER_ROWS, "control-plane": CONTROL_PLANE_ROWS}
# The row of a rollback only informs, and admits nothing.
ROWS = [(name, row) for name, table in TABLES.items() for row in table if table[row].groups and row != "rollback"]

UNUSED_ENTRIES = {
    # Only an exit handler copies the receipts, and exit handlers are never refused. The entry is there so that the
    # change record and the extract name this code.
    ("member", "start"): {"drive"},
    ("control-plane", "start"): {"drive"},
    # A restore calls the gate, but all members stop together, so it takes no lock and hands nothing over.
    ("member", "restore"): {"leadership"},
    # Only a member that joins gets its vote when its WAL is created, and such a member is never revived without one.
    ("member", "revive"): {"vote"},
}
"""The groups that no scenario uses, by row. The test also fails if one of them is used or leaves its row."""


@pytest.fixture(autouse=True)
def use_installers_with_probe(monkeypatch):
    member_script = add_probe(payload.fast_install_script())
    control_plane_script = add_probe(control_plane.build_control_plane_script().decode()).encode()
    monkeypatch.setattr(payload, "fast_install_script", lambda: member_script)
    monkeypatch.setattr(control_plane, "build_control_plane_script", lambda: control_plane_script)


@cache
def run_scenario(scenario):
    """Run a scenario on a new host, and return the effects that its runs have asked for."""
    with tempfile.TemporaryDirectory() as directory, Sandbox(Path(directory)) as host:
        site = Site(host)
        scenario(site)
        return site.read_requests()


def is_refused(table, row, *groups):
    return row != "rollback" and set(groups).isdisjoint(table[row].groups.split())


@pytest.mark.parametrize(("installer", "row"), ROWS)
def test_scenarios_use_exactly_the_groups_of_a_row(installer, row):
    requests = {request for scenario in SCENARIOS[installer, row] for request in run_scenario(scenario)}
    # The exit status does not show a refusal in a subshell whose failure is tolerated.
    assert not [request for request in requests if is_refused(TABLES[installer], *request)]
    # A helper of several groups does not show which of them the row needs.
    used = {groups[0] for request_row, *groups in requests if request_row == row and len(groups) == 1}
    allowed = set(TABLES[installer][row].groups.split())
    assert allowed - used == UNUSED_ENTRIES.get((installer, row), set()), (
        "Extend a scenario, or remove these groups from the row. See docs/development/recipes.md."
    )
