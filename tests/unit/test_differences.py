"""Differences between two specifications, and their classification."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from pydantic import BaseModel

from bundlegen.bundle.kubeadm import build_cluster_configuration
from bundlegen.plan.operations.registry import operations_for_differences
from bundlegen.spec import differences
from bundlegen.spec.model import Cluster
from bundlegen.spec.rules_control_plane import check_link_flags
from tests.support.specs import parse_spec

ADDRESSES = {"infra0": "10.0.0.6", "infra1": "10.0.0.7", "infra2": "10.0.0.8", "infra3": "10.0.0.9"}


def make_hosts(*names: str, **changed: dict[str, Any]) -> list[dict[str, Any]]:
    return [{"name": name, "address": ADDRESSES.get(name, ""), **changed.get(name, {})} for name in names]


def make_cluster(**fields: Any) -> Cluster:
    defaults = {"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": make_hosts("infra0", "infra1", "infra2")}
    return parse_spec({**defaults, **fields})


def list_differences(before: Cluster, after: Cluster) -> list[tuple[str, str, str, str]]:
    return [(edit.field, edit.old, edit.new, edit.kind) for edit in differences.diff_specs(before, after)]


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ({"kubernetesVersion": "v1.32.0"}, ("kubernetesVersion", "v1.31.4", "v1.32.0", "version")),
        ({"ports": {"metrics": 2391}}, ("ports.metrics", "2381", "2391", "setting")),
        ({"ports": {"client": 3379}}, ("ports.client", "2379", "3379", "fixed")),
        ({"ports": {"peer": 3380}}, ("ports.peer", "2380", "3380", "fixed")),
        ({"pki": {"caKeyHost": "infra1"}}, ("pki.caKeyHost", "none", "infra1", "setting")),
        (
            {"pki": {"certificateValidityPeriod": "4380h"}},
            ("pki.certificateValidityPeriod", "8760h0m0s", "4380h0m0s", "setting"),
        ),
        (
            {"pki": {"caCertificateValidityPeriod": "99999h"}},
            ("pki.caCertificateValidityPeriod", "87600h0m0s", "99999h0m0s", "no effect"),
        ),
        ({"kubelet": {"cgroupDriver": "cgroupfs"}}, ("kubelet.cgroupDriver", "systemd", "cgroupfs", "setting")),
        (
            {"kubelet": {"extraConfig": {"logging": {"verbosity": 4}}}},
            ("kubelet.extraConfig.logging.verbosity", "", "4", "setting"),
        ),
        ({"etcd": {"listenOn": "everywhere"}}, ("etcd.listenOn", "address", "everywhere", "setting")),
        ({"etcd": {"metricsOn": "address"}}, ("etcd.metricsOn", "loopback", "address", "setting")),
        ({"etcd": {"imageTag": "3.5.16-0"}}, ("etcd.imageTag", "", "3.5.16-0", "version")),
        ({"etcd": {"dataDir": "/srv/etcd"}}, ("etcd.dataDir", "/var/lib/etcd", "/srv/etcd", "fixed")),
        ({"etcd": {"initialClusterToken": "mine"}}, ("etcd.initialClusterToken", "", "mine", "fixed")),
        (
            {"etcd": {"extraArgs": {"quota-backend-bytes": "8589934592"}}},
            ("etcd.extraArgs.quota-backend-bytes", "", "8589934592", "setting"),
        ),
        (
            {"etcd": {"extraArgs": {"wal-dir": "/var/lib/etcd/wal"}}},
            ("etcd.extraArgs.wal-dir", "", "/var/lib/etcd/wal", "fixed"),
        ),
        (
            {"health": {"metricsDirectory": "/var/lib/node-exporter"}},
            ("health.metricsDirectory", "", "/var/lib/node-exporter", "setting"),
        ),
        ({"manifest": "rendered"}, ("manifest", "kubeadm", "rendered", "setting")),
        ({"images": ["images/*.tar"]}, ("images", "[]", '["images/*.tar"]', "no effect")),
        (
            {"hosts": make_hosts("infra0", "infra1", "infra2", "infra3")},
            ("hosts[3]", "", "infra3=10.0.0.9", "member added"),
        ),
        ({"hosts": make_hosts("infra0", "infra2")}, ("hosts", "infra1=10.0.0.7", "", "member removed")),
        ({"hosts": make_hosts("infra1", "infra2")}, ("hosts", "infra0=10.0.0.6", "", "member removed")),
        (
            {"hosts": make_hosts("infra3", "infra0", "infra1", "infra2")},
            ("hosts[0]", "", "infra3=10.0.0.9", "member added"),
        ),
        (
            {"hosts": make_hosts("infra1", "infra0", "infra2")},
            ("hosts", "in the order infra0 infra1 infra2", "in the order infra1 infra0 infra2", "setting"),
        ),
        (
            {"hosts": make_hosts("infra0", "infra1", "infra2", infra1={"address": "10.0.0.99"})},
            ("hosts[1].address (infra1)", "10.0.0.7", "10.0.0.99", "member moved"),
        ),
        (
            {"hosts": make_hosts("infra0", "infra1", "infra2", infra1={"name": "other"})},
            ("hosts[1].name", "infra1", "other", "member moved"),
        ),
        (
            {"hosts": make_hosts("infra0", "infra1", "infra2", infra2={"extraSANs": ["etcd2.example.net"]})},
            ("hosts[2].extraSANs (infra2)", "", "etcd2.example.net", "setting"),
        ),
        (
            {"hosts": make_hosts("infra0", "infra1", "infra2", infra0={"machineID": "a" * 32})},
            ("hosts[0].machineID (infra0)", "", "a" * 32, "setting"),
        ),
    ],
)
def test_single_edit_yields_one_classified_difference(
    changed: dict[str, Any], expected: tuple[str, str, str, str]
) -> None:
    assert list_differences(make_cluster(), make_cluster(**changed)) == [expected]


def test_equivalent_spellings_do_not_differ() -> None:
    written = make_cluster(
        kubernetesVersion="1.31.4",
        pki={"caKeyHost": "none", "certificateValidityPeriod": "8760h0m0s"},
        kubelet={"extraConfig": {"maxPods": 7, "logging": {"verbosity": 4, "format": "json"}}},
        etcd={"extraArgs": {"heartbeat-interval": "200", "election-timeout": "2000"}},
    )
    other = make_cluster(
        pki={"certificateValidityPeriod": "8760h"},
        kubelet={"extraConfig": {"logging": {"format": "json", "verbosity": 4}, "maxPods": 7}},
        etcd={"extraArgs": {"election-timeout": "2000", "heartbeat-interval": "200"}},
    )
    assert differences.diff_specs(written, other) == ()


@pytest.mark.parametrize(
    ("implicit", "explicit"),
    [
        ({}, {"health": {}}),
        ({"backup": {}}, {"backup": {"directory": "/var/lib/bundlegen/prod/snapshots"}}),
    ],
)
def test_explicit_default_is_not_a_difference(implicit: dict[str, Any], explicit: dict[str, Any]) -> None:
    """Such a change would have no bundles, yet would block all other changes until it was built."""
    assert list_differences(make_cluster(**implicit), make_cluster(**explicit)) == []


def test_new_address_with_new_machine_id_is_one_replacement() -> None:
    moved = {"address": "10.0.0.99", "machineID": "b" * 32}
    edits = differences.diff_specs(
        make_cluster(), make_cluster(hosts=make_hosts("infra0", "infra1", "infra2", infra1=moved))
    )
    assert [operation.name for operation in operations_for_differences(edits)] == ["replace"]


def test_operations_are_listed_in_the_order_to_run_them() -> None:
    after = make_cluster(
        kubernetesVersion="v1.31.5",
        hosts=make_hosts("infra0", "infra2", "infra3", infra0={"extraSANs": ["a.example.net"]}),
        ports={"peer": 2390},
    )
    edits = differences.diff_specs(make_cluster(), after)
    assert [operation.name for operation in operations_for_differences(edits)] == [
        "add",
        "remove",
        "configure",
        "upgrade",
    ]
    assert "fixed" in {edit.kind for edit in edits}


def test_added_removed_and_replaced_subtrees_are_reported() -> None:
    def diff_values(before: object, after: object) -> list[tuple[str, str, str]]:
        clusters = (make_cluster(kubelet={"extraConfig": tree}) for tree in ({"a": before}, {"a": after}))
        return [(edit.field.removeprefix("kubelet.extraConfig."), edit.old, edit.new) for edit in
                differences.diff_specs(*clusters)]  # fmt: skip

    assert diff_values({"b": 1}, {}) == [("a.b", "1", "")]
    assert diff_values({"b": 1}, "text") == [("a", '{"b": 1}', "text")]
    assert diff_values(None, {"b": True}) == [("a.b", "", "true")]
    assert diff_values(None, {}) == [("a", "", "{}")]
    assert diff_values([1, 2], [2, 1]) == [("a", "[1, 2]", "[2, 1]")]


def test_zero_differs_from_false() -> None:
    """The kubelet rejects 0 as a boolean, so correcting it must produce new bundles."""
    wrong, right = (
        make_cluster(kubelet={"extraConfig": {"serializeImagePulls": value, "a": [value]}}) for value in (0, False)
    )
    assert list_differences(wrong, right) == [
        ("kubelet.extraConfig.serializeImagePulls", "0", "false", "setting"),
        ("kubelet.extraConfig.a", "[0]", "[false]", "setting"),
    ]


def test_numeric_string_differs_from_the_number() -> None:
    wrong, right = (make_cluster(kubelet={"extraConfig": {"maxPods": value}}) for value in ("20", 20))
    assert list_differences(wrong, right) == [("kubelet.extraConfig.maxPods", '"20"', "20", "setting")]


def _paths(model: type[BaseModel], start: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    for name, info in model.model_fields.items():
        path = (*start, info.alias or name)
        inner = [candidate for candidate in (info.annotation, *getattr(info.annotation, "__args__", ()))
                 if isinstance(candidate, type) and issubclass(candidate, BaseModel)]  # fmt: skip
        if path == ("hosts",):
            continue
        yield from (_paths(inner[0], path) if inner else iter((path,)))


def test_every_field_is_classified() -> None:
    paths = list(_paths(Cluster))
    assert ("etcd", "extraArgs") in paths
    assert {differences.classify_difference(path) for path in paths} <= {"version", "setting", "fixed", "no effect"}
    with pytest.raises(LookupError, match="teleport"):
        differences.classify_difference(("teleport",))


def test_every_host_field_is_compared() -> None:
    changed = {"address": "10.0.0.99", "extraSANs": ["a.example.net"], "machineID": "c" * 32}
    edits = differences.diff_specs(
        make_cluster(), make_cluster(hosts=make_hosts("infra0", "infra1", "infra2", infra1=changed))
    )
    assert [edit.path[-1] for edit in edits] == [*changed]


def with_arguments(version: str, arguments: Any) -> Cluster:
    configuration = {"apiServer": {"extraArgs": arguments}}
    section = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}], "clusterConfiguration": configuration}
    return make_cluster(kubernetesVersion=version, controlPlane=section)


@pytest.mark.parametrize(("value", "kinds"), [("2", ["version"]), ("3", ["version", "setting"])])
def test_same_flags_in_another_api_version_are_no_difference(value: str, kinds: list[str]) -> None:
    before = with_arguments("v1.30.14", {"v": "2", "profiling": "false"})
    after = with_arguments("v1.31.4", [{"name": "profiling", "value": "false"}, {"name": "v", "value": value}])
    assert [kind for *_, kind in list_differences(before, after)] == kinds


@pytest.mark.parametrize(
    ("version", "arguments", "kept"),
    [
        ("v1.30.14", {"etcd-servers": "old", "v": "2"}, {"v": "2"}),
        (
            "v1.31.4",
            [{"name": "etcd-cafile", "value": "old"}, {"name": "v", "value": "2"}],
            [{"name": "v", "value": "2"}],
        ),
    ],
)
def test_flag_of_the_link_is_left_out_with_a_warning(version: str, arguments: Any, kept: Any) -> None:
    cluster = with_arguments(version, arguments)
    assert build_cluster_configuration(cluster, cluster.control_plane)["apiServer"] == {"extraArgs": kept}
    assert [finding.is_warning for finding in check_link_flags(cluster)] == [True]
    assert list_differences(cluster, with_arguments(version, kept)) == []
