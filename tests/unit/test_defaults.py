"""The defaults of a new cluster, and how a cluster from before them comes to have them."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from bundlegen import upstream
from bundlegen.bundle.member import build_kubelet_configuration
from bundlegen.change.pending_defaults import list_pending_default_notes
from bundlegen.errors import ConflictError, SpecError
from bundlegen.kubernetes import NEWEST_MINOR, OLDEST_MINOR
from bundlegen.spec.load import load_spec
from bundlegen.spec.restore_test import derive_test_cluster
from bundlegen.store.entries import Request
from bundlegen.store.migration import migrate_entries
from tests.support.change_planning import HOSTS, make_decision_cluster
from tests.support.planned_cluster import PlannedCluster
from tests.support.specs import minimal_spec_data

NIGHTLY = "*-*-* 02:00:00 UTC"
DEFAULT_FIELDS = {"pki.caKeyHost", "health.timer", "backup.schedule", "backup.keep"}
CONTROL_PLANE = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}]}


def describe(plan):
    """Return the CA key's host, the snapshot schedule and the state of the health timer."""
    cluster = plan.cluster
    return cluster.ca_key_host, cluster.backup and cluster.backup.schedule, cluster.health_timer


def list_fields(plan):
    return {difference.field for difference in plan.differences}


def make_old_cluster(*, ran=("infra0", "infra1", "infra2"), recorded=None, **fields):
    """Return a cluster whose first change is as 0.10 recorded it with its defaults."""
    site = PlannedCluster(**fields)
    plan = site.build()
    [entry] = site.history.entries
    spec = {name: value for name, value in entry.spec.items() if name not in ("backup", "health")}
    spec |= {"pki": spec["pki"] | {"caKeyHost": "infra0"}, **(recorded or {})}
    request = entry.request.model_copy(update={"seal": False})
    old = entry.model_copy(update={"spec": spec, "request": request, "bundlegen": "0.10.0"})
    site.history = replace(site.history, entries=migrate_entries([old]))
    if ran:
        site.run(plan, *ran)
    return site


@pytest.mark.parametrize("operation", ["", "adopt", "restore"])
def test_first_change_has_every_default(operation):
    plan = PlannedCluster().plan(operation)
    assert (*describe(plan), plan.request.seal) == (None, NIGHTLY, True, True)


def test_each_default_can_be_turned_off_and_stays_off():
    site = PlannedCluster(backup=False, health={"timer": False}, pki={"seal": False, "caKeyHost": "infra1"})
    site.run(site.build())
    for plan in (site.plan(), site.plan("renew")):
        assert (*describe(plan), plan.request.seal, plan.differences) == ("infra1", None, False, False, ())
    assert site.plan("renew", seal=True).request.seal


@pytest.mark.parametrize("value", [None, True, {}])
def test_backup_without_settings_takes_nightly_snapshots(value):
    assert describe(PlannedCluster(backup=value).plan())[1] == NIGHTLY


@pytest.mark.parametrize(
    "fields", [{"backup": False}, {"health": {"timer": False}}, {"pki": {"caKeyHost": "infra1"}}], ids=str
)
def test_removing_a_choice_is_an_edit_that_restores_the_default(fields):
    site = PlannedCluster(**fields)
    site.build()
    site.fields = {"hosts": HOSTS}
    assert describe(site.build()) == (None, NIGHTLY, True)
    assert site.plan().existing_entry is not None


@pytest.mark.parametrize(
    ("operation", "edit", "name"),
    [
        ("", {}, "2-configure"),
        ("renew", {}, "2-renew"),
        ("", {"etcd": {"extraArgs": {"snapshot-count": "5000"}}}, "2-configure"),
        ("", {"kubernetesVersion": "v1.31.5"}, "2-upgrade"),
    ],
)
def test_routine_change_brings_the_defaults_once(operation, edit, name):
    site = make_old_cluster()
    site.fields |= edit
    plan = site.build(operation)
    assert (plan.name, *describe(plan), plan.request.seal) == (name, None, NIGHTLY, True, True)
    assert list_fields(plan) >= DEFAULT_FIELDS
    assert site.plan(operation).name == site.plan().name == name


