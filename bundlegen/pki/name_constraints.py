"""The name constraints of a CA (RFC 5280, section 4.2.1.10), as Go and OpenSSL enforce them.

etcd and the API server use Go's crypto/x509, and the installer uses OpenSSL. Both apply the constraints of the trust
anchor to every name in the certificates below it. A type of name that no permitted subtree mentions is not restricted.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final, NamedTuple

from cryptography import x509

from bundlegen.pki.catalog import CertRequest
from bundlegen.pki.issuance import subject_name

_TYPES_KNOWN_TO_GO: Final = (x509.DNSName, x509.IPAddress, x509.RFC822Name, x509.UniformResourceIdentifier)


class Violation(NamedTuple):
    """A name that the constraints forbid.

    Attributes:
        name: The name in OpenSSL's notation, such as ``DNS:localhost``.
        constraint: The subtree to remove if ``is_excluded``, or else the one to add, as in an OpenSSL configuration.
    """

    name: str
    constraint: str
    is_excluded: bool


def find_type_unknown_to_go(constraints: x509.NameConstraints) -> str:
    """Return the type of a subtree that makes Go reject the extension if it is critical, or an empty string."""
    for subtree in (*(constraints.permitted_subtrees or ()), *(constraints.excluded_subtrees or ())):
        if not isinstance(subtree, _TYPES_KNOWN_TO_GO):
            name = type(subtree).__name__
            return name[0].lower() + name[1:]
    return ""


def list_violations(constraints: x509.NameConstraints, requests: Iterable[CertRequest]) -> list[Violation]:
    """Return each name in the requested certificates that the constraints forbid, once."""
    names = dict.fromkeys(name for request in requests for name in _list_names(request))
    violations = []
    for name in names:
        permitted = [subtree for subtree in constraints.permitted_subtrees or () if type(subtree) is type(name)]
        excluded = [subtree for subtree in constraints.excluded_subtrees or () if type(subtree) is type(name)]
        violations += [
            Violation(_format_name(name), f"excluded;{_format_name(subtree)}", is_excluded=True)
            for subtree in excluded
            if _is_within(name, subtree) or _is_covered_by_wildcard(subtree, name)
        ]
        if permitted and not any(_is_within(name, subtree) for subtree in permitted):
            violations.append(Violation(_format_name(name), f"permitted;{_format_subtree(name)}", is_excluded=False))
    return violations


def _list_names(request: CertRequest) -> Iterator[x509.GeneralName]:
    yield from map(x509.DNSName, request.dns_names)
    yield from (x509.IPAddress(ip_address(address)) for address in request.ip_addresses)
    yield x509.DirectoryName(subject_name(request))


def _is_within(name: x509.GeneralName, subtree: x509.GeneralName) -> bool:
    """Return whether a name is in a subtree of the same type."""
    if isinstance(name, x509.DNSName):
        host, domain = name.value.lower(), subtree.value.lower()
        # A leading dot admits only subdomains, and an empty constraint matches every name.
        return not domain or host == domain or host.endswith(domain if domain.startswith(".") else f".{domain}")
    if isinstance(name, x509.IPAddress):
        return name.value in subtree.value
    name_parts, subtree_parts = ([rdn.rfc4514_string().lower() for rdn in item.value.rdns] for item in (name, subtree))
    return name_parts[: len(subtree_parts)] == subtree_parts


def _is_covered_by_wildcard(subtree: x509.GeneralName, name: x509.GeneralName) -> bool:
    """Return whether ``name`` is a wildcard that would also be valid for the top of the subtree."""
    return isinstance(name, x509.DNSName) and name.value.lower() == f"*.{subtree.value.lower().partition('.')[2]}"


def _format_name(name: x509.GeneralName) -> str:
    if isinstance(name, x509.DNSName):
        return f"DNS:{name.value}"
    if isinstance(name.value, IPv4Network | IPv6Network):
        return f"IP:{name.value.with_netmask}"
    if isinstance(name, x509.IPAddress):
        return f"IP:{name.value}"
    return f"dirName:{name.value.rfc4514_string()}"


def _format_subtree(name: x509.GeneralName) -> str:
    """Return the smallest subtree that contains a name."""
    if isinstance(name, x509.IPAddress):
        return f"IP:{ip_network(name.value).with_netmask}"
    return _format_name(name).replace("DNS:*.", "DNS:.")
