"""Construction and serialization of the change record.

The record contains no secrets, and nothing about the time or place of the build that would differ in a rebuild.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

from pydantic_core import to_json

from bundlegen import layout
from bundlegen.addresses import API_SERVER_PORT, format_url_host
from bundlegen.bundle import member
from bundlegen.bundle.member import BootstrapConfig
from bundlegen.bundle.metadata import ChangePosition
from bundlegen.images.contents import normalize_image_name
from bundlegen.images.required import needed_images
from bundlegen.pki import host_keys
from bundlegen.pki.certinfo import CertInfo
from bundlegen.record import root_code, schema
from bundlegen.spec.sections import ControlPlaneHost

if TYPE_CHECKING:
    from bundlegen.bundle.bundle_plan import BundlePlan
    from bundlegen.bundle.items import PayloadItem
    from bundlegen.spec.model import Cluster, HostSpec


def build_bundle_record(
    plan: BundlePlan, size: int, sha256: str, parts: tuple[schema.RecordPart, ...] = ()
) -> schema.RecordBundle:
    """Describe a built bundle, given the size and checksum of its file and the parts that it was split into."""
    return schema.RecordBundle(
        bundle=layout.bundle_name(plan.host),
        size=size,
        sha256=sha256,
        payload_digest=plan.digest,
        parts=parts,
        files=tuple(
            schema.RecordFile(
                path=entry.destination,
                placed=entry.is_installed,
                mode=f"{entry.mode:04o}",
                owner=layout.OWNER,
                size=entry.size,
                sha256=entry.sha256,
                secret=entry.private,
                what=entry.description,
            )
            for entry in plan.entries
        ),
        items=tuple(map(_build_item_record, plan.items)),
        missing_images=list_missing_images(plan),
    )


def _build_item_record(item: PayloadItem) -> schema.RecordItem:
    images = tuple(schema.RecordImage(name=name, id=image_id) for image_id, name in item.images)
    return schema.RecordItem(name=item.name, size=item.size, sha256=item.sha256, place=item.place, images=images)


def list_missing_images(plan: BundlePlan) -> tuple[str, ...]:
    """Return the images that a member without a container runtime needs, but that its bundle does not name."""
    cluster = plan.specification.cluster
    if cluster.binaries is None or plan.role != layout.ROLE_MEMBER or not plan.items:
        return ()
    return list_host_images(cluster, plan.role, plan.items)


def list_host_images(cluster: Cluster, role: layout.Role, items: Iterable[PayloadItem]) -> tuple[str, ...]:
    """Return the images that a host with ``role`` needs, and that none of ``items`` contains."""
    names = {name for item in items for _, name in item.images}
    return tuple(name for name in needed_images(cluster, role) if normalize_image_name(name) not in names)


def build_host_record(
    plan: BundlePlan,
    bundle: schema.RecordBundle,
    certificates: Mapping[str, CertInfo],
    *,
    after_ran: bool,
    key_fingerprint: str = "",
) -> schema.RecordHost:
    """Describe a host and its bundle.

    Args:
        plan: The plan of the host's bundle.
        bundle: The description of the built bundle.
        certificates: The bundle's certificates, by destination path.
        after_ran: Whether the store has a receipt for the host's previous change.
        key_fingerprint: The result of :func:`fingerprint_host_keys`.

    Raises:
        ValueError: The plan is that of the base bundle. The message is written to follow the record's file name.
    """
    host, position, cluster = plan.machine, plan.position, plan.specification.cluster
    if host is None:
        raise ValueError("lists the base bundle as a host bundle")
    if isinstance(host, ControlPlaneHost):
        endpoint = _build_api_server_endpoint(host)
    else:
        endpoint = _build_member_endpoint(cluster, host)
    return schema.RecordHost(
        **dict(endpoint),
        role=host.role,
        **dict(bundle),
        first_expiry=min(info.not_after for info in certificates.values()),
        certificates=tuple(
            schema.PlacedCertificate(path=destination, **dict(schema.RecordCertificate.from_cert_info(info)))
            for destination, info in sorted(certificates.items())
        ),
        after=position.after or None,
        required=position.required or None,
        after_ran=after_ran,
        key_fingerprint=key_fingerprint,
        host_images=list_host_images(cluster, host.role, plan.items),
    )


def fingerprint_host_keys(plan: BundlePlan, read_file: Callable[[str], bytes | None]) -> str:
    """Return the fingerprint of the keys that a bundle certifies, or an empty string unless its host generated them.

    ``read_file`` returns the content of a file in the bundle, given its destination.
    """
    if plan.machine is None or not plan.specification.cluster.pki.has_host_keys:
        return ""
    return host_keys.fingerprint_key_set(host_keys.read_certified_keys(plan.machine.role, read_file))


def build_member_records(
    cluster: Cluster, bootstraps: Mapping[str, BootstrapConfig]
) -> tuple[schema.RecordMember, ...]:
    """Describe the members of a cluster with their bootstrap settings.

    Args:
        cluster: The cluster specification.
        bootstraps: The bootstrap settings of members that joined later, by name. All others are founding members.
    """
    founding_bootstrap = member.build_new_cluster_bootstrap(cluster)
    records = []
    for host in cluster.hosts:
        bootstrap = bootstraps.get(host.name, founding_bootstrap)
        endpoint = dict(_build_member_endpoint(cluster, host))
        records.append(
            schema.RecordMember(**endpoint, initial_cluster=bootstrap.initial_cluster, state=bootstrap.state)
        )
    return tuple(records)


def derive_record_fields(
    cluster: Cluster,
    position: ChangePosition,
    hosts: Sequence[schema.RecordHost],
    cas: Sequence[schema.RecordCertificate],
    *,
    installer_sha256: str,
    issued_at: datetime,
    sealed: bool,
    base: schema.RecordBundle | None,
) -> dict[str, Any]:
    """Return the record fields that can be derived from the bundles.

    ``verify`` derives these fields again and compares them.

    Args:
        cluster: The cluster specification.
        position: The position in the history, taken from any bundle of the change.
        hosts: The hosts that have a bundle, in order of execution.
        cas: The active CAs, starting with the signing CA.
        installer_sha256: The checksum of install.sh.
        issued_at: When the newest certificate was issued.
        sealed: Whether the private keys in the bundles are encrypted.
        base: The base bundle, if the change has one.
    """
    return {
        "cluster": cluster.name,
        "change": position.change,
        "operation": position.operation,
        "number": position.number,
        "kubernetes_version": cluster.kubernetes_version,
        "manifest": cluster.manifest,
        "etcd_image": member.etcd_image(cluster),
        "ca_key_host": cluster.ca_key_host,
        "ports": schema.RecordPorts(
            client=cluster.ports.client,
            peer=cluster.ports.peer,
            metrics=cluster.ports.metrics,
            metrics_on=cluster.etcd.metrics_on,
        ),
        "data_dir": cluster.etcd.data_dir,
        "issued_at": issued_at,
        "change_id": position.lineage.change_id,
        "sealed": sealed,
        "key_origin": cluster.pki.key_origin,
        "ca": cas[0],
        "cas": tuple(cas),
        "ca_round": position.ca_round,
        "control_planes_ready": position.are_control_planes_ready,
        "snapshot": position.snapshot,
        "moves_in": position.moves_in,
        "tested_key_count": position.tested_keys.number if position.tested_keys else None,
        "control_planes": list_control_planes(cluster),
        "signer": "" if cluster.trust is None else cluster.trust.signer,
        "after_snapshot": (cluster.backup and cluster.backup.after_snapshot) or "",
        "units": root_code.list_units(cluster, {host.role for host in hosts}),
        "installer": schema.RecordInstaller(file=layout.INSTALLER, sha256=installer_sha256),
        "hosts": tuple(hosts),
        "base": base,
        "binaries": tuple(
            schema.RecordBinary(**file._asdict()) for file in (cluster.binaries.executables if cluster.binaries else ())
        ),
    }


def list_control_planes(cluster: Cluster) -> tuple[schema.RecordHostAddress, ...]:
    """Return the control planes that use the cluster."""
    return tuple(schema.RecordHostAddress(name=host.name, address=host.address) for host in cluster.control_planes)


def serialize_record(record: schema.ChangeRecord) -> bytes:
    """Return the content of ``change.json``."""
    return to_json(record, indent=2, by_alias=True) + b"\n"


def render_checksums(checksums: Mapping[str, str]) -> bytes:
    """Render ``SHA256SUMS`` in the format of ``sha256sum``, given the checksums by file name."""
    return "".join(f"{digest}  {name}\n" for name, digest in sorted(checksums.items())).encode()


def _build_api_server_endpoint(host: ControlPlaneHost) -> schema.RecordEndpoint:
    url = f"https://{format_url_host(host.address)}:{API_SERVER_PORT}"
    return schema.RecordEndpoint(name=host.name, address=host.address, client_url=url, peer_url="")


def _build_member_endpoint(cluster: Cluster, host: HostSpec) -> schema.RecordEndpoint:
    return schema.RecordEndpoint(
        name=host.name,
        address=host.address,
        client_url=member.client_url(cluster, host),
        peer_url=member.peer_url(cluster, host),
    )
