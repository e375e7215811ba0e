"""Rules between fields: hosts, ports, certificates, backups, signatures. Each yields what it finds in a cluster."""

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
"""100 years: every date stays far below the year 9999, where X.509 ends."""
LONGEST_MARGIN: Final = timedelta(hours=24)
_SHORT_VALIDITY: Final = timedelta(days=30)
_MANY_MEMBERS: Final = 7
_AUTOMATIC_SANS: Final = ("localhost", "127.0.0.1", "::1")
_COULD_STAND_IN: Final = "this certificate could stand in for it"


def hosts_unique(cluster: Cluster) -> Iterator[SpecFinding]:
    """Names, addresses and machine-ids tell hosts apart. kubeadm makes no control plane where a member runs."""
    places: list[FieldPath] = [("hosts", index) for index in range(len(cluster.hosts))]
    places += [("controlPlane", "hosts", index) for index in range(len(cluster.control_planes))]
    for alias, field in (("name", "name"), ("address", "address"), ("machineID", "machine_id")):
        seen: dict[str, FieldPath] = {}
        for place, host in zip(places, cluster.all_hosts, strict=True):
            value = getattr(host, field)
            first = place if value is None else seen.setdefault(value, place)
            if first != place:
                message = f"{value} is already the {alias} of {format_field_path(first)}"
                yield SpecFinding((*place, alias), message, f"each host has its own {alias}", ((*first, alias),))


def sans_own_nobody_else(cluster: Cluster) -> Iterator[SpecFinding]:
    """No certificate names another host, and none says the same twice."""
    owners: dict[str, tuple[str, int]] = {}
    by_domain: dict[str, list[int]] = {}
    for index, host in enumerate(cluster.hosts):
        owners |= {host.name: ("name", index), host.address: ("address", index)}
        by_domain.setdefault(host.name.partition(".")[2], []).append(index)
    for index, host in enumerate(cluster.hosts):
        for position, san in enumerate(host.extra_sans):
            path: FieldPath = ("hosts", index, "extraSANs", position)
            covered = by_domain.get(san[2:], []) if san.startswith("*.") else []
            other = next((each for each in covered if each != index), None)
            if san in host.extra_sans[:position]:
                yield SpecFinding(path, f"{san} is listed twice", "remove one")
            elif san in (host.name, host.address, *_AUTOMATIC_SANS):
                involves: tuple[FieldPath, ...] = (("hosts", index, "name"), ("hosts", index, "address"))
                yield SpecFinding(path, f"{san} is in the certificates anyway", "remove it", involves)
            elif san in owners:
                field, owner = owners[san]
                message = f"{san} is the {field} of {cluster.hosts[owner].name}: {_COULD_STAND_IN}"
                yield SpecFinding(path, message, "remove it", (("hosts", owner, field),))
            elif other is not None:
                message = f"{san} covers host {cluster.hosts[other].name}: {_COULD_STAND_IN}"
                yield SpecFinding(path, message, "list the names this host needs one by one")


def number_of_hosts(cluster: Cluster) -> Iterator[SpecFinding]:
    """Sizes that work but that few want (etcd FAQ: odd sizes, at most seven)."""
    count = len(cluster.hosts)
    waits = f"every write waits for {count // 2 + 1} of them"
    hint = "use 3 hosts to survive the loss of one"
    if count == 1:
        message = "one host: when it is lost, the cluster and its data are"
    elif count == 2:
        message = "two hosts: when either is lost, etcd stops"
    elif count % 2 == 0:
        message = f"{count} hosts survive the loss of {(count - 1) // 2}, no more than {count - 1} do"
        hint = f"use {count - 1} or {count + 1}"
        if count > _MANY_MEMBERS:
            message, hint = f"{message}, and {waits}", f"etcd recommends an odd number up to {_MANY_MEMBERS}"
    elif count > _MANY_MEMBERS:
        message, hint = f"{count} hosts: {waits}", f"etcd recommends at most {_MANY_MEMBERS}"
    else:
        return
    yield SpecFinding(("hosts",), message, hint, is_warning=True)


def one_address_family(cluster: Cluster) -> Iterator[SpecFinding]:
    """etcd itself allows a mixture, but each host then needs a route of both families to every other."""
    families = ["IPv6" if ":" in host.address else "IPv4" for host in cluster.hosts]
    other = next((index for index, family in enumerate(families) if family != families[0]), None)
    if other is not None:
        message = f"{cluster.hosts[other].address} is {families[other]}, but hosts[0] has {families[0]}"
        hint = "it works only if every host reaches the addresses of both families"
        yield SpecFinding(("hosts", other, "address"), message, hint, (("hosts", 0, "address"),), is_warning=True)


def ports_distinct(cluster: Cluster) -> Iterator[SpecFinding]:
    """etcd's three ports differ from each other and from the kubelet's, which differ from each other. 0 is none."""
    taken: dict[int, tuple[str, FieldPath]] = {}
    extra = cluster.kubelet.extra_config
    for key, default, use in (
        ("port", 10250, "the kubelet's API"),
        ("healthzPort", 10248, "the kubelet's health check"),
        ("readOnlyPort", 0, "the kubelet's read-only port"),
    ):
        value = extra.get(key, default)
        if not isinstance(value, int) or isinstance(value, bool) or value == 0:
            continue
        path: FieldPath = ("kubelet", "extraConfig", key)
        if value in taken:
            other, place = taken[value]
            yield SpecFinding(path, f"{value} is taken by {other}", "choose another port", depends_on=(place,))
        else:
            taken[value] = (use, path)
    for name in ("client", "peer", "metrics"):
        port = getattr(cluster.ports, name)
        if port in taken:
            use, path = taken[port]
            if name in cluster.ports.model_fields_set or path[-1] not in extra:
                yield SpecFinding(
                    ("ports", name), f"{port} is taken by {use}", "choose another port", depends_on=(path,)
                )
            else:
                yield SpecFinding(
                    path, f"{port} is etcd's {name} port", "choose another port", depends_on=(("ports", name),)
                )
        else:
            taken[port] = (f"ports.{name}", ("ports", name))


