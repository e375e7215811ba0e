"""Validation rules for hosts, ports, certificates, backups and signers."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta
from typing import TYPE_CHECKING, Final

from bundlegen.addresses import quote_for_message
from bundlegen.durations import format_duration
from bundlegen.spec import signers, systemd_calendar
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding, did_you_mean, format_field_path
from bundlegen.spec.types import NO_HOST

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster


SHORTEST_VALIDITY: Final = timedelta(hours=1)
LONGEST_VALIDITY: Final = timedelta(hours=876000)
"""100 years, which keeps every date well below the X.509 limit of the year 9999."""
LONGEST_MARGIN: Final = timedelta(hours=24)
_SHORT_VALIDITY_THRESHOLD: Final = timedelta(days=30)
_MAX_RECOMMENDED_MEMBERS: Final = 7
_AUTOMATIC_SANS: Final = ("localhost", "127.0.0.1", "::1")
_STACKED_HINT: Final = (
    "etcd and the control planes need separate machines; to move a stacked etcd, see: bundlegen help move-in"
)
_IMPERSONATION_RISK: Final = "so this certificate could impersonate that host"


def check_unique_hosts(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report hosts that share a name, address or machine ID.

    Control planes are included because kubeadm cannot create one on a host that runs a member.
    """
    host_paths: list[FieldPath] = [("hosts", index) for index in range(len(cluster.hosts))]
    host_paths += [("controlPlane", "hosts", index) for index in range(len(cluster.control_planes))]
    for alias, field in (("name", "name"), ("address", "address"), ("machineID", "machine_id")):
        seen: dict[str, FieldPath] = {}
        for host_path, host in zip(host_paths, cluster.all_hosts, strict=True):
            value = getattr(host, field)
            first_path = host_path if value is None else seen.setdefault(value, host_path)
            if first_path != host_path:
                message = f"{value} is already the {alias} of {format_field_path(first_path)}"
                hint = f"give each host a unique {alias}" if first_path[0] == host_path[0] else _STACKED_HINT
                yield SpecFinding((*host_path, alias), message, hint, ((*first_path, alias),))


