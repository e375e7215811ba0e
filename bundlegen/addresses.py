"""Parsing and validation of IP addresses and DNS names."""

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
"""Host names are also used as etcd member names, file names and common names (RFC 5280 ub-common-name: 64)."""
MAX_DNS_NAME_LENGTH: Final = 253
MAX_PORT: Final = 65535
API_SERVER_PORT: Final = 6443
"""The default API server port (kubeadm ``app/apis/kubeadm/v1beta4/defaults.go DefaultAPIBindPort``)."""
_ADDRESS_CACHE_SIZE: Final = 1024
"""Member addresses are cached because every bundle of a change lists all of them."""


class InvalidValueError(ValueError):
    """An input value is invalid.

    Attributes:
        message: The problem.
        hint: How to correct it.
    """

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint


def invalid_value_error(text: str, problem: str, hint: str) -> InvalidValueError:
    """Return an error whose message is the quoted value followed by ``problem``."""
    return InvalidValueError(f"{quote_for_message(text)} {problem}", hint)


def parse_ip(text: str) -> IPAddress | None:
    """Parse an IP address. Return None if ``text`` is not one, or if it has a zone such as ``%eth0``."""
    if "%" in text:
        return None
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def parse_name_and_address(text: str) -> tuple[str, str] | None:
    """Split ``infra0=10.0.0.6``, or a table row with the columns in either order, into name and address.

    Returns:
        ``(name, address)``, or None unless ``text`` has exactly two words.
    """
    words = [word for word in re.split(r"""[][{}\s"',;=|\ufeff]+""", text) if word not in ("", ":")]
    if len(words) != 2:
        return None
    return (words[1], words[0]) if parse_ip(words[0]) else (words[0], words[1])


def format_url_host(address: str) -> str:
    """Format an IP address as the host part of a URL, with brackets for IPv6."""
    return f"[{address}]" if ":" in address else address


def loopback_for(address: str) -> str:
    """Return the loopback address of the same IP family, as kubeadm does (``app/phases/etcd/local.go``)."""
    return "::1" if ":" in address else "127.0.0.1"


@lru_cache(maxsize=_ADDRESS_CACHE_SIZE)
def canonical_member_address(text: str) -> str:
    """Validate a host's advertised IP address and return its canonical form.

    Raises:
        InvalidValueError: kubeadm would reject it as ``advertiseAddress``, or hosts could format it differently.
    """
    ip = parse_ip(text)
    if ip is None:
        raise _diagnose_invalid_ip(text)
    hint = "use the address at which other hosts reach this host"
    if isinstance(ip, ipaddress.IPv6Address):
        if ip.ipv4_mapped is not None:
            raise InvalidValueError(f"{text} is an IPv4-mapped IPv6 address", f"use {ip.ipv4_mapped}")
        if int(ip) >> 32 == 0 and int(ip) > 1:
            embedded = ipaddress.IPv4Address(int(ip))
            hint = f"use {embedded} if you mean the IPv4 address"
            raise InvalidValueError(f"{text} is in the deprecated range ::/96", hint)
    elif ip in ipaddress.IPv4Network("0.0.0.0/8") and not ip.is_unspecified:
        raise InvalidValueError(f"{text} is in the reserved range 0.0.0.0/8", hint)
    if kind := _describe_unreachable_address(ip):
        raise InvalidValueError(f"{text} is {kind}, which other hosts cannot reach", hint)
    return str(ip)


def canonical_san(text: str) -> str:
    """Validate a subject alternative name and return its canonical form.

    Raises:
        InvalidValueError: It is not an IP address, DNS name or wildcard that kubeadm accepts in ``serverCertSANs``.
    """
    ip = parse_ip(text)
    if ip is None:
        validate_dns_name(text, wildcard=True)
        return text
    if ip.is_unspecified or ip.is_multicast:
        hint = "remove it, or use the address that clients connect to"
        raise InvalidValueError(f"{text} is not a unicast address", hint)
    mapped = getattr(ip, "ipv4_mapped", None)
    if mapped is not None:
        raise InvalidValueError(f"{text} is an IPv4-mapped IPv6 address", f"use {mapped}")
    return str(ip)


def canonical_endpoint(text: str) -> str:
    """Validate a kubeadm ``controlPlaneEndpoint`` and return it as ``HOST:PORT``, adding the default port if needed.

    Raises:
        InvalidValueError: The host or the port is invalid.
    """
    if "://" in text:
        raise invalid_value_error(text, "is a URL", f"omit the scheme and use {text.partition('://')[2]}"[:100])
    host, port = text, str(API_SERVER_PORT)
    if parse_ip(text) is None and (match := re.fullmatch(r"(\[.*\]|[^:]*)(?::([^:]*))?", text)):
        host = match[1].removeprefix("[").removesuffix("]")
        if match[2] is not None:
            port = match[2]
    if not re.fullmatch("[1-9][0-9]{0,4}", port, re.ASCII) or int(port) > MAX_PORT:
        raise invalid_value_error(port, "is not a valid port number", f"example: k8s.example.com:{API_SERVER_PORT}")
    if (ip := parse_ip(host)) is None:
        validate_dns_name(host)
        return f"{host}:{port}"
    # A loopback address leads to a load balancer that runs on every node.
    if not ip.is_loopback and (kind := _describe_unreachable_address(ip)):
        raise InvalidValueError(
            f"{host} is {kind}, which other hosts cannot reach", "use the address that nodes connect to"
        )
    return f"{format_url_host(str(ip))}:{port}"


