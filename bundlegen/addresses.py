"""IP addresses and host names as the specification, the certificates and etcd's URLs need them."""

from __future__ import annotations

import ipaddress
import re
from functools import lru_cache
from typing import Final

IPAddress = ipaddress.IPv4Address | ipaddress.IPv6Address

_LABEL: Final = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_SUBDOMAIN: Final = re.compile(rf"{_LABEL}(?:\.{_LABEL})*", re.ASCII)
_LOOKS_NUMERIC: Final = re.compile(r"[0-9]+(?:\.[0-9]+)+", re.ASCII)

MAX_NAME_LENGTH: Final = 63
"""A host name is also an etcd member name, a file name and a common name (RFC 5280 ub-common-name: 64 at most)."""
MAX_DNS_NAME_LENGTH: Final = 253
MAX_PORT: Final = 65535
API_SERVER_PORT: Final = 6443
"""Where API servers listen (kubeadm ``app/apis/kubeadm/v1beta4/defaults.go DefaultAPIBindPort``)."""
_REMEMBERED: Final = 1024
"""Addresses of members: each bundle of a change names them all."""


class InvalidValueError(ValueError):
    """A value that cannot be used: what is wrong with it, and what to write instead."""

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint


def invalid_value_error(text: str, what: str, hint: str) -> InvalidValueError:
    """The error for ``text``, which is quoted: ``"10.0.0.7/24" has a prefix length``."""
    return InvalidValueError(f"{quote_for_message(text)} {what}", hint)


def parse_ip(text: str) -> IPAddress | None:
    """The address that ``text`` spells, or None if it is not an IP literal. A zone (``%eth0``) is not accepted."""
    if "%" in text:
        return None
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def parse_name_and_address(text: str) -> tuple[str, str] | None:
    """Those of a host, from ``infra0=10.0.0.6`` or a row of a table; None if ``text`` holds more or fewer words."""
    words = [word for word in re.split(r"""[][{}\s"',;=|\ufeff]+""", text) if word not in ("", ":")]
    if len(words) != 2:
        return None
    return (words[1], words[0]) if parse_ip(words[0]) else (words[0], words[1])


def format_url_host(address: str) -> str:
    """``address`` as it stands in a URL: IPv6 in brackets, IPv4 bare."""
    return f"[{address}]" if ":" in address else address


def loopback_for(address: str) -> str:
    """The loopback address of the same family (kubeadm etcd phases local.go: ``[::1]`` when the member is IPv6)."""
    return "::1" if ":" in address else "127.0.0.1"


@lru_cache(maxsize=_REMEMBERED)
def canonical_member_address(text: str) -> str:
    """An address that etcd can advertise, in its canonical spelling. Raises :class:`RejectedError` for what kubeadm
    refuses as ``advertiseAddress``, and for what two hosts could spell differently."""
    ip = parse_ip(text)
    if ip is None:
        raise _not_an_ip(text)
    hint = "write the address other hosts reach it by"
    if isinstance(ip, ipaddress.IPv6Address):
        if ip.ipv4_mapped is not None:
            raise InvalidValueError(f"{text} is an IPv4 address written as IPv6", f"write {ip.ipv4_mapped}")
        if int(ip) >> 32 == 0 and int(ip) > 1:
            embedded = ipaddress.IPv4Address(int(ip))
            hint = f"write {embedded} if the IPv4 address is meant"
            raise InvalidValueError(f"{text} is in the retired range ::/96", hint)
    elif ip in ipaddress.IPv4Network("0.0.0.0/8") and not ip.is_unspecified:
        raise InvalidValueError(f"{text} is in 0.0.0.0/8, which no host can have", hint)
    if kind := _unusable(ip):
        raise InvalidValueError(f"{text} is {kind}, which other hosts cannot reach", hint)
    return str(ip)


def canonical_san(text: str) -> str:
    """A subject alternative name in its canonical spelling: IP address, DNS name or wildcard, as in kubeadm's
    ``serverCertSANs``. Raises :class:`RejectedError`."""
    ip = parse_ip(text)
    if ip is None:
        validate_dns_name(text, wildcard=True)
        return text
    if ip.is_unspecified or ip.is_multicast:
        hint = "remove it, or write the address that clients use"
        raise InvalidValueError(f"{text} cannot be the address of one host", hint)
    mapped = getattr(ip, "ipv4_mapped", None)
    if mapped is not None:
        raise InvalidValueError(f"{text} is an IPv4 address written as IPv6", f"write {mapped}")
    return str(ip)


