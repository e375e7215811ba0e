"""The table of etcd flags, compared with the output of `etcd --help`."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundlegen.bundle.member import build_managed_etcd_args, build_new_cluster_bootstrap
from bundlegen.kubernetes import RELEASES_BY_MINOR, parse_etcd_version
from bundlegen.spec.etcd_flags import (
    FEATURE_GATES_BY_MINOR,
    FLAGS,
    describe_expected_format,
    get_replacement_gate,
    known_flags,
)
from bundlegen.spec.rules_etcd import explain_managed_flag
from tests.support.specs import parse_spec

HELP = sorted((Path(__file__).parents[1] / "fixtures" / "etcd-flags").glob("*.txt"))
UNLISTED = {"config-file", "version"}
"""Flags that every version accepts but does not list in its help."""
UNLISTED_IN = {
    "3.4.23": {
        "enable-grpc-gateway",
        "experimental-enable-lease-checkpoint-persist",
        "log-output",
        "unsafe-no-fsync",
    },
    "3.5.16": {"experimental-snapshot-catchup-entries"},
    "3.5.30": {"experimental-snapshot-catchup-entries"},
}
REMOVED = {"3.7.1": {"discovery", "discovery-proxy"}}
"""Flags that the help still lists although etcd no longer accepts them."""


@pytest.mark.parametrize("file", HELP, ids=[file.stem for file in HELP])
def test_table_matches_etcd_help(file: Path) -> None:
    major, minor, patch = map(int, file.stem.split("."))
    listed = set(file.read_text().split())
    known = known_flags((major, minor, patch))
    assert listed - known == REMOVED.get(file.stem, set())
    assert known - listed == UNLISTED | UNLISTED_IN.get(file.stem, set())


def test_every_etcd_minor_has_a_help_fixture() -> None:
    assert {file.stem.rpartition(".")[0] for file in HELP} == {"3.4", "3.5", "3.6", "3.7"}


@pytest.mark.parametrize(
    ("name", "version", "is_supported"),
    [
        ("listen-client-http-urls", (3, 5, 7), False),
        ("listen-client-http-urls", (3, 5, 8), True),
        ("experimental-compaction-sleep-interval", (3, 5, 15), False),
        ("experimental-compaction-sleep-interval", (3, 6, 0), True),
        ("experimental-compaction-sleep-interval", (3, 7, 0), False),
        ("enable-v2", (3, 5, 33), True),
        ("enable-v2", (3, 6, 0), False),
        ("feature-gates", (3, 6, 0), True),
        ("feature-gates", (3, 5, 33), False),
        ("snapshot-count", (3, 8, 0), False),
    ],
)
def test_flag_support_depends_on_minor_and_patch_version(
    name: str, version: tuple[int, int, int], is_supported: bool
) -> None:
    assert FLAGS[name].is_supported_by(version) is is_supported


@pytest.mark.parametrize("minor", sorted(RELEASES_BY_MINOR))
def test_default_etcd_supports_the_flags_of_kubeadm_and_bundlegen(minor: int) -> None:
    for patch, tag in RELEASES_BY_MINOR[minor].etcd_tags:
        version = parse_etcd_version(tag)
        assert version is not None
        data = {
            "name": "a",
            "kubernetesVersion": f"v1.{minor}.{patch}",
            "hosts": [{"name": "h", "address": "10.0.0.1"}],
        }
        cluster = parse_spec(data)
        managed_args = build_managed_etcd_args(cluster, cluster.hosts[0], "token", build_new_cluster_bootstrap(cluster))
        assert {*cluster.kubernetes.consistency_flags(tag), *managed_args} <= known_flags(version)


def test_extra_args_cannot_override_a_flag_that_bundlegen_sets() -> None:
    hosts = [{"name": "h", "address": "10.0.0.1"}]
    cluster = parse_spec(
        {"name": "a", "kubernetesVersion": "v1.31.4", "hosts": hosts, "etcd": {"metricsOn": "address"}}
    )
    managed_args = build_managed_etcd_args(cluster, cluster.hosts[0], "token", build_new_cluster_bootstrap(cluster))
    assert "listen-metrics-urls" in managed_args
    assert [name for name in managed_args if not explain_managed_flag(name)] == []


def test_replacement_gates_exist_in_every_version_with_gates() -> None:
    gates = {get_replacement_gate(name) for name in FLAGS if get_replacement_gate(name)}
    assert len(gates) == 6
    assert all(gates <= known for known in FEATURE_GATES_BY_MINOR.values())


@pytest.mark.parametrize(
    ("kind", "good", "bad"),
    [
        ("bool", ("true", "False", "1", "t"), ("", "yes", "on", "tRUE")),
        ("uint", ("0", "100000", "0x10", "1_000"), ("", "-1", "1.5", "10k", "100ms", "\u0661")),
        ("int", ("-1", "+5", "0"), ("", "1e6", "8GiB")),
        ("duration", ("0", "5m", "1h30m", "1.5s", "-1s", "100\u00b5s"), ("", "5", "5 m", "1d", "1m30")),
        ("text", ("", "anything"), ()),
    ],
)
def test_flag_values_are_checked_by_type(kind: str, good: tuple[str, ...], bad: tuple[str, ...]) -> None:
    assert [value for value in good if describe_expected_format(kind, value)] == []  # type: ignore[arg-type]
    assert [value for value in bad if not describe_expected_format(kind, value)] == []  # type: ignore[arg-type]
