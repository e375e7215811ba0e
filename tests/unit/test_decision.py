"""Which change a build makes: from what the history records and what the specification says."""

from __future__ import annotations

from typing import Any

import pytest

from bundlegen.errors import BundlegenError, ConflictError, SpecError, StoreError, UsageError
from bundlegen.plan.facts import StoreFacts
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import Request
from bundlegen.store.history import History
from tests.support.change_planning import CREATE_ENTRY, HOSTS, decide, made, make_decision_cluster
from tests.support.histories import make_history_receipt, make_withdrawal

FLAG = {"etcd": {"extraArgs": {"heartbeat-interval": "200"}}}
OTHER = {"etcd": {"extraArgs": {"heartbeat-interval": "300"}}}


def settled(**fields: Any) -> Cluster:
    """As the history keeps it: with the host that has the CA's key written out."""
    return make_decision_cluster(pki={"caKeyHost": "infra0"}, **fields)


def refused(history: History, wanted: Cluster) -> BundlegenError:
    with pytest.raises(BundlegenError) as caught:
        decide(history, wanted)
    return caught.value


SECOND = made(2, "configure", make_decision_cluster(**FLAG))


def test_the_first_change_creates() -> None:
    found = decide(History(), make_decision_cluster())
    assert (found.name, found.number, found.operation.name, found.previous_cluster) == ("create", 1, "create", None)
    peers = ",".join(f"infra{number}=https://10.0.0.{6 + number}:2380" for number in range(3))
    assert {(each.initial_cluster, each.state) for each in found.members} == {(peers, "new")}


def test_a_first_change_that_was_withdrawn_does_not_give_back_its_number() -> None:
    found = decide(History((CREATE_ENTRY, make_withdrawal(1))), make_decision_cluster())
    assert (found.name, found.number, found.prior_history.changes) == ("2-create", 2, ())


def test_nothing_differs() -> None:
    found = decide(History((CREATE_ENTRY, SECOND)), make_decision_cluster(**FLAG))
    assert (found.name, found.existing_entry) == ("2-configure", SECOND)
    assert found.prior_history.changes == (CREATE_ENTRY,)
    assert [str(each) for each in found.differences] == ["etcd.extraArgs.heartbeat-interval: (none) -> 200"]


@pytest.mark.parametrize(
    "fields",
    [
        {"images": ["images/*.tar"]},
        {"pki": {"caCertificateValidityPeriod": "99999h"}},
        {"pki": {"ca": {"fingerprint": "5c" * 32}}},
        {"pki": {"caKeyHost": "infra0"}},
        {"etcd": {"extraArgs": {}}},
    ],
)
def test_what_no_host_notices_is_no_change(fields: dict[str, Any]) -> None:
    found = decide(History((CREATE_ENTRY,)), make_decision_cluster(**fields))
    assert found.existing_entry == CREATE_ENTRY
    assert found.cluster.images == make_decision_cluster(**fields).images
    # What bundles carry of the specification stays as it was.
    assert found.cluster.pki == make_decision_cluster(pki={"caKeyHost": "infra0"}).pki


def test_an_order_that_means_nothing_stays_as_it_was() -> None:
    """The bytes follow from the order of the flags, so it is the recorded one that counts."""
    flags = {"heartbeat-interval": "200", "election-timeout": "2000"}
    history = History((made(1, "create", make_decision_cluster(etcd={"extraArgs": flags})),))
    found = decide(history, make_decision_cluster(etcd={"extraArgs": dict(reversed(flags.items()))}))
    assert list(found.cluster.etcd.extra_args) == list(flags)


def test_a_flag_configures() -> None:
    found = decide(History((CREATE_ENTRY,)), make_decision_cluster(**FLAG))
    assert (found.name, found.operation.name, found.existing_entry) == ("2-configure", "configure", None)
    assert found.previous_cluster == settled()
    # Members keep what they were born with.
    assert found.members == CREATE_ENTRY.members


