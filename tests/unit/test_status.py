"""``status``: in which order, how wide, and what is said."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from bundlegen.commands.status import format_status
from bundlegen.record import metrics
from bundlegen.record.status import ClusterStatus, HostStatus, sort_by_urgency
from bundlegen.system.text import format_table

NOW = datetime(2026, 11, 26, 12, 0, tzinfo=UTC)
SOON = NOW + timedelta(days=30)


def host(name: str, days: float, bundle: str | None = "create") -> HostStatus:
    return HostStatus(host=name, bundle=bundle, first_expiry=NOW + timedelta(days=days), certificate="etcd-peer")


def cluster(name: str, *days: float, ca: float | None = 3000) -> ClusterStatus:
    hosts = tuple(host(f"{name}{number}", each) for number, each in enumerate(days))
    end = None if ca is None else NOW + timedelta(days=ca)
    return ClusterStatus(name, "create", 1, NOW, tuple(each.host for each in hosts), (), end, hosts)


DAMAGED = ClusterStatus("d", problem="pki/d/store.json is damaged (restore it from a backup)")
OLDER = ClusterStatus("o", ca_expiry=NOW + timedelta(days=9), hosts=(host("o0", 400, bundle=None),))


def shown(*clusters: ClusterStatus, hosts: bool = False, width: int = 0) -> list[str]:
    return format_status(clusters, NOW, SOON, hosts=hosts, width=width).splitlines()


def test_what_is_due_first_is_first_and_what_is_not_known_before_it() -> None:
    found = sort_by_urgency([cluster("b", 200), cluster("a", 200), OLDER, cluster("c", 300, 20), DAMAGED])
    assert [each.name for each in found] == ["d", "o", "c", "a", "b"]


def test_one_row_a_cluster_and_what_to_do() -> None:
    assert shown(DAMAGED, OLDER, cluster("gone", -1, -2), cluster("c", 300, 20), cluster("own", 90, ca=None)) == [
        "CLUSTER  NEWEST   HOSTS  RAN     LEAF        CA          DAYS",
        "d        damaged  -      -       -           -           -",
        "o        -        1      -       2027-12-31  2026-12-05  9",
        "gone     create   2      0 of 2  2026-11-24  2035-02-12  expired",
        "c        create   2      0 of 2  2026-12-16  2035-02-12  20",
        "own      create   1      0 of 1  2027-02-24  -           90",
        "",
        "d cannot be shown: pki/d/store.json is damaged (restore it from a backup)",
        "o: its CA ends 2026-12-05T12:00:00Z, and no certificate outlives it; replace it: bundlegen rotate-ca SPEC",
        "o: made by bundlegen 0.1; the next build writes down what there is",
        "gone: renew with: bundlegen renew SPEC",
        "c: renew with: bundlegen renew SPEC c1",
    ]


@pytest.mark.parametrize(("ca", "advice"), [(500, "renew SPEC"), (300, "rotate-ca SPEC"), (-1, "rotate-ca SPEC --now")])
def test_no_renewal_is_advised_that_the_end_of_the_ca_forbids(ca: float, advice: str) -> None:
    found = cluster("c", 20, ca=ca)._replace(validity=timedelta(days=365))
    [line] = shown(found)[3:]
    assert line.endswith(f": bundlegen {advice}")


def test_nothing_is_advised_before_something_is_due() -> None:
    assert shown(cluster("c", 300, ca=300)._replace(validity=timedelta(days=365)))[2:] == []


@pytest.mark.parametrize("width", [80, 64])
def test_a_table_is_no_wider_than_the_terminal(width: int) -> None:
    long = cluster("n" * 253, 400)
    rows = shown(long, cluster("short", 400), width=width)[:3]
    assert max(map(len, rows)) <= width
    assert max(map(len, shown(long))) > 253
    row = format_table(("NAME", "DAY"), [("x" * 70, "2026-11-26")], width).splitlines()[1]
    assert row == f"{'x' * (width - 15)}...  2026-11-26"


def test_metrics_say_moments_and_what_cannot_be_read() -> None:
    found = metrics.render_status_metrics(
        [DAMAGED, OLDER, cluster("c", 20, ca=None), ClusterStatus('q"\\\n\udc80', problem="x")]
    )
    values = dict(line.rsplit(" ", 1) for line in found.splitlines() if not line.startswith("#"))
    assert values['bundlegen_store_readable{cluster="d"}'] == "0"
    assert values['bundlegen_store_readable{cluster="q\\"\\\\\\n\\\\udc80"}'] == "0"
    expiry = str(int((NOW + timedelta(days=20)).timestamp()))
    assert values['bundlegen_store_certificate_not_after_seconds{cluster="c",host="c0"}'] == expiry
    assert values['bundlegen_store_ca_not_after_seconds{cluster="o"}'] == str(
        int((NOW + timedelta(days=9)).timestamp())
    )
    assert 'bundlegen_store_ca_not_after_seconds{cluster="c"}' not in values
    assert values['bundlegen_store_newest_change_ran{cluster="c"}'] == "0"
    assert 'bundlegen_store_newest_change{cluster="o"}' not in values
    names = {line.split("{")[0] for line in found.splitlines() if not line.startswith("#")}
    for word in ("HELP", "TYPE"):
        assert {line.split()[2] for line in found.splitlines() if line.startswith(f"# {word}")} == names
