"""The certificates of an external etcd cluster, as one table.

Everything that needs to know which certificates exist reads :data:`CATALOG`: what is requested, which files a host
gets, the texts and the tests. It says what kubeadm's ``cmd/kubeadm/app/phases/certs/certlist.go`` says. Pure.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import timedelta
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, NamedTuple

from bundlegen.addresses import parse_ip
from bundlegen.layout import MODE_CERTIFICATE, MODE_KEY, ROLE_CONTROL_PLANE, ROLE_MEMBER

if TYPE_CHECKING:
    from bundlegen.spec.model import AnyHostSpec, Cluster

SERVER_AUTH: Final = "serverAuth"
CLIENT_AUTH: Final = "clientAuth"

ETCD_CA: Final = "etcd-ca"
ETCD_SERVER: Final = "etcd-server"
ETCD_PEER: Final = "etcd-peer"
ETCD_HEALTHCHECK_CLIENT: Final = "etcd-healthcheck-client"
APISERVER_ETCD_CLIENT: Final = "apiserver-etcd-client"

CROSS: Final = "etcd-ca-cross"
CA_NAME: Final = "etcd-ca"
MASTERS: Final = "system:masters"
LAST_MINOR_WITH_MASTERS: Final = 28
"""kubeadm stopped putting O=system:masters into the two client certificates in 1.29 (kubernetes#119859, #120521)."""


class CertSpec(NamedTuple):
    """One certificate that every cluster (the CA) or every host of its ``roles`` (the others) has.

    ``base_name`` is the file's path below the PKI folder without ``.crt`` or ``.key``. A ``common_name`` of None stands
    for the host's name. ``host_sans``: certified for the host's names and addresses. ``organized``: client certificates
    that carried an organization up to Kubernetes 1.28.
    """

    name: str
    long_name: str
    base_name: str
    ca_name: str | None
    common_name: str | None
    usages: tuple[str, ...] = ()
    host_sans: bool = False
    has_legacy_organization: bool = False
    roles: tuple[str, ...] = (ROLE_MEMBER,)

    @property
    def is_ca(self) -> bool:
        return self.ca_name is None


CATALOG: Final[tuple[CertSpec, ...]] = (
    CertSpec(
        name=ETCD_CA,
        long_name="certificate authority of this etcd cluster",
        base_name="etcd/ca",
        ca_name=None,
        common_name=CA_NAME,
        roles=(ROLE_MEMBER, ROLE_CONTROL_PLANE),
    ),
    CertSpec(
        name=ETCD_SERVER,
        long_name="certificate etcd serves its clients with",
        base_name="etcd/server",
        ca_name=ETCD_CA,
        common_name=None,
        # etcd's gRPC gateway dials etcd itself with the server certificate (etcd#9785).
        usages=(SERVER_AUTH, CLIENT_AUTH),
        host_sans=True,
    ),
    CertSpec(
        name=ETCD_PEER,
        long_name="certificate the members talk to each other with",
        base_name="etcd/peer",
        ca_name=ETCD_CA,
        common_name=None,
        usages=(SERVER_AUTH, CLIENT_AUTH),
        host_sans=True,
    ),
    CertSpec(
        name=ETCD_HEALTHCHECK_CLIENT,
        long_name="client certificate for health checks of etcd",
        base_name="etcd/healthcheck-client",
        ca_name=ETCD_CA,
        common_name="kube-etcd-healthcheck-client",
        usages=(CLIENT_AUTH,),
        has_legacy_organization=True,
    ),
    CertSpec(
        name=APISERVER_ETCD_CLIENT,
        long_name="client certificate the API server uses to reach etcd",
        base_name="apiserver-etcd-client",
        ca_name=ETCD_CA,
        common_name="kube-apiserver-etcd-client",
        usages=(CLIENT_AUTH,),
        has_legacy_organization=True,
        roles=(ROLE_MEMBER, ROLE_CONTROL_PLANE),
    ),
)
CA_SPEC: Final = CATALOG[0]
LEAF_SPECS: Final = CATALOG[1:]
"""Those of a member, which has all."""


def leaf_specs(host: AnyHostSpec) -> tuple[CertSpec, ...]:
    """The certificates that ``host`` has of its own, in the order of :data:`CATALOG`."""
    return tuple(spec for spec in CATALOG if not spec.is_ca and host.role in spec.roles)


@dataclass(frozen=True)
class CertRequest:
    """Everything that decides a certificate except its key, serial, issuer and the moment of issue.

    ``host``: None for the CA. ``dns_names``, ``ip_addresses``: in the order of the certificate. ``margin``: how far it
    is back-dated. ``issue``: tells it from an earlier one of the same content.
    """

    name: str
    base_name: str
    common_name: str
    algorithm: str
    validity: timedelta
    backdate_margin: timedelta
    generation: int
    host: str | None = None
    organization: str | None = None
    usages: tuple[str, ...] = ()
    dns_names: tuple[str, ...] = ()
    ip_addresses: tuple[str, ...] = ()
    is_ca: bool = False

    @property
    def label(self) -> str:
        """How people are told which certificate is meant: ``infra1 etcd-server``."""
        return self.name if self.host is None else f"{self.host} {self.name}"

    @property
    def subject(self) -> str:
        """The subject as openssl prints it: organization, then common name, as Go encodes them."""
        name = f"CN={self.common_name}"
        return name if self.organization is None else f"O={self.organization}, {name}"

    @property
    def sans(self) -> tuple[str, ...]:
        """The subject alternative names as openssl prints them, in order."""
        return (*(f"DNS:{name}" for name in self.dns_names), *(f"IP:{address}" for address in self.ip_addresses))


class PkiFile(NamedTuple):
    """One file of a host's PKI folder: its path in there, whose it is, and whether it is the key."""

    path: str
    certificate: str
    private: bool

    @property
    def mode(self) -> int:
        """As kubeadm sets it."""
        return MODE_KEY if self.private else MODE_CERTIFICATE

    @property
    def description(self) -> str:
        """What it is, in words."""
        name = next(spec.long_name for spec in CATALOG if spec.name == self.certificate)
        return f"private key of the {name}" if self.private else name


NEW_CA: Final = ""
"""In the place of a fingerprint: the CA that the change makes."""


class CaSelection(NamedTuple):
    """Which CAs a change uses, by their fingerprints: the one in ``ca.crt`` first, the one that signs last.

    None at all: the one that the store begins with. ``change_number``: of the change that makes :data:`NEW_CA`.
    ``former_ca_trusted``: some hosts may still trust the CA that was in force before.
    """

    fingerprints: tuple[str, ...] = ()
    change_number: int = 0
    former_ca_trusted: bool = False

    @property
    def new_ca_number(self) -> int:
        """The number of the change that makes a CA; 0 if none does, and for the one that the store begins with."""
        return self.change_number if NEW_CA in self.fingerprints else 0


INITIAL_CA: Final = CaSelection()


class RequiredCertificates(NamedTuple):
    """The certificates that a change needs. ``issues``: by host, the number of their issue; absent: the first.

    ``hosts``: those that get a bundle; None: all. Others are issued nothing, and their certificates may have expired.
    """

    cluster: Cluster
    cert_generations: Mapping[str, int] = MappingProxyType({})
    cas: CaSelection = INITIAL_CA
    hosts: Container[str] | None = None

    def has_bundle(self, request: CertRequest) -> bool:
        """Whether the host that the certificate is for gets a bundle."""
        return self.hosts is None or request.host in self.hosts

    @property
    def requests(self) -> tuple[CertRequest, ...]:
        """Those of every host, in the order of the specification."""
        machines = self.cluster.all_hosts
        return tuple(
            each
            for host in machines
            for each in host_cert_requests(self.cluster, host, self.cert_generations.get(host.name, 0))
        )


def ca_request(cluster: Cluster, issue: int = 0) -> CertRequest:
    """The request for the cluster's own CA, as kubeadm's ``NewSelfSignedCACert``. ``issue``: 0 for the first, else the
    number of the change that makes it."""
    pki = cluster.pki
    periods = (pki.ca_certificate_validity_period, pki.not_before_margin)
    names = (CA_SPEC.name, CA_SPEC.base_name, CA_NAME)
    return CertRequest(*names, pki.encryption_algorithm, *periods, issue, dns_names=(CA_NAME,), is_ca=True)


def cross_request(cluster: Cluster, issue: int, validity: timedelta) -> CertRequest:
    """The request for the cross certificate of the CA that the change ``issue`` makes."""
    return replace(ca_request(cluster, issue), name=CROSS, validity=validity)


def host_cert_requests(cluster: Cluster, host: AnyHostSpec, issue: int = 0) -> tuple[CertRequest, ...]:
    """The requests for the certificates of one host, in the order of :data:`CATALOG`; ``issue``: their number."""
    # a control plane's certificate is a client's; kubeadm makes the one that it serves with
    extra_sans = host.extra_sans if host.role == ROLE_MEMBER else ()
    dns_names, ip_addresses = host_sans(host.name, host.address, extra_sans)
    organization = MASTERS if cluster.minor <= LAST_MINOR_WITH_MASTERS else None
    return tuple(
        CertRequest(
            name=spec.name,
            base_name=spec.base_name,
            common_name=spec.common_name or host.name,
            algorithm=cluster.pki.encryption_algorithm,
            validity=cluster.pki.certificate_validity_period,
            backdate_margin=cluster.pki.not_before_margin,
            generation=issue,
            host=host.name,
            organization=organization if spec.has_legacy_organization else None,
            usages=spec.usages,
            dns_names=dns_names if spec.host_sans else (),
            ip_addresses=ip_addresses if spec.host_sans else (),
        )
        for spec in leaf_specs(host)
    )


def host_sans(name: str, address: str, extra_sans: Iterable[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The DNS names and IP addresses of a host's server and peer certificates, in the order of kubeadm's
    ``getAltNames``: name and localhost, the address and both loopback addresses, then the extra ones."""
    dns_names, ip_addresses = [name, "localhost"], [address, "127.0.0.1", "::1"]
    for san in extra_sans:
        (dns_names if parse_ip(san) is None else ip_addresses).append(san)
    return tuple(sorted(set(dns_names))), tuple(dict.fromkeys(ip_addresses))


def host_pki_files(cluster: Cluster, host: AnyHostSpec) -> tuple[PkiFile, ...]:
    """The files of a host's PKI folder, sorted: the guide's nine, and the CA's key if it is kept there; on a control
    plane only the three that kubeadm asks for."""
    files = []
    for spec in (each for each in CATALOG if host.role in each.roles):
        files.append(PkiFile(f"{spec.base_name}.crt", spec.name, private=False))
        if not spec.is_ca or host.name == cluster.ca_key_host:
            files.append(PkiFile(f"{spec.base_name}.key", spec.name, private=True))
    return tuple(sorted(files))
