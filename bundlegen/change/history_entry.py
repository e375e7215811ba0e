"""The history entry of a change, and the check that a rebuild matches it."""

from __future__ import annotations

from datetime import datetime

from bundlegen import layout
from bundlegen.errors import ConflictError
from bundlegen.plan.hints import format_correction_hint
from bundlegen.plan.model import Plan
from bundlegen.plan.request import format_options, strip_change_selection
from bundlegen.plan.unlock_codes import choose_code_numbers
from bundlegen.record.open_steps import list_further_steps
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.spec import canonical
from bundlegen.store.entries import BundleChecksums, HistoryEntry, NamedAddress, Request
from bundlegen.store.history import History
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
        issues=dict(plan.cert_generations),
        token="" if token == issued.token else token,
        hosts={host.name: _collect_checksums(host) for host in record.hosts},
        sums=checksums_digest,
        public_keys={host: dict(keys) for host, keys in plan.required_certificates.public_keys.items()},
        restore_revision=plan.restore_revision,
        moves_in=plan.moves_in,
        tools={name: record.versions[name] for name in ("python", "zlib") if name in record.versions},
        further_steps=list_further_steps(record),
        snapshot_summary=plan.snapshot_summary,
        sealed_snapshot=plan.sealed_snapshot,
        codes=choose_code_numbers(plan) if existing is None else existing.codes,
        forgets_codes=existing is not None and existing.forgets_codes,
    )


def _collect_checksums(host: RecordHost) -> BundleChecksums:
    """Return the checksums of a bundle and of the files that it installs outside the PKI directory."""
    pki_prefix = f"{layout.PKI_DIR}/"
    files = {file.path: file.sha256 for file in host.files if file.placed and not file.path.startswith(pki_prefix)}
    return BundleChecksums(payload_digest=host.payload_digest, sha256=host.sha256, files=files)


def is_same_except_time(first: HistoryEntry, second: HistoryEntry) -> bool:
    """Return whether two entries are equal apart from their build time."""
    return first == second.model_copy(update={"time": first.time})


def require_identical_rebuild(
    history: History, original: HistoryEntry, rebuilt: HistoryEntry, *, replace: bool
) -> None:
    """Raise ConflictError if a rebuild would alter a change that may already have been approved or run.

    ``replace`` allows a different result if no host has run the change. Different payloads are allowed only for the
    latest change.
    """
    original_digests = {host: bundle.payload_digest for host, bundle in original.hosts.items()}
    changed_hosts = [
        host for host, bundle in rebuilt.hosts.items() if original_digests.get(host) != bundle.payload_digest
    ]
    has_same_ticket = original.request.ticket == rebuilt.request.ticket
    if not changed_hosts and has_same_ticket and (not replace or is_same_except_time(original, rebuilt)):
        return

    subject = f"the bundles of {', '.join(changed_hosts[:4])}" if changed_hosts else "its record"
    if not changed_hosts and original.request.signed:
        subject += " and signature"
    message = f"rebuilding {original.name} would change {subject}"
    original_options = format_options(strip_change_selection(original.request))
    if original_options != format_options(strip_change_selection(rebuilt.request)):
        # Sealing needs no option unless the specification turns it off.
        if rebuilt.request.seal and original.spec.get("pki", {}).get("seal") is not False:
            typed_request = original.request.model_copy(update={"seal": False})
            original_options = format_options(strip_change_selection(typed_request))
        message += f" (it was built with {original_options or 'no options'})"
    elif not replace and all(_installs_same_files(original, rebuilt, host) for host in changed_hosts):
        message += f" (it was built with different images{' or unlock codes' if original.request.seal else ''})"

    hint = "use the original options and images"
    if confirmed_hosts := history.hosts_touched_by(original):
        raise ConflictError(f"{message}, and {', '.join(confirmed_hosts[:4])} already ran it", hint=hint)
    if not changed_hosts and replace:
        return
    if history.latest != original:
        raise ConflictError(message, hint=f"{hint}; only the latest change can be corrected")
    if not replace:
        raise ConflictError(message, hint=f"{hint}; or, {format_correction_hint(original.name)}")


def _installs_same_files(first: HistoryEntry, second: HistoryEntry, host: str) -> bool:
    """Return whether both entries install the same configuration files on ``host``."""
    return host in first.hosts and first.hosts[host].files == second.hosts[host].files
