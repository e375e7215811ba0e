"""Warnings about the versions of the binaries in a change."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from bundlegen.layout import ROLE_MEMBER
from bundlegen.spec.model import Cluster
from bundlegen.system.invocation import SPEC, Command

_VERSION_VARIABLES: Final = {"containerd": "CONTAINERD_VERSION", "runc": "RUNC_VERSION"}
"""The binaries whose versions the download script takes from environment variables."""


def list_downgrade_warnings(previous: Cluster, cluster: Cluster) -> Iterator[str]:
    """Yield a warning if containerd or runc is older than in the previous specification.

    A downgrade is not an error, because it can be the way out of a faulty release.
    """
    previous_versions = {file.name: file.version for file in previous.list_executables(ROLE_MEMBER)}
    for file in cluster.list_executables(ROLE_MEMBER):
        old, new = previous_versions.get(file.name), file.version
        if file.name in _VERSION_VARIABLES and old and new and _parse_version(new) < _parse_version(old):
            has_directory = cluster.binaries is not None and cluster.binaries.directory is not None
            setting = f"binaries.{file.name}Version to " if has_directory else f"{_VERSION_VARIABLES[file.name]}="
            yield (
                f"binaries.{file.name}: this change downgrades {file.name} from {old} to {new}; to keep {old}, set "
                f"{setting}{old.removeprefix('v')} and run the script from: "
                f"{Command('downloads', SPEC)}"
            )


def _parse_version(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.removeprefix("v").split(".")))
