"""Ordering of changes on a host, where the installed change determines which bundles may run."""

import hashlib
import json

import pytest

from tests.support.shell.change_payloads import (
    configure_payload,
    downgrade_state_to_v0_1,
    renew_payload,
    restore_payload,
)
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, POD_MANIFEST, Payload


def test_member_installed_by_v0_1_can_be_configured_and_rolled_back(host):
    host.ensure_installed(Payload(mode="kubeadm"))
    downgrade_state_to_v0_1(host)
    assert "CHANGE_NUMBER" not in host.path(f"{CLUSTER_STATE_DIR}/bundle/bundle.conf").read_text()
    before, settings = host.tree(), host.kubelet_state()
    host.expect_exit(0, configure_payload(mode="kubeadm"))
    assert b"--snapshot-count=2000" in host.path(POD_MANIFEST).read_bytes()
    host.expect_exit(0, configure_payload(mode="kubeadm"), "rollback")
    assert (host.tree(), host.kubelet_state()) == (before, settings)


@pytest.mark.long("tests/e2e/test_configure.py covers older bundles and skipped changes")
def test_history_check_refuses_older_bundle_or_missing_required_change(host):
    host.ensure_installed(Payload())
    assert "history" in host.expect_refusal(configure_payload("4-configure", after="3-renew", required="2-rotate-ca"))
    host.expect_exit(0, configure_payload("4-configure", after="3-configure"))
    for payload in (configure_payload("2-configure"), configure_payload("4-renew"), Payload()):
        assert "history" in host.expect_refusal(payload)
    host.expect_exit(0, configure_payload("2-configure"), "--ignore", "history")
    assert json.loads(host.receipts()[-1].read_text())["ignored"] == ["history"]


def test_configure_includes_skipped_patch_upgrade_but_not_minor_upgrade(host):
    """`configure` does not run the version checks that a minor upgrade needs."""
    host.ensure_installed(Payload())
    with host.path(POD_MANIFEST).open("a") as file:
        file.write("    image: registry.k8s.io/etcd:3.5.15-0\n")
    for tag, code in (("3.5.26-0", 0), ("3.6.4-0", 11)):
        image = {"ETCD_IMAGE": f"registry.k8s.io/etcd:{tag}", "ETCD_IMAGE_EXACT": "yes"}
        host.set_stub("images", f"{image['ETCD_IMAGE']}\nregistry.k8s.io/pause:3.10\n")
        host.expect_exit(code, configure_payload("4-configure", conf=image), "preflight", "--ignore", "edits")


def test_skipped_ca_rotation_is_refused_even_if_history_is_ignored(host):
    """The peers would not trust a member with a different CA."""
    host.ensure_installed(Payload())
    payload = configure_payload("3-configure", ca="two", after="2-rotate-ca", required="2-rotate-ca")
    assert host.expect_refusal(payload, "--ignore", "history") == {"ca"}


@pytest.mark.parametrize(
    "build_payload",
    [configure_payload, pytest.param(renew_payload, marks=pytest.mark.long("the same case after a skipped configure"))],
)
def test_ca_key_is_removed_when_host_is_no_longer_ca_key_host(build_payload, host):
    host.ensure_installed(Payload())
    key = host.path(f"{PKI}/etcd/ca.key")
    payload = build_payload()
    del payload.files[f"{PKI}/etcd/ca.key"]
    host.expect_exit(0, payload)
    assert not key.exists()
    host.expect_exit(0, payload, "rollback", "--yes")
    assert not key.exists()


@pytest.mark.long("databases of this size are rare")
def test_lowering_quota_below_database_size_is_refused(host):
    """One member over its quota blocks all writes. A change that keeps the quota is still allowed."""
    host.ensure_installed(Payload())
    with host.path("/var/lib/etcd/member/snap/db").open("wb") as database:
        database.truncate(3 << 30)
    small_quota = {"QUOTA_BYTES": str(1 << 30)}
    assert "quota" in host.expect_refusal(configure_payload(conf=small_quota))
    host.expect_exit(0, configure_payload())
    # A restore replaces the database, so the current size does not matter.
    assert "quota" not in host.expect_refusal(restore_payload(b"", members={"infra0": "10.0.0.6"}, conf=small_quota))


@pytest.mark.long("the metrics port is rarely changed")
def test_metrics_port_change_and_rollback_probe_active_port(host):
    host.ensure_installed(Payload())
    new_port = {"METRICS_PORT": "12381", "METRICS_URL": "http://127.0.0.1:12381"}
    payload = configure_payload(etcd_argument="--listen-metrics-urls=http://127.0.0.1:12381", conf=new_port)
    host.expect_exit(0, payload)
    host.expect_exit(0, payload, "rollback", "--yes")


def test_history_check_of_a_rebuilt_store_depends_on_no_clock():
    setup = """
    declare -A on_host=([CHANGE]=3-renew [CHANGE_NUMBER]=3 [CHANGE_ID]=x [HISTORY_STARTED_AT]=5 [SUPERSEDED_NUMBER]=0)
    stub get_installed_conf_value '[[ -v on_host[$1] ]] && printf -v "$2" %s "${on_host[$1]}"'
    CONF+=([CHANGE]=5-renew [CHANGE_NUMBER]=5 [CHANGE_ID]=c [KNOWN_CHANGE_IDS]=b [HISTORY_STARTED_AT]=1)
    CONF+=([SUPERSEDED_NUMBER]=3 [AFTER_CHANGE]=4-adopt [REQUIRED_CHANGE]=4-adopt)
    given is_same_host_installed
    """
    later_change = "on_host+=([CHANGE]=4-renew [CHANGE_NUMBER]=4)"
    table = {
        "": "ok",
        f"{later_change}; CONF[HISTORY_STARTED_AT]=9": "refused",
        f"{later_change}; IGNORED_CHECKS=(history)": "refused",
        f"{later_change}; IGNORED_CHECKS=(history) on_host[SUPERSEDED_NUMBER]=3": "warning",
        "CONF+=([SUPERSEDED_NUMBER]=0 [HISTORY_STARTED_AT]=9 [REQUIRED_CHANGE]=create)": "refused",
    }
    assert_decisions("check history", setup, table)


def test_bundle_from_another_copy_of_the_store_is_refused(host):
    host.ensure_installed(Payload())
    installed_id = hashlib.sha256(host.path(f"{CLUSTER_STATE_DIR}/bundle/MANIFEST").read_bytes()).hexdigest()[:16]
    lineage = {"HISTORY_STARTED_AT": "1", "KNOWN_CHANGE_IDS": installed_id}
    host.expect_exit(0, configure_payload(conf={**lineage, "CHANGE_ID": "a" * 16}))
    assert json.loads(host.receipts()[-1].read_text())["changeId"] == "a" * 16
    assert host.expect_refusal(configure_payload(conf={**lineage, "CHANGE_ID": "b" * 16})) == {"history"}
