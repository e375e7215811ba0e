"""The unlock codes of sealed bundles. Each host has one, which stays in the store and is never written to ``out/``."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from bundlegen.errors import StoreError
from bundlegen.pki import entropy, sealing
from bundlegen.store.private_files import (
    StagedFiles,
    make_private_dir,
    private_umask,
    read_private_file,
    require_private_dir,
    translate_os_errors,
)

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
