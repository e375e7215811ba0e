"""The order of the approval summary, and its rows on root services and untested versions."""

import pytest

from bundlegen import upstream
from tests.e2e.rig import kubernetes
from tests.suites import list_stages
from tests.support import records


def read_rows(**fields):
    record = records.make_record_data(records.make_record_cluster(**fields))
    lines = records.render_record_documents(record)["change.txt"].decode().splitlines()
    return dict(line.partition(": ")[::2] for line in lines[2:])


def test_risk_and_downtime_follow_the_warning_about_plain_keys():
    rows = read_rows()
    assert [*rows][:3] == ["WARNING", "Risk", "Downtime"]
    assert "unencrypted private keys" in rows["WARNING"]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, "Timers: none enabled. Installed, but off unless you enable them: health check, defragmentation."),
        (
            {"maintenance": {"timer": True}, "health": {"timer": False}},
            (
                "Timers: defragmentation (*-*-* 04:00:00). A defragmentation stops no member, but holds its requests "
                "and watches for 10 s or more per GiB. Disabled: health check."
            ),
        ),
        (
            {"backup": {"schedule": "Mon 01:15"}, "health": {"timer": True}},
            "Timers: health check (*-*-* 00:00:00 UTC), snapshots (Mon 01:15).",
        ),
        ({"health": {"timer": True, "metricsDirectory": "/var/lib/metrics"}}, "Timers: health check (hourly)."),
    ],
)
def test_summary_names_the_timers_with_their_schedules(fields, expected):
    row = read_rows(**fields)["Runs as root afterward"]
    assert row.startswith(expected)
    assert row.endswith("Services: kubelet, bundlegen-shutdown.")


@pytest.mark.parametrize(
    ("version", "tag", "expected"),
    [
        ("v1.34.3", "3.5.33-0", None),
        ("v1.34.3", "3.6.17-0", "etcd 3.6"),
        ("v1.33.1", "3.5.33-0", "Kubernetes 1.33"),
        ("v1.36.7", "3.6.17-0", "Kubernetes 1.36 and etcd 3.6"),
    ],
)
def test_one_row_names_the_versions_that_the_tests_do_not_run(version, tag, expected):
    row = read_rows(kubernetesVersion=version, etcd={"imageTag": tag}).get("Untested versions")
    assert row is None if expected is None else f"not run {expected}. " in row and "make test-versions" in row


def test_tested_kubernetes_versions_are_those_that_the_suite_runs():
    older = filter(None, (stage.variables.get("BUNDLEGEN_E2E_KUBERNETES_VERSION") for stage in list_stages().values()))
    assert set(upstream.list_tested_versions("kubernetes")) == set(
        map(upstream.format_minor_version, (kubernetes.NEWEST, *older))
    )


def read_summary(record):
    return records.render_record_documents(record)["change.txt"].decode()


def keep_etcd_image(record):
    return record | {"etcdImageBefore": record["etcdImage"], "afterSnapshot": "/usr/local/sbin/ship"}


def list_labels(record):
    return {line.partition(": ")[0] for line in read_summary(record).splitlines()}


def test_renewal_has_at_most_14_rows_and_says_once_that_nothing_restarts():
    record = keep_etcd_image(records.make_renew_record(3)) | {"keyOrigin": "host"}
    text = read_summary(record)
    assert len(text.splitlines()[2:]) <= 14
    assert text.count("restart") == 1
    assert not list_labels(record) & {"Restarts", "Versions", "Runs as root afterward", "Runs as root after snapshots"}


@pytest.mark.parametrize(
    ("field", "labels"),
    [
        ("etcd.extraArgs.heartbeat-interval", set()),
        ("backup.afterSnapshot", {"Runs as root afterward", "Runs as root after snapshots"}),
        ("maintenance.timer", {"Runs as root afterward", "Runs as root after snapshots"}),
        ("kubernetesVersion", {"Versions"}),
    ],
)
def test_rows_appear_when_the_change_edits_their_subject(field, labels):
    record = keep_etcd_image(records.make_configure_record(3))
    record["differences"] = [{"field": field, "old": "v1.30.1", "new": "v1.31.4"}]
    optional = {"Runs as root afterward", "Runs as root after snapshots", "Versions", "Certificates"}
    assert list_labels(record) & optional == labels