def canonical_endpoint(text: str) -> str:
    """Name or address, and port, of the API servers, as in kubeadm's ``controlPlaneEndpoint``; without a port, the
    default one. Raises :class:`RejectedError`."""
    if "://" in text:
        raise invalid_value_error(text, "is a URL", f"leave out the scheme: {text.partition('://')[2]}"[:100])
    host, port = text, str(API_SERVER_PORT)
    if parse_ip(text) is None and (found := re.fullmatch(r"(\[.*\]|[^:]*)(?::([^:]*))?", text)):
        host, port = found[1].removeprefix("[").removesuffix("]"), port if found[2] is None else found[2]
    if not re.fullmatch("[1-9][0-9]{0,4}", port, re.ASCII) or int(port) > MAX_PORT:
        raise invalid_value_error(port, "is not a port number", f"write it like k8s.example.com:{API_SERVER_PORT}")
    if (ip := parse_ip(host)) is None:
        validate_dns_name(host)
        return f"{host}:{port}"
    if kind := _unusable(ip):
        raise InvalidValueError(f"{host} is {kind}, which other hosts cannot reach", "write the address that nodes use")
    return f"{format_url_host(str(ip))}:{port}"


def validate_dns_name(
    text: str, what: str = "DNS name", *, wildcard: bool = False, longest: int = MAX_DNS_NAME_LENGTH
) -> None:
    """Raise :class:`RejectedError` unless ``text`` is a DNS-1123 subdomain in lower case (or a wildcard)."""
    name = text.removeprefix("*.") if wildcard else text
    if len(text) > longest:
        raise InvalidValueError(f"is {len(text)} characters long, at most {longest} are possible", "shorten it")
    if _LOOKS_NUMERIC.fullmatch(name):
        if parse_ip(text) is None:
            raise invalid_value_error(text, "looks like an IP address but is not one", "correct it")
        raise invalid_value_error(text, "is an IP address, a name is wanted", "give the host a name, such as infra0")
    if _SUBDOMAIN.fullmatch(name):
        return
    raise invalid_value_error(text, f"is not a {what}", _name_hint(text, name))


def quote_for_message(text: str, longest: int = 60) -> str:
    """``text`` quoted for a message, as :func:`visible` shows it."""
    return f'"{escape_for_message(text, longest)}"'


def escape_for_message(text: str, longest: int = 60) -> str:
    """``text`` for a message: control characters made visible, cut if it is very long."""
    cut = text if len(text) <= longest else text[: longest - 1] + "…"
    return "".join(c if c.isprintable() and c not in '"\\' else _escaped(c) for c in cut)


def _escaped(character: str) -> str:
    return "\\" + character if character in '"\\' else character.encode("unicode_escape", "replace").decode("ascii")


def _name_hint(text: str, name: str) -> str:
    lowered = re.sub("[ _]+", "-", name.lower().strip(" ."))
    if lowered != name and _SUBDOMAIN.fullmatch(lowered):
        return f"write {'*.' if text != name else ''}{lowered}"
    if not text.isascii():
        return "use the letters a-z; an international DNS name has an xn-- form"
    return "use lower-case letters, digits, '-' and '.', with a letter or digit at both ends of each part"


def _unusable(ip: IPAddress) -> str:
    """What kind of address it is that other hosts cannot reach; empty if they can."""
    kinds = {
        "the unspecified address": ip.is_unspecified,
        "a loopback address": ip.is_loopback,
        "a link-local address": ip.is_link_local,
        "a multicast address": ip.is_multicast,
        "the broadcast address": str(ip) == "255.255.255.255",
    }
    return next((kind for kind, is_it in kinds.items() if is_it), "")


def _not_an_ip(text: str) -> InvalidValueError:
    stripped, before_slash = text.strip(), text.partition("/")[0]
    in_brackets = text.partition("]")[0][1:] if text.startswith("[") else ""
    if stripped != text and parse_ip(stripped):
        return invalid_value_error(text, "has spaces around it", f"write {stripped}")
    if "%" in text and parse_ip(text.partition("%")[0]):
        return invalid_value_error(
            text, "has a zone, which only means something on the host itself", "write a global address"
        )
    if parse_ip(in_brackets):
        hint = f"write {in_brackets}: bundlegen adds brackets where a URL needs them"
        return invalid_value_error(text, "has brackets", hint)
    if "://" in text:
        return invalid_value_error(text, "is a URL", "write the IP address alone")
    if "/" in text and parse_ip(before_slash):
        return invalid_value_error(text, "has a prefix length", f"write {before_slash}")
    if text.count(":") == 1 and parse_ip(text.partition(":")[0]):
        return invalid_value_error(text, "has a port", f"write {text.partition(':')[0]}, and ports under `ports`")
    if _LOOKS_NUMERIC.fullmatch(text):
        return invalid_value_error(text, "is not an IPv4 address", "four numbers from 0 to 255 without leading zeros")
    if _SUBDOMAIN.fullmatch(text.lower()):
        hint = "etcd binds to an address and kubeadm accepts no name here; put names under extraSANs"
        return invalid_value_error(text, "is a name, an IP address is wanted", hint)
    return invalid_value_error(text, "is not an IP address", "write it like 10.0.0.6 or fd00::6")
