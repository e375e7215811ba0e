"""The files of a store that its history does not explain.

A failed build leaves unexplained files too, and is no fault of the store. It records them in the ledger first.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import host_cert_requests
from bundlegen.pki.issuance import fingerprint, request_digest
from bundlegen.pki.validation import parse_certificate
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.store import authorities, generated_ca, key_pairs, ledger
from bundlegen.store.history import History
from bundlegen.store.private_files import LEDGER_FILE, read_private_file
from bundlegen.system.console import UrgentWarning
from bundlegen.system.text import sanitize_line

_LEAF_DIR_PATTERN: Final = re.compile(rf"[a-z-]+-[0-9a-f]{{{key_pairs.DIGEST_PREFIX_LENGTH}}}")


def list_unexplained_directories(store: Path, history: History) -> list[Path]:
    """Return the directories of the CAs and key pairs that neither a change nor a failed build has left."""
    # The directories are listed first, because a build that runs at the same time writes the ledger first.
    cas = dict(_list_rotated_cas(store))
    leaves = [path for path in store.glob(f"{key_pairs.HOSTS_DIR}/*/*") if _LEAF_DIR_PATTERN.fullmatch(path.name)]
    recorded = ledger.load_ledger(store / LEDGER_FILE)
    if not history.builds or not recorded.fingerprints:
        return []
    used_cas = {ca for build in history.builds for ca in build.cas}
    unexplained_cas = [
        directory
        for directory, ca in cas.items()
        if ca not in used_cas
        # A failed build had at most the next number.
        and (ca not in recorded.issuers or int(directory.name.rpartition("-")[2]) > history.next_number)
    ]
    requests = {str(digest)[: key_pairs.DIGEST_PREFIX_LENGTH] for digest in recorded.expiries_by_request}
    unrecorded = [path for path in leaves if path.name.rpartition("-")[2] not in requests]
    return [*unexplained_cas, *sorted(_exclude_used_leaves(store, history, unrecorded))]


def list_ledger_warnings(store: Path, history: History) -> Iterator[UrgentWarning]:
    """Yield a warning if the newest certificate is in no change, and its release kept no copies of the history."""
    entry = ledger.load_ledger(store / LEDGER_FILE).last_entry
    if not history.builds or entry is None or entry["host"] is None or "bundlegen" in entry:
        return
    directory = key_pairs.leaf_dir_for_digest(store, entry["host"], entry["name"], str(entry.get("request")))
    if _exclude_used_leaves(store, history, [directory]):
        is_known_ca = any(entry.get("issuer") in build.cas for build in history.builds)
        yield UrgentWarning(
            sanitize_line(
                f"{store} has certificates from {entry['time']}{'' if is_known_ca else ' and a newer CA'} that no "
                "change in its history uses. That is harmless if a build failed then. Otherwise, a merge or a backup "
                "has dropped a change from the history: run no new bundle until you have the copy that built it"
            )
        )


def _list_rotated_cas(store: Path) -> Iterator[tuple[Path, str]]:
    """Yield the directory and the fingerprint of each later CA. Damage is reported by the commands that need the CA."""
    for directory in generated_ca.list_ca_dirs(store):
        if directory.name == key_pairs.CA_DIR:
            continue
        for name in (generated_ca.CERTIFICATE_FILE, authorities.EXTERNAL_CA_FILE):
            with suppress(FileNotFoundError, StoreError, ValueError):
                yield directory, fingerprint(parse_certificate(read_private_file(directory / name)))


def _exclude_used_leaves(store: Path, history: History, directories: Collection[Path]) -> set[Path]:
    """Return the directories whose key pairs no change uses. Parsing a specification is slow, so this stops early."""
    remaining = set(directories)
    for build in reversed(history.builds):
        hosts = {directory.parent.name for directory in remaining}
        if not hosts:
            break
        cluster = parse_recorded_spec(build)
        for host in (host for host in cluster.all_hosts if host.name in hosts):
            generation, keys = build.cert_generations.get(host.name, 0), build.public_keys.get(host.name, {})
            remaining -= {
                key_pairs.leaf_dir_for_digest(store, host.name, request.name, request_digest(request, issuer))
                for request in host_cert_requests(cluster, host, generation, keys)
                for issuer in build.cas
            }
    return remaining
