"""The history entry of a change."""

from __future__ import annotations

from datetime import datetime

from bundlegen import layout
from bundlegen.plan.code_choice import choose_code_numbers
from bundlegen.plan.model import Plan
from bundlegen.record.further_steps import list_further_steps
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.spec import canonical
from bundlegen.store.entries import BundleChecksums, HistoryEntry, NamedAddress, Request
from bundlegen.store.store import IssuedCertificates


def make_history_entry(
    plan: Plan, request: Request, issued: IssuedCertificates, record: ChangeRecord, checksums_digest: str, now: datetime
) -> HistoryEntry:
    """Create the history entry for a change built with ``request``. ``checksums_digest`` is that of SHA256SUMS."""
    token = plan.cluster_token(issued.token)
    existing = None if plan.outcome.may_issue else plan.existing_entry
    return HistoryEntry(
        number=plan.number,
        name=plan.name,
        operation=plan.operation.name,
        time=now,
        bundlegen=record.versions["bundlegen"],
        spec=canonical.spec_to_dict(plan.cluster),
        request=request,
        members_before=tuple(NamedAddress(name=name, address=address) for name, address in plan.members_before),
        members=plan.members,
        cas=tuple(dict.fromkeys((issued.ca.fingerprint, issued.signer.fingerprint))),
        cert_generations=dict(plan.cert_generations),
        token="" if token == issued.token else token,
        hosts={host.name: _collect_checksums(host) for host in record.hosts},
        checksums_digest=checksums_digest,
        public_keys={host: dict(keys) for host, keys in plan.required_certificates.public_keys.items()},
        restore_revision=plan.restore_revision,
        moves_in=plan.moves_in,
        tools={name: record.versions[name] for name in ("python", "zlib") if name in record.versions},
        further_steps=list_further_steps(record),
        snapshot_summary=record.snapshot_summary,
        sealed_snapshot=record.sealed_snapshot,
        code_numbers=choose_code_numbers(plan) if existing is None else existing.code_numbers,
        hosts_forget_codes=existing is not None and existing.hosts_forget_codes,
        signing_keys=record.signing_keys,
    )


def _collect_checksums(host: RecordHost) -> BundleChecksums:
    """Return the checksums of a bundle and of the files that it installs outside the PKI directory."""
    pki_prefix = f"{layout.PKI_DIR}/"
    files = {file.path: file.sha256 for file in host.files if file.placed and not file.path.startswith(pki_prefix)}
    return BundleChecksums(payload_digest=host.payload_digest, sha256=host.sha256, files=files)
