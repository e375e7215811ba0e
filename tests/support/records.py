"""Records of changes and receipts of hosts for tests, made without keys or programs."""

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
from bundlegen.record import builder, comparison, render
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord, RecordCertificate
from bundlegen.spec.canonical import CanonicalSpec
from bundlegen.spec.model import Cluster
from bundlegen.spec.validate import parse_spec
from bundlegen.system.text import format_timestamp

ISSUED = datetime(2026, 11, 22, 12, 0, tzinfo=UTC)
LONG_NAME = "etcd-member-{}.a-long-subdomain.northern-region.example.net"
LONG_ADDRESS = "fd12:3456:789a:bcde:f012:3456:789a:abc{}"


def make_record_cluster(count: int = 3, *, long: bool = False, **changes: Any) -> Cluster:
    """A cluster of ``count`` hosts; ``long``: with long names and IPv6 addresses."""
    hosts = [
        {"name": LONG_NAME.format(index), "address": LONG_ADDRESS.format(index)}
        if long
        else {"name": f"infra{index}", "address": f"10.0.0.{6 + index}"}
        for index in range(count)
    ]
    return parse_spec({"name": "prod-etcd", "kubernetesVersion": "v1.31.4", "hosts": hosts, **changes})


def make_record_data(made: Cluster, **options: Any) -> dict[str, Any]:
    """The record of a change of ``made``, as ``build`` writes it.

    ``hosts``: who takes part, by name, all by default; ``ran``: those of which a receipt of the change before is known;
    ``position``: of their bundles; ``before``: the cluster until then; the others are fields of the record.
    """
    position, before, ran = options.pop("position", FIRST_POSITION), options.pop("before", None), options.pop("ran", ())
    first_starts, chosen = options.pop("first_starts", {}), options.pop("hosts", [host.name for host in made.hosts])
    parts, sealed, hosts = options.pop("parts", ()), options.pop("sealed", False), []
    for host in made.hosts:
        if host.name not in chosen:
            continue
        files = catalog.host_pki_files(made, host)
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
        files = tuple(sorted(entries, key=lambda each: each.destination))
        plan = BundlePlan(CanonicalSpec(made), host, position, files)
        leaves = {f"{leaf.base_name}.crt": leaf for leaf in catalog.LEAF_SPECS}
        certificates = {
            layout.pki_path(path): certificate(f"CN={host.name}", f"{host.name} {path}", (f"DNS:{host.name}",))
            for path in leaves
        }
        certificates[layout.pki_path("etcd/ca.crt")] = ca()
        bundle = builder.build_bundle_record(plan, 60000, fake_digest(host.name), parts)
        hosts.append(builder.build_host_record(plan, bundle, certificates, after_ran=host.name in ran))
    follows = builder.derive_record_fields(
        made,
        position,
        hosts,
        [RecordCertificate.from_cert_info(ca())],
        installer_sha256=fake_digest("install.sh"),
        issued_at=ISSUED,
        sealed=sealed,
        base=None,
        images=None,
    )
    told = {
        "signed": False,
        "compared_with": None,
        "members": builder.build_member_records(made, first_starts),
        "members_before": builder.build_member_records(before, first_starts) if before else (),
        "versions": {"bundlegen": __version__, "makeself": "2.4.5"},
    }
    return ChangeRecord(format=1, **(follows | told | options)).to_json_data()


def make_configure_record(
    count: int = 3, *, hosts: Sequence[int] | None = None, effect: RestartEffect = "pod", **kind: Any
) -> Any:
    """The record of a second change: a flag of etcd, on the hosts of these numbers, all by default.

    ``effect``: what that costs; ``ran``: the hosts of which a receipt of the first change is known.
    """
    ran = kind.pop("ran", ())
    made = make_record_cluster(count, **kind)
    names = [host.name for host in made.hosts]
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
        made,
        hosts=chosen,
        position=ChangePosition("2-configure", 2, "configure", "create", "create"),
        after=layout.FIRST_CHANGE,
        before=made,
        ran=ran,
        differences=(edit,),
        compared_with=comparison.RecordComparison(
            change="create", sha256=None, hosts_gone=(), hosts_added=(), hosts=tuple(compared)
        ),
    )


