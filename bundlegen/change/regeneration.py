"""Changes that another version of bundlegen built.

A bundle contains the installer, so each version builds different bytes. The directory of such a change is kept while it
exists. Once it is gone, the change is regenerated from the same keys and certificates. The history entry and the change
record then list the earlier builds too, because hosts may have run those.
"""

from __future__ import annotations

from pathlib import Path

from bundlegen import __version__, layout
from bundlegen.change.directory import has_bundles
from bundlegen.store.entries import EarlierBuild, HistoryEntry, Request
from bundlegen.system.files import file_sha256


def find_other_version(directory: Path, change: HistoryEntry, request: Request) -> str:
    """Return the other version whose bundles of ``change`` are in ``directory``, if they satisfy ``request``.

    Returns:
        An empty string if the directory is missing or incomplete, if this version built it, or if it lacks something
        that ``request`` asks for.
    """
    for build in (*change.earlier_builds, describe_build(change)):
        if build.bundlegen != __version__ and _satisfies(build.request, request) and has_bundles(directory, build):
            return build.bundlegen
    return ""


def _satisfies(recorded: Request, request: Request) -> bool:
    lacks_option = any(getattr(request, name) and not getattr(recorded, name) for name in ("seal", "base", "signed"))
    return recorded.ticket == request.ticket and not lacks_option


def is_regeneration(change: HistoryEntry, request: Request) -> bool:
    """Return whether building ``change`` with ``request`` alters only what depends on the version of bundlegen."""
    return (
        change.bundlegen != __version__
        and change.request.ticket == request.ticket
        and _has_same_bundle_options(change.request, request)
    )


def _has_same_bundle_options(first: Request, second: Request) -> bool:
    """Return whether both requests agree on the options that affect the content of a host's bundle."""
    return (first.seal, first.shared_images) == (second.seal, second.shared_images)


def list_earlier_builds(change: HistoryEntry | None, request: Request) -> tuple[EarlierBuild, ...]:
    """Return the builds by other versions whose receipts stay valid when ``change`` is rebuilt with ``request``."""
    if change is None or not _has_same_bundle_options(change.request, request):
        return ()
    if change.bundlegen == __version__:
        return change.earlier_builds
    return (*change.earlier_builds, describe_build(change))


def describe_build(change: HistoryEntry) -> EarlierBuild:
    """Return what identifies the files of the most recent build of ``change``."""
    hosts = {name: bundle.model_copy(update={"files": {}}) for name, bundle in change.hosts.items()}
    return EarlierBuild(bundlegen=change.bundlegen, request=change.request, hosts=hosts, sums=change.sums)


def find_earlier_build(directory: Path, change: HistoryEntry) -> EarlierBuild | None:
    """Return the earlier build of ``change`` that ``directory`` is a copy of, unless its ticket was replaced since."""
    digest = file_sha256(directory / layout.CHECKSUMS_FILE)
    for build in change.earlier_builds:
        is_copy = build.sums == digest if build.sums else has_bundles(directory, build)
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
