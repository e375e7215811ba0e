"""The facts about each Kubernetes minor, compared with independently written tables."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundlegen import kubernetes
from bundlegen.bundle import member
from bundlegen.kubernetes import NEWEST_MINOR, OLDEST_MINOR, SUPPORTED_VERSION_RANGE
from tests.support.builds import ROOT
from tests.support.pki import make_pki_cluster

FIXTURES = Path(__file__).parent.parent / "fixtures" / "kubeadm"

# By minor: kubeadm API version, probe style, image repository, etcd tag at patch 0, and pause tag. The sources are the
# CHANGELOG and kubeadm's constants.go of each minor.
FACTS = {
    22: ("v1beta3", "old", "k8s.gcr.io", "3.5.0-0", "3.5"),
    23: ("v1beta3", "old", "k8s.gcr.io", "3.5.1-0", "3.6"),
    24: ("v1beta3", "old", "k8s.gcr.io", "3.5.3-0", "3.7"),
    25: ("v1beta3", "mid", "registry.k8s.io", "3.5.4-0", "3.8"),
    26: ("v1beta3", "mid", "registry.k8s.io", "3.5.6-0", "3.9"),
    27: ("v1beta3", "mid", "registry.k8s.io", "3.5.7-0", "3.9"),
    28: ("v1beta3", "mid", "registry.k8s.io", "3.5.9-0", "3.9"),
    29: ("v1beta3", "mid", "registry.k8s.io", "3.5.10-0", "3.9"),
    30: ("v1beta3", "mid", "registry.k8s.io", "3.5.12-0", "3.9"),
    31: ("v1beta4", "new", "registry.k8s.io", "3.5.15-0", "3.10"),
    32: ("v1beta4", "new", "registry.k8s.io", "3.5.16-0", "3.10"),
    33: ("v1beta4", "new", "registry.k8s.io", "3.5.21-0", "3.10"),
    34: ("v1beta4", "new", "registry.k8s.io", "3.6.4-0", "3.10.1"),
    35: ("v1beta4", "new", "registry.k8s.io", "3.6.6-0", "3.10.1"),
    36: ("v1beta4", "new", "registry.k8s.io", "3.6.8-0", "3.10.2"),
    37: ("v1beta4", "new", "registry.k8s.io", "3.7.0-0", "3.10.2"),
}
NEWEST = max(FACTS)
PROBES = {
    "old": ("/health", "/health", ""),
    "mid": ("/health?exclude=NOSPACE&serializable=true", "/health?serializable=false", ""),
    "new": ("/livez", "/readyz", "/readyz"),
}
CHECK = ("experimental-initial-corrupt-check", "true")
NOTIFY = ("experimental-watch-progress-notify-interval", "5s")
RENAMED = {"feature-gates": "InitialCorruptCheck=true", "watch-progress-notify-interval": "5s"}


def test_every_supported_minor_is_in_the_table() -> None:
    assert set(kubernetes.RELEASES_BY_MINOR) == set(FACTS) == set(range(OLDEST_MINOR, NEWEST_MINOR + 1))
    for page in ("README.md", "docs/specification.md"):
        assert SUPPORTED_VERSION_RANGE in (ROOT / page).read_text(), page


@pytest.mark.parametrize("minor", FACTS)
def test_release_facts_match_upstream(minor: int) -> None:
    api, probes, repository, etcd, pause = FACTS[minor]
    facts, cluster = kubernetes.RELEASES_BY_MINOR[minor], make_pki_cluster(version=f"v1.{minor}.0")
    assert facts.api_version == f"kubeadm.k8s.io/{api}"
    assert facts.has_extra_args_list is (api == "v1beta4")
    actual_probes = facts.probes
    assert (actual_probes.liveness, actual_probes.startup, actual_probes.readiness) == PROBES[probes]
    assert facts.has_named_probe_port is (minor >= 34)
    assert facts.has_explicit_priority is (minor >= 27)
    assert facts.has_runtime_endpoint_field is (minor >= 27)
    assert facts.needs_remote_runtime_flag is (minor <= 23)
    assert facts.fails_on_cgroup_v1 is (minor >= 35)
    assert member.etcd_image(cluster) == f"{repository}/etcd:{etcd}"
    assert member.pause_image(cluster) == f"{repository}/pause:{pause}"


@pytest.mark.parametrize(
    ("version", "tag"),
    [
        ("v1.22.16", "3.5.0-0"),
        ("v1.22.17", "3.5.6-0"),
        ("v1.23.14", "3.5.5-0"),
        ("v1.24.9", "3.5.6-0"),
        ("v1.25.15", "3.5.9-0"),
        ("v1.26.13", "3.5.10-0"),
        ("v1.27.12", "3.5.12-0"),
        ("v1.28.14", "3.5.15-0"),
        ("v1.29.11", "3.5.16-0"),
        ("v1.30.5", "3.5.15-0"),
        ("v1.31.13", "3.5.15-0"),
        ("v1.31.14", "3.5.24-0"),
        ("v1.32.9", "3.5.16-0"),
        ("v1.33.6", "3.5.24-0"),
        ("v1.34.99", "3.6.5-0"),
    ],
)
def test_etcd_tag_depends_on_the_patch_release(version: str, tag: str) -> None:
    assert make_pki_cluster(version=version).etcd_tag == tag


@pytest.mark.parametrize("version", ["v1.22.3", "v1.31.14", "v1.36.2"])
def test_images_match_those_of_kubeadm(version: str) -> None:
    images = (FIXTURES / f"{version}-images.txt").read_text().split()
    cluster = make_pki_cluster(version=version)
    assert {member.etcd_image(cluster), member.pause_image(cluster)} <= set(images)


@pytest.mark.parametrize(
    ("minor", "patch", "tag", "expected"),
    [
        (22, 9, "3.5.0-0", {}),
        (22, 10, "3.5.0-0", dict([CHECK])),
        (23, 6, "3.5.1-0", {}),
        (23, 7, "3.5.1-0", dict([CHECK])),
        (24, 0, "3.5.3-0", dict([CHECK])),
        (24, 17, "3.5.6-0", dict([CHECK])),
        *((minor, 0, "3.5.9-0", dict([CHECK, NOTIFY])) for minor in range(25, 34)),
        (34, 0, "3.5.24-0", dict([CHECK, NOTIFY])),
        (34, 0, "3.6.4-0", RENAMED),
        (35, 0, "v3.5.24", dict([CHECK, NOTIFY])),
        (35, 0, "latest", RENAMED),
        (36, 0, "3.5.24-0", RENAMED),
        (NEWEST, 0, FACTS[NEWEST][3], RENAMED),
    ],
)
def test_consistency_flags_depend_on_kubeadm_and_etcd_version(
    minor: int, patch: int, tag: str, expected: dict[str, str]
) -> None:
    assert make_pki_cluster(version=f"v1.{minor}.{patch}").kubernetes.consistency_flags(tag) == expected


@pytest.mark.parametrize(("minor", "patch"), [(22, 17), (23, 15), (24, 9), (25, 0)])
def test_late_patch_releases_use_registry_k8s_io(minor: int, patch: int) -> None:
    assert member.etcd_image(make_pki_cluster(version=f"v1.{minor}.{patch}")).startswith("registry.k8s.io/etcd:")
    if patch:
        assert member.pause_image(make_pki_cluster(version=f"v1.{minor}.{patch - 1}")).startswith("k8s.gcr.io/pause:")


@pytest.mark.parametrize(("minor", "patch"), [(31, 14), (32, 10), (33, 6), (34, 2), (35, 0), (NEWEST, 0)])
def test_recent_kubeadm_requires_external_etcd_3_5_24(minor: int, patch: int) -> None:
    facts = make_pki_cluster(version=f"v1.{minor}.{patch}").kubernetes
    assert facts.min_external_etcd_version == (3, 5, 24)
    assert not patch or facts._replace(patch=patch - 1).min_external_etcd_version == (0, 0, 0)
    assert (kubernetes.parse_etcd_version(facts.etcd_tag) or ()) >= (3, 5, 24)