def ca_key_host_exists(cluster: Cluster) -> Iterator[SpecFinding]:
    """``caKeyHost`` is one of the hosts, or none."""
    names = [host.name for host in cluster.hosts]
    wanted = cluster.pki.ca_key_host
    if wanted is not None and wanted not in (*names, NO_HOST):
        otherwise = f"one of the names under hosts, such as {names[0]}, or none"
        hint = did_you_mean(wanted, [*names, NO_HOST], otherwise)
        involves: tuple[FieldPath, ...] = (("hosts",), *(("hosts", index, "name") for index in range(len(names))))
        yield SpecFinding(("pki", "caKeyHost"), f"no host is named {ascii(wanted[:64])[1:-1]}", hint, involves)


def periods_fit(cluster: Cluster) -> Iterator[SpecFinding]:
    """Certificates are valid for a sensible time, within their CA's."""
    pki = cluster.pki
    own, ca = pki.certificate_validity_period, pki.ca_certificate_validity_period
    leaf: FieldPath = ("pki", "certificateValidityPeriod")
    authority: FieldPath = ("pki", "caCertificateValidityPeriod")
    own_ca: FieldPath = ("pki", "ca")
    for path, period in ((leaf, own), (authority, ca)):
        if period < SHORTEST_VALIDITY:
            yield SpecFinding(path, f"{format_duration(period)} is too short", "at least 1h")
        elif period > LONGEST_VALIDITY:
            yield SpecFinding(path, f"{format_duration(period)} is too long", "at most 876000h (100 years)")
    if pki.ca_files is None and LONGEST_VALIDITY >= own > ca:
        hint = "certificates end with their CA: shorten this or lengthen caCertificateValidityPeriod"
        yield SpecFinding(
            leaf, f"{format_duration(own)} goes beyond the CA's {format_duration(ca)}", hint, (authority, own_ca)
        )
    elif SHORTEST_VALIDITY <= own < _SHORT_VALIDITY:
        message = f"after {format_duration(own)} the members no longer accept each other"
        hint = "nothing on the hosts renews certificates: plan to renew them (bundlegen renew) before then"
        yield SpecFinding(leaf, message, hint, is_warning=True)
    if pki.not_before_margin > LONGEST_MARGIN:
        yield SpecFinding(
            ("pki", "notBeforeMargin"), f"{format_duration(pki.not_before_margin)} is too long", "at most 24h"
        )
    if pki.ca_files is not None and "ca_certificate_validity_period" in pki.model_fields_set:
        message = "has no effect, because pki.ca brings a CA of its own"
        yield SpecFinding(authority, message, "remove it", (own_ca,), is_warning=True)


def ca_is_whole(cluster: Cluster) -> Iterator[SpecFinding]:
    """A CA of one's own is a certificate and a key, in two files."""
    ca, path = cluster.pki.ca, ("pki", "ca")
    if ca is None:
        return
    same_file = ("is the same file as the certificate", "keep certificate and key in two files")
    if ca.certificate is None and ca.key is None:
        if ca.fingerprint is None and ca.previous is None:
            yield SpecFinding(path, "is empty", "name certificate and key, or the fingerprint; or leave it out")
    elif ca.key is None:
        yield SpecFinding((*path, "key"), "is missing", "add key: ca.key")
    elif ca.certificate is None:
        yield SpecFinding((*path, "certificate"), "is missing", "add certificate: ca.crt")
    elif ca.certificate == ca.key:
        yield SpecFinding((*path, "key"), *same_file)
    if ca.previous is not None and ca.previous.certificate == ca.previous.key:
        yield SpecFinding((*path, "previous", "key"), *same_file)


def schedule_is_known(cluster: Cluster) -> Iterator[SpecFinding]:
    """systemd understands when: no host would take the bundle otherwise."""
    if cluster.backup is not None and (hint := systemd_calendar.suggest_calendar_fix(cluster.backup.schedule)):
        message = f"{quote_for_message(cluster.backup.schedule)} is no time of systemd's calendar"
        yield SpecFinding(("backup", "schedule"), message, hint, blocks_only_new_clusters=True)


def signer_is_allowed(cluster: Cluster) -> Iterator[SpecFinding]:
    """There is one list, and the signer is in it: on the hosts nothing else would ever run."""
    trust = cluster.trust
    if trust is None:
        return
    if trust.allowed_signers is not None and trust.signers:
        yield SpecFinding(("trust", "signers"), "is there twice, with allowedSigners", "leave one of the two out")
    elif trust.allowed_signers is None and not trust.signers:
        hint = "add allowedSigners: allowed_signers, a file as ssh-keygen(1) describes it"
        yield SpecFinding(("trust",), "names nobody's key", hint)
    elif trust.signers and not signers.has_signer(trust.signers, trust.signer):
        hint = "add its line, or correct the name"
        yield SpecFinding(("trust", "signer"), f"no line of signers is about {trust.signer}", hint)


RULES: Final[tuple[Rule, ...]] = (
    number_of_hosts,
    hosts_unique,
    one_address_family,
    sans_own_nobody_else,
    ports_distinct,
    ca_is_whole,
    ca_key_host_exists,
    periods_fit,
    schedule_is_known,
    signer_is_allowed,
)
