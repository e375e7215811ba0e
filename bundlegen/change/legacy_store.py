"""Support for stores of bundlegen 0.1, which have certificates but no history.

Such a store has been used for one change, ``create``, whose specification was not recorded. The next build assumes that
it was the current specification, unless the certificates in the store or the change directory contradict that.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.errors import ConflictError, UsageError, VerificationError
from bundlegen.record import files
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.store.entries import Request
from bundlegen.store.ledger import IssuanceMessage
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list
from bundlegen.verify.reader import read_bundle

_MAX_HOSTS_SHOWN: Final = 4
_CONF_ONLY_FIELDS: Final = {"KUBELET_BINARY": "kubelet.binary", "MACHINE_ID": "machineID"}
"""The fields that can be compared only through bundle.conf, by key. The kubelet drop-in differs between versions."""


def load_first_record(directory: Path, cluster: str) -> ChangeRecord | None:
    """Return the record in ``directory``, or None unless it is a valid record of the first change of ``cluster``."""
    try:
        record = files.load_change_record(directory)
    except (UsageError, VerificationError):
        return None
    return record if record.cluster == cluster and record.change == layout.FIRST_CHANGE else None


def request_from_record(record: ChangeRecord) -> Request:
    """Recover the output options of a change from its record. A rebuild without ``--seal`` would expose its keys."""
    split, extension = None, ""
    host = record.hosts[0]
    if host.parts:
        part = host.parts[0]
        number, _, extension = part.name.removeprefix(f"{host.bundle}.").partition(".")
        split = part.size if number.isdecimal() else None
        extension = extension if split else number
    return Request(
        seal=record.sealed,
        signed=record.signed,
        base=record.base is not None,
        shared_images=record.images is not None,
        split=split,
        extension=extension,
    )


def require_original_spec(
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


def require_matching_bundles(directory: Path, record: ChangeRecord, bundles: Iterable[BundlePlan]) -> tuple[str, ...]:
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
