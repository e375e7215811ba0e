"""Import of the files that ``enroll.run`` writes on the hosts. They are untrusted input.

Reports of stolen keys are recorded here too, because they end enrollments.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, Literal, NamedTuple

from pydantic import Field, ValidationError

from bundlegen import layout
from bundlegen.errors import ConflictError, Problem, VerificationError
from bundlegen.host_files.reader import HostFile, UnusedFile, read_host_files
from bundlegen.pki import host_keys
from bundlegen.pki.catalog import KeySet
from bundlegen.pki.host_keys import OfferedKey, OfferError, OfferSubject
from bundlegen.plan.host_keys import find_valid_enrollment
from bundlegen.record.receipts import HostKey
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.store import history_file
from bundlegen.store.entries import HostKeysEntry, StolenKeysEntry
from bundlegen.store.history import History
from bundlegen.store.known_keys import KnownKeys
from bundlegen.store.store import Store
from bundlegen.system import clock
from bundlegen.system.invocation import SPEC, Command, get_invocation
from bundlegen.system.json_model import JsonModel
from bundlegen.system.text import sanitize_line

_COPY_HINT: Final = "copy the file from the host again, without editing it"
_OWN_FILES: Final = (layout.ENROLL_SCRIPT, *layout.CHECKSUM_FILES)
_NEW_KEYS_HINT: Final = f"leave the file out or, for new keys, run {layout.ENROLL_SCRIPT} on the host again"


class Enrollment(JsonModel):
    """The public keys that a host has generated (HOST.enroll.json). Only cluster, host and keys are signed."""

    format: Literal[1]
    kind: Literal["enrollment"]
    cluster: str
    host: str
    machine_id: str = ""
    verifier: str = Field(
        default="",
        pattern=r"^([0-9a-f]{64})?$",
        description="the checksum of the signer and the keys with which a new host verifies bundles, or empty",
    )
    offered_keys: tuple[HostKey, ...] = Field(alias="keys", max_length=16)


class EnrolledHost(NamedTuple):
    """The result of importing one host's file. ``is_new`` is false if the store already had this enrollment."""

    host: str
    file: str
    public_keys: KeySet
    is_new: bool = True
    verifier: str = ""


def read_enrollments(paths: Sequence[Path]) -> tuple[list[HostFile], list[UnusedFile]]:
    """Return the enrollments in files, archives and directories, and the other files that bundlegen did not write.

    Raises:
        UsageError: A path cannot be read, or a directory contains no enrollment.
        VerificationError: An enrollment is damaged, or a file that was specified is not one.
    """
    hint = f"specify the HOST{layout.ENROLLMENT_SUFFIX} files from the hosts, or a directory that contains them"
    files = read_host_files(paths, "enrollment", hint)
    _raise_problems(
        [_make_problem(file.name, file.reason, _COPY_HINT) for file in files.damaged]
        + [_make_problem(file.name, file.reason, _suggest_other_file(file)) for file in files.unexpected]
    )
    return files.documents, [file for file in files.unused if Path(file.name).name not in _OWN_FILES]


def _suggest_other_file(file: UnusedFile) -> str:
    if file.kind == "receipt":
        return f"import receipts with: {Command('reconcile', 'CHANGE', 'RECEIPT', '--pki', get_invocation().pki)}"
    return f"run {layout.ENROLL_SCRIPT} on each host, and import the HOST{layout.ENROLLMENT_SUFFIX} that it writes"


def separate_outdated(files: Sequence[HostFile], history: History) -> tuple[list[HostFile], list[HostFile]]:
    """Return the files to import, and those that repeat an enrollment which a change or a newer one has ended.

    A drive keeps the files of earlier visits. If it has no others, they are all returned for the import, which refuses
    them, because the operator then believes that a host has new keys.
    """
    offers = [offer for file in files if (offer := _read_unverified_offer(file)) is not None]
    imported = [offer for offer in offers if _was_imported(offer, history)]
    hosts_with_new_keys = {offer.host for offer in offers if offer not in imported}
    names = {
        offer.file
        for offer in imported
        if offer.host in hosts_with_new_keys or not _is_current_enrollment(offer, history)
    }
    remaining = [file for file in files if file.name not in names]
    return (remaining, [file for file in files if file.name in names]) if remaining else (list(files), [])


def _read_unverified_offer(file: HostFile) -> EnrolledHost | None:
    try:
        enrollment = _parse_enrollment(file)
    except _RefusedFileError:
        return None
    return EnrolledHost(enrollment.host, file.name, {key.name: key.public_key for key in enrollment.offered_keys})


def _was_imported(offer: EnrolledHost, history: History) -> bool:
    return any(known.public_keys == offer.public_keys for known in history.key_offers_by_host.get(offer.host, ()))


