"""Fake change records and receipts, created without keys or external tools."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from bundlegen import __version__, layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import make_entry
from bundlegen.bundle.metadata import FIRST_POSITION, ChangePosition
from bundlegen.bundle.restart_effects import RestartEffect, list_restarted_services
from bundlegen.pki import catalog
from bundlegen.pki.certinfo import CertInfo
from bundlegen.plan.operations.registry import get_operation
from bundlegen.procedure.registry import add_procedure
from bundlegen.record import builder, comparison, render
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord, RecordCertificate
from bundlegen.spec.canonical import CanonicalSpec
from bundlegen.spec.model import Cluster
from bundlegen.system.text import format_timestamp
from tests.support.specs import parse_spec

ISSUED = datetime(2026, 11, 22, 12, 0, tzinfo=UTC)
LONG_NAME = "etcd-member-{}.a-long-subdomain.northern-region.example.net"
LONG_ADDRESS = "fd12:3456:789a:bcde:f012:3456:789a:abc{}"


def make_record_cluster(count: int = 3, *, long: bool = False, **changes: Any) -> Cluster:
    """Return a cluster of ``count`` hosts. With ``long``, they have long names and IPv6 addresses."""
    hosts = [
        {"name": LONG_NAME.format(index), "address": LONG_ADDRESS.format(index)}
        if long
        else {"name": f"infra{index}", "address": f"10.0.0.{6 + index}"}
        for index in range(count)
    ]
    return parse_spec({"name": "prod-etcd", "kubernetesVersion": "v1.31.4", "hosts": hosts, **changes})


def make_record_data(cluster: Cluster, **options: Any) -> dict[str, Any]:
    """Return the JSON data of a change record, as ``build`` writes it.

    Args:
        cluster: The cluster after the change.
        **options: ``hosts`` names the hosts that get bundles (default: all), ``ran`` names those with a receipt for the
            previous change, ``position`` is the change's place in the history, and ``before`` is the previous cluster.
            ``first_starts``, ``parts`` and ``sealed`` go to the record builder. The rest override record fields.
    """
    position, before, ran = options.pop("position", FIRST_POSITION), options.pop("before", None), options.pop("ran", ())
    first_starts, chosen = options.pop("first_starts", {}), options.pop("hosts", [host.name for host in cluster.hosts])
    parts, sealed, hosts = options.pop("parts", ()), options.pop("sealed", False), []
    for host in cluster.hosts:
        if host.name not in chosen:
            continue
        files = catalog.host_pki_files(cluster, host)
        entries = [
            make_entry(
                layout.pki_path(file.path),
                f"{host.name} {file.path}".encode(),
                layout.MODE_KEY if file.private else layout.MODE_CERTIFICATE,
                file.description,
                private=file.private,
            )
            for file in files
        ]
        entries.append(make_entry(layout.INSTALLER, b"#!/bin/bash", layout.MODE_EXECUTABLE, "installer"))
        files = tuple(sorted(entries, key=lambda entry: entry.destination))
        plan = BundlePlan(CanonicalSpec(cluster), host, position, files)
        leaves = {f"{leaf.base_name}.crt": leaf for leaf in catalog.LEAF_SPECS}
        certificates = {
            layout.pki_path(path): make_cert_info(f"CN={host.name}", f"{host.name} {path}", (f"DNS:{host.name}",))
            for path in leaves
        }
        certificates[layout.pki_path("etcd/ca.crt")] = make_ca_info()
        bundle = builder.build_bundle_record(plan, 60000, fake_digest(host.name), parts)
        hosts.append(builder.build_host_record(plan, bundle, certificates, after_ran=host.name in ran))
    derived = builder.derive_record_fields(
        cluster,
        position,
        hosts,
        [RecordCertificate.from_cert_info(make_ca_info())],
        installer_sha256=fake_digest("install.sh"),
        issued_at=ISSUED,
        sealed=sealed,
        base=None,
    )
    defaults = {
        "signed": False,
        "compared_with": None,
        "members": builder.build_member_records(cluster, first_starts),
        "members_before": builder.build_member_records(before, first_starts) if before else (),
        "versions": {"bundlegen": __version__, "makeself": "2.4.5"},
    }
    return add_procedure(ChangeRecord(format=1, **(derived | defaults | options))).to_json_data()


def make_configure_record(
    count: int = 3, *, hosts: Sequence[int] | None = None, effect: RestartEffect = "pod", **options: Any
) -> Any:
    """Return the record of a second change that sets an etcd flag.

    Args:
        count: The number of hosts in the cluster.
        hosts: The indexes of the hosts that get bundles (default: all).
        effect: The restart effect of the replaced file.
        **options: ``ran`` names the hosts with a receipt for the first change. The rest go to ``make_record_cluster``.
    """
    ran = options.pop("ran", ())
    cluster = make_record_cluster(count, **options)
    names = [host.name for host in cluster.hosts]
    chosen = names if hosts is None else [names[index] for index in hosts]
    edit = comparison.SpecEdit(field="etcd.extraArgs.snapshot-count", old="", new="5000")
    file = comparison.ReplacedFile(
        path=layout.KUBEADM_CONFIG, effect=effect, why="kubeadm makes the static Pod manifest from it"
    )
    flag = comparison.HostDifference(what="etcd flag --snapshot-count", old="", new="5000")
    compared = [
        comparison.ComparedHost(name=name, changes=(flag,), restarts=list_restarted_services([effect]), files=(file,))
        for name in chosen
    ]
    return make_record_data(
        cluster,
        hosts=chosen,
        position=ChangePosition("2-configure", 2, "configure", "create", "create"),
        after=layout.FIRST_CHANGE,
        before=cluster,
        ran=ran,
        differences=(edit,),
        compared_with=comparison.RecordComparison(
            change="create", sha256=None, hosts_gone=(), hosts_added=(), hosts=tuple(compared)
        ),
    )


def make_upgrade_record(count: int = 3, *, effect: RestartEffect = "pod") -> Any:
    """Return the record of an upgrade that follows the first change."""
    record = make_configure_record(count, effect=effect)
    text = json.dumps(record).replace("2-configure", "2-upgrade").replace('"configure"', '"upgrade"')
    return json.loads(text.replace("etcd.extraArgs.snapshot-count", "kubernetesVersion"))


def make_renew_record(
    count: int = 3, *, hosts: Sequence[int] | None = None, until: str = "2026-12-24T20:00:00Z"
) -> Any:
    """Return the record of a renewal after the first change. The old certificates expire at ``until``."""
    cluster = make_record_cluster(count)
    names = [host.name for host in cluster.hosts]
    chosen = names if hosts is None else [names[index] for index in hosts]
    path = layout.pki_path("etcd/server.crt")
    file = comparison.ReplacedFile(path=path, effect="none", why="what reads it does so at each handshake")
    expiry = comparison.HostDifference(what="certificate etcd-server, expiry", old=until, new="2027-11-22T20:00:00Z")
    compared = tuple(
        comparison.ComparedHost(name=name, changes=(expiry,), restarts=(), files=(file,)) for name in chosen
    )
    return make_record_data(
        cluster,
        hosts=chosen,
        position=ChangePosition("2-renew", 2, "renew", "create", "create"),
        after=layout.FIRST_CHANGE,
        before=cluster,
        compared_with=comparison.RecordComparison(
            change="create", sha256=None, hosts_gone=(), hosts_added=(), hosts=compared
        ),
    )


def make_ca_info() -> CertInfo:
    """Return the description of a CA certificate that is valid for ten years."""
    return make_cert_info("CN=etcd-ca", "ca", ("DNS:etcd-ca",), days=3650, is_ca=True)


def make_cert_info(subject: str, seed: str, sans: tuple[str, ...], *, days: int = 365, is_ca: bool = False) -> CertInfo:
    """Return the description of a certificate that is valid from five minutes before ``ISSUED``."""
    return CertInfo(
        subject=subject,
        issuer="CN=etcd-ca",
        serial=fake_digest(seed)[:16],
        not_before=ISSUED - timedelta(minutes=5),
        not_after=ISSUED + timedelta(days=days),
        sans=sans,
        usages=() if is_ca else ("serverAuth", "clientAuth"),
        is_ca=is_ca,
        algorithm="RSA-2048",
        fingerprint=fake_digest(f"{seed} fingerprint"),
    )


def fake_digest(seed: str) -> str:
    return hashlib.sha256(seed.encode()).hexdigest()


def make_receipt_json(record: dict[str, Any], index: int = 0, /, *, minutes: int = 60, **changes: Any) -> bytes:
    """Return the receipt that the installer writes for a run that ended ``minutes`` after ``ISSUED``."""
    host = record["hosts"][index]
    ended = ISSUED + timedelta(minutes=minutes)
    content = {
        "format": 1,
        "bundlegenVersion": "0.1.0",
        "cluster": record["cluster"],
        "change": record["change"],
        "host": host["name"],
        "address": host["address"],
        "payloadDigest": host["payloadDigest"],
        "verb": "install",
        "startedAt": format_timestamp(ended - timedelta(seconds=9)),
        "endedAt": format_timestamp(ended),
        "exitCode": 0,
        "outcome": "installed",
        "error": "",
        "machineId": fake_digest(host["name"])[:32],
        "hostname": host["name"],
        "changed": [
            {"path": file["path"], "before": None, "after": file["sha256"], "mode": file["mode"]}
            for file in host["files"]
            if file["placed"]
        ],
        "movedAside": [],
        "previousReceiptDigest": None,
        **changes,
    }
    return serialize_receipt(content)


def serialize_receipt(content: dict[str, Any]) -> bytes:
    """Serialize a receipt as indented JSON whose last field is the digest of the preceding lines."""
    body = json.dumps(content, indent=2).removesuffix("\n}") + ",\n"
    return f'{body}  "receiptDigest": "{hashlib.sha256(body.encode()).hexdigest()}"\n}}\n'.encode()


def render_record_documents(record: dict[str, Any]) -> dict[str, bytes]:
    """Return every document of a record, keyed by file name."""
    return render.render_record_files(parse_record(record), make_narrative(record))


def parse_record(record: dict[str, Any]) -> ChangeRecord:
    """Return the model of a record, with the procedure that follows from any fields that a test has edited."""
    return add_procedure(ChangeRecord.model_validate(record))


def make_narrative(record: dict[str, Any]) -> Narrative:
    """Return the narrative of a record's operation."""
    return get_operation(record["operation"]).render_narrative(ChangeRecord.model_validate(record))


def join_markdown_documents(files: dict[str, bytes]) -> str:
    """Return the text of CHANGE.md followed by its annex."""
    return "\n".join(files[name].decode() for name in ("CHANGE.md", "CHANGE-annex.md") if name in files)
