"""What is read from a snapshot, and from a damaged one."""

import hashlib
import json
import os
import random
import struct
from collections import Counter
from datetime import UTC, datetime

import pytest

from bundlegen.errors import VerificationError
from bundlegen.snapshot import report
from bundlegen.snapshot.comparison import compare_snapshots
from bundlegen.snapshot.contents import open_snapshot
from bundlegen.snapshot.etcd_database import Database, DatabaseError
from tests.support.etcd_database import PAGE_SIZE, encode_field, make_snapshot_with_writes, read_real_snapshot

NOON = datetime(2026, 11, 22, 12, tzinfo=UTC)


@pytest.fixture
def write(tmp_path):
    def write_snapshot(writes, name="a.db", **options):
        (tmp_path / name).write_bytes(make_snapshot_with_writes(writes, **options))
        return tmp_path / name

    return write_snapshot


def summarize(path):
    with open_snapshot(path) as snapshot:
        return snapshot.summary


def make_lease(seconds):
    return b"k8s\0" + encode_field(2, encode_field(2, encode_field(4, encode_field(1, int(seconds)))))


def test_keys_are_counted_by_the_names_that_kubectl_accepts(write):
    objects = [b"minions/a", b"services/specs/x/a", b"example.com/pods/x/a", b"pods/x/" + b"a" * 300, b"pods/x/b"]
    others = [b"/registry/masterleases/10.0.0.1", b"/registry/health", b"/registry/pods/x/y/z", b"/vault/a/b", b"key"]
    keys = [*(b"/registry/" + key for key in objects), *others]
    summary = summarize(write([*((key, b"v") for key in keys), (b"/registry/pods/x/b", None)]))
    assert summary.objects == {"nodes": 1, "pods": 1, "pods.example.com": 1, "services": 1}
    assert (summary.object_count, summary.other_key_count, summary.revision) == (4, 5, 12)


def test_clusters_that_share_etcd_are_counted_separately(write):
    names = (b"default", b"kube-system")
    keys = [prefix + b"/namespaces/" + name for prefix in (b"/registry", b"/registry/b") for name in names]
    assert summarize(write([(key, b"v") for key in keys])).objects == {
        "/registry/b/namespaces": 2,
        "/registry/namespaces": 2,
    }


@pytest.mark.parametrize(
    ("leases", "expected"),
    [
        ({b"x/a": make_lease(4e9), b"x/b": make_lease(NOON.timestamp())}, NOON),
        ({b"kube-system/kube-scheduler": make_lease(NOON.timestamp()), b"x/b": make_lease(4e9)}, NOON),
        ({b"x/a": json.dumps({"spec": {"renewTime": "2026-11-22T12:00:00.5Z"}}).encode(), b"x/b": b"{}"}, NOON),
        ({b"x/a": b"k8s:enc:aescbc:v1:key:\xff\x00"}, None),
        ({b"x/a": make_lease(2**63), b"x/b": b"[" * 2000, b"x/c": b'{"spec": {"renewTime": 5}}'}, None),
        ({}, None),
    ],
    ids=["last write", "control plane first", "JSON", "encrypted", "malformed", "none"],
)
def test_time_comes_from_a_readable_lease(write, leases, expected):
    writes = [(b"/registry/leases/" + name, lease) for name, lease in leases.items()]
    writes.append((b"/registry/configmaps/leases/a", make_lease(1e9)))
    assert summarize(write(writes)).taken_at == expected


def test_comparison_goes_by_values_and_only_counts_leases_and_events(write):
    def make_writes(**values):
        return [(b"/registry/" + key.replace("_", "/").encode(), value) for key, value in values.items()]

    old = write(make_writes(pods_x_edited=b"1", pods_x_same=b"1", pods_y_gone=b"1", leases_x_a=b"1"))
    new = write(make_writes(pods_x_edited=b"2", events_x_a=b"1", pods_x_same=b"1", leases_x_a=b"2", other=b""), "b.db")
    assert report.format_comparison(compare_snapshots(old, new)).splitlines()[3:] == [
        *("", "Remove 1 object:", "  events in x: 1"),
        *("", "Bring back 1 object:", "  pods in y: 1", "    gone"),
        *("", "Revert 2 objects:", "  leases in x: 1", "  pods in x: 1", "    edited"),
        *("", "Change 1 key outside Kubernetes objects."),
    ]


def test_comparison_warns_about_the_wrong_order_and_another_cluster(write):
    old, new = write([], ids=[1]), write([(b"a", b"1")], "b.db", ids=[1])
    foreign = write([], "c.db", members=[("infra0", "10.9.0.6")], ids=[2])
    assert report.list_comparison_warnings(compare_snapshots(old, new)) == []
    assert "later revision" in report.list_comparison_warnings(compare_snapshots(new, old))[0]
    assert "different clusters" in report.list_comparison_warnings(compare_snapshots(foreign, new))[0]


