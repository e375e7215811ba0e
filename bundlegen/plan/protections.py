"""The sealing of a change, which lasts until someone turns it off."""

from __future__ import annotations

from bundlegen.spec.model import Cluster
from bundlegen.store.entries import Request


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
