"""The unlock codes of sealed bundles. Each host has one, which stays in the store and is never written to ``out/``."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from bundlegen.errors import StoreError
from bundlegen.pki import entropy, sealing
from bundlegen.store.history import History
from bundlegen.store.private_files import (
    StagedFiles,
    make_private_dir,
    private_umask,
    read_private_file,
    require_private_dir,
    translate_os_errors,
)
from bundlegen.store.ways_out import format_missing_files_hint, make_reissue_command
from bundlegen.system.text import truncate_list

UNLOCK_DIR: Final = "unlock"


def ensure_unlock_codes(store: Path, hosts: Iterable[str]) -> dict[str, str]:
    """Return the unlock code of each host, creating missing codes. The caller must hold the store's lock.

    Raises:
        StoreError: A code is damaged or accessible to other users.
        OutputError: The disk is full.
    """
    directory, codes = store / UNLOCK_DIR, {}
    with private_umask(), StagedFiles(store) as staged:
        make_private_dir(directory)
        require_private_dir(directory)
        for host in hosts:
            try:
                codes[host] = _read_unlock_code(directory / host)
            except FileNotFoundError:
                codes[host] = sealing.format_unlock_code(entropy.generate_unlock_secret())
                staged.add_file(directory / host, f"{codes[host]}\n".encode())
        staged.commit()
    return codes


def read_unlock_codes(store: Path, hosts: Iterable[str]) -> dict[str, str]:
    """Return the unlock codes that the store has of ``hosts``, or raise StoreError if one is damaged or not private."""
    paths = [store / UNLOCK_DIR / host for host in hosts if has_unlock_code(store, host)]
    if paths:
        require_private_dir(store / UNLOCK_DIR)
    return {path.name: _read_unlock_code(path) for path in paths}


def has_unlock_code(store: Path, host: str) -> bool:
    """Return whether the store has a file with the unlock code of ``host``."""
    return os.path.lexists(store / UNLOCK_DIR / host)


def list_hosts_without_code(store: Path, history: History) -> list[str]:
    """Return the hosts whose latest bundle is sealed with a code that the store lacks."""
    latest = history.latest
    if latest is None:
        return []
    changes = {host: history.latest_change_for(host) for host in (*latest.members_by_name, *latest.control_planes)}
    changes |= dict.fromkeys(latest.hosts, latest)
    sealed = (host for host, change in changes.items() if change is not None and change.request.seal)
    return sorted(host for host in sealed if not has_unlock_code(store, host))


def make_missing_codes_error(store: Path, history: History, hosts: Sequence[str]) -> StoreError:
    """Return the error for hosts whose bundles were sealed with codes that the store lacks."""
    command = make_reissue_command(filter(history.latest_change_for, hosts), is_sealed=True)
    return StoreError(
        f"{store} lacks the unlock codes with which the bundles of {', '.join(truncate_list(hosts))} were sealed",
        hint=f"{format_missing_files_hint(store)}\nOtherwise, build a change with new codes: {command}",
    )


def load_unlock_codes(store: Path) -> dict[str, str]:
    """Return all unlock codes in the store by host name.

    Raises:
        StoreError: There are no codes, or one is damaged or accessible to other users.
    """
    directory = store / UNLOCK_DIR
    if not os.path.lexists(directory):
        raise StoreError(
            f"{store} has no unlock codes",
            hint="add --seal to the command that builds the next change, or set pki.seal: true",
        )
    require_private_dir(store)
    require_private_dir(directory)
    with translate_os_errors("read", directory):
        hosts = sorted(path.name for path in directory.iterdir() if not path.name.startswith("."))
    return {host: _read_unlock_code(directory / host) for host in hosts}


def _read_unlock_code(path: Path) -> str:
    text = read_private_file(path).decode("ascii", "replace").strip()
    try:
        sealing.parse_unlock_code(text)
    except ValueError:
        raise StoreError(f"{path} is damaged", hint="restore it from a backup") from None
    return text
