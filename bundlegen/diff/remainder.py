"""The further comparison of two bundles, for ``bundlegen diff``. No I/O.

``diff.bundles`` compares what an operator chooses: settings, flags, certificates and images. That suffices for a change
record, whose bundles bundlegen has just generated from those choices. A bundle that is given to ``diff`` may have been
edited, so this module also compares the self-extraction script (the stub), the rest of bundle.conf and every file.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from bundlegen import layout
from bundlegen.bundle import conf, stub
from bundlegen.bundle.entry import sha256
from bundlegen.diff.bundles import diff_bundles, list_files_with_detailed_differences
from bundlegen.reader import known_scripts
from bundlegen.reader.bundle_file import Bundle
from bundlegen.record.comparison import ComparedHost, HostDifference
from bundlegen.record.difference_subject import DifferenceSubject, SubjectKind, parse_subject

_ROUTINE_KEYS: Final = frozenset(
    """OPERATION CHANGE CHANGE_NUMBER AFTER_CHANGE REQUIRED_CHANGE CHANGE_ID KNOWN_CHANGE_IDS WITHDRAWN_CHANGE_IDS
    HISTORY_STARTED_AT SUPERSEDED_NUMBER ISSUED_AT NOT_BEFORE NOT_AFTER MEMBERS MEMBERS_BEFORE INITIAL_CLUSTER
    METRICS_URL ETCD_FLAGS""".split()  # noqa: SIM905
)
"""The keys of bundle.conf that differ between any two changes, or that repeat a difference that is shown."""
_DATA_FILES: Final = (
    *(layout.BUNDLE_CONF, layout.SPEC_FILE, layout.ITEMS),
    *(layout.IMAGE_LIST, layout.IMAGE_PIECES, layout.BINARY_PIECES),
)


def diff_bundles_completely(old: Bundle, new: Bundle) -> ComparedHost:
    """Return the result of ``diff_bundles``, and every other difference that can affect what runs as root."""
    host = diff_bundles(old, new)
    # A file needs no row of its own if a row already has its new checksum or explains it, or if it is only data.
    checksums = {line.sha256 for line in new.manifest}
    explained = {parse_subject(difference).name for difference in host.changes if difference.new in checksums}
    explained |= {*list_files_with_detailed_differences(old, new), *filter(_is_data, new.destinations)}
    changes = (
        *host.changes,
        *_diff_stubs(old, new),
        *_diff_conf(old, new, skipped={*conf.DIFF_LABELS, *_ROUTINE_KEYS}),
        *_diff_checksums(old, new, skipped=explained),
    )
    return host.model_copy(update={"changes": changes})


def diff_bundles_exactly(old: Bundle, new: Bundle) -> ComparedHost:
    """Return why two bundles are not identical although :func:`diff_bundles_completely` has found no difference.

    The answer is the first of these that differs: the routine keys of bundle.conf, the data files, or MANIFEST itself.
    """
    changes = (*_diff_conf(old, new, skipped=()),) or (*_diff_checksums(old, new, skipped=()),)
    if not changes and old.digest != new.digest:
        changes = (_make_difference(SubjectKind.FILE, layout.MANIFEST, old.digest, new.digest),)
    return ComparedHost(name=new.owner, changes=changes, restarts=())


def _is_data(path: str) -> bool:
    """Return whether a file is no code, and differs whenever a setting or a certificate does."""
    is_pki = path.startswith((f"{layout.PKI_DIR}/", f"{layout.SEALED_DIR}/")) and path.endswith((".crt", ".key"))
    return is_pki or path in _DATA_FILES


def _make_difference(kind: SubjectKind, name: str, old: str, new: str) -> HostDifference:
    return HostDifference(what=DifferenceSubject(kind, name).to_identifier(), old=old, new=new)


def _diff_stubs(old: Bundle, new: Bundle) -> Iterator[HostDifference]:
    old_stub, new_stub = _identify_stub(old), _identify_stub(new)
    if old_stub != new_stub:
        yield _make_difference(SubjectKind.SETTING, "self-extraction script", old_stub, new_stub)


def _identify_stub(bundle: Bundle) -> str:
    """Return a text that is the same for the stubs that bundlegen generates from one template."""
    if known_scripts.check_stub(bundle):
        return f"UNKNOWN script {sha256(bundle.stub)}"
    template = stub.recover_stub_template(bundle.stub)
    return f"makeself {stub.detect_makeself_version(template)}, template {sha256(template.encode())[:16]}"


def _diff_conf(old: Bundle, new: Bundle, skipped: Collection[str]) -> Iterator[HostDifference]:
    for key in {**old.conf, **new.conf}:
        old_value, new_value = old.conf.get(key, ""), new.conf.get(key, "")
        if key not in skipped and old_value != new_value:
            yield _make_difference(SubjectKind.SETTING, f"{layout.BUNDLE_CONF} {key}", old_value, new_value)


def _diff_checksums(old: Bundle, new: Bundle, skipped: Collection[str]) -> Iterator[HostDifference]:
    old_checksums = {line.destination: line.sha256 for line in old.manifest}
    for line in new.manifest:
        old_checksum = old_checksums.get(line.destination, line.sha256)
        if line.destination not in skipped and old_checksum != line.sha256:
            yield _make_difference(SubjectKind.FILE, line.destination, old_checksum, line.sha256)
