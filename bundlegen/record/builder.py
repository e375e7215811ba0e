"""The record of a change as data: which bundles, what is in them, which certificates, made by what. Pure.

It holds no secret, and nothing of when or where it was made that would differ if it were made again.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

from pydantic_core import to_json

from bundlegen import layout
from bundlegen.addresses import API_SERVER_PORT, format_url_host
from bundlegen.bundle import member
from bundlegen.bundle.member import BootstrapConfig
from bundlegen.bundle.metadata import ChangePosition
from bundlegen.pki.certinfo import CertInfo
from bundlegen.record import schema
from bundlegen.spec.sections import ControlPlaneHost

if TYPE_CHECKING:
    from bundlegen.bundle.bundle_plan import BundlePlan
    from bundlegen.spec.model import Cluster, HostSpec


def build_bundle_record(
    plan: BundlePlan, size: int, sha256: str, parts: tuple[schema.RecordPart, ...] = ()
) -> schema.RecordBundle:
    """A finished bundle. ``size`` and ``sha256``: of its file; ``parts``: what that was split into."""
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
    )


def build_host_record(
    plan: BundlePlan, bundle: schema.RecordBundle, certificates: Mapping[str, CertInfo], *, after_ran: bool
) -> schema.RecordHost:
    """A host with its bundle. ``certificates``: by their places on the host; ``after_ran``: see the schema.

    Raises ValueError, in words, for the bundle for images.
    """
    machine, position, cluster = plan.machine, plan.position, plan.specification.cluster
    if machine is None:
        raise ValueError("has the bundle for images among those of hosts")
    return schema.RecordHost(
        **dict(_api_server(machine) if isinstance(machine, ControlPlaneHost) else _address(cluster, machine)),
        role=machine.role,
        **dict(bundle),
        first_expiry=min(each.not_after for each in certificates.values()),
        certificates=tuple(
            schema.PlacedCertificate(path=destination, **dict(schema.RecordCertificate.from_cert_info(info)))
            for destination, info in sorted(certificates.items())
        ),
        after=position.after or None,
        required=position.required or None,
        after_ran=after_ran,
    )


def build_member_records(
    cluster: Cluster, first_starts: Mapping[str, BootstrapConfig]
) -> tuple[schema.RecordMember, ...]:
    """The members of ``cluster``. ``first_starts``: of those with which it did not begin, by name."""
    founding = member.build_new_cluster_bootstrap(cluster)
    found = []
    for each in cluster.hosts:
        first_start = first_starts.get(each.name, founding)
        place = dict(_address(cluster, each))
        found.append(schema.RecordMember(**place, initial_cluster=first_start.initial_cluster, state=first_start.state))
    return tuple(found)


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
    images: schema.SharedImages | None,
) -> dict[str, Any]:
    """Every field of the record that follows from the bundles: ``verify`` makes them again, and takes the others as
    they are told.

    ``hosts``: those that take part, in the order of execution; ``position``: of any of their bundles. ``cas``: those in
    force, the one that signs first. ``issued_at``: when the newest certificate was issued.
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
        "sealed": sealed,
        "ca": cas[0],
        "cas": tuple(cas),
        "ca_round": position.ca_round,
        "snapshot": position.snapshot,
        "control_planes": tuple(
            schema.RecordHostAddress(name=each.name, address=each.address) for each in cluster.control_planes
        ),
        "signer": "" if cluster.trust is None else cluster.trust.signer,
        "installer": schema.RecordInstaller(file=layout.INSTALLER, sha256=installer_sha256),
        "hosts": tuple(hosts),
        "base": base,
        "images": images,
    }


def serialize_record(record: schema.ChangeRecord) -> bytes:
    """The bytes of ``change.json``."""
    return to_json(record, indent=2, by_alias=True) + b"\n"


def render_checksums(files: Mapping[str, str]) -> bytes:
    """The bytes of ``SHA256SUMS`` (as ``sha256sum -c`` reads it) from sums by file name."""
    return "".join(f"{digest}  {name}\n" for name, digest in sorted(files.items())).encode()


def _api_server(machine: ControlPlaneHost) -> schema.RecordEndpoint:
    url = f"https://{format_url_host(machine.address)}:{API_SERVER_PORT}"
    return schema.RecordEndpoint(name=machine.name, address=machine.address, client_url=url, peer_url="")


def _address(cluster: Cluster, machine: HostSpec) -> schema.RecordEndpoint:
    return schema.RecordEndpoint(
        name=machine.name,
        address=machine.address,
        client_url=member.client_url(cluster, machine),
        peer_url=member.peer_url(cluster, machine),
    )
