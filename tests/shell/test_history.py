"""The order of changes is kept on the host: what is installed there decides what may run."""

import json

import pytest

from tests.support.shell.change_payloads import (
    configure_payload,
    downgrade_state_to_v0_1,
    renew_payload,
    restore_payload,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, POD_MANIFEST, Payload


def test_a_member_that_version_0_1_made_is_configured_and_goes_back(host):
    host.ensure_installed(Payload(mode="kubeadm"))
    downgrade_state_to_v0_1(host)
    assert "CHANGE_NUMBER" not in host.path(f"{CLUSTER_STATE_DIR}/bundle/bundle.conf").read_text()
    before, settings = host.tree(), host.kubelet_state()
    host.expect_exit(0, configure_payload(mode="kubeadm"))
    assert b"--snapshot-count=2000" in host.path(POD_MANIFEST).read_bytes()
    host.expect_exit(0, configure_payload(mode="kubeadm"), "rollback")
    assert (host.tree(), host.kubelet_state()) == (before, settings)


@pytest.mark.long("e2e/test_configure.py: an older bundle is refused, and one that skips a change is not")
def test_what_may_run(host):
    host.ensure_installed(Payload())
    assert "history" in host.expect_refusal(configure_payload("4-configure", after="3-renew", required="2-rotate-ca"))
    host.expect_exit(0, configure_payload("4-configure", after="3-configure"))
    for payload in (configure_payload("2-configure"), configure_payload("4-renew"), Payload()):
        assert "history" in host.expect_refusal(payload)
    host.expect_exit(0, configure_payload("2-configure"), "--ignore", "history")
    assert json.loads(host.receipts()[-1].read_text())["ignored"] == ["history"]


def test_an_upgrade_that_a_renewal_has_passed_over_is_not_made_in_passing(host):
    """`configure` asks nobody which etcd may follow; of the same minor version any may."""
    host.ensure_installed(Payload())
    with host.path(POD_MANIFEST).open("a") as file:
        file.write("    image: registry.k8s.io/etcd:3.5.15-0\n")
    for tag, code in (("3.5.26-0", 0), ("3.6.4-0", 11)):
        image = {"ETCD_IMAGE": f"registry.k8s.io/etcd:{tag}", "ETCD_IMAGE_EXACT": "yes"}
        host.set_stub("images", f"{image['ETCD_IMAGE']}\nregistry.k8s.io/pause:3.10\n")
        host.expect_exit(code, configure_payload("4-configure", conf=image), "preflight")


def test_a_rotation_that_was_skipped_is_not_made_in_passing(host):
    """The others would not trust a member that has another CA, whatever is ignored."""
    host.ensure_installed(Payload())
    later = configure_payload("3-configure", ca="two", after="2-rotate-ca", required="2-rotate-ca")
    assert host.expect_refusal(later, "--ignore", "history") == {"ca"}


@pytest.mark.parametrize(
    "change", [configure_payload, pytest.param(renew_payload, marks=pytest.mark.long("the `configure` was skipped"))]
)
def test_the_key_of_the_ca_goes_from_a_host_that_is_not_to_have_it(change, host):
    """``pki.caKeyHost`` names another host now, or none."""
    host.ensure_installed(Payload())
    key = host.path(f"{PKI}/etcd/ca.key")
    before = key.read_bytes()
    later = change()
    del later.files[f"{PKI}/etcd/ca.key"]
    host.expect_exit(0, later)
    assert not key.exists()
    host.expect_exit(0, later, "rollback")
    assert key.read_bytes() == before


@pytest.mark.long("databases that large are rare")
def test_a_quota_below_what_the_database_holds(host):
    """With one such member, etcd's alarm stops the writes of all. Who only stays beyond its quota can be renewed."""
    host.ensure_installed(Payload())
    with host.path("/var/lib/etcd/member/snap/db").open("wb") as database:
        database.truncate(3 << 30)
    small = {"QUOTA_BYTES": str(1 << 30)}
    assert "quota" in host.expect_refusal(configure_payload(conf=small))
    host.expect_exit(0, configure_payload())
    # what a restore leaves behind is not judged
    assert "quota" not in host.expect_refusal(restore_payload(b"", members={"infra0": "10.0.0.6"}, conf=small))


@pytest.mark.long("few change it")
def test_another_metrics_port(host):
    """Before the change etcd is asked where it listens then, and after it, or after the way back, where it does now."""
    host.ensure_installed(Payload())
    moved = {"METRICS_PORT": "12381", "METRICS_URL": "http://127.0.0.1:12381"}
    payload = configure_payload(etcd_argument="--listen-metrics-urls=http://127.0.0.1:12381", conf=moved)
    host.expect_exit(0, payload)
    host.expect_exit(0, payload, "rollback")
