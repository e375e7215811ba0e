"""Hypothesis strategies for valid specifications and for arbitrary YAML-like text."""

from __future__ import annotations

import ipaddress
import json
from typing import Any

from hypothesis import strategies as st

from bundlegen.kubernetes import NEWEST_MINOR, OLDEST_MINOR

LETTERS = "abcdefghijklmnopqrstuvwxyz"
DIGITS = "0123456789"

labels = st.from_regex(r"[a-z]([a-z0-9-]{0,10}[a-z0-9])?", fullmatch=True).filter(
    lambda s: s not in ("localhost", "none")
)
dns_names = st.lists(labels, min_size=1, max_size=3).map(".".join)
path_parts = st.from_regex(r"[A-Za-z0-9_@+-][A-Za-z0-9._@+-]{0,11}", fullmatch=True)
directories = st.lists(path_parts, min_size=1, max_size=3).map(lambda parts: "/srv/" + "/".join(parts))
flag_values = st.text(st.characters(min_codepoint=32, max_codepoint=126), max_size=30).filter(lambda s: "$(" not in s)
numbers = st.integers(0, 2**31).map(str)
free_flags = {
    "snapshot-count": numbers,
    "quota-backend-bytes": numbers,
    "heartbeat-interval": st.integers(1, 200).map(str),
    "pre-vote": st.sampled_from(["true", "false"]),
    "cors": flag_values,
    "host-whitelist": flag_values,
}
extra_config = st.fixed_dictionaries(
    {},
    optional={
        "failSwapOn": st.booleans(),
        "maxPods": st.integers(1, 500),
        "clusterDomain": st.text(LETTERS + " :#-{}[]'\"%$\\", max_size=12),
        "clusterDNS": st.lists(st.text(LETTERS + ":#-", max_size=9), max_size=3),
        "evictionHard": st.dictionaries(st.sampled_from(["memory.available", "nodefs.available"]), st.just("5%")),
    },
)

_SAFE_V4 = ipaddress.IPv4Network("10.0.0.0/8")
_SAFE_V6 = ipaddress.IPv6Network("fd00::/8")


@st.composite
def addresses(draw: st.DrawFn) -> str:
    """Draw a unicast address in any accepted notation."""
    if draw(st.booleans()):
        return str(_SAFE_V4[draw(st.integers(1, 2**24 - 1))])
    address = _SAFE_V6[draw(st.integers(1, 2**120 - 1))]
    return draw(st.sampled_from([str(address), address.exploded, str(address).upper()]))


@st.composite
def specifications(draw: st.DrawFn, *, max_hosts: int = 5) -> dict[str, Any]:
    """Draw the data of a valid specification that refers to no other file."""
    count = draw(st.integers(1, max_hosts))
    names = draw(st.lists(dns_names, min_size=count, max_size=count, unique=True))
    unique_by = ipaddress.ip_address
    host_addresses = draw(st.lists(addresses(), min_size=count, max_size=count, unique_by=unique_by))
    machine_ids = draw(
        st.lists(st.text("123456789abcdef", min_size=32, max_size=32), min_size=count, max_size=count, unique=True)
    )
    hosts: list[dict[str, Any]] = []
    for name, address, machine_id in zip(names, host_addresses, machine_ids, strict=True):
        host: dict[str, Any] = {"name": name, "address": address}
        # The .san suffix keeps the extra SANs distinct from the host names.
        host |= draw(
            st.fixed_dictionaries(
                {}, optional={"extraSANs": st.lists(labels.map(lambda s: f"{s}.san"), max_size=3, unique=True)}
            )
        )
        host |= draw(st.sampled_from([{}, {"machineID": machine_id}]))
        hosts.append(host)
    ports = draw(st.lists(st.integers(1024, 10000), min_size=3, max_size=3, unique=True))
    version = f"1.{draw(st.integers(OLDEST_MINOR, NEWEST_MINOR))}.{draw(st.integers(0, 20))}"
    data: dict[str, Any] = {
        "name": draw(labels),
        "kubernetesVersion": draw(st.sampled_from(["v", ""])) + version,
        "hosts": hosts,
    }
    optional = {
        "ports": st.just(dict(zip(("client", "peer", "metrics"), ports, strict=True))),
        "pki": st.fixed_dictionaries(
            {},
            optional={
                "caKeyHost": st.sampled_from([*names, "none"]),
                "encryptionAlgorithm": st.sampled_from(
                    ["RSA-2048", "RSA-3072", "RSA-4096", "ECDSA-P256", "ECDSA-P384"]
                ),
                "certificateValidityPeriod": st.integers(1, 8760).map(lambda hours: f"{hours}h"),
                "caCertificateValidityPeriod": st.integers(8760, 876000).map(lambda hours: f"{hours}h0m0s"),
                "notBeforeMargin": st.integers(0, 86400).map(lambda seconds: f"{seconds}s"),
            },
        ),
        "kubelet": st.fixed_dictionaries(
            {},
            optional={
                "binary": directories.map(lambda directory: f"/opt{directory}/kubelet"),
                "cgroupDriver": st.sampled_from(["systemd", "cgroupfs"]),
                "containerRuntimeEndpoint": directories.map(lambda directory: f"unix://{directory}/x.sock"),
                "configFile": path_parts.map(lambda part: f"/etc/kubernetes/kubelet-{part}.yaml"),
                "extraConfig": extra_config,
            },
        ),
        "etcd": st.fixed_dictionaries(
            {},
            optional={
                "imageRepository": st.sampled_from(["registry.example.net:5000/mirror", "localhost:5000"]),
                "dataDir": directories.map(lambda directory: f"{directory}/data"),
                "initialClusterToken": st.text(LETTERS + DIGITS, min_size=1, max_size=40),
                "extraArgs": st.fixed_dictionaries({}, optional=free_flags),
            },
        ),
        "health": st.fixed_dictionaries(
            {}, optional={"metricsDirectory": st.just("/var/lib/prometheus/node-exporter")}
        ),
        "backup": st.fixed_dictionaries(
            {}, optional={"schedule": st.sampled_from(["daily", "Mon *-*-* 02:00"]), "keep": st.integers(1, 9)}
        ),
        "manifest": st.sampled_from(["kubeadm", "rendered"]),
    }
    return data | draw(st.fixed_dictionaries({}, optional=optional))


def as_yaml(data: Any) -> str:
    """Serialize ``data`` as JSON, which is an unambiguous subset of YAML."""
    return json.dumps(data, indent=1, ensure_ascii=True)


yaml_words = "name hosts address etcd extraArgs pki infra0 10.0.0.6 1 1.30 no ~ 0x1 10:20 é \u2028 --- ..."
yaml_indicators = [
    ": ",
    ":",
    "- ",
    "\n",
    "  ",
    "    ",
    *"[]{},'\"#%@\t",
    "&a ",
    "*a",
    "!!",
    "!x ",
    "<<",
    "? ",
    "| ",
    "> ",
]
yaml_pieces = st.sampled_from([*yaml_words.split(" "), *yaml_indicators])
yaml_like_text = st.lists(yaml_pieces, max_size=40).map("".join)
