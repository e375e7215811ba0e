"""Warnings about versions that are past their end of life, have a security advisory, or skip an upgrade step.

These are not validation rules: they depend on the date, and they never make a specification invalid.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import date
from typing import Final, NamedTuple

from bundlegen import upstream
from bundlegen.spec.model import Cluster

COMPONENT_FIELDS: Final = {
    "kubernetes": "kubernetesVersion",
    "etcd": "etcd.imageTag",
    "containerd": "binaries.containerd",
    "runc": "binaries.runc",
}
"""The field of the specification that determines the version of each component."""


class VersionWarning(NamedTuple):
    """A problem with the version of a component. ``summary`` states it in a few words, and ``message`` in full."""

    component: str
    summary: str
    message: str

    def __str__(self) -> str:
        return f"{COMPONENT_FIELDS[self.component]}: {self.message}"


def list_version_warnings(cluster: Cluster, today: date, previous: Cluster | None = None) -> list[str]:
    """Return the warnings about the versions of a cluster, each starting with its field."""
    previous_versions = {} if previous is None else _list_versions(previous)
    return [*map(str, check_versions(_list_versions(cluster), today, previous_versions))]


def _list_versions(cluster: Cluster) -> dict[str, str]:
    executables = cluster.binaries.executables if cluster.binaries else ()
    versions = {file.name: file.version for file in executables}
    return versions | {"kubernetes": cluster.kubernetes_version, "etcd": cluster.etcd_tag}


def check_versions(
    versions: Mapping[str, str], today: date, previous_versions: Mapping[str, str]
) -> Iterator[VersionWarning]:
    """Yield the warnings about the versions, which are given by component. Unknown versions are skipped."""
    for component in COMPONENT_FIELDS:
        version = versions.get(component, "")
        if upstream.parse_version(version):
            yield from _check_end_of_life(component, versions, today)
            yield from _check_advisories(component, version)
            yield from _check_upgrade_path(component, previous_versions.get(component, ""), versions)


def format_component(component: str, version: str) -> str:
    """Return a component with its version as prose names it, such as ``Kubernetes 1.35``."""
    name = "Kubernetes" if component == "kubernetes" else component
    return f"{name} {'.'.join(map(str, upstream.parse_version(version)))}"


def _check_end_of_life(component: str, versions: Mapping[str, str], today: date) -> Iterator[VersionWarning]:
    last_days = upstream.load_end_of_life_dates(component)
    minor = upstream.format_minor_version(versions[component])
    if today <= last_days.get(minor, today):
        return
    subject = format_component(component, minor)
    yield VersionWarning(
        component,
        f"{subject} is past its end of life",
        f"{subject} reached its end of life on {last_days[minor]} and no longer gets security fixes "
        f"({_suggest_maintained_version(component, versions, today)})",
    )


def _suggest_maintained_version(component: str, versions: Mapping[str, str], today: date) -> str:
    maintained = [minor for minor, last_day in upstream.load_end_of_life_dates(component).items() if today <= last_day]
    if component == "kubernetes":
        return f"plan an upgrade to {maintained[0]} or later" if maintained else "upgrade bundlegen, then Kubernetes"
    if upstream.format_minor_version(upstream.get_default_version(component)) not in maintained:
        return f"upgrade bundlegen, then {component}"
    kubernetes_minor = _parse_kubernetes_minor(versions)
    default = upstream.get_default_version(component, kubernetes_minor)
    if upstream.format_minor_version(default) not in maintained:
        return f"upgrade Kubernetes, then {component}"
    step = upstream.select_next_version(component, kubernetes_minor, versions[component])
    if step == default:
        return f"use {component} {default}"
    return f"use {component} {default}; on existing hosts, upgrade to {step} first"


def _check_advisories(component: str, version: str) -> Iterator[VersionWarning]:
    subject = format_component(component, version)
    for advisory in upstream.list_advisories(component, version):
        action = "set etcd.imageTag to an image of" if component == "etcd" else "use"
        summary = f"{subject} is affected by {advisory.identifier}"
        remedy = f"{action} {component} {advisory.fixed_in} or a later patch release"
        yield VersionWarning(component, summary, f"{summary}: {advisory.effect} ({remedy})")


def _check_upgrade_path(component: str, old: str, versions: Mapping[str, str]) -> Iterator[VersionWarning]:
    new = versions[component]
    if upstream.is_supported_upgrade(component, old, new):
        return
    step = upstream.select_next_version(component, _parse_kubernetes_minor(versions), old)
    if upstream.parse_version(step)[:2] >= upstream.parse_version(new)[:2]:
        remedy = f"upgrade to {step} instead"
    elif upstream.parse_version(step)[:2] > upstream.parse_version(old)[:2]:
        remedy = f"upgrade to {step} first"
    else:
        remedy = "upgrade one minor version at a time"
    summary = f"{component} does not support an upgrade from {old.removeprefix('v')} to {new.removeprefix('v')}"
    yield VersionWarning(component, summary, f"{summary} ({remedy})")


def _parse_kubernetes_minor(versions: Mapping[str, str]) -> int:
    return next(iter(upstream.parse_version(versions["kubernetes"])[1:]), 0)