def import_enrollments(pki: Path, cluster: Cluster, files: Iterable[HostFile]) -> tuple[EnrolledHost, ...]:
    """Validate enrollments, and add their public keys to the history.

    Nothing is imported unless every file is valid.

    Raises:
        VerificationError: A file was refused. The error has one problem for each such file.
        ConflictError: The store has no history that the keys could be added to.
    """
    hosts = {host.name: host for host in cluster.all_hosts}
    offers: dict[str, EnrolledHost] = {}
    problems = []
    for file in files:
        try:
            offer = _validate_file(file, cluster, hosts)
        except _RefusedFileError as error:
            problems.append(_make_problem(file.name, error.message, error.hint))
            continue
        first = offers.setdefault(offer.host, offer)
        if first.public_keys != offer.public_keys:
            message = f"has other keys for {offer.host} than {first.file}"
            problems.append(_make_problem(file.name, message, "leave out the file that is outdated"))
    _raise_problems(problems)

    with Store.open(pki, cluster.name) as store:
        history = store.load_history()
        results = tuple(
            offer._replace(is_new=not _is_current_enrollment(offer, history))
            for offer in (offers[name] for name in hosts if name in offers)
        )
        _raise_problems(_find_reused_keys([offer for offer in results if offer.is_new], KnownKeys(store.path, history)))
        entries = [
            HostKeysEntry(
                host=result.host,
                time=clock.now(),
                public_keys=dict(result.public_keys),
                verifier=result.verifier,
            )
            for result in results
            if result.is_new
        ]
        if entries:
            history_file.append_history(store.path, entries)
    return results


def record_stolen_keys(pki: Path, cluster: str, hosts: Sequence[str]) -> None:
    """Note in the history that someone else may have every key that the store knows for ``hosts``.

    Raises:
        ConflictError: The store knows no keys of a host. Nothing is recorded then.
    """
    history = history_file.load_history(pki / cluster)
    known = {*history.key_offers_by_host, *(host for change in history.changes for host in change.public_keys)}
    if unknown := [host for host in hosts if host not in known]:
        raise ConflictError(
            sanitize_line(f"--stolen: the store has no public keys of {', '.join(unknown)}; nothing was changed"),
            hint="check the names; if you have just set pki.keys to host, first build that change: "
            f"{Command('build', SPEC)}",
        )
    with Store.open(pki, cluster) as store:
        history_file.append_history(store.path, [StolenKeysEntry(host=host, time=clock.now()) for host in hosts])


def _is_current_enrollment(offer: EnrolledHost, history: History) -> bool:
    """Return whether the store already has this enrollment. One that has ended is refused as seen before instead."""
    enrollment = find_valid_enrollment(history, history.key_offers_by_host.get(offer.host, ()))
    return enrollment is not None and enrollment.public_keys == offer.public_keys


class _RefusedFileError(VerificationError):
    """One file was refused. The message is worded to follow its name."""


def _validate_file(file: HostFile, cluster: Cluster, hosts: dict[str, AnyHostSpec]) -> EnrolledHost:
    """Return the public keys in an enrollment file, or raise _RefusedFileError."""
    enrollment = _parse_enrollment(file)
    if enrollment.cluster != cluster.name:
        raise _RefusedFileError(
            f"belongs to the cluster {enrollment.cluster[:64]!r}, not to {cluster.name}",
            hint="import it with the specification of that cluster",
        )
    host = hosts.get(enrollment.host)
    if host is None:
        raise _RefusedFileError(
            f"is from {enrollment.host[:64]!r}, which is not a host in the specification",
            hint="add the host to the specification, or leave the file out",
        )
    named_host = Path(file.name).name.lower().partition(layout.ENROLLMENT_SUFFIX)[0]
    if named_host != host.name and named_host in hosts and not file.is_one_of_several:
        raise _RefusedFileError(f"is named after {named_host}, but contains the keys of {host.name}", hint=_COPY_HINT)
    if host.machine_id not in (None, enrollment.machine_id):
        raise _RefusedFileError(
            f"is from a machine with the ID {enrollment.machine_id[:64]!r}, but the machineID of {host.name} is "
            f"{host.machine_id}",
            hint=f"run {layout.ENROLL_SCRIPT} on that machine, or correct machineID in the specification",
        )
    subject = OfferSubject(
        cluster.name, host.name, host.role, cluster.pki.encryption_algorithm, host_keys.ENROLLMENT_CONTEXT
    )
    try:
        offer = [OfferedKey(key.name, key.public_key, key.proof) for key in enrollment.offered_keys]
        keys = host_keys.validate_offer(subject, offer)
        return EnrolledHost(host.name, file.name, keys, verifier=enrollment.verifier)
    except OfferError as error:
        hint = f"write a new {layout.ENROLL_SCRIPT} and run it on {host.name}: {Command('enroll', SPEC)}"
        raise _RefusedFileError(str(error), hint=hint) from error


def _parse_enrollment(file: HostFile) -> Enrollment:
    try:
        return Enrollment.model_validate_json(file.text)
    except ValidationError as error:
        field = ".".join(map(str, error.errors()[0]["loc"])) or "its JSON"
        if field == "format" and isinstance(error.errors()[0]["input"], int):
            raise _RefusedFileError("was written by a newer bundlegen", hint="upgrade bundlegen") from error
        raise _RefusedFileError(f"is damaged: {field} is missing or invalid", hint=_COPY_HINT) from error


def _find_reused_keys(offers: Iterable[EnrolledHost], known: KnownKeys) -> list[Problem]:
    """Return a problem for each offer with a key that the store has seen, or that an earlier offer has."""
    problems = []
    for offer in offers:
        try:
            known.require_unused(offer.public_keys)
        except OfferError as error:
            problems.append(_make_problem(offer.file, str(error), _NEW_KEYS_HINT))
        else:
            known.add(offer.host, offer.public_keys)
    return problems


def _make_problem(file: str, message: str, hint: str) -> Problem:
    return Problem("", "", sanitize_line(f"{file} {message}"), hint)


def _raise_problems(problems: Sequence[Problem]) -> None:
    if problems:
        summary = Problem("", "", "no keys were imported")
        raise VerificationError("enrollment files were refused", problems=[*problems, summary])