def make_upgrade_record(count: int = 3, *, effect: RestartEffect = "pod") -> Any:
    """The record of an upgrade that follows the first change."""
    made = make_configure_record(count, effect=effect)
    text = json.dumps(made).replace("2-configure", "2-upgrade").replace('"configure"', '"upgrade"')
    return json.loads(text.replace("etcd.extraArgs.snapshot-count", "kubernetesVersion"))


def make_renew_record(
    count: int = 3, *, hosts: Sequence[int] | None = None, until: str = "2026-12-24T20:00:00Z"
) -> Any:
    """The record of a renewal of the first change; ``until``: when what is replaced expires."""
    made = make_record_cluster(count)
    names = [host.name for host in made.hosts]
    chosen = names if hosts is None else [names[index] for index in hosts]
    path = layout.pki_path("etcd/server.crt")
    file = comparison.ReplacedFile(path=path, effect="none", why="what reads it does so at each handshake")
    ends = comparison.HostDifference(what="certificate etcd-server, expiry", old=until, new="2027-11-22T20:00:00Z")
    compared = tuple(comparison.ComparedHost(name=name, changes=(ends,), restarts=(), files=(file,)) for name in chosen)
    return make_record_data(
        made,
        hosts=chosen,
        position=ChangePosition("2-renew", 2, "renew", "create", "create"),
        after=layout.FIRST_CHANGE,
        before=made,
        compared_with=comparison.RecordComparison(
            change="create", sha256=None, hosts_gone=(), hosts_added=(), hosts=compared
        ),
    )


def ca() -> CertInfo:
    """A certificate of the CA, valid for ten years."""
    return certificate("CN=etcd-ca", "ca", ("DNS:etcd-ca",), days=3650, is_ca=True)


def certificate(subject: str, seed: str, sans: tuple[str, ...], *, days: int = 365, is_ca: bool = False) -> CertInfo:
    """A certificate in words, valid from five minutes before :data:`ISSUED`."""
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
    """Some SHA-256."""
    return hashlib.sha256(seed.encode()).hexdigest()


def make_receipt_json(made: dict[str, Any], index: int = 0, /, *, minutes: int = 60, **changes: Any) -> bytes:
    """What ``templates/install/transaction/receipt.sh`` writes after a run that ended ``minutes`` after the issue."""
    of = made["hosts"][index]
    ended = ISSUED + timedelta(minutes=minutes)
    content = {
        "format": 1,
        "bundlegenVersion": "0.1.0",
        "cluster": made["cluster"],
        "change": made["change"],
        "host": of["name"],
        "address": of["address"],
        "payloadDigest": of["payloadDigest"],
        "verb": "install",
        "startedAt": format_timestamp(ended - timedelta(seconds=9)),
        "endedAt": format_timestamp(ended),
        "exitCode": 0,
        "outcome": "installed",
        "error": "",
        "machineId": fake_digest(of["name"])[:32],
        "hostname": of["name"],
        "changed": [
            {"path": file["path"], "before": None, "after": file["sha256"], "mode": file["mode"]}
            for file in of["files"]
            if file["placed"]
        ],
        "movedAside": [],
        "previousReceiptDigest": None,
        **changes,
    }
    return sealed(content)


def sealed(content: dict[str, Any]) -> bytes:
    """``content`` as a receipt: two-space JSON whose last line is the digest of all above it."""
    body = json.dumps(content, indent=2).removesuffix("\n}") + ",\n"
    return f'{body}  "receiptDigest": "{hashlib.sha256(body.encode()).hexdigest()}"\n}}\n'.encode()


def render_record_documents(made: dict[str, Any]) -> dict[str, bytes]:
    """Every document of a record, by its name, with the story of its operation."""
    return render.render_record_files(ChangeRecord.model_validate(made), make_story(made))


def make_story(made: dict[str, Any]) -> Narrative:
    """The story of a record's operation."""
    return get_operation(made["operation"]).render_narrative(ChangeRecord.model_validate(made))


def join_markdown_documents(files: dict[str, bytes]) -> str:
    """CHANGE.md and its annex."""
    return "\n".join(files[name].decode() for name in ("CHANGE.md", "CHANGE-annex.md") if name in files)
