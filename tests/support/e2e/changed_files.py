"""Comparison of the files that a change record lists with those that its bundles really change."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from bundlegen.record.difference_subject import SubjectKind, parse_subject
from bundlegen.record.files import load_change_record
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.record.tables import list_generated_files
from tests.e2e.rig.host import Host
from tests.e2e.rig.tree import Tree

# The record describes these in one paragraph: the state directory, etcd's data, and the links that enable units.
# useradd also has a lock file, and keeps the previous version of the files that it edits.
UNLISTED = re.compile(
    r"/var/lib/(bundlegen/|etcd[./]).*|/etc/systemd/system/[^/]+\.(wants|requires)/.*|/etc/(\.pwd\.lock|[a-z]+-)"
)


def read_files(host: Host) -> Tree:
    """Return the files on a host's disk, apart from what the operator has copied to /root."""
    tree = host.snapshot(without=["/root"], times=False)
    return {
        path: entry
        for path, entry in tree.items()
        if entry.kind in ("file", "link", "removed") and not UNLISTED.fullmatch(path)
    }


def list_all_files(record: ChangeRecord, host: RecordHost) -> set[str]:
    """Return the files that the record lists for a new host."""
    return {*(file.path for file in host.files if file.placed), *list_generated_files(record, host)}


def list_changed_files(record: ChangeRecord, name: str) -> set[str]:
    """Return the files that the record lists as replaced or removed on an existing host."""
    [compared] = (host for host in record.compared_with.hosts if host.name == name)
    subjects = (parse_subject(difference) for difference in compared.changes if not difference.new)
    removed = (subject.name for subject in subjects if subject.kind is SubjectKind.FILE)
    return {*(file.path for file in compared.files), *(path for path in removed if path.startswith("/"))}


@contextmanager
def comparing_files(
    change: Path, hosts: Mapping[str, Host], mismatches: list[str], *, new: Collection[str] = ()
) -> Iterator[None]:
    """Add to ``mismatches`` where the block changes other files on a host than the record says.

    The ``new`` hosts get or lose all of their files, although they may have some of them already, or keep some.
    """
    record = load_change_record(change)
    before = {host.name: read_files(hosts[host.name]) for host in record.hosts}
    yield
    text = "".join(file.read_text() for file in change.glob("CHANGE*.md"))
    for host in record.hosts:
        old, current = before[host.name], read_files(hosts[host.name])
        changed = {path for path in old.keys() | current.keys() if old.get(path) != current.get(path)}
        listed = list_all_files(record, host) if host.name in new else list_changed_files(record, host.name)
        print(f"{change.name} on {host.name}: {len(changed)} files changed, {len(listed)} listed")
        untouched = listed - changed - (old.keys() if host.name in new else set())
        omitted = {path for path in changed if path not in listed or path not in text}
        for problem, paths in (("omits", omitted), ("wrongly lists", untouched)):
            if paths:
                mismatches.append(f"{change.name} {problem} files of {host.name}: {sorted(paths)}")
                print(mismatches[-1])
