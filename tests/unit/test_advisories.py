"""End-of-life and security advisory warnings."""

from datetime import date

import pytest

from bundlegen import RELEASE_DATE, upstream
from bundlegen.kubernetes import RELEASES_BY_MINOR
from bundlegen.spec.advisories import END_OF_LIFE_NOTICE, check_versions, list_version_warnings
from bundlegen.spec.load import load_spec
from bundlegen.spec.starter import KUBERNETES_VERSION
from tests.support.builds import ROOT, make_spec_data
from tests.support.specs import parse_spec


def list_warnings(version, tag, today):
    cluster = parse_spec(make_spec_data(kubernetesVersion=version, etcd={"imageTag": tag}))
    return list_version_warnings(cluster, date.fromisoformat(today))


def test_every_supported_version_has_an_end_of_life_date():
    assert set(upstream.load_end_of_life_dates("kubernetes")) >= {f"1.{minor}" for minor in RELEASES_BY_MINOR}


@pytest.mark.parametrize("minor", ["3.5", "3.6", "3.7"])
def test_latest_patch_of_etcd_has_no_advisory(minor):
    tag = upstream.get_latest_patch("etcd", minor)
    assert tag.startswith(f"{minor}.")
    assert upstream.list_advisories("etcd", tag) == []


def test_default_etcd_is_the_latest_patch_and_an_unknown_minor_has_none():
    default = upstream.get_default_version("etcd")
    assert upstream.get_latest_patch("etcd", upstream.format_minor_version(default)) == default
    assert upstream.get_latest_patch("etcd", "3.4") == ""


def test_warning_starts_four_months_before_end_of_life():
    assert list_warnings("v1.34.3", "3.6.14-0", "2026-06-28") == []
    for today in ("2026-06-29", "2026-10-27"):
        (warning,) = list_warnings("v1.34.3", "3.6.14-0", today)
        assert "1.34 reaches its end of life on 2026-10-27" in warning
    (warning,) = list_warnings("v1.34.3", "3.6.14-0", "2026-10-28")
    assert "1.34 reached its end of life on 2026-10-27" in warning
    assert "1.35 or later" in warning


def test_end_of_etcd_3_5_suggests_the_default_version():
    assert check_binary("etcd", "3.5.33-0", today="2027-03-01") == []
    (warning,) = check_binary("etcd", "3.5.33-0", today="2027-04-01")
    assert "2027-07-08" in warning
    assert f"(use etcd {upstream.get_default_version('etcd')})" in warning


def test_warning_suggests_newer_bundlegen_when_no_known_version_is_maintained():
    (warning,) = list_warnings("v1.37.0", "3.7.1-0", "2040-01-01")
    assert "upgrade bundlegen" in warning


@pytest.mark.parametrize(
    ("tag", "fix"),
    [
        ("3.5.32-0", "3.5.33"),
        ("3.5.33-0", None),
        ("v3.6.13", "3.6.14"),
        ("3.6.14-0", None),
        ("3.7.0-0", "3.7.1"),
        ("3.7.1-0", None),
        ("3.8.0-0", None),
        ("latest", None),
    ],
)
def test_advisory_names_the_fix_in_the_same_minor_version(tag, fix):
    warnings = list_warnings("v1.35.0", tag, "2026-10-01")
    assert [f"etcd {fix} or" in warning and "GHSA-6vch-q96h-7gc3" in warning for warning in warnings] == (
        [True] if fix else []
    )


def test_init_and_examples_use_versions_that_were_maintained_at_release():
    minors = {load_spec(path).cluster.kubernetes.minor for path in (ROOT / "examples").glob("*.yaml")}
    minors.add(int(KUBERNETES_VERSION.split(".")[1]))
    last_days = upstream.load_end_of_life_dates("kubernetes")
    assert min(last_days[f"1.{minor}"] for minor in minors) > date.fromisoformat(RELEASE_DATE) + END_OF_LIFE_NOTICE


def check_binary(component, version, *, previous="", kubernetes="v1.35.9", today="2026-12-26"):
    versions = {"kubernetes": kubernetes, component: version}
    warnings = check_versions(versions, date.fromisoformat(today), {component: previous})
    return [warning.message for warning in warnings if warning.component == component]


@pytest.mark.parametrize("component", ["etcd", "containerd", "runc"])
def test_default_version_had_no_warning_at_release(component):
    assert check_binary(component, upstream.get_default_version(component), today=RELEASE_DATE) == []


@pytest.mark.parametrize(
    ("component", "version", "fragments"),
    [
        ("containerd", "v2.2.1", ["end of life on 2026-11-06", "CVE-2026-53488"]),
        ("containerd", "v2.1.9", ["upgrade to 2.2.10 first"]),
        ("containerd", "v2.3.1", ["use containerd 2.3.2 or"]),
        ("containerd", "v1.6.20", ["end of life", "use containerd 1.7.33 or"]),
        ("containerd", "v3.0.0", []),
        ("containerd", "", []),
        ("runc", "v1.3.4", ["end of life on 2026-11-27", "CVE-2026-151720"]),
        ("runc", "v1.2.7", ["end of life", "CVE-2025-31133", "CVE-2026-151720"]),
    ],
)
def test_old_binary_gets_a_warning_for_each_problem(component, version, fragments):
    for fragment, warning in zip(fragments, check_binary(component, version), strict=True):
        assert fragment in warning


def test_warning_does_not_suggest_an_unusable_or_outdated_default():
    assert "upgrade Kubernetes, then" in check_binary("containerd", "v1.7.34", kubernetes="v1.22.17")[0]
    assert "upgrade bundlegen, then" in check_binary("runc", "v1.5.2", today="2040-01-01")[0]


@pytest.mark.parametrize(
    ("old", "new", "remedy"),
    [
        ("v1.7.28", "v2.3.7", ""),
        ("v1.7.28", "v2.0.11", ""),
        ("v2.2.1", "v2.3.7", ""),
        ("v2.3.7", "v2.1.9", ""),
        ("", "v2.3.7", ""),
        ("v1.7.28", "v2.1.5", "upgrade to 2.3.9 instead"),
        ("v2.1.5", "v2.3.7", "upgrade to 2.2.10 first"),
        ("v2.3.7", "v2.5.0", "upgrade one minor version at a time"),
    ],
)
def test_upgrade_that_skips_a_release_of_containerd_gets_a_warning(old, new, remedy):
    warnings = [warning for warning in check_binary("containerd", new, previous=old) if "does not support" in warning]
    assert [remedy in warning for warning in warnings] == ([True] if remedy else [])


@pytest.mark.parametrize("version", ["v1.6.20", "v1.7.28", "v2.0.4", "v2.1.5", "v2.2.1", "v2.3.5"])
def test_next_versions_lead_to_the_default_in_supported_steps(version):
    for _ in range(3):
        previous, version = version, upstream.select_next_version("containerd", 35, version)
        assert upstream.is_supported_upgrade("containerd", previous, version)
    assert version == upstream.get_default_version("containerd")


def test_next_version_keeps_a_newer_version_and_suits_the_oldest_kubelet():
    assert upstream.select_next_version("runc", 35, "v1.99.0") == "1.99.0"
    assert upstream.select_next_version("containerd", 22).startswith("1.7.")
