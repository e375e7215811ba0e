"""Detection of store files that version control, an encryption tool or an editor has altered."""

from __future__ import annotations

import codecs
import os
from pathlib import Path
from typing import Final

from bundlegen.errors import StoreError
from bundlegen.system.file_types import detect_encryption
from bundlegen.system.invocation import quote_path
from bundlegen.system.prose import mark_command

_ENCRYPTED_SUFFIXES: Final = (".age", ".asc", ".enc", ".gpg", ".secret")


class StoreNotReadyError(StoreError):
    """A file is not damaged, but must first be decrypted, downloaded, merged or made private."""


def normalize_text(content: bytes) -> bytes:
    """Return text without the byte order mark and the line ends of Windows."""
    return content.removeprefix(codecs.BOM_UTF8).replace(b"\r\n", b"\n")


def require_checked_out(path: Path, content: bytes) -> None:
    """Raise StoreError if a file is intact, but a tool has yet to decrypt, download or merge it."""
    if tool := detect_encryption(content):
        hint = "decrypt the files of the store with that tool, and run the command again"
        if tool == "git-crypt":
            hint = "in that repository, run: " + mark_command("git-crypt unlock")
        tools = "transcrypt or OpenSSL" if tool == "OpenSSL" else tool
        raise StoreNotReadyError(f"{path} is still encrypted by {tools}", hint=hint)
    if content.startswith(b"version https://git-lfs"):
        hint = "in that repository, run: " + mark_command("git lfs pull")
        raise StoreNotReadyError(f"{path} is only a Git LFS pointer", hint=hint)
    if content.startswith(b"<<<<<<<") or b"\n<<<<<<<" in content:
        hint = (
            "two copies of the store have each written it; run git merge --abort or git rebase --abort, and continue "
            "with the copy whose changes the hosts have run"
        )
        if path.suffix == ".jsonl":
            hint = (
                "keep the lines of both sides, so that bundlegen can tell whether they agree: "
                f"sed -i '/^[<|=>]/d' {quote_path(path.parent)}/*.jsonl"
            )
        raise StoreNotReadyError(f"{path} has an unresolved merge conflict", hint=hint)


def require_no_encrypted_copy(path: Path) -> None:
    """Raise StoreError if a missing file exists in encrypted form, as git-secret and BlackBox keep it."""
    for suffix in _ENCRYPTED_SUFFIXES:
        if os.path.lexists(f"{path}{suffix}"):
            raise StoreNotReadyError(
                f"{path} is still encrypted, as {path.name}{suffix}",
                hint="decrypt the files of the store, and run the command again",
            )
