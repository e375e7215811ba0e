"""The facts about each Kubernetes minor, at the versions where they change and against the output of kubeadm."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundlegen import kubernetes
from bundlegen.bundle import member
from bundlegen.kubernetes import NEWEST_MINOR, OLDEST_MINOR, SUPPORTED_VERSION_RANGE
from tests.support.builds import ROOT
from tests.support.pki import make_pki_cluster

FIXTURES = Path(__file__).parent.parent / "fixtures" / "kubeadm"

CHECK = ("experimental-initial-corrupt-check", "true")
NOTIFY = ("experimental-watch-progress-notify-interval", "5s")
RENAMED = {"feature-gates": "InitialCorruptCheck=true", "watch-progress-notify-interval": "5s"}


def test_every_supported_minor_is_in_the_table() -> None:
    assert set(kubernetes.RELEASES_BY_MINOR) == set(range(OLDEST_MINOR, NEWEST_MINOR + 1))
    assert SUPPORTED_VERSION_RANGE in (ROOT / "README.md").read_text()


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
        (NEWEST_MINOR, 0, "3.7.0-0", RENAMED),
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


@pytest.mark.parametrize(("minor", "patch"), [(31, 14), (32, 10), (33, 6), (34, 2), (35, 0), (NEWEST_MINOR, 0)])
def test_recent_kubeadm_requires_external_etcd_3_5_24(minor: int, patch: int) -> None:
    facts = make_pki_cluster(version=f"v1.{minor}.{patch}").kubernetes
    assert facts.min_external_etcd_version == (3, 5, 24)
    assert not patch or facts._replace(patch=patch - 1).min_external_etcd_version == (0, 0, 0)
    assert (kubernetes.parse_etcd_version(facts.etcd_tag) or ()) >= (3, 5, 24)
