"""Which etcd may follow which: what an upgrade must not skip, and from where it may begin. Pure.

Sources: etcd's upgrade guides (one minor after the other; 3.6 only from 3.5.26 on, 3.7 only from 3.6.11 on: blog
"zombie members", ``upgrade_3_6``, ``upgrade_3_7``); etcd starts on no data whose cluster version is newer than it is.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, TypeAlias

from bundlegen import kubernetes

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

Version: TypeAlias = tuple[int, int, int]

MIN_PATCH_BEFORE_UPGRADE: Final[dict[int, int]] = {6: 26, 7: 11}
"""By minor of etcd 3: the patch release of the minor before that every member must have reached before."""

_NOT_RUN = "; if no host has run the change before, take that back instead: bundlegen withdraw"


def find_upgrade_blockers(before: Cluster, after: Cluster) -> Iterator[tuple[str, str]]:
    """Why etcd of ``after`` must not follow that of ``before``: what is wrong, and what to do. Nothing if it may."""
    old, new = (kubernetes.parse_etcd_version(each.etcd_tag) for each in (before, after))
    tags = f"{before.etcd_tag} -> {after.etcd_tag}"
    if before.etcd_tag == after.etcd_tag:
        return
    if old is None or new is None:
        yield (
            f"the etcd image changes ({tags}), and a tag does not say which etcd it is",
            "name images by tags that begin with the version, such as 3.5.26-0",
        )
    elif new < old:
        yield (
            f"etcd would go back ({tags}), which no upgrade does",
            f"keep etcd.imageTag: {before.etcd_tag}; the way back from an upgrade is in its record{_NOT_RUN}",
        )
    elif new[0] != old[0] or new[1] > old[1] + 1:
        yield (
            f"etcd would skip a minor version ({tags}), and does not start then",
            f"upgrade to {old[0]}.{old[1] + 1} first, as a change of its own (etcd.imageTag){_NOT_RUN}",
        )
    elif new[1] > old[1] and old[2] < (least := MIN_PATCH_BEFORE_UPGRADE.get(new[1], 0)):
        what = (
            f"etcd {new[0]}.{new[1]} may follow {old[0]}.{old[1]} only from {old[0]}.{old[1]}.{least} on ({tags}), for "
            "it may not start on the data of an earlier one"
        )
        yield (
            what,
            f"upgrade to {old[0]}.{old[1]}.{least} or later first, as a change of its own (etcd.imageTag){_NOT_RUN}",
        )
