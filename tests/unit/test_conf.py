"""The keys of bundle.conf: generation, validation and defaults for old bundles."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given, settings

from bundlegen.bundle import conf, member
from bundlegen.bundle.metadata import BundleMetadata, CertificateDates, ChangePosition
from tests.support.pki import make_pki_cluster
from tests.support.specs import parse_spec
from tests.support.strategies import specifications

MOMENT = datetime(2026, 11, 22, tzinfo=UTC)
DATES = CertificateDates(MOMENT, MOMENT - timedelta(minutes=5), MOMENT + timedelta(days=365))
SECOND = ChangePosition(
    "2-configure", 2, "configure", "create", "create", (("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"))
)


def build_conf(position: ChangePosition = SECOND) -> dict[str, str]:
    cluster = make_pki_cluster()
    bootstrap = member.build_new_cluster_bootstrap(cluster)
    return conf.build_host_conf(cluster, cluster.hosts[0], "prod-5c1e", bootstrap, BundleMetadata(position, DATES))


def test_key_names_are_unique_and_examples_are_valid() -> None:
    names = [key.name for key in conf.MEMBER_KEYS]
    assert len(set(names)) == len(names)
    assert list(conf.check_conf_values({key.name: key.example for key in conf.MEMBER_KEYS})) == []


@given(specifications(max_hosts=3))
@settings(max_examples=20)
def test_generated_conf_is_valid_for_any_specification(data: dict[str, object]) -> None:
    cluster = parse_spec(data)
    for position in (ChangePosition(), SECOND):
        for host in cluster.hosts:
            bootstrap, bundle = member.build_new_cluster_bootstrap(cluster), BundleMetadata(position, DATES, "x86_64")
            assert list(conf.check_conf_values(conf.build_host_conf(cluster, host, "token", bootstrap, bundle))) == []
            assert list(conf.check_conf_values(conf.build_base_conf(cluster, BundleMetadata(position)))) == []


def test_conf_records_the_position_in_the_history() -> None:
    values = build_conf()
    expected = {
        "OPERATION": "configure",
        "CHANGE": "2-configure",
        "CHANGE_NUMBER": "2",
        "REPLACED": "",
        "REMOVES": "",
        "CA_ROUND": "",
        "SNAPSHOT_SHA256": "",
        "AFTER_CHANGE": "create",
        "REQUIRED_CHANGE": "create",
        "MEMBERS_BEFORE": "infra0=10.0.0.6 infra1=10.0.0.7",
    }
    assert expected.items() <= values.items()
    assert values["INITIAL_STATE"] == "new"
    assert values["INITIAL_CLUSTER"] == member.initial_cluster(make_pki_cluster())


@pytest.mark.parametrize(
    ("flag", "size"),
    [
        (None, 2 * 1024**3),
        ("8589934592", 8 * 1024**3),
        ("0x40000000", 1024**3),
        ("0", 2 * 1024**3),
        ("-1", 10**18 - 1),
        ("9223372036854775807", 10**18 - 1),
        ("8GB", 2 * 1024**3),
    ],
)
def test_quota_follows_the_quota_backend_bytes_flag(flag: str | None, size: int) -> None:
    cluster = make_pki_cluster()
    extra = {} if flag is None else {"quota-backend-bytes": flag}
    etcd = cluster.etcd.model_copy(update={"extra_args": extra})
    assert member.quota_bytes(cluster.model_copy(update={"etcd": etcd})) == size


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        ("HOST", "a b", "invalid value for HOST: 'a b'"),
        ("CHANGE", "../create", "invalid value for CHANGE"),
        ("CHANGE", "02-renew", "invalid value for CHANGE"),
        ("CHANGE_NUMBER", "a[$(reboot)]", "invalid value for CHANGE_NUMBER"),
        ("DATA_DIR", "/var/lib/../etc", "invalid value for DATA_DIR"),
        ("DATA_DIR", "/var//etcd", "invalid value for DATA_DIR"),
        ("INITIAL_STATE", "old", "invalid value for INITIAL_STATE"),
        ("SURPLUS", "1", "unknown key SURPLUS"),
    ],
)
def test_invalid_value_is_reported_with_its_key(key: str, value: str, message: str) -> None:
    assert [message in problem for problem in conf.check_conf_values({**build_conf(), key: value})] == [True]


def test_keys_missing_from_a_0_1_bundle_default_to_the_first_change() -> None:
    new = {key.name for key in conf.MEMBER_KEYS if key.legacy_default is not None}
    old = {name: value for name, value in build_conf(ChangePosition()).items() if name not in new}
    assert "OPERATION" in new
    # A bundle of the current version gets no defaults.
    assert conf.find_missing_keys(conf.apply_legacy_defaults(old)) == tuple(sorted(new))
    old_version = {"BUNDLEGEN_VERSION": "0.1.0"}
    assert conf.apply_legacy_defaults(old | old_version) == build_conf(ChangePosition()) | old_version
    partial = old | old_version | {"OPERATION": "renew"}
    assert conf.apply_legacy_defaults(partial) == build_conf(ChangePosition()) | old_version | {"OPERATION": "renew"}


@pytest.mark.parametrize(
    ("flag", "expected"),
    [("/var/lib/etcd/wal/", "/var/lib/etcd/wal"), ("/var/lib/etcd/member/wal", ""), ("/var/lib/etcd//member/wal", "")],
)
def test_wal_dir_is_empty_when_it_equals_the_default_location(flag: str, expected: str) -> None:
    """A restore would otherwise copy the WAL onto itself and then delete it."""
    cluster = make_pki_cluster()
    etcd = cluster.etcd.model_copy(update={"extra_args": {"wal-dir": flag}})
    assert member.wal_dir(cluster.model_copy(update={"etcd": etcd})) == expected
