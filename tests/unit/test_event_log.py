"""The judgment of a watch's events, on which the closing fixture of the end-to-end tests relies."""

import pytest

from tests.e2e.rig.watcher import EventLog

ACKNOWLEDGED = {"before": 4, "a": 5, "b": 6, "c": 8}


@pytest.mark.parametrize(
    ("events", "faults"),
    [
        ([(5, "a"), (6, "b"), (7, "unacknowledged"), (8, "c")], []),
        ([(5, "a"), (8, "c")], ["1 events missing"]),
        ([(5, "a"), (8, "c"), (6, "b")], ["1 events out of order"]),
        ([(5, "a"), (6, "b"), (6, "b"), (8, "c")], ["1 events repeated", "1 events out of order"]),
        ([(5, "a"), (6, "b"), (9, "c")], ["1 events at another revision than acknowledged"]),
    ],
)
def test_each_fault_of_a_watch_is_reported(events, faults):
    log = EventLog(5)
    for revision, key in events:
        log.add_event(revision, key)
    assert log.list_faults(ACKNOWLEDGED) == faults


def test_compaction_excuses_only_the_events_that_it_discarded():
    log = EventLog(4)
    log.add_event(5, "a")
    log.skip_to(8)
    assert log.list_missing(ACKNOWLEDGED) == ["before", "c"]
