"""The specification of the temporary cluster on which a restore test runs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from bundlegen import layout
from bundlegen.spec.model import Cluster, Etcd, HostSpec, Pki
from bundlegen.spec.sections import HealthSpec
from bundlegen.spec.types import NO_HOST

SPARE_HOST: Final = "spare"
_KEPT_FLAGS: Final = ("quota-backend-bytes",)
"""The flags that decide whether etcd can serve a snapshot. Others may name services or files of the real cluster."""
_KEPT_KUBELET_SETTINGS: Final = ("failCgroupV1", "failSwapOn")
"""The settings without which kubelet does not start on a machine like the members."""


def derive_test_cluster(cluster: Cluster, address: str) -> Cluster:
    """Return a cluster with one member at ``address``, which runs the same software as ``cluster``.

    Only the fields that are named here carry over, so that a new field cannot connect the test to the real cluster.
    """
    settings = {name: value for name, value in cluster.kubelet.extra_config.items() if name in _KEPT_KUBELET_SETTINGS}
    return Cluster.model_construct(
        name=layout.name_restore_test(cluster.name),
        kubernetes_version=cluster.kubernetes_version,
        hosts=(HostSpec(name=SPARE_HOST, address=address),),
        ports=cluster.ports,
        backup=None,
        health=HealthSpec(timer=False),
        pki=Pki.model_construct(
            ca_key_host=NO_HOST,
            seal=cluster.pki.seal,
            encryption_algorithm=cluster.pki.encryption_algorithm,
            not_before_margin=cluster.pki.not_before_margin,
        ),
        kubelet=cluster.kubelet.model_copy(update={"extra_config": settings}),
        etcd=Etcd.model_construct(
            image_repository=cluster.etcd.image_repository,
            image_tag=cluster.etcd.image_tag,
            data_dir=cluster.etcd.data_dir,
            extra_args={name: value for name, value in cluster.etcd.flags.items() if name in _KEPT_FLAGS},
        ),
        manifest=cluster.manifest,
        binaries=cluster.binaries,
        containerd=cluster.containerd,
        profile=cluster.profile,
        images=cluster.images,
    )


def list_addresses(cluster: Cluster) -> Iterator[tuple[str, str]]:
    """Yield each name and address under which a part of ``cluster`` is reached, with the words for that part."""
    for host in cluster.all_hosts:
        yield host.address, host.name
    for member in cluster.hosts:
        yield from ((name, member.name) for name in member.extra_sans)
    if cluster.control_plane is not None and cluster.control_plane.endpoint is not None:
        yield cluster.control_plane.endpoint.rpartition(":")[0].strip("[]"), "the control plane endpoint"
