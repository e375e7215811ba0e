"""The files that a store lacks, or has in an earlier form, although its history needs them.

They are the files of the hosts' current certificates and bundles, and those from which the latest change is rebuilt.
The files of older changes are left out, because no command could clear a warning about them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from bundlegen.errors import MissingFilesError
from bundlegen.pki.catalog import host_cert_requests
from bundlegen.pki.issuance import request_digest
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.store import authorities, generated_ca, key_pairs, signing_keys, unlock_codes
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.private_files import LEDGER_FILE
from bundlegen.store.store_json import StoreInfo
from bundlegen.store.ways_out import format_missing_files_hint, format_move, make_reissue_command
from bundlegen.system.console import UrgentWarning
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list


class MissingFiles(NamedTuple):
    """The paths of the missing files, relative to the store, and the warnings that name them."""

    paths: tuple[str, ...] = ()
    warnings: tuple[UrgentWarning, ...] = ()


def find_missing_files(store: Path, info: StoreInfo, history: History) -> MissingFiles:
    """Return the missing files. A missing file of an active CA makes the whole store unreadable instead."""
    latest = history.latest
    if latest is None:
        return MissingFiles()
    previous = history.changes[-2] if len(history.changes) > 1 else None
    current_hosts = {*latest.members_by_name, *latest.control_planes}
    leaves = _find_missing_leaves(store, latest, current_hosts)
    if previous is not None and (leaving_hosts := latest.hosts.keys() - current_hosts):
        leaves |= _find_missing_leaves(store, previous, leaving_hosts)
    without_code = unlock_codes.find_lost_codes(store, history)
    needed = dict.fromkeys((store / LEDGER_FILE, *_list_needed_ca_files(store, info, history, latest, previous)))
    others = [path for path in needed if not path.exists()]

    hint, warnings = format_missing_files_hint(store), []
    if leaves:
        command = make_reissue_command(host for host in leaves if host in current_hosts)
        # A renewal refuses a key pair that is only partly there.
        incomplete = sorted({path.parent for paths in leaves.values() for path in paths if path.parent.exists()})
        move = f"{format_move(incomplete, store.parent)} && " if incomplete else ""
        warnings.append(
            f"{store} lacks the certificates or keys of {latest.name} for {', '.join(truncate_list([*leaves]))}; "
            f"{hint}\nOtherwise, issue new certificates: {move}{command}"
        )
    if without_code:
        error = unlock_codes.make_missing_codes_error(store, history, [*without_code])
        warnings.append(f"{error.message}; {error.hint}")
    other_names = [str(path.relative_to(store)) for path in others]
    if others:
        warnings.append(f"{store} lacks {', '.join(other_names)}, which {latest.name} was built from; {hint}")
    names = [str(path.relative_to(store)) for paths in leaves.values() for path in paths]
    names += [str(unlock_codes.get_code_path(Path(), *code)) for code in without_code.items()]
    if not signing_keys.load_keys(store).keys() >= set(latest.signing_keys):
        names.append(signing_keys.KEYS_DIR)
        warnings.append(
            f"{signing_keys.describe_lost_keys(store, latest)}; {signing_keys.format_lost_keys_hint(store)}"
        )
    return MissingFiles(tuple(sorted((*names, *other_names))), tuple(map(UrgentWarning, warnings)))


def list_plain_key_warnings(store: Path, info: StoreInfo, history: History) -> Iterator[UrgentWarning]:
    """Yield a warning if the key of the signing CA was encrypted and no longer is, as after ``git checkout``."""
    if not history.has_encrypted_signer:
        return
    path = authorities.ca_certificate_path(store, info, history.encrypted_ca)
    if path is None or path.name != generated_ca.CERTIFICATE_FILE:
        return
    ca = generated_ca.load_generated_ca(path.parent)
    if ca is not None and not ca.is_encrypted:
        yield UrgentWarning(
            f"{path.with_name(generated_ca.KEY_FILE)} is not encrypted, although the cluster had that protection. "
            f"To encrypt it, run: {Command('encrypt-ca-key', SPEC)}"
        )


def _find_missing_leaves(store: Path, change: HistoryEntry, hosts: Collection[str]) -> dict[str, list[Path]]:
    """Return the missing certificates and keys that ``change`` gave to ``hosts``, by host."""
    cluster, missing = parse_recorded_spec(change), {}
    for host in (host for host in cluster.all_hosts if host.name in hosts):
        public_keys = change.public_keys.get(host.name, {})
        names = key_pairs.LEAF_FILES[:1] if public_keys else key_pairs.LEAF_FILES
        directories = (
            key_pairs.leaf_dir_for_digest(store, host.name, request.name, request_digest(request, change.cas[-1]))
            for request in host_cert_requests(cluster, host, change.cert_generations.get(host.name, 0), public_keys)
        )
        files = (directory / name for directory in directories for name in names)
        if paths := [path for path in files if not path.exists()]:
            missing[host.name] = paths
    return missing


def _list_needed_ca_files(
    store: Path, info: StoreInfo, history: History, latest: HistoryEntry, previous: HistoryEntry | None
) -> Iterator[Path]:
    """Yield the cross certificates in use, and the files of the CAs that the record of ``latest`` is compared with."""
    changes = [latest] if previous is None else [latest, previous]
    cross_signed = {change.cas[-1] for change in changes if len(change.cas) > 1}
    if history.members_trusting_previous_ca or history.before_change(latest.number).members_trusting_previous_ca:
        cross_signed |= {change.cas[-1] for change in history.changes if len(change.cas) > 1} & {latest.cas[-1]}
    for fingerprint in dict.fromkeys(ca for change in changes for ca in change.cas):
        try:
            path = authorities.ca_certificate_path(store, info, fingerprint)
        except MissingFilesError:
            number = next(change.number for change in history.builds if fingerprint in change.cas)
            yield authorities.rotated_ca_dir(store, number)
            continue
        if path is None:
            continue
        yield path
        if path.name == generated_ca.CERTIFICATE_FILE:
            yield path.with_name(generated_ca.KEY_FILE)
        if fingerprint in cross_signed:
            yield path.with_name(authorities.CROSS_CERT_FILE)
