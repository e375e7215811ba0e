"""The output of `status`: order, width, advice and metrics."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from bundlegen.commands.status import format_status
from bundlegen.record import metrics
from bundlegen.record.status import ClusterStatus, HostStatus, sort_by_urgency
from bundlegen.system.prose import remove_marks
from bundlegen.system.text import format_table

NOW = datetime(2026, 11, 26, 12, 0, tzinfo=UTC)
RUN = "run this, where SPEC is the cluster's specification: bundlegen"
SOON = NOW + timedelta(days=30)


def make_host(name: str, days: float, bundle: str | None = "create") -> HostStatus:
    return HostStatus(host=name, bundle=bundle, first_expiry=NOW + timedelta(days=days), certificate="etcd-peer")


def make_cluster(name: str, *days: float, ca: float | None = 3000) -> ClusterStatus:
    hosts = tuple(make_host(f"{name}{number}", value) for number, value in enumerate(days))
    end = None if ca is None else NOW + timedelta(days=ca)
    return ClusterStatus(name, "create", 1, NOW, tuple(host.host for host in hosts), (), end, hosts)


DAMAGED = ClusterStatus("d", problem="pki/d/store.json is damaged (restore it from a backup)")
LEGACY = ClusterStatus("o", ca_expiry=NOW + timedelta(days=9), hosts=(make_host("o0", 400, bundle=None),))


def format_lines(*clusters: ClusterStatus, hosts: bool = False, width: int = 0) -> list[str]:
    return remove_marks(format_status(clusters, NOW, SOON, hosts=hosts, width=width)).splitlines()


def test_unreadable_clusters_sort_first_then_by_expiry() -> None:
    clusters = sort_by_urgency(
        [make_cluster("b", 200), make_cluster("a", 200), LEGACY, make_cluster("c", 300, 20), DAMAGED]
    )
    assert [cluster.name for cluster in clusters] == ["d", "o", "c", "a", "b"]


def test_status_prints_one_row_per_cluster_then_advice() -> None:
    assert format_lines(
        DAMAGED, LEGACY, make_cluster("gone", -1, -2), make_cluster("c", 300, 20), make_cluster("own", 90, ca=None)
    ) == [
        "CLUSTER  NEWEST   HOSTS  RAN     LEAF        CA          DAYS",
        "d        damaged  -      -       -           -           -",
        "o        -        1      -       2027-12-31  2026-12-05  9",
        "gone     create   2      0 of 2  2026-11-24  2035-02-12  expired",
        "c        create   2      0 of 2  2026-12-16  2035-02-12  20",
        "own      create   1      0 of 1  2027-02-24  -           90",
        "",
        "d: the status is unavailable: pki/d/store.json is damaged (restore it from a backup)",
        f"o: the CA expires at 2026-12-05T12:00:00Z, and certificates cannot outlive it; {RUN} rotate-ca SPEC",
        "o: the store was created by bundlegen 0.1 and has no history; the next build creates the history",
        f"gone: certificates are due for renewal; {RUN} renew SPEC",
        f"c: certificates are due for renewal; {RUN} renew SPEC c1",
    ]


@pytest.mark.parametrize(("ca", "advice"), [(500, "renew SPEC"), (300, "rotate-ca SPEC"), (-1, "rotate-ca SPEC --now")])
def test_rotation_is_advised_when_renewed_certificates_would_outlive_the_ca(ca: float, advice: str) -> None:
    cluster = make_cluster("c", 20, ca=ca)._replace(validity=timedelta(days=365))
    [line] = format_lines(cluster)[3:]
    assert line.endswith(f": bundlegen {advice}")


def test_no_advice_before_anything_is_due() -> None:
    assert format_lines(make_cluster("c", 300, ca=300)._replace(validity=timedelta(days=365)))[2:] == []


@pytest.mark.parametrize("width", [80, 64])
def test_table_fits_the_terminal_width(width: int) -> None:
    long = make_cluster("n" * 253, 400)
    rows = format_lines(long, make_cluster("short", 400), width=width)[:3]
    assert max(map(len, rows)) <= width
    assert max(map(len, format_lines(long))) > 253
    row = format_table(("NAME", "DAY"), [("x" * 70, "2026-11-26")], width).splitlines()[1]
    assert row == f"{'x' * (width - 15)}...  2026-11-26"


def test_metrics_report_expiry_times_and_unreadable_stores() -> None:
    text = metrics.render_status_metrics(
        [DAMAGED, LEGACY, make_cluster("c", 20, ca=None), ClusterStatus('q"\\\n\udc80', problem="x")]
    )
    values = dict(line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))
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
    names = {line.split("{")[0] for line in text.splitlines() if not line.startswith("#")}
    for word in ("HELP", "TYPE"):
        assert {line.split()[2] for line in text.splitlines() if line.startswith(f"# {word}")} == names