def test_a_member_keeps_its_birth_whatever_the_order_of_the_hosts() -> None:
    found = decide(History((CREATE_ENTRY,)), make_decision_cluster(hosts=HOSTS[::-1]))
    assert found.operation.name == "configure"
    assert [each.name for each in found.members] == ["infra2", "infra1", "infra0"]
    assert {each.initial_cluster for each in found.members} == {CREATE_ENTRY.members[0].initial_cluster}


@pytest.mark.parametrize("fields", [{"ports": {"peer": 3380}}, {"etcd": {"dataDir": "/srv/etcd"}}])
def test_what_is_fixed_is_refused(fields: dict[str, Any]) -> None:
    error = refused(History((CREATE_ENTRY,)), make_decision_cluster(**fields))
    assert isinstance(error, SpecError)
    assert len(error.problems) == 1


def test_a_mixed_edit_is_refused_with_all_of_it_and_an_order() -> None:
    hosts = [*HOSTS, {"name": "infra3", "address": "10.0.0.9"}]
    error = refused(History((CREATE_ENTRY,)), make_decision_cluster(hosts=hosts, kubernetesVersion="v1.31.5", **FLAG))
    assert isinstance(error, SpecError)
    fields = ["kubernetesVersion", "hosts[3]", "etcd.extraArgs.heartbeat-interval", ""]
    assert [each.field for each in error.problems] == fields


def test_another_cluster_of_the_same_name_is_refused() -> None:
    hosts = [{"name": f"db{number}", "address": f"10.1.0.{number + 1}"} for number in range(3)]
    error = refused(History((CREATE_ENTRY,)), make_decision_cluster(hosts=hosts))
    assert isinstance(error, ConflictError)
    # The same names at other addresses are other hosts as well.
    moved = [{**host, "address": f"10.1.0.{number + 1}"} for number, host in enumerate(HOSTS)]
    assert isinstance(refused(History((CREATE_ENTRY,)), make_decision_cluster(hosts=moved)), ConflictError)
    # One host in common is enough to be asked what is meant.
    assert isinstance(refused(History((CREATE_ENTRY,)), make_decision_cluster(hosts=[HOSTS[0], *hosts[1:]])), SpecError)


def test_an_edit_taken_back_is_withdrawn() -> None:
    history = History((CREATE_ENTRY, SECOND))
    error = refused(history, make_decision_cluster())
    assert isinstance(error, ConflictError)
    assert "bundlegen withdraw" in error.hint
    # Once a host has run it, taking it back is a change like any other.
    found = decide(History((*history.entries, make_history_receipt(2, "infra0"))), make_decision_cluster())
    assert (found.name, found.operation.name) == ("3-configure", "configure")
    # If it was undone there, it is as if it never ran.
    undone = make_history_receipt(2, "infra0", "rolled-back", minutes=1)
    assert (
        "bundlegen withdraw"
        in refused(History((*history.entries, make_history_receipt(2, "infra0"), undone)), make_decision_cluster()).hint
    )


def test_an_earlier_change_again() -> None:
    third = made(3, "configure", make_decision_cluster(**OTHER))
    history = History(
        (CREATE_ENTRY, SECOND, make_history_receipt(1, "infra0"), third, make_history_receipt(2, "infra0"))
    )
    found = decide(history, make_decision_cluster(images=["x.tar"]), rebuild="2-configure")
    assert (found.existing_entry, found.number, found.cluster.etcd.extra_args) == (
        SECOND,
        2,
        {"heartbeat-interval": "200"},
    )
    # What was known when it was made is what counts, so that the same bytes come of it.
    assert found.prior_history.entries == (CREATE_ENTRY,)
    assert found.cluster.images == ("x.tar",)
    assert decide(history, make_decision_cluster(), rebuild="create").previous_cluster is None


def test_a_change_that_there_is_not() -> None:
    history = History((CREATE_ENTRY, SECOND, make_withdrawal(2)))
    for name in ("2-configure", "7-renew"):
        with pytest.raises(UsageError, match=f"--change {name}: "):
            decide(history, make_decision_cluster(), rebuild=name)


