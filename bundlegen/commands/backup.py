"""The ``backup`` command."""

from __future__ import annotations

import os
from pathlib import Path

from bundlegen.commands.arguments import Arguments, resolve_cluster_name
from bundlegen.commands.cluster_spec import use_cluster_spec
from bundlegen.errors import EXIT_OK, BundlegenError, StoreError, UsageError, VerificationError
from bundlegen.record.formatting import join_with_and
from bundlegen.spec.load import load_existing_spec
from bundlegen.store.backup import collect_backup, note_backup, write_backup
from bundlegen.store.backup_restore import restore_backup
from bundlegen.store.backup_state import has_current_backup
from bundlegen.store.discovery import is_store
from bundlegen.store.history_file import load_history_or_inherit
from bundlegen.store.passphrase_file import BACKUP_PASSPHRASE
from bundlegen.store.passphrases import Passphrases
from bundlegen.system.console import Console
from bundlegen.system.invocation import format_backup_command
from bundlegen.system.prose import mark_command
from bundlegen.system.text import sanitize_line


def run(arguments: Arguments, console: Console) -> int:
    """Write a backup, restore one, or check that a store has a current one."""
    if sum(map(bool, (arguments.specs, arguments.restore, arguments.check))) > 1:
        raise UsageError(
            "give only one of FILE, --restore FILE and --check CLUSTER", hint="see: bundlegen backup --help"
        )
    if arguments.check:
        _check(arguments.pki / resolve_cluster_name(arguments.check), console)
    elif arguments.restore:
        _restore(arguments.restore, arguments, console)
    else:
        _write(arguments, console)
    return EXIT_OK


def _write(arguments: Arguments, console: Console) -> None:
    spec = load_existing_spec(arguments.spec)
    if arguments.file is None:
        raise UsageError(
            "backup needs FILE", hint=f"for example, run: {mark_command(format_backup_command(spec.cluster.name))}"
        )
    passphrases = Passphrases(arguments.passphrase_file, kind=BACKUP_PASSPHRASE)
    store, backup = arguments.pki / spec.cluster.name, collect_backup(spec, arguments.pki)
    write_backup(arguments.file, backup, store, passphrases)
    if os.access(store, os.W_OK):
        try:
            note_backup(store, backup)
        except BundlegenError as error:
            console.warn(f"the backup is complete, but the store has no note of it: {error.message}")
    saved = [str(store), *(backup.index.relocated.get(name, name) for name in backup.site_files)]
    lines = [
        f"Wrote {arguments.file}, and checked that it opens. It has {join_with_and(saved)}.",
        f"It does not have {join_with_and(['the snapshots of etcd', *backup.index.omitted])}.",
        "Copy it to another machine, and keep its passphrase in another place.",
    ]
    console.print_summary(map(sanitize_line, lines))


def _restore(path: Path, arguments: Arguments, console: Console) -> None:
    backup = restore_backup(path, arguments.pki, Passphrases(arguments.passphrase_file, kind=BACKUP_PASSPHRASE))
    index, store = backup.index, arguments.pki / backup.index.cluster
    latest = load_history_or_inherit(store).latest
    lines = [f"Restored {join_with_and([str(store), *backup.site_files])} from the backup of {index.created}."]
    if latest is not None:
        lines.append(f"Its latest change is {latest.name}. If a host has run a later one, find a newer backup.")
    lines += (
        f"{name} was {original}. Move it there, or edit {index.spec}." for name, original in index.relocated.items()
    )
    if index.omitted:
        lines.append(f"The backup does not have {join_with_and(index.omitted)}.")
    console.print_summary(map(sanitize_line, lines))


def _check(store: Path, console: Console) -> None:
    if not is_store(store):
        raise StoreError(f"there is no store in {store}", hint="use --pki to select the directory that contains it")
    if not has_current_backup(store):
        with use_cluster_spec(store.name):
            raise VerificationError(
                f"{store} has no current backup", hint=f"run: {mark_command(format_backup_command(store.name))}"
            )
    console.print_summary(f"{store} has not changed since its last backup.")
