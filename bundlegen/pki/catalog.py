"""The catalog of certificates that an external etcd cluster needs.

Certificate requests, the PKI files of each host and their descriptions all derive from :data:`CATALOG`, which mirrors
kubeadm's ``cmd/kubeadm/app/phases/certs/certlist.go``.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import timedelta
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from bundlegen.addresses import parse_ip
from bundlegen.layout import MODE_CERTIFICATE, MODE_KEY, ROLE_CONTROL_PLANE, ROLE_MEMBER, pki_path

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

KeySet: TypeAlias = Mapping[str, str]
"""The public keys of one host by certificate name, each as a DER SubjectPublicKeyInfo in Base64."""
NO_KEYS: Final[KeySet] = MappingProxyType({})


class CertSpec(NamedTuple):
    """The definition of one kind of certificate.

    Attributes:
        name: kubeadm's name for the certificate, such as ``etcd-server``.
        long_name: A description for users.
        base_name: The path below the PKI directory, without ``.crt`` or ``.key``.
        ca_name: The name of the issuing CA, or None for the CA itself.
        common_name: The subject's common name, or None to use the host name.
        usages: The extended key usages.
        host_sans: Whether the certificate lists the host's names and addresses.
        has_legacy_organization: Whether the subject included ``O=system:masters`` up to Kubernetes 1.28.
        roles: The host roles that receive the certificate.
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
        """Whether this is the CA certificate."""
        return self.ca_name is None


CATALOG: Final[tuple[CertSpec, ...]] = (
    CertSpec(
        name=ETCD_CA,
        long_name="etcd CA certificate",
        base_name="etcd/ca",
        ca_name=None,
        common_name=CA_NAME,
        roles=(ROLE_MEMBER, ROLE_CONTROL_PLANE),
    ),
    CertSpec(
        name=ETCD_SERVER,
        long_name="etcd server certificate",
        base_name="etcd/server",
        ca_name=ETCD_CA,
        common_name=None,
        # etcd's gRPC gateway dials etcd itself with the server certificate (etcd#9785).
        usages=(SERVER_AUTH, CLIENT_AUTH),
        host_sans=True,
    ),
    CertSpec(
        name=ETCD_PEER,
        long_name="etcd peer certificate",
        base_name="etcd/peer",
        ca_name=ETCD_CA,
        common_name=None,
        usages=(SERVER_AUTH, CLIENT_AUTH),
        host_sans=True,
    ),
    CertSpec(
        name=ETCD_HEALTHCHECK_CLIENT,
        long_name="etcd health check client certificate",
        base_name="etcd/healthcheck-client",
        ca_name=ETCD_CA,
        common_name="kube-etcd-healthcheck-client",
        usages=(CLIENT_AUTH,),
        has_legacy_organization=True,
    ),
    CertSpec(
        name=APISERVER_ETCD_CLIENT,
        long_name="API server's etcd client certificate",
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
"""All leaf certificates. A member has every one of them."""


def leaf_specs(host: AnyHostSpec) -> tuple[CertSpec, ...]:
    """Return the definitions of the host's leaf certificates, in catalog order."""
    return tuple(spec for spec in CATALOG if not spec.is_ca and host.role in spec.roles)


@dataclass(frozen=True)
class CertRequest:
    """The content of a certificate, apart from its serial number, issuer and time of issuance.

    Attributes:
        backdate_margin: How long before the time of issuance the certificate becomes valid.
        generation: A counter that distinguishes a renewal from an earlier certificate with the same content.
        host: The host name, or None for a CA.
        dns_names: The DNS subject alternative names, in certificate order.
        ip_addresses: The IP subject alternative names, in certificate order.
        public_key: The host's own key to certify, encoded as in a :data:`KeySet`. If empty, the store generates one.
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
    public_key: str = ""

    @property
    def label(self) -> str:
        """The name used for this certificate in messages, such as ``infra1 etcd-server``."""
        return self.name if self.host is None else f"{self.host} {self.name}"

    @property
    def subject(self) -> str:
        """The subject in OpenSSL's notation, with the organization first as in Go's encoding."""
        name = f"CN={self.common_name}"
        return name if self.organization is None else f"O={self.organization}, {name}"

    @property
    def sans(self) -> tuple[str, ...]:
        """The subject alternative names in OpenSSL's notation, in certificate order."""
        return (*(f"DNS:{name}" for name in self.dns_names), *(f"IP:{address}" for address in self.ip_addresses))


class PkiFile(NamedTuple):
    """A file in a host's PKI directory.

    Attributes:
        path: The path relative to the PKI directory.
        certificate: The catalog name of the certificate that the file belongs to.
        private: Whether the file is the private key.
    """

    path: str
    certificate: str
    private: bool

    @property
    def mode(self) -> int:
        """The file mode that kubeadm would set."""
        return MODE_KEY if self.private else MODE_CERTIFICATE

    @property
    def description(self) -> str:
        """A description of the file for users."""
        name = next(spec.long_name for spec in CATALOG if spec.name == self.certificate)
        return f"private key of the {name}" if self.private else name


NEW_CA: Final = ""
"""A placeholder for the fingerprint of a CA that the change has yet to create."""


class CaSelection(NamedTuple):
    """The CAs that a change uses.

    Attributes:
        fingerprints: The CA that hosts trust (``ca.crt``) comes first and the signing CA last. An empty tuple selects
            the store's initial CA.
        change_number: The number of the change that creates :data:`NEW_CA`.
        former_ca_trusted: Whether some hosts may still trust only the previous CA.
        needs_keys: False if the CAs sign nothing, so that the store's copy of an external CA's certificate is enough.
    """

    fingerprints: tuple[str, ...] = ()
    change_number: int = 0
    former_ca_trusted: bool = False
    needs_keys: bool = True

    @property
    def new_ca_number(self) -> int:
        """The number of the change that rotates to a new CA, or 0 if no rotation starts."""
        return self.change_number if NEW_CA in self.fingerprints else 0


INITIAL_CA: Final = CaSelection()


class RequiredCertificates(NamedTuple):
    """The certificates that a change needs.

    Attributes:
        cluster: The specification.
        cert_generations: The certificate generation by host name. Hosts that are not listed use generation 0.
        cas: The CAs to use.
        hosts: The hosts that get a bundle, or None for all. Nothing is issued for other hosts, and their certificates
            may have expired.
        public_keys: The keys to certify by host name, if hosts generate their own keys.
    """

    cluster: Cluster
    cert_generations: Mapping[str, int] = MappingProxyType({})
    cas: CaSelection = INITIAL_CA
    hosts: Container[str] | None = None
    public_keys: Mapping[str, KeySet] = MappingProxyType({})

    def has_bundle(self, request: CertRequest) -> bool:
        """Return whether the host of this certificate request gets a bundle."""
        return self.hosts is None or request.host in self.hosts

    @property
    def requests(self) -> tuple[CertRequest, ...]:
        """The certificate requests of all hosts, in specification order."""
        hosts = self.cluster.all_hosts
        return tuple(
            request
            for host in hosts
            for request in host_cert_requests(
                self.cluster, host, self.cert_generations.get(host.name, 0), self.public_keys.get(host.name, NO_KEYS)
            )
        )


def ca_request(cluster: Cluster, generation: int = 0) -> CertRequest:
    """Return the request for a self-signed cluster CA, modeled on kubeadm's ``NewSelfSignedCACert``.

    Args:
        cluster: The specification.
        generation: 0 for the initial CA, otherwise the number of the change that creates the CA.
    """
    pki = cluster.pki
    periods = (pki.ca_certificate_validity_period, pki.not_before_margin)
    names = (CA_SPEC.name, CA_SPEC.base_name, CA_NAME)
    return CertRequest(*names, pki.encryption_algorithm, *periods, generation, dns_names=(CA_NAME,), is_ca=True)


def cross_request(cluster: Cluster, generation: int, validity: timedelta) -> CertRequest:
    """Return the request for the cross certificate of the CA created by change number ``generation``."""
    return replace(ca_request(cluster, generation), name=CROSS, validity=validity)


def host_cert_requests(
    cluster: Cluster, host: AnyHostSpec, generation: int = 0, public_keys: KeySet = NO_KEYS
) -> tuple[CertRequest, ...]:
    """Return the requests for one generation of a host's leaf certificates, in catalog order."""
    # A control plane gets only a client certificate. kubeadm issues its serving certificate.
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
            generation=generation,
            host=host.name,
            organization=organization if spec.has_legacy_organization else None,
            usages=spec.usages,
            dns_names=dns_names if spec.host_sans else (),
            ip_addresses=ip_addresses if spec.host_sans else (),
            public_key=public_keys.get(spec.name, ""),
        )
        for spec in leaf_specs(host)
    )


