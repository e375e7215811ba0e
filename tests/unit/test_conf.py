"""bundle.conf: the one table, and everything that follows from it."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given, settings

from bundlegen.bundle import conf, member
from bundlegen.bundle.metadata import BundleMetadata, CertificateDates, ChangePosition
from bundlegen.spec import validate
from tests.support.pki import make_pki_cluster
from tests.support.strategies import specifications

MOMENT = datetime(2026, 11, 22, tzinfo=UTC)
DATES = CertificateDates(MOMENT, MOMENT - timedelta(minutes=5), MOMENT + timedelta(days=365))
SECOND = ChangePosition(
    "2-configure", 2, "configure", "create", "create", (("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"))
)


def values(position: ChangePosition = SECOND) -> dict[str, str]:
    asked = make_pki_cluster()
    start = member.build_new_cluster_bootstrap(asked)
    return conf.build_host_conf(asked, asked.hosts[0], "prod-5c1e", start, BundleMetadata(position, DATES))


def test_names_are_there_once_and_examples_are_values() -> None:
    names = [key.name for key in conf.MEMBER_KEYS]
    assert len(set(names)) == len(names)
    assert list(conf.check_conf_values({key.name: key.example for key in conf.MEMBER_KEYS})) == []


@given(specifications(max_hosts=3))
@settings(max_examples=20)
def test_what_is_made_is_what_the_table_says(data: dict[str, object]) -> None:
    asked = validate.parse_spec(data)
    for position in (ChangePosition(), SECOND):
        for host in asked.hosts:
            start, bundle = member.build_new_cluster_bootstrap(asked), BundleMetadata(position, DATES, "x86_64")
            assert list(conf.check_conf_values(conf.build_host_conf(asked, host, "token", start, bundle))) == []
            assert list(conf.check_conf_values(conf.build_base_conf(asked, BundleMetadata(position)))) == []


def test_the_history_is_in_it() -> None:
    found = values()
    wanted = {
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
    assert wanted.items() <= found.items()
    assert found["INITIAL_STATE"] == "new"
    assert found["INITIAL_CLUSTER"] == member.initial_cluster(make_pki_cluster())


@pytest.mark.parametrize(
    ("flag", "size"),
    [
        (None, 2 * 1024**3),
        ("8589934592", 8 * 1024**3),
        ("0x40000000", 1024**3),
        ("0", 2 * 1024**3),
        ("-1", 2 * 1024**3),
        ("9223372036854775807", 10**18 - 1),
        ("8GB", 2 * 1024**3),
    ],
)
def test_how_large_the_database_may_grow(flag: str | None, size: int) -> None:
    asked = make_pki_cluster()
    extra = {} if flag is None else {"quota-backend-bytes": flag}
    etcd = asked.etcd.model_copy(update={"extra_args": extra})
    assert member.quota_bytes(asked.model_copy(update={"etcd": etcd})) == size


@pytest.mark.parametrize(
    ("key", "value", "said"),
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
def test_what_cannot_be_is_named(key: str, value: str, said: str) -> None:
    assert [said in sentence for sentence in conf.check_conf_values({**values(), key: value})] == [True]


def test_a_bundle_that_is_older_than_a_key_is_of_the_first_change() -> None:
    new = {key.name for key in conf.MEMBER_KEYS if key.legacy_default is not None}
    old = {name: value for name, value in values(ChangePosition()).items() if name not in new}
    assert new == {
        *("OPERATION", "CHANGE_NUMBER", "AFTER_CHANGE", "REQUIRED_CHANGE", "MEMBERS_BEFORE", "INITIAL_STATE"),
        *("LISTEN_ON", "METRICS_ON", "WAL_DIR", "QUOTA_BYTES", "REPLACED", "REMOVES", "CA_ROUND", "SNAPSHOT_SHA256"),
        *("BACKUP_SCHEDULE", "BACKUP_KEEP", "BACKUP_DIR"),
    }
    assert conf.find_missing_keys(conf.apply_legacy_defaults(old)) == tuple(sorted(new))  # this version writes them all
    made = {"BUNDLEGEN_VERSION": "0.1.0"}
    assert conf.apply_legacy_defaults(old | made) == values(ChangePosition()) | made
    half = old | made | {"OPERATION": "renew"}
    assert conf.apply_legacy_defaults(half) == values(ChangePosition()) | made | {"OPERATION": "renew"}


@pytest.mark.parametrize(
    ("named", "wanted"),
    [("/var/lib/etcd/wal/", "/var/lib/etcd/wal"), ("/var/lib/etcd/member/wal", ""), ("/var/lib/etcd//member/wal", "")],
)
def test_a_log_where_etcd_has_it_anyway_has_no_place_of_its_own(named: str, wanted: str) -> None:
    """A restore would otherwise copy the log onto itself, and then delete it."""
    asked = make_pki_cluster()
    etcd = asked.etcd.model_copy(update={"extra_args": {"wal-dir": named}})
    assert member.wal_dir(asked.model_copy(update={"etcd": etcd})) == wanted