def test_defaults_reach_the_control_planes():
    site = make_old_cluster(ran=("infra0", "infra1", "infra2", "cp0"), controlPlane=CONTROL_PLANE)
    assert site.plan().hosts == ("infra0", "infra1", "infra2", "cp0")


@pytest.mark.parametrize(
    ("request_words", "key_host"),
    [
        (("renew", "infra1"), "infra0"),
        (("renew", "infra0"), None),
        (("replace", "infra0"), None),
        (("restore",), None),
        (("rotate-ca",), None),
    ],
)
def test_repair_brings_no_timer_and_sends_no_ca_key(request_words, key_host):
    site = make_old_cluster()
    plan = site.build(*request_words)
    assert (*describe(plan), plan.request.seal) == (key_host, None, None, True)
    assert key_host not in plan.hosts
    assert site.plan().name == site.plan(*request_words).name == plan.name
    site.run(plan)
    assert describe(site.plan()) == (None, NIGHTLY, True)


@pytest.mark.parametrize("by", ["", "infra1"])
def test_ca_key_does_not_move_on_when_its_host_leaves(by):
    site = make_old_cluster()
    site.fields["hosts"] = HOSTS[1:]
    plan = site.build(by=by)
    assert (plan.name, plan.cluster.ca_key_host) == ("2-remove", None)
    assert site.plan(by=by).name == "2-remove"


@pytest.mark.parametrize("ran", [(), ("infra0",)])
def test_build_repeats_an_old_change_that_the_hosts_may_still_be_running(ran):
    plan = make_old_cluster(ran=ran).plan()
    assert (plan.name, *describe(plan), plan.request.seal) == ("create", "infra0", None, None, False)


def test_build_brings_the_defaults_to_a_site_that_imports_no_receipts():
    site = make_old_cluster(ran=())
    site.wait(days=2)
    assert site.plan().name == "2-configure"


def test_rebuild_keeps_what_the_change_had():
    site = make_old_cluster()
    site.build("renew")
    plan = site.plan(rebuild="create")
    assert (*describe(plan), plan.request.seal) == ("infra0", None, None, False)


def test_earlier_default_schedule_is_no_edit_and_moves_to_utc():
    site = make_old_cluster(recorded={"backup": {"schedule": "*-*-* 02:00:00", "keep": 3}}, backup={"keep": 3})
    assert describe(site.plan("replace", "infra1"))[1] == "*-*-* 02:00:00"
    plan = site.plan("renew")
    assert (describe(plan)[1], plan.cluster.backup.keep) == (NIGHTLY, 3)


def test_renewal_still_refuses_an_edit_of_the_snapshots():
    site = make_old_cluster()
    site.fields["backup"] = {"keep": 3}
    with pytest.raises(SpecError):
        site.plan("renew")


def test_reverting_an_edit_that_brought_the_defaults_asks_whether_it_was_run():
    site = make_old_cluster()
    site.fields["ports"] = {"metrics": 2382}
    site.build()
    del site.fields["ports"]
    with pytest.raises(ConflictError, match="reverts 2-configure"):
        site.plan()


def load(tmp_path, version, *history, **options):
    """Load a specification without an etcd tag. Each change of the history is a Kubernetes version and a tag."""
    path = tmp_path / "cluster.yaml"
    path.write_text(json.dumps(minimal_spec_data(kubernetesVersion=version)))
    specs = [{"kubernetesVersion": old, "etcd": {"imageTag": tag} if tag else {}} for old, tag in history]
    return load_spec(path, recorded=lambda _cluster: specs, **options)


@pytest.mark.parametrize("minor", range(OLDEST_MINOR, NEWEST_MINOR + 2))
def test_new_cluster_gets_an_etcd_without_a_warning(tmp_path, minor):
    loaded = load(tmp_path, f"v1.{minor}.0")
    assert (loaded.cluster.etcd.image_tag, loaded.warnings) == (upstream.get_default_version("etcd"), ())
    assert upstream.list_advisories("etcd", loaded.cluster.etcd_tag) == []


