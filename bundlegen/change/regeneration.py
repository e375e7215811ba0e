"""Changes that another version of bundlegen built.

A bundle contains the installer, so each version builds different bytes. The directory of such a change is kept while it
exists. Once it is gone, the change is regenerated from the same keys and certificates. The history entry and the change
record then list the earlier builds too, because hosts may have run those.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from bundlegen import __version__, layout
from bundlegen.change.inputs import Inputs
from bundlegen.output.ownership import has_bundles
from bundlegen.plan.model import Plan
from bundlegen.plan.payload_placement import list_items
from bundlegen.plan.request import strip_change_selection
from bundlegen.reader.bundle_file import Bundle, read_bundle
from bundlegen.record.files import load_change_record
from bundlegen.store.entries import EarlierBuild, HistoryEntry, Request
from bundlegen.store.store import IssuedCertificates
from bundlegen.store.stored_payload import StoredArchive
from bundlegen.system.files import MAX_KEY_FILE_BYTES, file_sha256, read_small_file
from bundlegen.verify.signature import read_valid_signature


def find_version_to_keep(plan: Plan, inputs: Inputs, signing_key: Path | None) -> str:
    """Return the other version whose bundles are in the change directory, if they have all that the user asks for.

    Returns:
        An empty string if the directory is missing or incomplete, if this version built it, or if keeping it would
        ignore an option or an image.
    """
    change, directory = plan.existing_entry, inputs.cluster_output / plan.name
    previous = inputs.settings.previous
    if change is None:
        return ""
    for build in (*change.earlier_builds, describe_build(change)):
        if (
            build.bundlegen != __version__
            and _has_options(build.request, plan.request)
            and has_bundles(directory, build)
        ):
            is_complete = (
                _has_images(directory, plan, inputs.downloads.archives or ())
                and is_signed_by(directory, signing_key)
                and (plan.previous_cluster is not None or previous is None or is_compared_with(directory, previous))
            )
            return build.bundlegen if is_complete else ""
    return ""


def _has_options(recorded: Request, request: Request) -> bool:
    """Return whether ``recorded`` has each output option of ``request``, with the same value. It may have others."""
    return all(value == getattr(recorded, name) for name, value in strip_change_selection(request) if value)


def _has_images(directory: Path, plan: Plan, archives: Sequence[StoredArchive]) -> bool:
    """Return whether the bundles in ``directory`` list every image of ``archives`` that their hosts need."""
    if not archives:
        return True
    host_by_role = {host_plan.host.role: name for name, host_plan in plan.host_plans.items()}
    for role, host in host_by_role.items():
        needed = {image for item in list_items(plan.cluster, archives, role) for image in item.images}
        if not needed <= _list_named_images(read_bundle(directory / layout.bundle_name(host))):
            return False
    return True


def _list_named_images(bundle: Bundle) -> set[tuple[str, str]]:
    """Return the ID and the name of each image in ITEMS or, before 0.5, in images/LIST."""
    lines = (bundle.content(layout.IMAGE_LIST) or b"").decode().splitlines()
    listed = {(line.partition(" ")[0], line.rpartition(" ")[2]) for line in lines}
    return listed | {image for item in bundle.items for image in item.images}


def is_signed_by(directory: Path, key: Path | None) -> bool:
    """Return whether ``directory`` has a valid signature by ``key``, or no key is given."""
    if key is None:
        return True
    try:
        checksums = read_small_file(directory / layout.CHECKSUMS_FILE, MAX_KEY_FILE_BYTES)
    except OSError:
        return False
    return bool(read_valid_signature(checksums, directory / layout.SIGNATURE_FILE, key))


def is_compared_with(directory: Path, previous: Path | None) -> bool:
    """Return whether the record in ``directory`` has a comparison with ``previous``, or has none if that is None."""
    comparison = load_change_record(directory).compared_with
    if comparison is None or previous is None:
        return comparison is None and previous is None
    from bundlegen.change.compared_change import read_checksums_digest  # Only --previous needs it.

    return comparison.sha256 in (None, read_checksums_digest(previous))


def is_regeneration(change: HistoryEntry, request: Request) -> bool:
    """Return whether building ``change`` with ``request`` alters only what depends on the version of bundlegen."""
    return (
        change.bundlegen != __version__
        and change.request.ticket == request.ticket
        and _has_same_bundle_options(change.request, request)
    )


def _has_same_bundle_options(first: Request, second: Request) -> bool:
    """Return whether both requests agree on the options that affect the content of a host's bundle."""
    names = ("seal", "thin", "embed_payload")
    return all(getattr(first, name) == getattr(second, name) for name in names)


def list_earlier_builds(plan: Plan, issued: IssuedCertificates) -> tuple[EarlierBuild, ...]:
    """Return the builds by other versions whose receipts stay valid. A reissued certificate rules them out."""
    change = plan.existing_entry
    if change is None or issued.issuance_messages or not _has_same_bundle_options(change.request, plan.request):
        return ()
    if change.bundlegen == __version__:
        return change.earlier_builds
    return (*change.earlier_builds, describe_build(change))


def describe_build(change: HistoryEntry) -> EarlierBuild:
    """Return what identifies the files of the most recent build of ``change``."""
    hosts = {name: bundle.model_copy(update={"files": {}}) for name, bundle in change.hosts.items()}
    return EarlierBuild(
        bundlegen=change.bundlegen, request=change.request, hosts=hosts, checksums_digest=change.checksums_digest
    )


def find_earlier_build(directory: Path, change: HistoryEntry) -> EarlierBuild | None:
    """Return the earlier build of ``change`` that ``directory`` is a copy of, unless its ticket was replaced since."""
    digest = file_sha256(directory / layout.CHECKSUMS_FILE)
    for build in change.earlier_builds:
        is_copy = build.checksums_digest == digest if build.checksums_digest else has_bundles(directory, build)
        if is_copy and build.request.ticket == change.request.ticket:
            return build
    return None


def format_regeneration_warning(change: HistoryEntry) -> str:
    """Return the warning that ``plan`` and ``build`` print when ``change`` is regenerated."""
    return (
        f"{change.name} was built by bundlegen {change.bundlegen}; bundlegen {__version__} regenerates its bundles "
        "from the same keys and certificates, so their checksums differ from the original ones. Hosts that ran the "
        "original bundles need no action, and their receipts stay valid"
    )
