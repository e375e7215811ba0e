"""Warnings about a Kubernetes version that is past its end of life, and about etcd security advisories.

These are not validation rules: they depend on the date, and they never make a specification invalid.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date

from bundlegen.kubernetes import parse_etcd_version
from bundlegen.spec.etcd_flags import format_etcd_version
from bundlegen.spec.model import Cluster
from bundlegen.system import resources


def list_version_warnings(cluster: Cluster, today: date) -> list[str]:
    """Return the warnings about the cluster's Kubernetes and etcd versions, each starting with its field."""
    return [*_warn_about_end_of_life(cluster.kubernetes.minor, today), *_warn_about_etcd_advisories(cluster.etcd_tag)]


def load_end_of_life_dates() -> dict[int, date]:
    """Return the last day of maintenance for each supported Kubernetes minor version."""
    rows = resources.read_table_rows("versions/end-of-life.txt")
    return {int(minor): date.fromisoformat(last_day) for minor, last_day in rows}


def _warn_about_end_of_life(minor: int, today: date) -> Iterator[str]:
    last_days = load_end_of_life_dates()
    if today <= last_days[minor]:
        return
    maintained = [candidate for candidate, last_day in last_days.items() if today <= last_day]
    remedy = f"plan an upgrade to 1.{min(maintained)} or later" if maintained else "upgrade bundlegen, then Kubernetes"
    yield (
        f"kubernetesVersion: Kubernetes 1.{minor} reached its end of life on {last_days[minor]} and no longer gets "
        f"security fixes ({remedy})"
    )


def _warn_about_etcd_advisories(tag: str) -> Iterator[str]:
    version = parse_etcd_version(tag)
    if version is None:
        return
    for advisory, fixed_releases, *effect in resources.read_table_rows("versions/etcd-advisories.txt"):
        fixes = filter(None, map(parse_etcd_version, fixed_releases.split(",")))
        fix = min((release for release in fixes if release[:2] >= version[:2]), default=version)
        if version < fix:
            yield (
                f"etcd.imageTag: etcd {format_etcd_version(version)} is affected by {advisory}: {' '.join(effect)} "
                f"(set etcd.imageTag to an image of etcd {format_etcd_version(fix)} or a later patch release)"
            )