def validate_dns_name(
    text: str, label: str = "DNS name", *, wildcard: bool = False, max_length: int = MAX_DNS_NAME_LENGTH
) -> None:
    """Raise InvalidValueError unless ``text`` is a lowercase DNS-1123 subdomain.

    Args:
        text: The name to check.
        label: What to call the name in the error message.
        wildcard: Whether to allow a leading ``*.``.
        max_length: The maximum number of characters.
    """
    name = text.removeprefix("*.") if wildcard else text
    if len(text) > max_length:
        raise InvalidValueError(f"is {len(text)} characters long; the limit is {max_length}", "shorten it")
    if _LOOKS_NUMERIC.fullmatch(name):
        if parse_ip(text) is None:
            raise invalid_value_error(text, "is not a valid IP address", "check the value for typos")
        raise invalid_value_error(text, "is an IP address, not a name", "use a name such as infra0")
    if _SUBDOMAIN.fullmatch(name):
        return
    raise invalid_value_error(text, f"is not a valid {label}", _suggest_dns_name_fix(text, name))


def quote_for_message(text: str, max_length: int = 60) -> str:
    """Escape and truncate ``text`` as :func:`escape_for_message` does, and put it in double quotes."""
    return f'"{escape_for_message(text, max_length)}"'


def escape_for_message(text: str, max_length: int = 60) -> str:
    """Truncate ``text`` and escape its quotes, backslashes and unprintable characters."""
    truncated = text if len(text) <= max_length else text[: max_length - 1] + "…"
    return "".join(c if c.isprintable() and c not in '"\\' else _escape_character(c) for c in truncated)


def _escape_character(character: str) -> str:
    return "\\" + character if character in '"\\' else character.encode("unicode_escape", "replace").decode("ascii")


def _suggest_dns_name_fix(text: str, name: str) -> str:
    """Return a hint for the invalid DNS name ``text``. ``name`` is ``text`` without its wildcard prefix."""
    corrected = re.sub("[ _]+", "-", name.lower().strip(" ."))
    if corrected != name and _SUBDOMAIN.fullmatch(corrected):
        return f"use {'*.' if text != name else ''}{corrected}"
    if not text.isascii():
        return "use only ASCII characters; write an internationalized name in its xn-- form"
    return "use lowercase letters, digits, '-' and '.'; each label must start and end with a letter or digit"


def _describe_unreachable_address(ip: IPAddress) -> str:
    """Describe an address that other hosts cannot reach, such as "a loopback address". Return "" for any other."""
    kinds = {
        "the unspecified address": ip.is_unspecified,
        "a loopback address": ip.is_loopback,
        "a link-local address": ip.is_link_local,
        "a multicast address": ip.is_multicast,
        "the broadcast address": str(ip) == "255.255.255.255",
    }
    return next((kind for kind, applies in kinds.items() if applies), "")


def _diagnose_invalid_ip(text: str) -> InvalidValueError:
    """Return the most specific error for a string that is not an IP address."""
    stripped, before_slash = text.strip(), text.partition("/")[0]
    in_brackets = text.partition("]")[0][1:] if text.startswith("[") else ""
    if stripped != text and parse_ip(stripped):
        return invalid_value_error(text, "has leading or trailing spaces", f"use {stripped}")
    if "%" in text and parse_ip(text.partition("%")[0]):
        return invalid_value_error(
            text, "has a zone ID, which is valid only on the host itself", "use a global address"
        )
    if parse_ip(in_brackets):
        hint = f"use {in_brackets}; bundlegen adds the brackets in URLs"
        return invalid_value_error(text, "is in brackets", hint)
    if "://" in text:
        return invalid_value_error(text, "is a URL", "use only the IP address")
    if "/" in text and parse_ip(before_slash):
        return invalid_value_error(text, "includes a prefix length", f"use {before_slash}")
    if text.count(":") == 1 and parse_ip(text.partition(":")[0]):
        return invalid_value_error(
            text, "includes a port", f"use {text.partition(':')[0]} and set the port under `ports`"
        )
    if _LOOKS_NUMERIC.fullmatch(text):
        return invalid_value_error(
            text, "is not a valid IPv4 address", "use four numbers from 0 to 255, without leading zeros"
        )
    if _SUBDOMAIN.fullmatch(text.lower()):
        hint = "etcd and kubeadm require an IP address here; list DNS names under extraSANs"
        return invalid_value_error(text, "is a name, not an IP address", hint)
    return invalid_value_error(text, "is not an IP address", "examples: 10.0.0.6, fd00::6")
