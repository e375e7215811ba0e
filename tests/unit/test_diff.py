"""`diff` between two planned bundles."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.diff.bundles import diff_bundles, is_payload_only
from bundlegen.diff.compare import DiffResult, format_diff, to_record_comparison
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.record.comparison import ComparedHost, HostDifference
from tests.support import plans


def compare_specs(*, before: dict[str, Any] | None = None, number: int = 0, **after: Any) -> ComparedHost:
    old, new = (
        PlannedBundle(plans.plan_member_bundle(plans.make_plan_cluster(**changes), number))
        for changes in (before or {}, after)
    )
    return diff_bundles(old, new)


def changes_by_label(result: ComparedHost) -> dict[str, tuple[str, str]]:
    return {change.what: (change.old, change.new) for change in result.changes}


MOVED = {"name": "infra2", "address": "10.0.0.18"}
HOSTS: list[dict[str, Any]] = [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(3)]
CERT = "certificate etcd-{0}; certificate etcd-{0}, names"
SAN = "kubeadm etcd.local.{}CertSANs.1"
CURVE = {"encryptionAlgorithm": "ECDSA-P256"}
FIELDS: list[tuple[dict[str, Any], str, str]] = [
    # Each row has the edited fields, the first host's differences separated by "; ", and its restarts.
    ({}, "", ""),
    ({"kubernetesVersion": "v1.31.5"}, "Kubernetes; kubeadm kubernetesVersion", "etcd"),
    ({"hosts": [*HOSTS[:2], MOVED]}, "etcd flag --initial-cluster; member infra2", "etcd"),
    ({"hosts": HOSTS[:2]}, "etcd flag --initial-cluster; member infra2", "etcd"),
    ({"hosts": [HOSTS[0] | {"machineID": "0" * 31 + "1"}, *HOSTS[1:]]}, "machine-id", ""),
    ({"hosts": [HOSTS[0] | {"extraSANs": ["etcd.example.net"]}, *HOSTS[1:]]},
     f"{CERT.format('peer')}; {CERT.format('server')}; {SAN.format('peer')}; {SAN.format('server')}", ""),
    ({"ports": {"client": 12379}},
     "client port; etcd flag --advertise-client-urls; etcd flag --listen-client-urls", "etcd"),
    ({"ports": {"metrics": 12381}}, "etcd flag --listen-metrics-urls; metrics port", "etcd"),
    ({"pki": CURVE | {"caKeyHost": "infra0"}}, "file /etc/kubernetes/pki/etcd/ca.key", ""),
    ({"pki": CURVE | {"caCertificateValidityPeriod": "43800h"}}, "kubeadm caCertificateValidityPeriod", ""),
    ({"kubelet": {"binary": "/opt/bin/kubelet"}}, "kubelet binary; kubelet drop-in; kubelet drop-in", "kubelet"),
    ({"kubelet": {"cgroupDriver": "cgroupfs"}}, "cgroup driver; kubelet cgroupDriver", "kubelet"),
    ({"kubelet": {"containerRuntimeEndpoint": "unix:///run/crio/crio.sock"}},
     "kubeadm nodeRegistration.criSocket; kubelet containerRuntimeEndpoint; runtime endpoint", "kubelet etcd"),
    ({"kubelet": {"extraConfig": {"maxPods": 10}}}, "kubelet maxPods", "kubelet"),
    ({"etcd": {"imageTag": "3.5.16-0"}}, "etcd image; kubeadm etcd.local.imageTag", "etcd"),
    ({"etcd": {"dataDir": "/data/etcd"}}, "data folder; kubeadm etcd.local.dataDir", "etcd"),
    ({"etcd": {"extraArgs": {"snapshot-count": "5000"}}}, "etcd flag --snapshot-count", "etcd"),
    ({"manifest": "rendered"}, "file /etc/kubernetes/manifests/etcd.yaml; manifest", "etcd"),
]  # fmt: skip


@pytest.mark.parametrize(("fields", "changes", "restarts"), FIELDS, ids=[" ".join(fields) for fields, _, _ in FIELDS])
def test_edited_field_reports_its_differences_and_restarts(fields: dict[str, Any], changes: str, restarts: str) -> None:
    result = compare_specs(**fields)
    assert ("; ".join(sorted(change.what for change in result.changes)), " ".join(result.restarts)) == (
        changes,
        restarts,
    )


def test_flag_is_reported_once_with_a_rendered_manifest() -> None:
    result = compare_specs(
        before={"manifest": "rendered"}, manifest="rendered", etcd={"extraArgs": {"snapshot-count": "5000"}}
    )
    assert changes_by_label(result) == {"etcd flag --snapshot-count": ("10000", "5000")}
    assert layout.STATIC_POD_MANIFEST in {file.path for file in result.files}


def test_string_changed_to_equal_number_is_reported_as_a_file_change() -> None:
    """The values print the same, but the file changes and the kubelet restarts."""
    result = compare_specs(
        before={"kubelet": {"extraConfig": {"maxPods": "20"}}}, kubelet={"extraConfig": {"maxPods": 20}}
    )
    [file] = result.files
    assert list(changes_by_label(result)) == [f"file {file.path}"]
    assert result.restarts == ("kubelet",)


def test_file_known_only_by_checksum_is_reported_by_checksum() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    files = plan.installed_config_checksums | {layout.KUBEADM_CONFIG: "0" * 64}
    result = changes_by_label(diff_bundles(PlannedBundle(plan, files=files), PlannedBundle(plan)))
    assert result == {
        f"file {layout.KUBEADM_CONFIG}": ("0" * 64, plan.installed_config_checksums[layout.KUBEADM_CONFIG])
    }


def test_helper_script_of_another_release_is_compared_by_checksum() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    files = plan.installed_config_checksums | {layout.HEALTH_COMMAND: "0" * 64}
    result = changes_by_label(diff_bundles(PlannedBundle(plan, "0.1.0", files), PlannedBundle(plan)))
    assert result[f"file {layout.HEALTH_COMMAND}"][0] == "0" * 64


@pytest.mark.parametrize(
    ("what", "only"),
    [
        ("file install.sh", True),
        ("file images/etcd.tar", True),
        ("file /etc/kubernetes/kubeadmcfg.yaml", False),
        ("etcd flag --snapshot-count", False),
    ],
)
def test_payload_only_differences_are_left_out_of_the_record(what: str, only: bool) -> None:
    difference = HostDifference(what=what, old="a", new="b")
    assert is_payload_only(difference) is only
    host = ComparedHost(name="infra0", changes=(difference,), restarts=())
    assert to_record_comparison(DiffResult((), (), (host,))).hosts[0].changes == (() if only else (difference,))


def test_common_difference_is_printed_once_without_control_characters() -> None:
    common = HostDifference(what="etcd flag --snapshot-count", old="", new="5000")
    host_specific = HostDifference(what="kubelet drop-in", old="", new="X=\x1b[31m")
    hosts = [
        ComparedHost(name=f"infra{n}", changes=(common, host_specific)[: 2 - n], restarts=("etcd",)) for n in range(2)
    ]
    output = format_diff(DiffResult(("old0",), ("new0",), tuple(hosts)))
    assert (
        output.count("snapshot-count") == output.count("drop-in") == output.count("old0") == output.count("new0") == 1
    )
    assert "\x1b" not in output


def test_planned_bundle_has_the_interface_of_a_built_bundle() -> None:
    side = PlannedBundle(plans.plan_member_bundle(plans.make_plan_cluster()), made_by="0.1.0")
    assert (side.path, side.owner, side.is_base) == (Path("infra0.run"), "infra0", False)
    assert side.conf["HOST"] == "infra0"
    assert side.conf["BUNDLEGEN_VERSION"] == "0.1.0"
    assert side.content("/not/there") is None
    assert PlannedBundle(plans.plan_base_bundle(plans.make_plan_cluster())).is_base
