"""The upgrade paths that etcd supports.

According to etcd's upgrade guides, an upgrade advances one minor version at a time. 3.6 requires at least 3.5.26, and
3.7 at least 3.6.11 (blog post "zombie members", ``upgrade_3_6``, ``upgrade_3_7``). etcd does not start on data whose
cluster version is newer than its own.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from bundlegen import kubernetes
from bundlegen.system.invocation import SPEC, Command

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

MIN_PATCH_BEFORE_UPGRADE: Final[dict[int, int]] = {6: 26, 7: 11}
"""For each target minor version of etcd 3, the lowest patch release of the previous minor version to upgrade from."""


def find_upgrade_blockers(before: Cluster, after: Cluster, alternative: str = "") -> Iterator[tuple[str, str]]:
    """Yield a message and a hint if etcd cannot be upgraded from the version of ``before`` to that of ``after``.

    ``alternative`` is a second remedy, which is appended to the hint for an unsupported version step.
    """
    if before.etcd_tag == after.etcd_tag:
        return
    old = kubernetes.parse_etcd_version(before.etcd_tag)
    new = kubernetes.parse_etcd_version(after.etcd_tag)
    tags = f"{before.etcd_tag} -> {after.etcd_tag}"
    if old is None or new is None:
        yield (
            f"the etcd image changes ({tags}), but one of the tags does not identify an etcd version",
            "use tags that start with the version, such as 3.5.26-0",
        )
        return

    major, minor, patch = old
    new_major, new_minor, _ = new
    min_patch = MIN_PATCH_BEFORE_UPGRADE.get(new_minor, 0)
    if new < old:
        message = f"etcd would be downgraded ({tags}), which is not supported"
        hint = (
            f"keep etcd.imageTag: {before.etcd_tag}; to undo an upgrade, follow the rollback plan in its record, which "
            "keeps all writes; failing that, restore a snapshot that was taken before it: "
            f"{Command('restore', SPEC, '--snapshot', 'FILE')}"
        )
    elif new_major != major or new_minor > minor + 1:
        message = f"etcd would skip a minor version ({tags}) and fail to start"
        hint = f"first upgrade to {major}.{minor + 1} in a separate change, by setting etcd.imageTag"
    elif new_minor > minor and patch < min_patch:
        minimum = f"{major}.{minor}.{min_patch}"
        message = (
            f"upgrading to etcd {new_major}.{new_minor} requires {minimum} or later ({tags}), because it may fail to "
            "start with data from an earlier release"
        )
        hint = f"first upgrade to {minimum} or later in a separate change, by setting etcd.imageTag"
    else:
        return
    yield message, f"{hint}; or, {alternative}" if alternative else hint