def host_sans(name: str, address: str, extra_sans: Iterable[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the DNS names and IP addresses for a host's server and peer certificates.

    The order follows kubeadm's ``getAltNames``: DNS names are sorted, and IP addresses are the host's address, both
    loopback addresses, and then the extra addresses.
    """
    dns_names, ip_addresses = [name, "localhost"], [address, "127.0.0.1", "::1"]
    for san in extra_sans:
        (dns_names if parse_ip(san) is None else ip_addresses).append(san)
    return tuple(sorted(set(dns_names))), tuple(dict.fromkeys(ip_addresses))


def host_pki_files(cluster: Cluster, host: AnyHostSpec) -> tuple[PkiFile, ...]:
    """Return the files of a host's PKI directory, sorted by path.

    A member gets the nine files listed in the Kubernetes guide, plus the CA key if it is the CA key host. A control
    plane gets only the three files that kubeadm requires. Keys that the host generates itself are not listed.
    """
    files = []
    for spec in (candidate for candidate in CATALOG if host.role in candidate.roles):
        files.append(PkiFile(f"{spec.base_name}.crt", spec.name, private=False))
        has_key = host.name == cluster.ca_key_host if spec.is_ca else not cluster.pki.has_host_keys
        if has_key:
            files.append(PkiFile(f"{spec.base_name}.key", spec.name, private=True))
    return tuple(sorted(files))


def is_leaf_key(destination: str) -> bool:
    """Return whether ``destination`` is the path on a host of the private key for a leaf certificate."""
    return any(destination == pki_path(f"{spec.base_name}.key") for spec in LEAF_SPECS)
