"""The translation of etcd flags, as kubeadm's files have them, to the fields of the specification."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import urlsplit

from bundlegen.spec.finding import FieldPath, SpecFinding
from bundlegen.spec.model import FLAG_FIELDS

EXTRA_ARGS: Final[FieldPath] = ("etcd", "extraArgs")
LOOPBACK_HOSTS: Final = frozenset({"127.0.0.1", "::1", "localhost"})
_WILDCARD_HOSTS: Final = frozenset({"0.0.0.0", "::"})  # noqa: S104 - they are only recognized here
_PORT_FIELDS: Final = {
    "advertise-client-urls": "client",
    "listen-client-urls": "client",
    "initial-advertise-peer-urls": "peer",
    "listen-peer-urls": "peer",
    "listen-metrics-urls": "metrics",
}


def split_url(url: str) -> tuple[str, int | None]:
    """Return the host and the port of a URL. If it is invalid, the host is empty."""
    try:
        parts = urlsplit(url.strip())
        return parts.hostname or "", parts.port
    except ValueError:
        return "", None


def translate_flag(name: str, value: str) -> dict[tuple[str, str], str | int]:
    """Return the field values that come closest to a flag, by section and field. It is empty if there are none."""
    if name in FLAG_FIELDS:
        return {("etcd", FLAG_FIELDS[name].name): value}
    urls = [split_url(url) for url in value.split(",")]
    hosts = {host for host, _ in urls}
    if name not in _PORT_FIELDS or "" in hosts:
        return {}
    fields: dict[tuple[str, str], str | int] = {}
    if name == "listen-metrics-urls" and hosts & _WILDCARD_HOSTS:
        fields["etcd", "metricsOn"] = "everywhere"
    elif name == "listen-metrics-urls":
        fields["etcd", "metricsOn"] = "loopback" if hosts <= LOOPBACK_HOSTS else "address"
    elif name == "listen-client-urls" and hosts & _WILDCARD_HOSTS:
        fields["etcd", "listenOn"] = "everywhere"
    elif name == "listen-client-urls":
        fields["etcd", "listenOn"] = "loopback-too" if hosts & LOOPBACK_HOSTS else "address"
    # The port that other machines use matters most.
    _, port = min(urls, key=lambda url: url[0] in LOOPBACK_HOSTS)
    if port is not None:
        fields["ports", _PORT_FIELDS[name]] = port
    return fields


def convert_flag_list(items: list[Any]) -> tuple[dict[str, Any], list[SpecFinding]]:
    """Convert ``extraArgs`` from the list form of kubeadm's v1beta4 API to a mapping, and report unusable items."""
    flags: dict[str, Any] = {}
    findings = []
    for index, item in enumerate(items):
        path = (*EXTRA_ARGS, index)
        if not isinstance(item, dict) or item.keys() != {"name", "value"} or not isinstance(item["name"], str):
            hint = 'example: {name: snapshot-count, value: "20000"}'
            findings.append(SpecFinding(path, "must be a mapping with only a name and a value", hint))
            continue
        if item["name"] in flags:
            findings.append(SpecFinding(path, "repeats an earlier flag", "remove one of them"))
        flags[item["name"]] = item["value"]
    return flags, findings
