"""The member, connection, file and certificate tables of the change record."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import groupby

from bundlegen import layout
from bundlegen.pki import catalog
from bundlegen.record.blocks import Table
from bundlegen.record.private_keys import describe_host_key
from bundlegen.record.schema import ChangeRecord, RecordCertificate, RecordFile, RecordHost
from bundlegen.system import text


def format_date(moment: datetime) -> str:
    """Format a time as its UTC date, such as ``2026-11-22``."""
    return moment.astimezone(UTC).strftime("%Y-%m-%d")


def build_members_table(change: ChangeRecord) -> Table:
    """Build the table of the members after the change, with their addresses and URLs."""
    rows = tuple(
        (member.name, f"`{member.address}`", f"`{member.client_url}`", f"`{member.peer_url}`")
        for member in change.member_endpoints
    )
    return Table("Members", ("Member", "Address", "Client URL", "Peer URL"), rows)


def build_connections_table(change: ChangeRecord) -> Table:
    """Build the table of network connections, with their ports and certificates."""
    ports = change.ports
    server = "server: `etcd/server.crt`"
    rows = [
        ("Each member", "every other member", ports.peer, "`etcd/peer.crt` on both sides"),
        ("API servers", "every member", ports.client, f"client: `apiserver-etcd-client.crt`; {server}"),
        ("Health checks", "every member", ports.client, f"client: `etcd/healthcheck-client.crt`; {server}"),
    ]
    if ports.metrics_on != "loopback":
        rows.append(("kubelet probes", "the local member", ports.metrics, "none (plain HTTP)"))
        rows.append(("Monitoring", "every member", ports.metrics, "none (plain HTTP, no authentication)"))
    else:
        rows.append(("kubelet probes, metrics", "the local member", ports.metrics, "none (plain HTTP, loopback only)"))
    return Table(
        f"TCP connections (certificates are in {layout.PKI_DIR} and are verified against `etcd/ca.crt`)",
        ("From", "To", "Port", "Certificate"),
        tuple((source, target, str(port), certificate) for source, target, port, certificate in rows),
    )


def build_host_file_tables(change: ChangeRecord) -> tuple[Table, ...]:
    """Build one table of the files that all bundles share, and one table of the remaining files for each host."""
    first, *others = change.hosts
    shared = set(first.files).intersection(*(host.files for host in others)) if others else set()
    tables = [build_file_table("Files in every bundle", sorted(shared, key=lambda file: file.path))] if shared else []
    label = "additional files" if shared else "files"
    for host in change.hosts:
        caption = f"{host.name}: {label} in {host.bundle} ({text.format_size(host.size)})"
        tables.append(build_file_table(caption, [file for file in host.files if file not in shared]))
    return tuple(tables)


def list_generated_files(change: ChangeRecord, host: RecordHost) -> dict[str, str]:
    """Return the description of each file that the host generates or edits, so that its bundle lacks it."""
    files: dict[str, str] = {}
    if change.has_host_keys:
        keys = (f"{certificate.path.removesuffix('.crt')}.key" for certificate in host.certificates)
        files |= {path: describe_host_key(change, host, path) for path in keys if catalog.is_leaf_key(path)}
    if change.manifest == "kubeadm" and host.role == layout.ROLE_MEMBER:
        files[layout.STATIC_POD_MANIFEST] = "static Pod manifest, which kubeadm generates"
    if host.role == layout.ROLE_MEMBER and any(file.path == layout.PROFILE_SYSCTL_FILE for file in host.files):
        files |= dict.fromkeys(layout.ACCOUNT_FILES, "gets the account etcd, unless that exists; it is never removed")
    return files


def build_generated_file_tables(change: ChangeRecord) -> tuple[Table, ...]:
    """Build the table of the files that the hosts generate, if there are any."""
    hosts_by_file: dict[tuple[str, str], list[str]] = {}
    for host in change.hosts:
        for file in list_generated_files(change, host).items():
            hosts_by_file.setdefault(file, []).append(host.name)
    rows = tuple(
        (f"`{path}`", "all" if len(names) == len(change.hosts) else ", ".join(names), description)
        for (path, description), names in hosts_by_file.items()
    )
    return (Table("Files that the hosts generate or edit", ("Path", "Hosts", "Description"), rows),) if rows else ()


def build_file_table(caption: str, files: Sequence[RecordFile]) -> Table:
    """Build a table of bundle files with their modes, descriptions and checksums."""
    rows = tuple(
        (f"`{file.path}`", file.mode, file.what if file.placed else f"{file.what} (bundle only)", f"`{file.sha256}`")
        for file in files
    )
    return Table(caption, ("Path", "Mode", "Description", "SHA-256"), rows, bulky=True)


def build_certificate_tables(change: ChangeRecord) -> tuple[Table, ...]:
    """Build one table of the CA certificates, and one table of leaf certificates for each host."""
    header = ("Certificate", "Subject", "Alternative names", "Validity", "SHA-256 fingerprint")
    # During a CA rotation, etcd/ca.crt holds the old CA until the second round, although the new CA already signs.
    *new_cas, trusted_ca = change.cas or (change.ca,)
    ca_rows = [_build_certificate_row("new CA", ca) for ca in new_cas]
    ca_rows.append(_build_certificate_row("etcd/ca.crt", trusted_ca))
    tables = [Table("Certificate authority", header, tuple(ca_rows))]
    for host in change.hosts:
        rows = tuple(
            _build_certificate_row(_strip_pki_dir(certificate.path), certificate)
            for certificate in host.certificates
            if not certificate.ca
        )
        tables.append(Table(f"{host.name}: certificates", header, rows, bulky=True))
    return tuple(tables)


def list_validity_periods(change: ChangeRecord) -> list[tuple[str, datetime, datetime]]:
    """Return ``(label, not_before, not_after)`` for each CA, then for each host's certificates.

    Certificates of one host that have the same validity period share an entry.
    """
    cas = change.cas or (change.ca,)
    ca_labels = ["CA"] if len(cas) == 1 else ["new CA", "old CA"]
    periods = [(label, ca.not_before, ca.not_after) for label, ca in zip(ca_labels, cas, strict=True)]
    for host in change.hosts:
        leaves = sorted(
            (certificate.not_after, certificate.not_before, _strip_pki_dir(certificate.path))
            for certificate in host.certificates
            if not certificate.ca
        )
        for (not_after, not_before), group in groupby(leaves, key=lambda leaf: leaf[:2]):
            paths = [path for _, _, path in group]
            label = host.name if len(paths) == len(leaves) else f"{host.name}: {', '.join(paths)}"
            periods.append((label, not_before, not_after))
    return periods


def _strip_pki_dir(path: str) -> str:
    return path.removeprefix(f"{layout.PKI_DIR}/")


def _format_date_and_time(moment: datetime) -> str:
    return moment.astimezone(UTC).strftime("%Y-%m-%d %H:%M UTC")


def _build_certificate_row(label: str, certificate: RecordCertificate) -> tuple[str, ...]:
    return (
        f"`{label}`",
        f"`{certificate.subject}`",
        ", ".join(f"`{name}`" for name in certificate.sans) or "none",
        f"{_format_date_and_time(certificate.not_before)} to {_format_date_and_time(certificate.not_after)}",
        f"`{certificate.sha256_fingerprint}`",
    )
