"""The choice of the makeself stub for a cluster, which must not depend on makeself once the cluster exists.

A distribution update can remove makeself or bring an unknown version at any time, so the store keeps a copy of the
stub. It keeps makeself's unmodified text, which a later bundlegen can adapt differently. A copy is used only if it
results in a known template, so it needs no more trust than makeself's own output.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path
from typing import Final

from bundlegen.bundle.stub import MakeselfStub, make_stub, reuse_stub
from bundlegen.errors import ToolError
from bundlegen.store.private_files import replace_private_file
from bundlegen.store.storage_states import normalize_text
from bundlegen.system.files import open_regular_file

STUB_FILE: Final = "makeself-stub"
_MAX_STUB_BYTES: Final = 256 * 1024


def obtain_stub(store: Path, cluster_output: Path) -> MakeselfStub:
    """Return the store's stub, or else that of the installed makeself, or else that of an earlier bundle.

    Args:
        store: The cluster's store, which need not exist.
        cluster_output: The directory that contains the cluster's changes.

    Raises:
        ToolError: makeself is missing, fails or is unsupported, and there is no copy of the stub.
    """
    if stub := _read_stub(store / STUB_FILE):
        return stub
    try:
        return _make_shared_stub()
    except ToolError:
        # Stores of release 0.4 have no copy. The pattern also matches renamed bundles and the parts of split ones.
        for path in sorted(cluster_output.glob("*/*.run*")):
            if stub := _read_stub(path):
                return stub
        raise


def save_stub(store: Path, stub: MakeselfStub) -> None:
    """Keep ``stub`` in a locked store, unless the store has a usable one."""
    if _read_stub(store / STUB_FILE) is None:
        replace_private_file(store / STUB_FILE, (stub.original or stub.template).encode())


@cache
def _make_shared_stub() -> MakeselfStub:
    """Run makeself only once for all specifications of a command. The stub does not depend on the cluster."""
    return make_stub()


def _read_stub(path: Path) -> MakeselfStub | None:
    try:
        with open_regular_file(path) as stream:
            return reuse_stub(normalize_text(stream.read(_MAX_STUB_BYTES)))
    except OSError:
        return None
