"""The unlock codes of sealed bundles: one per host, made once, kept in the store beside the keys, never in ``out/``."""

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
    """The code of each host, made if there is none yet. Needs the store's lock. Raises StoreError if one is damaged or
    open to others, OutputError if there is no space."""
    folder, codes = store / UNLOCK_DIR, {}
    with private_umask(), StagedFiles(store) as intake:
        make_private_dir(folder)
        require_private_dir(folder)
        for host in hosts:
            try:
                codes[host] = _read(folder / host)
            except FileNotFoundError:
                codes[host] = sealing.format_unlock_code(entropy.generate_unlock_secret())
                intake.add_file(folder / host, f"{codes[host]}\n".encode())
        intake.commit()
    return codes


def load_unlock_codes(store: Path) -> dict[str, str]:
    """Every code in the store by host. Raises StoreError if there is none, or as :func:`codes_for`."""
    folder = store / UNLOCK_DIR
    if not os.path.lexists(folder):
        raise StoreError(f"{store} has no unlock codes", hint="they are made by: bundlegen build --seal")
    require_private_dir(store)
    require_private_dir(folder)
    with translate_os_errors("read", folder):
        hosts = sorted(path.name for path in folder.iterdir())
    return {host: _read(folder / host) for host in hosts}


def _read(path: Path) -> str:
    text = read_private_file(path).decode("ascii", "replace").removesuffix("\n")
    try:
        sealing.parse_unlock_code(text)
    except ValueError:
        raise StoreError(f"{path} is damaged", hint="restore it from a backup") from None
    return text
