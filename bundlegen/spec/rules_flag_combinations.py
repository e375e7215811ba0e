"""Validation rules for etcd flags that are valid alone, but not with other flags or with the cluster's certificates.

etcd finds these only when it starts or when a peer connects, which is during the change window. A cluster that already
has such values keeps them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from bundlegen.spec import etcd_flags
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

# The defaults and the limits are those of etcd's server/embed/config.go.
_DEFAULT_HEARTBEAT_MS: Final = 100
_DEFAULT_ELECTION_MS: Final = 1000
_MAX_ELECTION_MS: Final = 50_000
_MIN_HEARTBEATS_PER_ELECTION: Final = 5
_HTTP2_SUITES: Final = ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")
"""HTTP/2 requires one of these (golang.org/x/net/http2, ConfigureServer)."""
_PEER_NAME: Final = "peer-cert-allowed-cn"
_PEER_HOSTNAME: Final = "peer-cert-allowed-hostname"


def check_timeouts(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report a heartbeat interval and an election timeout with which etcd does not start."""
    args = cluster.etcd.flags
    values = (args.get("heartbeat-interval", _DEFAULT_HEARTBEAT_MS), args.get("election-timeout", _DEFAULT_ELECTION_MS))
    if not all(re.fullmatch(r"0|[1-9][0-9]{0,17}", str(value)) for value in values):
        return  # check_flag_support reports an invalid value.
    heartbeat, election = map(int, values)
    minimum = heartbeat * _MIN_HEARTBEATS_PER_ELECTION
    if not 0 < minimum <= _MAX_ELECTION_MS:
        limit = _MAX_ELECTION_MS // _MIN_HEARTBEATS_PER_ELECTION
        yield _report(cluster, "heartbeat-interval", f"etcd does not start with {heartbeat} ms", f"use 1 to {limit}")
    elif election > _MAX_ELECTION_MS:
        yield _report(
            cluster, "election-timeout", f"etcd does not start with {election} ms", f"use at most {_MAX_ELECTION_MS}"
        )
    elif election < minimum:
        yield _report(
            cluster,
            "election-timeout" if "election-timeout" in args else "heartbeat-interval",
            f"etcd does not start, because the election timeout ({election} ms) is less than "
            f"{_MIN_HEARTBEATS_PER_ELECTION} heartbeat intervals of {heartbeat} ms each",
            f'set election-timeout: "{min(2 * minimum, _MAX_ELECTION_MS)}"',
            cluster.etcd.locate_flag("heartbeat-interval"),
        )


def check_tls_settings(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report TLS versions and cipher suites with which etcd does not start, or accepts no connection."""
    args = cluster.etcd.flags
    minimum, maximum, suites = (args.get(name, "") for name in ("tls-min-version", "tls-max-version", "cipher-suites"))
    if (minimum, maximum) == ("TLS1.3", "TLS1.2"):
        yield _report(cluster, "tls-max-version", "etcd does not start if this is below tls-min-version", "remove it")
    if not suites or etcd_flags.describe_expected_choices("cipher-suites", suites, (3, etcd_flags.LAST_MINOR, 0)):
        return
    is_ecdsa = cluster.pki.encryption_algorithm.startswith("ECDSA")
    hint = f"add {_HTTP2_SUITES[0 if is_ecdsa else 1]}"
    if minimum == "TLS1.3":
        yield _report(
            cluster, "cipher-suites", "etcd does not start with this flag if it allows only TLS 1.3", "remove it"
        )
    elif set(_HTTP2_SUITES).isdisjoint(suites.split(",")):
        yield _report(
            cluster, "cipher-suites", "lacks the suite that HTTP/2 requires, so etcd would not serve clients", hint
        )
    elif maximum == "TLS1.2" and not any(("_ECDSA_" in suite) == is_ecdsa for suite in suites.split(",")):
        yield _report(
            cluster,
            "cipher-suites",
            "no suite fits the keys of pki.encryptionAlgorithm",
            hint,
            ("pki", "encryptionAlgorithm"),
        )


def check_peer_names(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report restrictions of the peers' names that the members' certificates do not meet."""
    args = cluster.etcd.flags
    if args.get(_PEER_NAME) and args.get(_PEER_HOSTNAME):
        yield _report(cluster, _PEER_HOSTNAME, f"etcd does not start if {_PEER_NAME} is set too", "remove one of them")
    elif allowed := args.get(_PEER_NAME):
        if rejected := [host.name for host in cluster.hosts if host.name not in allowed.split(",")]:
            message = f"the members would reject {rejected[0]}, whose certificate has its host name as the common name"
            hint = f"remove it, or use {_PEER_HOSTNAME} with a name in every host's extraSANs"
            yield _report(cluster, _PEER_NAME, message, hint, ("hosts",))
    elif allowed := args.get(_PEER_HOSTNAME):
        for host in cluster.hosts:
            names = (host.name, host.address, "localhost", "127.0.0.1", "::1", *host.extra_sans)
            if not any(_matches_name(name, wanted) for name in names for wanted in allowed.split(",")):
                message = f"the members would reject {host.name}, whose certificate lacks that name"
                yield _report(
                    cluster, _PEER_HOSTNAME, message, "add the name to the extraSANs of every host", ("hosts",)
                )
                return


def _matches_name(certified: str, wanted: str) -> bool:
    """Return whether a name in a certificate, which may start with a wildcard, covers a host name."""
    return certified.lower() in (wanted.lower(), f"*.{wanted.lower().partition('.')[2]}")


def _report(cluster: Cluster, flag: str, message: str, hint: str, *depends_on: FieldPath) -> SpecFinding:
    return SpecFinding(cluster.etcd.locate_flag(flag), message, hint, depends_on, blocks_only_new_clusters=True)


RULES: Final[tuple[Rule, ...]] = (check_timeouts, check_tls_settings, check_peer_names)
