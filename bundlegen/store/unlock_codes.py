"""The unlock codes of sealed bundles, which stay in the store and are never written to ``out/``.

A host's first code is in ``unlock/HOST``, and one that change N brought is in ``unlock/HOST@N``. The history records
which code each change uses. No code is ever overwritten, so that every change can be rebuilt.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from bundlegen.errors import StoreError
from bundlegen.pki import entropy, sealed_keys
from bundlegen.store.entries import FIRST_CODE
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
_FILE_NAME: Final = re.compile(r"([a-z0-9][a-z0-9.-]*)(?:@([1-9][0-9]{0,6}))?")


def get_code_path(store: Path, host: str, number: int) -> Path:
    """Return the file of one of the codes of ``host``."""
    return store / UNLOCK_DIR / (host if number == FIRST_CODE else f"{host}@{number}")


def ensure_unlock_codes(store: Path, numbers: Mapping[str, int]) -> dict[str, str]:
    """Return the code of each host, given its number, and create missing ones. The caller must hold the store's lock.

    Raises:
        StoreError: A code is damaged or accessible to other users.
        OutputError: The disk is full.
    """
    with private_umask(), StagedFiles(store) as staged:
        make_private_dir(store / UNLOCK_DIR)
        require_private_dir(store / UNLOCK_DIR)
        codes = read_unlock_codes(store, numbers)
        for host in (host for host in numbers if host not in codes):
            path = get_code_path(store, host, numbers[host])
            if os.path.lexists(path):
                raise StoreError(f"{path} is damaged", hint="restore it from a backup, or move it out of the store")
            codes[host] = sealed_keys.format_unlock_code(entropy.generate_unlock_secret())
            staged.add_file(path, f"{codes[host]}\n".encode())
        staged.commit()
    return codes


def read_unlock_codes(store: Path, numbers: Mapping[str, int]) -> dict[str, str]:
    """Return the code of each host, given its number. Missing and damaged codes are left out.

    Raises:
        StoreError: A code is accessible to other users.
    """
    if not numbers or not os.path.lexists(store / UNLOCK_DIR):
        return {}
    require_private_dir(store / UNLOCK_DIR)
    codes = {host: _read_code_file(get_code_path(store, host, number)) for host, number in numbers.items()}
    return {host: code for host, code in codes.items() if code}


def get_change_code_numbers(history: History, name: str) -> Mapping[str, int] | None:
    """Return the numbers of the codes of a change, even a withdrawn one, or None if no change has this name."""
    change = history.find_by_name(name) or next((item for item in reversed(history.builds) if item.name == name), None)
    return None if change is None else change.code_numbers


def get_current_code_numbers(history: History) -> dict[str, int]:
    """Return the number of the code that each present or former host had in the last change that gave it one."""
    return {host: number for change in history.changes for host, number in change.code_numbers.items()}


def list_code_files(store: Path) -> list[tuple[str, int]]:
    """Return the host and the number of every code in the store, sorted."""
    directory = store / UNLOCK_DIR
    if not os.path.lexists(directory):
        return []
    require_private_dir(store)
    require_private_dir(directory)
    with translate_os_errors("read", directory):
        matches = [_FILE_NAME.fullmatch(path.name) for path in directory.iterdir()]
    return sorted((match[1], int(match[2] or FIRST_CODE)) for match in matches if match)


def find_lost_codes(store: Path, history: History) -> dict[str, int]:
    """Return the hosts whose latest bundle needs a code that is missing or damaged, with the number of that code."""
    latest = history.latest
    if latest is None:
        return {}
    changes = {host: history.latest_change_for(host) for host in (*latest.members_by_name, *latest.control_planes)}
    changes |= dict.fromkeys(latest.hosts, latest)
    numbers = {
        host: change.code_numbers[host] for host, change in changes.items() if change and host in change.code_numbers
    }
    codes = read_unlock_codes(store, numbers)
    return {host: numbers[host] for host in sorted(numbers) if host not in codes}


def make_missing_codes_error(store: Path, history: History, hosts: Sequence[str], remedy: str = "") -> StoreError:
    """Return the error for hosts whose bundles were sealed with codes that are missing or damaged."""
    command = remedy or make_reissue_command(filter(history.latest_change_for, hosts))
    return StoreError(
        f"{store} has lost the unlock codes with which the bundles of {', '.join(truncate_list(hosts))} were sealed",
        hint=f"{format_missing_files_hint(store)}\nOtherwise, build a change with new codes: {command}",
    )


def _read_code_file(path: Path) -> str:
    try:
        text = read_private_file(path).decode("ascii", "replace").strip()
        sealed_keys.parse_unlock_code(text)
    except (FileNotFoundError, ValueError):
        return ""
    return text
