"""The choice of the pause image's repository for a specification that names none.

The history records the choice. A recorded specification without one has kubeadm's default repository.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from bundlegen.kubernetes import is_mirror
from bundlegen.spec.finding import FieldPath
from bundlegen.spec.model import Cluster

PAUSE_REPOSITORY: Final[FieldPath] = ("kubelet", "pauseImageRepository")


def may_take_pause_from_mirror(cluster: Cluster) -> bool:
    """Return whether the repository depends on the history."""
    return cluster.kubelet.pause_image_repository is None and is_mirror(cluster.etcd.image_repository)


def with_mirrored_pause(cluster: Cluster, recorded: Sequence[Mapping[str, Any]]) -> Cluster:
    """Return ``cluster`` with the pause image of etcd's mirror, unless its hosts have the default name.

    Another name would restart the bundled containerd, and with it etcd.
    """
    if recorded and PAUSE_REPOSITORY[-1] not in recorded[-1].get("kubelet", {}):
        return cluster
    return with_pause_repository(cluster, cluster.etcd.image_repository)


def with_pause_repository(cluster: Cluster, repository: str | None) -> Cluster:
    """Return ``cluster`` with ``repository`` as the value of ``kubelet.pauseImageRepository``."""
    kubelet = cluster.kubelet.model_copy(update={"pause_image_repository": repository})
    return cluster.model_copy(update={"kubelet": kubelet})