def check_extra_sans(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report extra SANs that are redundant or that match another member."""
    owners: dict[str, tuple[str, int]] = {}
    by_domain: dict[str, list[int]] = {}
    for index, host in enumerate(cluster.hosts):
        owners |= {host.name: ("name", index), host.address: ("address", index)}
        by_domain.setdefault(host.name.partition(".")[2], []).append(index)
    for index, host in enumerate(cluster.hosts):
        for position, san in enumerate(host.extra_sans):
            path: FieldPath = ("hosts", index, "extraSANs", position)
            covered = by_domain.get(san[2:], []) if san.startswith("*.") else []
            other_index = next((candidate for candidate in covered if candidate != index), None)
            if san in host.extra_sans[:position]:
                yield SpecFinding(path, f"{san} is listed twice", "remove the duplicate")
            elif san in (host.name, host.address, *_AUTOMATIC_SANS):
                depends_on: tuple[FieldPath, ...] = (("hosts", index, "name"), ("hosts", index, "address"))
                yield SpecFinding(path, f"{san} is always included in the certificates", "remove it", depends_on)
            elif san in owners:
                field, owner = owners[san]
                message = f"{san} is the {field} of {cluster.hosts[owner].name}, {_IMPERSONATION_RISK}"
                yield SpecFinding(path, message, "remove it", (("hosts", owner, field),))
            elif other_index is not None:
                message = f"{san} also matches {cluster.hosts[other_index].name}, {_IMPERSONATION_RISK}"
                yield SpecFinding(path, message, "list this host's names individually")


def check_host_count(cluster: Cluster) -> Iterator[SpecFinding]:
    """Warn about cluster sizes other than 3, 5 and 7 (etcd FAQ: use an odd size, at most seven)."""
    count = len(cluster.hosts)
    write_cost = f"every write must be acknowledged by {count // 2 + 1} members"
    hint = "use 3 hosts to tolerate one failure"
    if count == 1:
        message = "with a single host, a failure of that host can destroy the cluster and its data"
    elif count == 2:
        message = "with two hosts, etcd stops if either one fails"
    elif count % 2 == 0:
        message = f"{count} hosts tolerate no more failures than {count - 1} hosts do"
        hint = f"use {count - 1} or {count + 1} hosts"
        if count > _MAX_RECOMMENDED_MEMBERS:
            message, hint = (
                f"{message}, and {write_cost}",
                f"etcd recommends an odd number of members, at most {_MAX_RECOMMENDED_MEMBERS}",
            )
    elif count > _MAX_RECOMMENDED_MEMBERS:
        message, hint = (
            f"with {count} hosts, {write_cost}",
            f"etcd recommends at most {_MAX_RECOMMENDED_MEMBERS} members",
        )
    else:
        return
    yield SpecFinding(("hosts",), message, hint, is_warning=True)


def check_address_families(cluster: Cluster) -> Iterator[SpecFinding]:
    """Warn if members mix IPv4 and IPv6. etcd allows it, but every host then needs routes for both."""
    families = ["IPv6" if ":" in host.address else "IPv4" for host in cluster.hosts]
    other = next((index for index, family in enumerate(families) if family != families[0]), None)
    if other is not None:
        message = f"{cluster.hosts[other].address} is {families[other]}, but hosts[0] uses {families[0]}"
        hint = "make sure that every host can reach both IPv4 and IPv6 addresses"
        yield SpecFinding(("hosts", other, "address"), message, hint, (("hosts", 0, "address"),), is_warning=True)


def check_port_conflicts(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report a port that etcd and the kubelet use more than once. A kubelet port of 0 is disabled."""
    used_ports: dict[int, tuple[str, FieldPath]] = {}
    extra_config = cluster.kubelet.extra_config
    for key, default, purpose in (
        ("port", 10250, "the kubelet's API"),
        ("healthzPort", 10248, "the kubelet's health check"),
        ("readOnlyPort", 0, "the kubelet's read-only port"),
    ):
        value = extra_config.get(key, default)
        if not isinstance(value, int) or isinstance(value, bool) or value == 0:
            continue
        path: FieldPath = ("kubelet", "extraConfig", key)
        if value in used_ports:
            other_purpose, other_path = used_ports[value]
            yield SpecFinding(
                path, f"{value} is already used by {other_purpose}", "choose another port", depends_on=(other_path,)
            )
        else:
            used_ports[value] = (purpose, path)
    for name in ("client", "peer", "metrics"):
        port = getattr(cluster.ports, name)
        if port in used_ports:
            purpose, path = used_ports[port]
            if name in cluster.ports.model_fields_set or path[-1] not in extra_config:
                yield SpecFinding(
                    ("ports", name), f"{port} is already used by {purpose}", "choose another port", depends_on=(path,)
                )
            else:
                yield SpecFinding(
                    path, f"{port} is etcd's {name} port", "choose another port", depends_on=(("ports", name),)
                )
        else:
            used_ports[port] = (f"ports.{name}", ("ports", name))


def check_ca_key_host(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report a ``caKeyHost`` that is neither a member's name nor ``none``, or that conflicts with ``keys``."""
    names = [host.name for host in cluster.hosts]
    key_host = cluster.pki.ca_key_host
    if cluster.pki.has_host_keys and key_host not in (None, NO_HOST):
        message = "names a host, but no bundle contains a private key if pki.keys is host"
        yield SpecFinding(("pki", "caKeyHost"), message, "remove pki.caKeyHost", (("pki", "keys"),))
    elif key_host is not None and key_host not in (*names, NO_HOST):
        fallback = f"use a name from hosts, such as {names[0]}, or `none` to keep the CA key off all hosts"
        hint = did_you_mean(key_host, [*names, NO_HOST], fallback)
        depends_on: tuple[FieldPath, ...] = (("hosts",), *(("hosts", index, "name") for index in range(len(names))))
        yield SpecFinding(("pki", "caKeyHost"), f"no host is named {ascii(key_host[:64])[1:-1]}", hint, depends_on)


def check_validity_periods(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report validity periods that are out of range, exceed the CA's, or have no effect."""
    pki = cluster.pki
    cert_period, ca_period = pki.certificate_validity_period, pki.ca_certificate_validity_period
    cert_period_path: FieldPath = ("pki", "certificateValidityPeriod")
    ca_period_path: FieldPath = ("pki", "caCertificateValidityPeriod")
    ca_path: FieldPath = ("pki", "ca")
    for path, period in ((cert_period_path, cert_period), (ca_period_path, ca_period)):
        if period < SHORTEST_VALIDITY:
            yield SpecFinding(path, f"{format_duration(period)} is too short", "use at least 1h")
        elif period > LONGEST_VALIDITY:
            yield SpecFinding(path, f"{format_duration(period)} is too long", "use at most 876000h, which is 100 years")
    if pki.ca_files is None and LONGEST_VALIDITY >= cert_period > ca_period:
        hint = "shorten this period or increase caCertificateValidityPeriod"
        yield SpecFinding(
            cert_period_path,
            f"{format_duration(cert_period)} exceeds the CA's validity period of {format_duration(ca_period)}",
            hint,
            (ca_period_path, ca_path),
        )
    elif SHORTEST_VALIDITY <= cert_period < _SHORT_VALIDITY_THRESHOLD:
        message = f"certificates expire after only {format_duration(cert_period)}, and members then reject each other"
        hint = "hosts do not renew certificates automatically; run bundlegen renew before the certificates expire"
        yield SpecFinding(cert_period_path, message, hint, is_warning=True)
    if pki.not_before_margin > LONGEST_MARGIN:
        yield SpecFinding(
            ("pki", "notBeforeMargin"), f"{format_duration(pki.not_before_margin)} is too long", "use at most 24h"
        )
    if pki.ca_files is not None and "ca_certificate_validity_period" in pki.model_fields_set:
        message = "has no effect because pki.ca specifies an external CA"
        yield SpecFinding(ca_period_path, message, "remove it", (ca_path,), is_warning=True)


def check_ca_files(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report an empty ``pki.ca``, or a key without a certificate."""
    ca, path = cluster.pki.ca, ("pki", "ca")
    if ca is None:
        return
    if ca.certificate is None and ca.key is None:
        if ca.fingerprint is None and ca.previous is None:
            yield SpecFinding(path, "is empty", "set certificate and key, set fingerprint, or remove the section")
    elif ca.certificate is None:
        yield SpecFinding((*path, "certificate"), "is missing", "add certificate: ca.crt")


def check_backup_schedule(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report a backup schedule that systemd cannot parse, which would make every host refuse its bundle."""
    if cluster.backup is not None and (hint := systemd_calendar.suggest_calendar_fix(cluster.backup.schedule)):
        message = f"{quote_for_message(cluster.backup.schedule)} is not a valid systemd calendar expression"
        yield SpecFinding(("backup", "schedule"), message, hint, blocks_only_new_clusters=True)


def check_after_snapshot(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report a time limit for ``backup.afterSnapshot`` that is out of range, or that has no program to apply to."""
    if cluster.backup is None or (limit := cluster.backup.after_snapshot_timeout) is None:
        return
    path = ("backup", "afterSnapshotTimeout")
    if cluster.backup.after_snapshot is None:
        yield SpecFinding(path, "has no effect without afterSnapshot", "set afterSnapshot, or remove this field")
    elif not timedelta(0) < limit <= timedelta(hours=24):
        yield SpecFinding(path, f"{format_duration(limit)} is out of range", "use 1s to 24h")


def check_trusted_signer(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report a ``trust`` section without exactly one list of signers, or whose inline list omits the signer."""
    trust = cluster.trust
    if trust is None:
        return
    if trust.allowed_signers is not None and trust.signers:
        yield SpecFinding(
            ("trust", "signers"), "cannot be combined with allowedSigners", "remove one of the two fields"
        )
    elif trust.allowed_signers is None and not trust.signers:
        hint = "set allowedSigners to the path of an allowed signers file; see ssh-keygen(1)"
        yield SpecFinding(("trust",), "does not specify any public key", hint)
    elif trust.signers and not signers.has_signer(trust.signers, trust.signer):
        hint = "add an entry or correct the signer's name"
        yield SpecFinding(("trust", "signer"), f"trust.signers has no entry for {trust.signer}", hint)


RULES: Final[tuple[Rule, ...]] = (
    check_host_count,
    check_unique_hosts,
    check_address_families,
    check_extra_sans,
    check_port_conflicts,
    check_ca_files,
    check_ca_key_host,
    check_validity_periods,
    check_backup_schedule,
    check_after_snapshot,
    check_trusted_signer,
)