def test_a_history_of_a_later_version() -> None:
    with pytest.raises(StoreError, match="2-teleport"):
        decide(History((CREATE_ENTRY, made(2, "teleport", make_decision_cluster()))), make_decision_cluster())
    with pytest.raises(StoreError, match="create"):
        decide(History((CREATE_ENTRY.model_copy(update={"spec": {"name": "prod"}}),)), make_decision_cluster())


def test_what_is_asked_for_by_name() -> None:
    found = decide(
        History((CREATE_ENTRY, SECOND)),
        make_decision_cluster(images=["x.tar"], **FLAG),
        Request(operation="renew"),
    )
    assert (found.name, found.operation.name, found.existing_entry, found.differences) == ("3-renew", "renew", None, ())
    assert found.previous_cluster == found.cluster == settled(**FLAG).model_copy(update={"images": ("x.tar",)})
    assert found.members == CREATE_ENTRY.members
    with pytest.raises(SpecError) as mixed:
        decide(History((CREATE_ENTRY, SECOND)), make_decision_cluster(), Request(operation="renew"))
    assert [each.field for each in mixed.value.problems] == ["etcd.extraArgs.heartbeat-interval", ""]
    for name in ("create", "configure", "teleport"):
        with pytest.raises(UsageError, match=name):
            decide(History((CREATE_ENTRY,)), make_decision_cluster(), Request(operation=name))
    for history in (History(is_legacy_store=True), History()):
        with pytest.raises(ConflictError):
            decide(history, make_decision_cluster(), Request(operation="renew"))


def test_a_restored_cluster_may_be_on_other_machines() -> None:
    machines = make_decision_cluster(hosts=[{**host, "machineID": f"{host['name'][-1]}a" * 16} for host in HOSTS])
    found = decide(History((CREATE_ENTRY,)), machines, Request(operation="restore"))
    assert [each.path[-1] for each in found.differences] == ["machineID"] * 3


def test_new_keys_for_those_that_are_asked_for() -> None:
    facts = StoreFacts(unused_generations={"infra0": 1, "infra1": 2, "infra2": 3})
    request = Request(operation="renew", hosts=("infra2", "infra0"))
    found = decide(History((CREATE_ENTRY,)), settled(), request, facts=facts)
    assert found.hosts == ("infra0", "infra2")
    assert found.cert_generations == {"infra0": 1, "infra1": 0, "infra2": 3}


def test_plan_lists_files_with_mode_and_restart_effect() -> None:
    plan = decide(History(), make_decision_cluster())
    files = {file.destination: (file.mode, file.restart_effect) for file in plan.host_plans["infra1"].files}
    assert files["/etc/kubernetes/kubeadmcfg.yaml"] == (0o600, "pod")
    assert files["/etc/kubernetes/pki/etcd/ca.crt"] == (0o644, "etcd")
    assert files["/etc/kubernetes/pki/etcd/peer.key"] == (0o600, "none")
    assert files[plan.cluster.kubelet.config_file] == (0o644, "kubelet")
    assert {request.host for request in plan.required_certificates.requests} == {"infra0", "infra1", "infra2"}


def test_restore_token_depends_only_on_the_arguments() -> None:
    plans = [decide(History((CREATE_ENTRY,)), make_decision_cluster(), Request(operation="restore")) for _ in range(2)]
    assert plans[0] == plans[1]
    assert plans[0].cluster_token("prod") == "prod-2-5eed"


def test_revert_without_receipts_suggests_import_before_withdraw() -> None:
    hint = refused(History((CREATE_ENTRY, SECOND)), make_decision_cluster()).hint
    order = ("bundlegen reconcile OUTPUT/prod/2-configure receipts --pki PKI", "only if no host", "withdraw SPEC")
    assert sorted(order, key=hint.index) == list(order)


@pytest.mark.parametrize("has_receipt", [False, True])
def test_downgrade_suggests_withdraw_only_for_unconfirmed_change(has_receipt: bool) -> None:
    receipts = (make_history_receipt(1, "infra0"),) if has_receipt else ()
    error = refused(History((CREATE_ENTRY, *receipts)), make_decision_cluster(kubernetesVersion="v1.30.4"))
    assert ("bundlegen withdraw SPEC" in error.problems[-1].hint) != has_receipt
