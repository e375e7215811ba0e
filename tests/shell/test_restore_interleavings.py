"""Every order of the events of a restore on three hosts, up to a depth. restore_model.py lists the events.

Unless a host is reinstalled, every member that serves has exactly the acknowledged writes. In any case, health reports
members that serve different data, and a bundle stops its member if, and only if, it differs from the majority.
"""

import pytest

from tests.support.shell.decision_tables import load_installer
from tests.support.shell.restore_decisions import start_restore_decisions
from tests.support.shell.restore_model import Explorer, Site, ViolationError


def on_each_host(*events):
    return [event for event in events for _ in range(3)]


RESTORED = [*on_each_host("stop", "preflight", "place", "start", "compare"), "write"]
ROLLED_BACK = [*RESTORED, *on_each_host("rollback")]
STOPPED_AGAIN = [*ROLLED_BACK, *on_each_host("stop")]
STARTING_POINTS = ([], RESTORED, ROLLED_BACK, STOPPED_AGAIN)


@pytest.mark.parametrize("depth", [10, pytest.param(14, marks=pytest.mark.long("the same search, but deeper"))])
def test_no_order_of_events_splits_the_data_unnoticed(depth):
    with start_restore_decisions(load_installer(False)) as installer:
        explorer = Explorer(installer)
        counts = [explorer.explore(explorer.play(Site(), events), depth) for events in STARTING_POINTS]
    print(f"{sum(counts)} states within {depth} events; health has reported {explorer.detected_splits} splits")
    # Reinstalled hosts can still cause a split, so the detection was put to the test.
    assert explorer.detected_splits > 0


def test_search_finds_the_split_if_hosts_forget_that_they_have_started():
    with start_restore_decisions(f"{load_installer(False)}\nwrite_start_record() {{ :; }}\n") as installer:
        explorer = Explorer(installer)
        with pytest.raises(ViolationError, match=r"instead of the acknowledged writes .* after: .*delete"):
            explorer.explore(explorer.play(Site(), STOPPED_AGAIN), 10)