@pytest.mark.parametrize(
    ("options", "answer", "warning"),
    [
        ({"members": [("renamed", "10.9.0.6")], "ids": [2], "removed_ids": [1]}, "yes", None),
        ({"ids": [2]}, "no", "different clusters"),
        ({"members": [("bundlegen-copy-1", "127.0.0.1")], "ids": [2]}, "unknown", "unknown"),
        ({"members": []}, "unknown", "unknown"),
        *(({"ids": [member_id]}, "unknown", "unknown") for member_id in (-1, 2**64)),
    ],
)
def test_comparison_tells_clusters_apart_by_member_ids(write, options, answer, warning):
    output = report.comparison_to_json(compare_snapshots(write([], ids=[1]), write([], "b.db", **options)))
    assert output["sameCluster"] == answer
    assert [warning in text for text in output["warnings"]] == ([True] if warning else [])


@pytest.mark.parametrize(
    ("directory", "kind"),
    [
        (b"configmaps/namespaces", "configmaps"),
        (b"example.com/namespaces", "namespaces.example.com"),
        (b"example.com/widgets/namespaces", "widgets.example.com"),
    ],
)
@pytest.mark.parametrize("prefix", [b"/registry", b"/shop"])
def test_objects_that_are_named_like_the_first_namespaces_are_no_second_cluster(write, prefix, directory, kind):
    names = [b"namespaces/namespaces"] if kind != "namespaces.example.com" else []
    names += [parent + name for parent in (b"namespaces", directory) for name in (b"/default", b"/kube-system")]
    summary = summarize(write([(b"%b/%b" % (prefix, name), b"v") for name in names]))
    assert summary.objects == {"namespaces": len(names) - 2, kind: 2}


def test_names_cannot_control_the_terminal_or_add_lines(write):
    name = b"a\x1b[2J\nRevert 0 objects.\xff"
    new = write([(b"/registry/%b/%b/%b" % (name.replace(b".", b""), name, name), b"1")], members=[("a\x1b\nb", "h")])
    text = report.format_comparison(compare_snapshots(write([], "b.db"), new))
    text += "\n" + report.format_description(new, summarize(new))
    assert text.replace("\n", "").isprintable()
    assert text.count("\nRevert") == 1


def test_key_with_a_damaged_length_does_not_reveal_its_value(write, tmp_path):
    key = b"/clusters/shop/example.com/widgets/shop/kept"
    database = read_real_snapshot()[:-32].replace(b"\n%c%b" % (len(key), key), b"\n\x7f" + key)
    (tmp_path / "db").write_bytes(database)
    text = report.format_comparison(compare_snapshots(write([]), tmp_path / "db"))
    assert "widgets.example.com in shop: 1\n    kept\n" in text


def test_damaged_real_snapshots_are_described_or_refused(tmp_path, monkeypatch):
    original, generator, outcomes = read_real_snapshot(), random.Random(1), Counter()
    intact, path = tmp_path / "intact.db", tmp_path / "damaged.db"
    intact.write_bytes(original)
    read_sizes, pread = [], os.pread
    monkeypatch.setattr(os, "pread", lambda *args: read_sizes.append(args[1]) or pread(*args))
    for _ in range(300):
        content = bytearray(original)
        for _ in range(generator.choice((1, 3, 30))):
            page = generator.randrange(len(original) // PAGE_SIZE) * PAGE_SIZE
            offset = page + generator.randrange(generator.choice((32, 256, PAGE_SIZE - 8)))
            source = generator.randrange(len(original) // PAGE_SIZE) * PAGE_SIZE
            damage = generator.choice((generator.randbytes(1), b"\xff" * 8, bytes(8), original[source : source + 64]))
            content[offset : offset + len(damage)] = damage
        database = content[: generator.choice((*[-32] * 9, generator.randrange(len(original)) & ~511))]
        path.write_bytes(database + hashlib.sha256(database).digest())
        read_sizes.clear()
        try:
            comparison = compare_snapshots(path, intact)
        except VerificationError:
            outcomes["refused"] += 1
        else:
            json.dumps(report.comparison_to_json(comparison))
            text = report.format_comparison(comparison) + report.format_description(path, comparison.old.summary)
            assert "must-not-be-printed" not in text
            outcomes["described"] += 1
        assert sum(read_sizes) < 4 * len(original)
    assert min(outcomes["refused"], outcomes["described"]) > 30


@pytest.mark.parametrize("child", [2, 3], ids=["cycle", "shared pages"])
def test_tree_that_repeats_pages_is_refused(child):
    meta = make_snapshot_with_writes([])[:PAGE_SIZE]

    def make_branch(page):
        return (struct.pack("<QHHI", 0, 1, 255, 0) + struct.pack("<8xQ", page) * 255).ljust(PAGE_SIZE, b"\0")

    empty_leaf = struct.pack("<QHHI", 0, 2, 0, 0).ljust(PAGE_SIZE, b"\0")
    content = meta * 2 + make_branch(child) + b"".join(map(make_branch, range(4, 12))) + empty_leaf
    database = Database(lambda size, offset: content[offset : offset + size], len(content))
    with pytest.raises(DatabaseError, match="does not fit into the tree"):
        database.list_bucket(b"key", 8)