@pytest.mark.parametrize(
    ("version", "history", "tag"),
    [
        ("v1.31.4", [("v1.31.4", None)], None),
        ("v1.31.4", [("v1.31.4", "3.6.14-0")], "3.6.14-0"),
        ("v1.32.0", [("v1.31.4", None)], upstream.get_latest_patch("etcd", "3.5")),
        ("v1.34.3", [("v1.33.6", None)], upstream.get_latest_patch("etcd", "3.5")),
        ("v1.35.0", [("v1.34.3", None)], upstream.get_latest_patch("etcd", "3.6")),
        ("v1.35.0", [("v1.34.3", "3.6.99-0")], "3.6.99-0"),
        ("v1.35.0", [("v1.34.3", "custom")], "custom"),
        ("v1.31.4", [("v1.31.4", None), ("v1.32.0", "3.5.33-0")], None),
    ],
)
def test_existing_cluster_changes_its_etcd_only_with_kubernetes(tmp_path, version, history, tag):
    assert load(tmp_path, version, *history).cluster.etcd.image_tag == tag


@pytest.mark.parametrize(("version", "fault"), [("v1.22.3", "can lose data"), ("v1.24.0", "data integrity bugs")])
def test_adopted_cluster_keeps_the_etcd_of_kubeadm_with_a_warning(tmp_path, version, fault):
    loaded = load(tmp_path, version, is_adoption=True)
    [warning] = loaded.warnings
    assert (loaded.cluster.etcd.image_tag, fault in warning.message) == (None, True)


@pytest.mark.parametrize(("ran", "condition"), [((), "adds them after 20"), (("infra0",), "adds them once receipts")])
def test_repeated_old_change_announces_the_pending_defaults(ran, condition):
    site = make_old_cluster(ran=ran)
    spec = make_decision_cluster(**site.fields)
    [note] = list_pending_default_notes(site.plan(), Request(), site.history, spec, None)
    assert [words for words in (*DEFAULT_FIELDS, condition, "--new") if words not in note] == []
    assert list_fields(site.build("renew", new=True)) >= DEFAULT_FIELDS
    assert not list(list_pending_default_notes(site.plan(), Request(), site.history, spec, None))


PULL_POLICY = "imagePullCredentialsVerificationPolicy"


@pytest.mark.parametrize(
    ("version", "settings", "policy"),
    [
        ("v1.34.3", {}, None),
        ("v1.35.0", {}, "NeverVerify"),
        ("v1.35.0", {PULL_POLICY: "AlwaysVerify"}, "AlwaysVerify"),
        ("v1.35.0", {"featureGates": {"KubeletEnsureSecretPulledImages": False}}, None),
    ],
)
def test_new_cluster_can_use_an_imported_image_without_a_registry(version, settings, policy):
    site = PlannedCluster(kubernetesVersion=version, kubelet={"extraConfig": settings})
    assert build_kubelet_configuration(site.build().cluster).get(PULL_POLICY) == policy
    assert site.build(operation="renew").differences == ()


def test_existing_cluster_gets_the_pull_policy_only_with_its_next_kubernetes_version():
    site = PlannedCluster(kubernetesVersion="v1.36.7")
    site.build()
    [entry] = site.history.entries
    spec = entry.spec | {"kubelet": entry.spec["kubelet"] | {"extraConfig": {}}}
    site.history = replace(site.history, entries=(entry.model_copy(update={"spec": spec}),))
    for plan in (site.plan(), site.plan(operation="renew")):
        assert (plan.differences, plan.cluster.kubelet.extra_config) == ((), {})
    site.fields["kubernetesVersion"] = "v1.36.8"
    plan = site.build()
    assert (plan.operation.name, plan.cluster.kubelet.extra_config) == ("upgrade", {PULL_POLICY: "NeverVerify"})
    assert site.plan().existing_entry is not None
    assert site.plan(operation="renew").differences == ()


def test_restore_test_keeps_only_the_kubelet_settings_that_its_machine_needs():
    needed = {"failCgroupV1": False, "failSwapOn": False}
    site = PlannedCluster(kubernetesVersion="v1.36.7", kubelet={"extraConfig": needed | {"maxPods": 9}})
    assert derive_test_cluster(site.build().cluster, "10.0.0.50").kubelet.extra_config == needed


def test_kubelet_1_38_keeps_its_cgroup_driver_for_containerd_1():
    cluster = PlannedCluster(kubernetesVersion="v1.38.0").build().cluster
    assert (build_kubelet_configuration(cluster)["cgroupDriver"], cluster.kubernetes.dns_tag) == ("systemd", "v1.15.0")
