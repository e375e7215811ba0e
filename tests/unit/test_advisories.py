"""End-of-life and security advisory warnings."""

from datetime import date

import pytest

from bundlegen import RELEASE_DATE
from bundlegen.kubernetes import RELEASES_BY_MINOR
from bundlegen.spec.advisories import list_version_warnings, load_end_of_life_dates
from bundlegen.spec.load import load_spec
from bundlegen.spec.starter import KUBERNETES_VERSION
from bundlegen.spec.validate import parse_spec
from tests.support.builds import ROOT, make_spec_data


def list_warnings(version, tag, today):
    cluster = parse_spec(make_spec_data(kubernetesVersion=version, etcd={"imageTag": tag}))
    return list_version_warnings(cluster, date.fromisoformat(today))


def test_every_supported_version_has_an_end_of_life_date():
    assert load_end_of_life_dates().keys() == RELEASES_BY_MINOR.keys()


def test_warning_starts_on_the_day_after_end_of_life():
    assert list_warnings("v1.34.3", "3.6.14-0", "2026-10-27") == []
    (warning,) = list_warnings("v1.34.3", "3.6.14-0", "2026-10-28")
    assert "1.34 reached its end of life on 2026-10-27" in warning
    assert "1.35 or later" in warning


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
    warnings = list_warnings("v1.35.0", tag, "2026-12-01")
    assert [f"etcd {fix} or" in warning and "GHSA-6vch-q96h-7gc3" in warning for warning in warnings] == (
        [True] if fix else []
    )


def test_init_and_examples_use_versions_that_were_maintained_at_release():
    minors = {load_spec(path).cluster.kubernetes.minor for path in (ROOT / "examples").glob("*.yaml")}
    minors.add(int(KUBERNETES_VERSION.split(".")[1]))
    assert min(load_end_of_life_dates()[minor] for minor in minors) > date.fromisoformat(RELEASE_DATE)
