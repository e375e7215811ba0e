"""What `diff` says of two bundles that were only planned."""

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


def compared(*, before: dict[str, Any] | None = None, number: int = 0, **after: Any) -> ComparedHost:
    old, new = (
        PlannedBundle(plans.plan_member_bundle(plans.make_plan_cluster(**changes), number))
        for changes in (before or {}, after)
    )
    return diff_bundles(old, new)


def told(found: ComparedHost) -> dict[str, tuple[str, str]]:
    return {each.what: (each.old, each.new) for each in found.changes}


MOVED = {"name": "infra2", "address": "10.0.0.18"}
HOSTS: list[dict[str, Any]] = [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(3)]
NAMED = "certificate etcd-{0}; certificate etcd-{0}, names"
SANS = "kubeadm etcd.local.{}CertSANs.1"
CURVE = {"encryptionAlgorithm": "ECDSA-P256"}
FIELDS: list[tuple[dict[str, Any], str, str]] = [
    # what changes on the first host (; between them), and what restarts there
    ({}, "", ""),
    ({"kubernetesVersion": "v1.31.5"}, "Kubernetes; kubeadm kubernetesVersion", "etcd"),
    ({"hosts": [*HOSTS[:2], MOVED]}, "etcd flag --initial-cluster; member infra2", "etcd"),
    ({"hosts": HOSTS[:2]}, "etcd flag --initial-cluster; member infra2", "etcd"),
    ({"hosts": [HOSTS[0] | {"machineID": "0" * 31 + "1"}, *HOSTS[1:]]}, "machine-id", ""),
    ({"hosts": [HOSTS[0] | {"extraSANs": ["etcd.example.net"]}, *HOSTS[1:]]},
     f"{NAMED.format('peer')}; {NAMED.format('server')}; {SANS.format('peer')}; {SANS.format('server')}", ""),
    ({"ports": {"client": 12379}},
     "client port; etcd flag --advertise-client-urls; etcd flag --listen-client-urls", "etcd"),
    ({"ports": {"metrics": 12381}}, "etcd flag --listen-metrics-urls; metrics port", "etcd"),
    ({"pki": CURVE | {"caKeyHost": "none"}}, "file /etc/kubernetes/pki/etcd/ca.key", ""),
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
def test_what_a_field_changes_and_restarts(fields: dict[str, Any], changes: str, restarts: str) -> None:
    found = compared(**fields)
    assert ("; ".join(sorted(each.what for each in found.changes)), " ".join(found.restarts)) == (changes, restarts)


def test_a_flag_is_told_once_where_the_manifest_is_rendered() -> None:
    found = compared(
        before={"manifest": "rendered"}, manifest="rendered", etcd={"extraArgs": {"snapshot-count": "5000"}}
    )
    assert told(found) == {"etcd flag --snapshot-count": ("10000", "5000")}
    assert layout.STATIC_POD_MANIFEST in {file.path for file in found.files}


def test_a_text_that_becomes_the_number_it_reads_like() -> None:
    """No value reads otherwise, and yet the file is another one, and the kubelet restarts."""
    found = compared(before={"kubelet": {"extraConfig": {"maxPods": "20"}}}, kubelet={"extraConfig": {"maxPods": 20}})
    [file] = found.files
    assert list(told(found)) == [f"file {file.path}"]
    assert found.restarts == ("kubelet",)


def test_a_file_of_which_only_the_sum_is_known_is_told_as_a_whole() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    files = plan.installed_config_checksums | {layout.KUBEADM_CONFIG: "0" * 64}
    found = told(diff_bundles(PlannedBundle(plan, files=files), PlannedBundle(plan)))
    assert found == {
        f"file {layout.KUBEADM_CONFIG}": ("0" * 64, plan.installed_config_checksums[layout.KUBEADM_CONFIG])
    }


def test_where_two_versions_made_them_their_own_files_are_compared_as_a_whole() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    files = plan.installed_config_checksums | {layout.HEALTH_COMMAND: "0" * 64}
    found = told(diff_bundles(PlannedBundle(plan, "0.1.0", files), PlannedBundle(plan)))
    assert found[f"file {layout.HEALTH_COMMAND}"][0] == "0" * 64


@pytest.mark.parametrize(
    ("what", "only"),
    [
        ("file install.sh", True),
        ("file images/etcd.tar", True),
        ("image etcd.tar, compressed", True),
        ("file /etc/kubernetes/kubeadmcfg.yaml", False),
        ("etcd flag --snapshot-count", False),
    ],
)
def test_what_a_bundle_only_carries(what: str, only: bool) -> None:
    difference = HostDifference(what=what, old="a", new="b")
    assert is_payload_only(difference) is only
    host = ComparedHost(name="infra0", changes=(difference,), restarts=())
    assert to_record_comparison(DiffResult((), (), (host,))).hosts[0].changes == (() if only else (difference,))


def test_what_changes_everywhere_is_said_once_and_steers_no_terminal() -> None:
    same = HostDifference(what="etcd flag --snapshot-count", old="", new="5000")
    own = HostDifference(what="kubelet drop-in", old="", new="X=\x1b[31m")
    hosts = [ComparedHost(name=f"infra{n}", changes=(same, own)[: 2 - n], restarts=("etcd",)) for n in range(2)]
    said = format_diff(DiffResult(("old0",), ("new0",), tuple(hosts)))
    assert said.count("snapshot-count") == said.count("drop-in") == said.count("old0") == said.count("new0") == 1
    assert "\x1b" not in said


def test_a_planned_side_is_read_like_a_bundle() -> None:
    side = PlannedBundle(plans.plan_member_bundle(plans.make_plan_cluster()), made_by="0.1.0")
    assert (side.path, side.owner, side.is_base) == (Path("infra0.run"), "infra0", False)
    assert side.conf["HOST"] == "infra0"
    assert side.conf["BUNDLEGEN_VERSION"] == "0.1.0"
    assert side.content("/not/there") is None
    assert PlannedBundle(plans.plan_base_bundle(plans.make_plan_cluster())).is_base
