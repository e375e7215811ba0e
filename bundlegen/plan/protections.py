"""The protections that last until someone turns them off: sealing, signatures, and the signer of golden images.

A withdrawn change counts too, so that its correction keeps what it had.
"""

from __future__ import annotations

from collections.abc import Iterator

from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History


def keep_protections(request: Request, earlier: Request | None, spec: Cluster, *, may_differ: bool = True) -> Request:
    """Return ``request`` with sealing, unless the specification turns it off or a repeated build had none.

    Args:
        request: The options of the command line.
        earlier: The options of the build that this one repeats or replaces, if any.
        spec: The specification of the change.
        may_differ: Whether the bundles may differ from those of the earlier build.
    """
    earlier = earlier or Request()
    is_sealed = spec.pki.seal is not False if may_differ else earlier.seal
    if is_sealed and not spec.pki.has_host_keys:
        request = request.model_copy(update={"seal": True})
    return request


def find_image_signer_build(history: History) -> HistoryEntry | None:
    """Return the build whose ``--require-signer`` still applies to base bundles, if any."""
    last_image = next((change for change in reversed(history.changes) if change.request.base), None)
    return next((build for build in _list_builds_since(history, last_image) if build.request.signer), None)


def find_signed_build(history: History, existing: HistoryEntry | None = None) -> HistoryEntry | None:
    """Return the build that obliges the next one, or a repetition of ``existing``, to be signed, if any.

    A signature that ``trust`` required ends with that section.
    """
    for build in [existing] if existing is not None else _list_builds_since(history, history.latest):
        if build.request.signed and not build.spec.get("trust"):
            previous = history.before_change(build.number).latest
            if previous is None or not previous.spec.get("trust"):
                return build
    return None


def _list_builds_since(history: History, change: HistoryEntry | None) -> Iterator[HistoryEntry]:
    """Yield the last build of ``change`` and of each later one, even if it was withdrawn, newest first."""
    numbers = range(0 if change is None else change.number, history.next_number)
    return filter(None, map(history.find_by_number, reversed(numbers)))
