"""The migration of stores of bundlegen 0.1, which have certificates but no history.

Such a store has been used for one change, ``create``, whose specification was not recorded. The next build assumes that
it was the current specification, unless the certificates in the store or the change directory contradict that.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.change.bundles import BundleExtras, render_bundles
from bundlegen.change.history_entry import make_history_entry
from bundlegen.change.inputs import BuildSettings
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.errors import ConflictError, UsageError, VerificationError
from bundlegen.pki.catalog import RequiredCertificates
from bundlegen.plan.defaults import apply_first_release_defaults
from bundlegen.plan.operations.registry import get_operation
from bundlegen.plan.planner import plan_change
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.record import files
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.spec.load import LoadedSpec, load_spec
from bundlegen.store.entries import HistoryEntry, HistoryHeader, Request
from bundlegen.store.history import History
from bundlegen.store.history_file import HISTORY_FILE, append_history
from bundlegen.store.ledger import IssuanceMessage
from bundlegen.store.store import Store, load_recorded_specs, preview_issuance
from bundlegen.system import clock
from bundlegen.system.files import file_sha256
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list

_MAX_HOSTS_SHOWN: Final = 4
_CONF_ONLY_FIELDS: Final = {"KUBELET_BINARY": "kubelet.binary", "MACHINE_ID": "machineID"}
"""The fields that can be compared only through bundle.conf, by key. The kubelet drop-in differs between versions."""


def migrate_store(spec: Path, request: Request, settings: BuildSettings) -> tuple[str, ...]:
    """Add the history to a store that has none, and return any warnings.

    Raises:
        ConflictError: The store cannot be migrated with this specification, or the request needs an empty store.
    """
    loaded = load_spec(spec, recorded=partial(load_recorded_specs, settings.pki), defer_download_problems=True)
    name = loaded.cluster.name
    if get_operation(request.operation).adopts_cluster:
        raise ConflictError(
            f"the store for {name} already has a history: its latest change is {layout.FIRST_CHANGE}",
            hint=f"adopt needs an empty store; to build the next change, run: {Command('build', SPEC)}",
        )
    with Store.open(settings.pki, name) as store:
        if (store.path / HISTORY_FILE).exists():
            return ()  # Another build has just added it.
        line, warnings = _describe_first_change(store, loaded, request, settings)
        append_history(store.path, [line])
    return warnings


def _describe_first_change(
    store: Store, loaded: LoadedSpec, request: Request, settings: BuildSettings
) -> tuple[HistoryEntry | HistoryHeader, tuple[str, ...]]:
    """Return the line with which the history should start, and any warnings.

    It is only a header if the change directory is gone and the user vouches for the specification with ``--change
    create``. The next change is then ``create`` again, with the certificates that are in the store.

    Raises:
        ConflictError: The first change was built from another specification, or nothing shows that it was not.
    """
    cluster = apply_first_release_defaults(loaded.cluster)
    directory = settings.output / cluster.name / layout.FIRST_CHANGE
    now = clock.issuing_time(allow_skew=settings.source_date)
    record = _load_first_record(directory, cluster.name)
    issuance = preview_issuance(settings.pki, RequiredCertificates(cluster), now, clock.now(), expired=True)
    is_confirmed = settings.change == layout.FIRST_CHANGE
    _require_original_spec(store.path, issuance.issuance_messages, record, is_confirmed=is_confirmed)
    if record is None:
        return HistoryHeader(inherited=True), ()
    plan = plan_change(cluster, Request(), History(), locate=loaded.locate_field, now=now, random_token="")
    issued = store.load_issued(plan.required_certificates, plan.name, now)
    warnings = _require_matching_bundles(directory, record, render_bundles(plan, issued, BundleExtras()))
    checksums_digest = file_sha256(directory / layout.CHECKSUMS_FILE)
    entry = make_history_entry(plan, _recover_request(record, request.split), issued, record, checksums_digest, now)
    return entry, issued.warnings + warnings


def _load_first_record(directory: Path, cluster: str) -> ChangeRecord | None:
    """Return the record in ``directory``, or None unless it is a valid record of the first change of ``cluster``."""
    try:
        record = files.load_change_record(directory)
    except (UsageError, VerificationError):
        return None
    return record if record.cluster == cluster and record.change == layout.FIRST_CHANGE else None


def _recover_request(record: ChangeRecord, requested_split: int | None) -> Request:
    """Recover the output options of a change from its record. A rebuild without ``--seal`` would expose its keys."""
    split, extension = None, ""
    host = record.hosts[0]
    if host.parts:
        part = host.parts[0]
        number, _, extension = part.name.removeprefix(f"{host.bundle}.").partition(".")
        split = part.size if number.isdecimal() else None
        extension = extension if split else number
        # Bundles in a single part do not reveal the limit, so the user's is right if all of them are within it.
        if (
            split
            and requested_split
            and all(len(item.parts) == 1 and item.size <= requested_split for item in record.hosts)
        ):
            split = requested_split
    return Request(
        seal=record.sealed,
        signed=record.signed,
        base=record.base is not None,
        split=split,
        extension=extension,
    )


def _require_original_spec(
    store: Path, issuance_messages: Sequence[str], record: ChangeRecord | None, *, is_confirmed: bool
) -> None:
    """Raise ConflictError unless the current specification can be the one that ``create`` was built from.

    Args:
        store: The store of the cluster.
        issuance_messages: The certificates that the specification needs and the store lacks. Lost ones are acceptable
            if there is no record, because the original build may have been killed.
        record: The record of ``create``, if it still exists.
        is_confirmed: Whether the user has vouched for the specification with ``--change create``.
    """
    edited = [message for message in issuance_messages if not _is_lost(message)]
    context = f"{store} was created by bundlegen 0.1, which did not record the specification"
    if edited:
        raise ConflictError(
            f"{context}, and this specification needs different certificates: {'; '.join(truncate_list(edited))}",
            hint=_format_revert_hint(),
        )
    if issuance_messages and record is not None:
        raise ConflictError(
            f"{store} is missing certificates: {'; '.join(truncate_list(list(issuance_messages)))}",
            hint=f"put the certificates back or restore the store from a backup, then run: {Command('build', SPEC)}; "
            f"you can then issue new certificates with: {Command('renew', SPEC)}",
        )
    if record is None and not is_confirmed:
        raise ConflictError(
            f"{context}, and its change directory is not in the output directory",
            hint="if you have not edited the specification, run: "
            f"{Command('build', SPEC, '--change', layout.FIRST_CHANGE)}; "
            "if there were later changes, restore changes.jsonl from a backup",
        )


def _require_matching_bundles(directory: Path, record: ChangeRecord, bundles: Iterable[BundlePlan]) -> tuple[str, ...]:
    """Compare the change in ``directory`` with ``bundles``, which were rendered from the current specification.

    Returns:
        A warning if a bundle is missing, so that the comparison is incomplete.

    Raises:
        ConflictError: The change was built from another specification.
    """
    bundles_by_host = {bundle.host: bundle for bundle in bundles}
    added_hosts = bundles_by_host.keys() - {host.name for host in record.hosts}
    mismatches = [f"{name} was added" for name in sorted(added_hosts)]
    unreadable = []
    for host in record.hosts:
        conf = _read_bundle_conf(directory / host.bundle)
        if not conf:
            unreadable.append(host.name)
        if host.name in bundles_by_host:
            mismatches += _describe_mismatches(host, conf, bundles_by_host[host.name])
        else:
            mismatches.append(f"{host.name} was removed")
    if mismatches:
        raise ConflictError(
            f"the specification differs from the one used to build {record.change} "
            f"with bundlegen {record.versions['bundlegen']}: {'; '.join(truncate_list(mismatches))}",
            hint=_format_revert_hint(),
        )
    if unreadable:
        hosts = ", ".join(unreadable[:_MAX_HOSTS_SHOWN])
        return (f"{record.change}: cannot check kubelet.binary and machineID of {hosts}: the bundle is missing",)
    return ()


def _format_revert_hint() -> str:
    return (
        "revert the specification to the version that created the cluster, and build once before editing it: "
        f"{Command('build', SPEC)}"
    )


def _is_lost(message: str) -> bool:
    """Return whether ``message`` is about a certificate that was issued before and is no longer in the store."""
    return isinstance(message, IssuanceMessage) and message.is_lost


def _read_bundle_conf(bundle: Path) -> Mapping[str, str]:
    """Return the bundle.conf of ``bundle``, or an empty mapping if the bundle is missing or damaged."""
    try:
        return read_bundle(bundle).conf
    except VerificationError:
        return {}


def _describe_mismatches(host: RecordHost, old_conf: Mapping[str, str], bundle: BundlePlan) -> Iterator[str]:
    """Yield the differences between a host's original bundle and ``bundle``, ignoring version-dependent files."""
    old_files = {file.path: file.sha256 for file in host.files if file.placed}
    new_files = {entry.destination: entry.sha256 for entry in bundle.entries if entry.is_installed}
    for path in sorted((old_files.keys() | new_files.keys()) - set(layout.VERSION_DEPENDENT_FILES)):
        if old_files.get(path) != new_files.get(path):
            yield f"{path} of {host.name} differs"
    new_conf = PlannedBundle(bundle).conf
    for key, field in _CONF_ONLY_FIELDS.items():
        if key in old_conf and old_conf[key] != new_conf[key]:
            yield f"{field} of {host.name} was {old_conf[key] or 'none'} and is now {new_conf[key] or 'none'}"
