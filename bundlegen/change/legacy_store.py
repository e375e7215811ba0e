"""A store that bundlegen 0.1 made knows certificates, and no change: it has run one build, which was ``create``.

What that was built from is not written down. So the first build takes the specification for it, if nothing that is
known says otherwise: the certificates in the store, and the record in the change folder where that is still there.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.errors import ConflictError, UsageError, VerificationError
from bundlegen.record import files
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.store.entries import Request
from bundlegen.store.ledger import REASON_LOST
from bundlegen.system.text import truncate_list
from bundlegen.verify.reader import read_bundle

_SHOWN: Final = 4
_SAID: Final = {"KUBELET_BINARY": "kubelet.binary", "MACHINE_ID": "machineID"}
"""The fields that bundle.conf alone shows, by its keys: the drop-in is another one now whatever they say."""
_HINT: Final = "put the specification back to what create was built from, build once, and make the change then"


def load_first_record(folder: Path, cluster: str) -> ChangeRecord | None:
    """The record in ``folder``; None if it holds none of this cluster's first change."""
    try:
        found = files.load_change_record(folder)
    except (UsageError, VerificationError):
        return None
    return found if (found.cluster, found.change) == (cluster, layout.FIRST_CHANGE) else None


def request_from_record(record: ChangeRecord) -> Request:
    """What shaped it beside the specification: to make it again without ``--seal`` would lay its keys open."""
    split, extension = None, ""
    for part in record.hosts[0].parts[:1]:
        number, _, extension = part.name.removeprefix(f"{record.hosts[0].bundle}.").partition(".")
        split = part.size if number.isdecimal() else None
        extension = extension if split else number
    return Request(
        seal=record.sealed,
        signed=record.signed,
        base=record.base is not None,
        shared_images=record.images is not None,
        split=split,
        extension=extension,
    )


def require_original_spec(store: Path, issue: Iterable[str], found: ChangeRecord | None, *, asked: bool) -> None:
    """Whether the specification can be that of ``create``.

    ``issue``: which certificates it would have issued; those that the store has lost may be, if the build was killed.
    ``asked``: the user says that it is. Raises ConflictError.
    """
    lacking = tuple(issue)
    edited = [each for each in lacking if not each.endswith(REASON_LOST)]
    before = f"{store} was made by bundlegen 0.1, which did not write down what it built from"
    if edited:
        raise ConflictError(
            f"{before}, and this specification is another one: {'; '.join(truncate_list(edited))}", hint=_HINT
        )
    if lacking and found is not None:
        hint = "put them back, or restore the store from a backup; then build once, and renew makes new ones"
        raise ConflictError(f"{store} lacks certificates: {'; '.join(truncate_list(lacking))}", hint=hint)
    if found is None and not asked:
        raise ConflictError(
            f"{before}, and the folder of its change is not in --output",
            hint=f"if this specification is the one, unedited, say so: --change {layout.FIRST_CHANGE}; if there were "
            "changes after it, restore changes.jsonl from a backup",
        )


def require_matching_bundles(folder: Path, found: ChangeRecord, plans: Iterable[BundlePlan]) -> tuple[str, ...]:
    """Warnings. Raises ConflictError if the record, or a bundle in ``folder``, has something else than these plans."""
    planned = {plan.host: plan for plan in plans}
    wrong = [f"{host} was not in it" for host in sorted(planned.keys() - {host.name for host in found.hosts})]
    gone = []
    for host in found.hosts:
        conf = _conf(folder / host.bundle)
        gone += [] if conf else [host.name]
        wrong += _differences(host, conf, planned[host.name]) if host.name in planned else [f"{host.name} is not in it"]
    if wrong:
        version = found.versions["bundlegen"]
        raise ConflictError(
            f"the specification is not what {found.change} was built from by bundlegen {version}: "
            f"{'; '.join(truncate_list(wrong))}",
            hint=_HINT,
        )
    if gone:
        said = "cannot be compared with what they were: its bundle is gone"
        return (f"{found.change}: kubelet.binary and machineID of {', '.join(gone[:_SHOWN])} {said}",)
    return ()


def _conf(bundle: Path) -> Mapping[str, str]:
    """What the bundle says of its host; nothing if it is not there any more."""
    try:
        return read_bundle(bundle).conf
    except VerificationError:
        return {}


def _differences(host: RecordHost, conf: Mapping[str, str], plan: BundlePlan) -> Iterator[str]:
    """In what the specification says otherwise, by the files of the host, and by what its bundle alone shows.

    Files that follow from bundlegen's version are passed over.
    """
    made = {file.path: file.sha256 for file in host.files if file.placed}
    wanted = {each.destination: each.sha256 for each in plan.entries if each.is_installed}
    for path in sorted((made.keys() | wanted.keys()) - {*layout.VERSION_DEPENDENT_FILES}):
        if made.get(path) != wanted.get(path):
            yield f"{path} of {host.name} differs"
    now = PlannedBundle(plan).conf
    for key, field in _SAID.items():
        if key in conf and conf[key] != now[key]:
            yield f"{field} of {host.name} was {conf[key] or 'none'} and is {now[key] or 'none'}"
