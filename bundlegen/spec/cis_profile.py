"""The etcd flags and kubelet settings of ``profile: cis``, and the validation that protects them.

docs/cis-stig-assessment.md lists the rule of the CIS Benchmark or the DISA STIG behind each setting. Import this
module only for a cluster that uses the profile.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final

from bundlegen import layout
from bundlegen.durations import parse_duration
from bundlegen.spec.finding import FieldPath, SpecFinding

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

DEFAULT_CIPHER_SUITES: Final = (
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
)
"""The TLS 1.2 cipher suites that both CIS 4.2.12 and STIG V-242418 accept."""
_ALLOWED_CIPHER_SUITES: Final = (
    *DEFAULT_CIPHER_SUITES,
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
)
_MIN_IDLE_TIMEOUT: Final = timedelta(minutes=5)

_FIXED_KUBELET_FIELDS: Final = {
    # A kubelet without an API server cannot authorize requests, so its API is turned off.
    "enableServer": False,
    "readOnlyPort": 0,
    "makeIPTablesUtilChains": True,
    "protectKernelDefaults": True,
    "seccompDefault": True,
}
_GATES_OF_OLD_KUBELETS: Final = (
    ("DynamicKubeletConfig", False, 25),
    ("PodSecurity", True, 24),
    ("SeccompDefault", True, 24),
)
"""Feature gates that must be set explicitly, each with its value and the last minor version that needs it."""
_REQUIRED_GATE_VALUES: Final = {
    "AllAlpha": False,
    "RotateKubeletServerCertificate": True,
    **{gate: value for gate, value, _ in _GATES_OF_OLD_KUBELETS},
}


def build_etcd_args(cluster: Cluster) -> dict[str, str]:
    """Return the etcd flags that the profile adds."""
    args = {"auto-tls": "false", "peer-auto-tls": "false"}
    # etcd refuses to start with a list of cipher suites if only TLS 1.3 is enabled (server/embed/config.go).
    if cluster.etcd.flags.get("tls-min-version") != "TLS1.3":
        args["cipher-suites"] = ",".join(DEFAULT_CIPHER_SUITES)
    return args


def build_kubelet_settings(cluster: Cluster) -> dict[str, Any]:
    """Return the KubeletConfiguration fields that the profile adds."""
    settings: dict[str, Any] = {
        **_FIXED_KUBELET_FIELDS,
        # With these three files, the kubelet does not generate a self-signed certificate.
        "authentication": {"x509": {"clientCAFile": layout.pki_path("etcd/ca.crt")}},
        "tlsCertFile": layout.pki_path("etcd/server.crt"),
        "tlsPrivateKeyFile": layout.pki_path("etcd/server.key"),
        "tlsCipherSuites": list(DEFAULT_CIPHER_SUITES),
        "streamingConnectionIdleTimeout": "5m",
        "podPidsLimit": 4096,
    }
    if gates := {gate: value for gate, value, last_minor in _GATES_OF_OLD_KUBELETS if cluster.minor <= last_minor}:
        settings["featureGates"] = gates
    return settings


def check_overrides(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report extra etcd flags and kubelet fields that would make a host fail a rule that the profile promises."""
    for path, expected in _find_weakening_overrides(cluster):
        yield SpecFinding(path, f"must be {expected} with profile: cis", "remove it, or remove the profile")


def _find_weakening_overrides(cluster: Cluster) -> Iterator[tuple[FieldPath, str]]:
    """Yield the path of each unacceptable override, with a description of the acceptable values."""
    suites = cluster.etcd.flags.get("cipher-suites")
    if suites is not None and (expected := _describe_expected_value("tlsCipherSuites", suites.split(","))):
        yield cluster.etcd.locate_flag("cipher-suites"), expected
    for name, value in cluster.kubelet.extra_config.items():
        if expected := _describe_expected_value(name, value):
            yield ("kubelet", "extraConfig", name), expected
    gates = cluster.kubelet.extra_config.get("featureGates")
    for gate, value in gates.items() if isinstance(gates, dict) else ():
        if _REQUIRED_GATE_VALUES.get(gate, value) != value:
            yield ("kubelet", "extraConfig", "featureGates", gate), json.dumps(_REQUIRED_GATE_VALUES[gate])


def _describe_expected_value(name: str, value: Any) -> str:
    """Return what the profile requires of a kubelet field, or "" if ``value`` is acceptable."""
    match name:
        case "tlsCipherSuites":
            is_valid = isinstance(value, list) and bool(value) and all(item in _ALLOWED_CIPHER_SUITES for item in value)
            expected = f"a selection from {', '.join(_ALLOWED_CIPHER_SUITES)}"
        case "tlsCertFile" | "tlsPrivateKeyFile":
            is_valid, expected = bool(value), "the path of a file"
        case "podPidsLimit":
            is_valid, expected = isinstance(value, int) and value > 0, "a positive number"
        case "streamingConnectionIdleTimeout":
            is_valid, expected = _is_acceptable_idle_timeout(value), "at least 5m"
        case "rotateCertificates":
            is_valid, expected = value is not False, "unset"
        case "featureGates":
            is_valid, expected = value is not None, "a mapping"
        case _:
            required = _FIXED_KUBELET_FIELDS.get(name, value)
            is_valid, expected = value == required, json.dumps(required)
    return "" if is_valid else expected


def _is_acceptable_idle_timeout(value: Any) -> bool:
    try:
        return isinstance(value, str) and parse_duration(value) >= _MIN_IDLE_TIMEOUT
    except ValueError:
        return False
